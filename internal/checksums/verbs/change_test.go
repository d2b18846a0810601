package verbs

import (
	"fmt"
	"os/exec"
	"strings"
	"testing"

	"github.com/urbd/urbd/internal/verb"
)

func TestARefusedCommandIsNotAdvisedAgain(t *testing.T) {
	const sshHasFailed = 255
	for code, isAdvised := range map[int]bool{verb.ExitFailed: false, sshHasFailed: true} {
		text := notDone("beta", []string{"checksums", "demo", "--add", "--only-here"}, exec.Command("sh", "-c", fmt.Sprint("exit ", code)).Run())
		if !strings.HasPrefix(text, "beta is not done") || strings.Contains(text, "--only-here") != isAdvised {
			t.Errorf("after the exit code %d: %s", code, text)
		}
	}
}
