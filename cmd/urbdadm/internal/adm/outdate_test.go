package adm

import (
	"fmt"
	"strings"
	"testing"
)

// A fence handler takes the exit code 5 for success, so no disk that may come back UpToDate must lead to it.
func TestOutdateExitsWith5OnlyForUnusableDisks(t *testing.T) {
	t.Setenv("__DRBD_NODE__", "alpha")
	// The daemon answers 5 and shows a disk state, and urbdmeta fails with the code offline.
	tools := func(disk string, offline int) string {
		return fmt.Sprintf(`*status*) echo '[{"devices": [{"minor": 3, "disk-state": %q}, {"minor": 5, "disk-state": "Inconsistent"}]}]';;
			urbdsetup*) exit 5;; urbdmeta*) exit %d;;`, disk, offline)
	}
	failing := func(minor int) string {
		return fmt.Sprintf(`"urbdmeta %d "*) exit 1;; urbdmeta*) exit 5;; *outdate*) exit 10;;`, minor)
	}
	for _, tc := range []struct {
		name, tools, resources string
		code                   int
	}{
		{"attached and Inconsistent", tools("Inconsistent", 20), "r1", 5},
		{"detached and Inconsistent", tools("Diskless", 5), "r1", 5},
		{"detached without meta data", tools("Diskless", 255), "r1", 5},
		{"detached with write errors", tools("Diskless", 1), "r1", 11},
		{"detached and missing", tools("Diskless", 20), "r1", 11},
		{"attaching", tools("Attaching", 20), "r1", 11},
		{"detaching", tools("Detaching", 20), "r1", 11},
		{"failed", tools("Failed", 20), "r1", 11},
		{"the daemon shows no state", `*status*) exit 20;;` + tools("", 20), "r1", 11},
		{"one volume is outdated and one is Inconsistent", `*"outdate 6") exit 0;;` + tools("", 20), "r0", 5},
		{"the first volume fails", failing(5), "r0", 1},
		{"the second volume fails", failing(6), "r0", 1},
		{"another resource fails", failing(3), "r0 r1", 1},
		{"another resource is unknown", tools("Inconsistent", 20), "nosuch r1", 1},
	} {
		t.Run(tc.name, func(t *testing.T) {
			argv0, _ := fakeTools(t, tc.tools)
			_, stderr, code := run(argv0, strings.Fields("outdate "+tc.resources)...)
			if code != tc.code || strings.Contains(stderr, "may come back UpToDate") != (tc.code == 11) {
				t.Errorf("the exit code is %d, want %d:\n%s", code, tc.code, stderr)
			}
		})
	}
}
