package node

import (
	"fmt"
	"testing"
)

func TestSocketLines(t *testing.T) {
	for _, text := range []string{"a # x\nb/1 mode=600", "\ufeffa # x\r\nb/1 mode=600", "a # x\rb/1 mode=600"} {
		if got := fmt.Sprintf("%q", socketLines([]byte(text))); got != `[["a"] ["b/1" "mode=600"]]` {
			t.Errorf("%q is read as %s", text, got)
		}
	}
	for word, wrong := range map[string]bool{"*": false, "vm-1/0": false, "vm1;": true, "mode=600": true, "/dev/drbd1": true, "vm*": true} {
		if problem := lineProblem([]string{word}); (problem != "") != wrong {
			t.Errorf("%s: %q", word, problem)
		}
	}
}
