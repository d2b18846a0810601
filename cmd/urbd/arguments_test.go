package main

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/urbd/urbd/scripts/gotool"
)

// Each form that the usage lists refuses words that it does not take, and says so.
func TestEveryCommandChecksItsArgumentsFirst(t *testing.T) {
	bin := t.TempDir()
	if err := gotool.Build(t.Context(), bin, "."); err != nil {
		t.Fatal(err)
	}
	forms := regexp.MustCompile(`(?m)^(?:Usage:|      ) urbd ([a-z-]*) ?(\[options\])?`).FindAllStringSubmatch(usage, -1)
	if len(forms) < 6 {
		t.Fatalf("The usage has another form than this test expects: %q", forms)
	}
	for _, form := range forms {
		dir := t.TempDir()
		args := strings.Fields(form[1])
		if form[2] != "" {
			args = append(args, "--run-dir", filepath.Join(dir, "run"))
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		c := exec.CommandContext(ctx, filepath.Join(bin, "urbd"), append(args, "one", "two", "three")...)
		c.Dir = dir
		out, err := c.CombinedOutput()
		cancel()
		if made, _ := os.ReadDir(dir); err == nil || len(made) > 0 || !strings.Contains(string(out), "Nothing was done") {
			t.Errorf("urbd %s: %v, made %v\n%s", form[1], err, made, out[max(0, len(out)-200):])
		}
	}
}
