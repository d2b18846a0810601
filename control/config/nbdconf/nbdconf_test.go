package nbdconf

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

func TestLines(t *testing.T) {
	for _, text := range []string{"a # x\nb/1 mode=600", "\ufeffa # x\r\nb/1 mode=600", "a # x\rb/1 mode=600",
		"\xfe\xff\x00" + strings.Join(strings.Split("a\r\nb/1 mode=600", ""), "\x00")} {
		if got := fmt.Sprintf("%q", Lines([]byte(text))); got != `[["a"] ["b/1" "mode=600"]]` {
			t.Errorf("%q is read as %s", text, got)
		}
	}
	for word, wrong := range map[string]bool{"*": false, "vm-1/0": false, "vm1;": true, "mode=600": true, "/dev/drbd1": true, "vm*": true} {
		if problem := LineProblem([]string{word}); (problem != "") != wrong {
			t.Errorf("%s: %q", word, problem)
		}
	}
}

func TestProblems(t *testing.T) {
	file := filepath.Join(t.TempDir(), "urbd-nbd.conf")
	if got := Problems(file); got != nil {
		t.Errorf("a file that does not exist: %q", got)
	}
	if err := os.WriteFile(file, []byte("vm1 mode=0600\n\nvm2;\nvm3 ownr=0\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	if got := Problems(file); len(got) != 2 || !strings.Contains(got[0], ":3: the line has no effect") || !strings.Contains(got[1], `:4: vm3 cannot come up: "ownr=0"`) {
		t.Errorf("got %q", got)
	}
}

func TestLinesThatFitNoVolume(t *testing.T) {
	file := filepath.Join(t.TempDir(), "urbd-nbd.conf")
	if err := os.WriteFile(file, []byte("R0 mode=600\nr0/1\nr0/7\nr0\nr0/0\nlater\n*\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	volumes := []string{"r0/0", "r0/1"}
	want := []string{":1: the line has no effect: R0 fits no resource", ":3: the line has no effect: r0 has no such", ":5: the line has no effect: an earlier", ":6: "}
	got := Idle(file, volumes, true)
	if !slices.EqualFunc(got, want, strings.Contains) || !slices.Equal(Idle(file, volumes, false), got[:3]) {
		t.Errorf("got %q", got)
	}
}
