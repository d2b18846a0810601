package adm

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// A wrong name is followed by the right ones, except under DRBD's name.
func TestAdviceOnTargets(t *testing.T) {
	conf := filepath.Join(t.TempDir(), "urbd.conf")
	const volume = "device minor %; disk /dev/sdb%; meta-disk internal;"
	text := "resource demo { volume 0 { " + strings.ReplaceAll(volume, "%", "1") + " } on alpha { node-id 0; address 192.0.2.1:7789; } on beta { node-id 1; address 192.0.2.2:7789; } }\n" +
		"resource far { " + strings.ReplaceAll(volume, "%", "2") + " on gamma { node-id 0; address 192.0.2.3:7789; } on beta { node-id 1; address 192.0.2.2:7790; } }\n"
	if err := os.WriteFile(conf, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	t.Setenv("__DRBD_NODE__", "alpha")
	for command, want := range map[string]string{
		"primary":               "Name a resource, or 'all'. The resources of this node are: demo.",
		"primary dem":           "Did you mean 'demo'?",
		"primary database":      "The resources of this node are: demo.",
		"primary far":           "has to be alpha, which is what 'uname -n' prints here.",
		"primary demo/0":        "For the whole resource, run: urbdadm primary demo",
		"connect demo:delta":    "these volumes and connections: demo/0, demo:beta.",
		"attach demo/3":         "these volumes and connections: demo/0, demo:beta.",
		"new-current-uuid demo": "The volumes of demo are: demo/0.",
	} {
		args := append([]string{"-d", "-c", conf}, strings.Fields(command)...)
		_, own, ownCode := run("urbdadm", args...)
		_, drbd, drbdCode := run("drbdadm", args...)
		if next, same := strings.CutPrefix(own, drbd); !same || !strings.Contains(next, want) || ownCode != drbdCode || ownCode == 0 {
			t.Errorf("%s: exit code %d and %q; as drbdadm %d and %q", command, ownCode, own, drbdCode, drbd)
		}
	}
}

// A mistake on the command line or in the configuration is followed by its correction.
func TestAdviceOnSyntax(t *testing.T) {
	conf := filepath.Join(t.TempDir(), "urbd.conf")
	if err := os.WriteFile(conf, []byte("resource demo {\n\tnet { shared-secret hidden }\n}\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	for command, want := range map[string]string{
		"up demo":                  "with ';'. A value that has blanks or ':' in it needs double quotes.\nThe place is line 2, column 29 of " + conf,
		"up demo -c /no/such.conf": "Check the name /no/such.conf",
		"up demo -Z":               "Write the long name",
		"up demo --config-file":    "Write it as --config-file=VALUE.",
		"up demo --dry-run=no":     "Leave out the '='",
		"up demo --discard-my-data --overwrite=alpha": "is an option of",
	} {
		args := append([]string{"-d", "-c", conf}, strings.Fields(command)...)
		_, own, ownCode := run("urbdadm", args...)
		_, drbd, drbdCode := run("drbdadm", args...)
		first, _, _ := strings.Cut(strings.Replace(drbd, "drbdadm:", "urbdadm:", 1), "\n")
		if ownCode == 0 || ownCode != drbdCode || !strings.HasPrefix(own, first+"\n") || !strings.Contains(own, want) || strings.Contains(drbd, want) || strings.Contains(own, "hidden") {
			t.Errorf("%s: exit code %d and %q, want %q in it; as drbdadm %d and %q", command, ownCode, own, want, drbdCode, drbd)
		}
	}
}
