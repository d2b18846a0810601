package provision

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// inUTF16 saves a text of ASCII as Windows does.
func inUTF16(text string) string {
	return "\xff\xfe" + strings.Join(strings.Split(text, ""), "\x00") + "\x00"
}

func TestIncludeIsAddedInTheEncodingOfTheFile(t *testing.T) {
	s := &survey{Main: filepath.Join(t.TempDir(), "urbd.conf"), Include: `include "r.res";`}
	const added = "\ninclude \"r.res\";\n"
	for before, want := range map[string]string{
		"":             added,
		"\ufeff# \xe9": "\ufeff# \xe9" + added,
		inUTF16("# a"): inUTF16("# a" + added),
	} {
		err := errors.Join(os.WriteFile(s.Main, []byte(before), 0o644), addInclude(s))
		if got, _ := os.ReadFile(s.Main); string(got) != want || err != nil {
			t.Errorf("%q became %q: %v", before, got, err)
		}
	}
}

func TestDifferingLinesHideASecretInUTF16(t *testing.T) {
	if got := differingLines("net {\n}\n", inUTF16("net {\nshared-secret abc;\n}\n")); got != "  + shared-secret \"...\";\n" {
		t.Errorf("%q", got)
	}
}

func TestPlanHidesArgumentsOfHandlers(t *testing.T) {
	for line, want := range map[string]string{
		`handlers { split-brain "/bin/echo --password=\"a b\""; fence-peer "/bin/fence"; }`: `handlers { split-brain "/bin/echo SECRET"; fence-peer "/bin/fence"; }`,
		`fence-peer "PASSWORD=a fence";`: `fence-peer "PASSWORD=SECRET fence";`,
		`"/bin/echo password";`:          `"..."`,
		`disk "/dev/my disk";`:           `disk "/dev/my disk";`,
	} {
		if got := differingLines("", line); got != "  + "+want+"\n" {
			t.Errorf("%s is shown as %s", line, got)
		}
	}
}
