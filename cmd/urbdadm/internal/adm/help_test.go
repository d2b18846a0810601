package adm

import (
	"regexp"
	"slices"
	"strings"
	"testing"
)

func TestHelpListsTheEverydayCommands(t *testing.T) {
	const want = "doctor init up down adjust service move primary secondary may-stop health notify status wait-sync apply destroy " +
		"scrub checksums split-brain snapshot rollback backup restore view"
	row := regexp.MustCompile(`(?m)^  ([a-z-]+)  +[A-Z]`)
	for _, word := range []string{"--help", "help"} {
		text, _, code := run("urbdadm", word)
		var listed []string
		for _, m := range row.FindAllStringSubmatch(text, -1) {
			listed = append(listed, m[1])
		}
		if code != 0 || strings.Join(listed, " ") != want || strings.Contains(text, "FOR EXPERTS") || !strings.Contains(text, "'urbdadm help all'") {
			t.Errorf("%s exits with %d. It has to list %q and no empty heading, and to name the way to the rest:\n%s", word, code, want, text)
		}
	}
}

func TestCommandsThatHelpLeavesOutAreOfferedElsewhere(t *testing.T) {
	page, _, _ := ours("help", "--man")
	page = strings.ReplaceAll(page, `\-`, "-")
	asDRBD, _, _ := run("drbdadm", "--help")
	for _, task := range tasks {
		for _, row := range task.commands {
			if !strings.Contains(page, row.name) || !slices.Contains(strings.Fields(asDRBD), row.name) {
				t.Errorf("the man page or the help of drbdadm lacks %s", row.name)
			}
			if findCommand(row.name).manual().Hidden {
				t.Errorf("completion hides %s", row.name)
			}
		}
	}
}

func TestHelpAllListsEachCommandOnce(t *testing.T) {
	text, _, _ := run("urbdadm", "help", "all")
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
