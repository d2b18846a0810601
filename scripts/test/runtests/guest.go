package main

import (
	"fmt"
	"os"
	"strings"

	"github.com/urbd/urbd/scripts/gotool"
)

// Some things work otherwise on newer kernels than the one of the tests: what is handed
// over there is tried there, too.
const (
	newerKernel = "backports"
	newerTests  = "^TestUpgrade_"
)

// guest runs the tests that need ublk. If free is not nil, each line of it lets one more guest
// run at once, and its end lets all of them; the programs are built meanwhile.
func guest(t *outcome, free *os.File) error {
	if os.Getenv("URBD_SKIP_GUEST") == "1" {
		t.warn("GUEST TESTS SKIPPED, nothing ran on real ublk (URBD_SKIP_GUEST=1)")
		return nil
	}
	args := []string{"run", "./scripts/test/guesttest", "-json", "-timeout", hungGuest}
	if !isAll {
		short, err := shortScenarios()
		if err != nil {
			return err
		}
		args = append(args, "-run", anyOf(short))
	}
	var released []string // their daemons are upgraded, and taken back to, below a mounted file system
	for _, commit := range gotool.Upgradable {
		switch {
		case gotool.HasCommit(commit):
			released = append(released, commit)
		case gotool.NeedsReleases():
			return gotool.MissingRelease(commit)
		default:
			t.warn("NO UPGRADE FROM A RELEASED VERSION: " + gotool.MissingRelease(commit).Error())
		}
	}
	args = append(args, "-released", strings.Join(released, ","))
	c := command("go", args...)
	if free != nil {
		c.Args, c.Stdin = append(c.Args, "-wait"), free
	}
	return t.goTest("guest", c)
}

// shortScenarios returns the patterns of the guests' tests that belong to "make test".
func shortScenarios() ([]string, error) {
	all, err := testPackages()
	if err != nil {
		return nil, err
	}
	for _, p := range all {
		if p.path == scenarios && len(p.marks[shortMark]) > 0 {
			return p.marks[shortMark], nil
		}
	}
	return nil, fmt.Errorf("no test in %s has the mark %s", scenarios, shortMark)
}

// guestNewer is one guest.
func guestNewer(t *outcome) error {
	if os.Getenv("URBD_SKIP_GUEST") == "1" {
		return nil // the stage guest says so
	}
	c := command("go", "run", "./scripts/test/guesttest", "-json", "-out", "out/guest-newer", "-run", newerTests)
	c.Env = append(c.Env, "URBD_GUEST_KERNEL="+newerKernel)
	return t.goTest("guest with a newer kernel", c)
}
