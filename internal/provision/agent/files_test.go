package agent

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/urbd/urbd/internal/provision/protocol"
)

// inUTF16 saves a text of ASCII as Windows does.
func inUTF16(text string) string {
	return "\xff\xfe" + strings.Join(strings.Split(text, ""), "\x00") + "\x00"
}

func TestIncludeIsAddedInTheEncodingOfTheFile(t *testing.T) {
	s := &protocol.Survey{Main: filepath.Join(t.TempDir(), "urbd.conf"), Include: `include "r.res";`}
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

func TestChooseFile(t *testing.T) {
	for text, want := range map[string]string{
		`include "drbd.d/global_common.conf";` + "\n" + `include "drbd.d/*.res";`: "/etc/drbd.d/r.res ",
		`include "/etc/urbd.d/*.res";`:                                            "/etc/urbd.d/r.res ",
		`# include "/etc/urbd.d/*.res";`:                                          `/etc/urbd.d/r.res include "/etc/urbd.d/r.res";`,
	} {
		if file, include := chooseFile("r", "/etc/drbd.conf", []byte(text)); file+" "+include != want {
			t.Errorf("%s: %s %s", text, file, include)
		}
	}
}
