package adm

import (
	"strings"
	"testing"
)

func TestHelpListsEachCommandOnce(t *testing.T) {
	text, _, _ := run("urbdadm", "--help")
	listed := map[string]int{}
	for _, task := range tasks {
		for _, row := range task.commands {
			listed[row.name]++
			if c := findCommand(row.name); c == nil || !c.isMain() || len(row.text) > 58 || !strings.Contains(text, row.text+"\n") {
				t.Errorf("%s is no main command, or the help lacks its line, or that line is too long", row.name)
			}
		}
	}
	for i := range commands {
		if c := &commands[i]; c.isMain() && listed[c.name] != 1 {
			t.Errorf("tasks has %s %d times", c.name, listed[c.name])
		}
	}
	for name := range details {
		if findCommand(name) == nil {
			t.Errorf("details has %s, which is no command", name)
		}
	}
}

func TestHelpOfACommandBeginsWithItsOwnWords(t *testing.T) {
	text, _, _ := run("urbdadm", "help", "verify")
	rest := text
	for _, want := range []string{"stays in use", "RESOURCE:PEER ", "--start", "urbdadm verify r0:beta"} {
		var found bool
		if _, rest, found = strings.Cut(rest, want); !found {
			t.Fatalf("%q is missing, or out of order:\n%s", want, text)
		}
	}
	if strings.Contains(text, "--config-to-test") {
		t.Errorf("it has the general options:\n%s", text)
	}
}
