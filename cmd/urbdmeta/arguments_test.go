package main

import (
	"bytes"
	"os"
	"strings"
	"testing"
)

// No command looks at the device if it has an argument too many, or an option that is meant for create-md. As
// drbdmeta, a command that only reads goes on.
func TestEveryCommandChecksItsArgumentsFirst(t *testing.T) {
	disk := sparse(t, 4*mib)
	must(t, urbdmeta(t, "", "--force", "12", "v09", disk, "internal", "create-md", "1"))
	before, err := os.ReadFile(disk)
	if err != nil {
		t.Fatal(err)
	}
	for _, cmd := range commandTable {
		good := []string{"--force", "12", "v09", disk, "internal", cmd.name}
		if cmd.needsID {
			good = append(good, "--node-id=1")
		}
		if cmd.args != "" {
			good = append(good, "2")
		}
		for _, bad := range []string{"beta", "--uptodate", "--nosuch"} {
			for _, name := range []string{"urbdmeta", "drbdmeta"} {
				if cmd.name == "create-md" && bad == "--uptodate" || name == "drbdmeta" && !cmd.changes {
					continue
				}
				var out, errs bytes.Buffer
				e := testEnv(t, "", &out, &errs, append(good, bad))
				e.argv[0] = name
				code := e.main()
				if code == 0 || out.Len() > 0 || !strings.Contains(errs.String(), bad) || name == "urbdmeta" && !strings.Contains(errs.String(), "Nothing was done.") {
					t.Errorf("%s %s %s: exit code %d\n%s%s", name, cmd.name, bad, code, &out, &errs)
				}
			}
		}
	}
	if after, err := os.ReadFile(disk); err != nil || !bytes.Equal(before, after) {
		t.Errorf("The disk has changed (%v).", err)
	}
	var out, errs bytes.Buffer
	e := testEnv(t, "", &out, &errs, []string{"--force", "12", "v09", disk, "internal", "dstate", "beta"})
	e.argv[0] = "drbdmeta"
	if code := e.main(); code != 0 {
		t.Errorf("drbdmeta dstate with a surplus word: exit code %d\n%s", code, &errs)
	}
}
