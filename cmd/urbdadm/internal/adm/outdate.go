package adm

import (
	"fmt"
	"slices"
)

// This file has the command outdate. A fence handler takes its exit codes 0 and 5 to mean that no disk of the resource
// can come back UpToDate, so the command gives them only when that is known.

// Exit codes of the lower tools that outdate looks at.
const (
	exitBelowOutdated = 5   // The disk is Inconsistent. The daemon also says this of a disk that is not fully attached.
	exitStateChange   = 11  // A state change has failed.
	exitNoUpToDate    = 17  // The node needs its UpToDate disk.
	exitNoMetaData    = 255 // The disk has no valid meta data, so it cannot be attached.
)

// outdate asks the daemon first, and changes the meta data directly if that fails. It passes only the minor, which is
// what the setup tool takes, though drbdadm 9.22 puts the resource before it.
func (a *app) outdate(t target) []*call {
	var out []*call
	for _, v := range t.disks() {
		args := append([]string{itoa(v.Minor)}, a.passOn()...)
		c := setup(t.res.Name, "outdate", args...).or(meta(t.res.Name, v, nil, "outdate")).unless(exitNoUpToDate)
		c.bothFailed = func(online, offline int) int { return a.outdateExitCode(t.res.Name, v.Minor, online, offline) }
		out = append(out, c)
	}
	return out
}

// outdateExitCode returns the exit code for a disk that neither the daemon (online) nor urbdmeta (offline) has
// outdated.
func (a *app) outdateExitCode(resource string, minor, online, offline int) int {
	if online != exitBelowOutdated {
		return offline
	}
	isInconsistent := func(d deviceSnapshot) bool { return d.Minor == minor && d.Disk == "Inconsistent" }
	if offline == exitBelowOutdated || offline == exitNoMetaData || slices.ContainsFunc(a.snapshotOf(resource).Devices, isInconsistent) {
		return exitBelowOutdated
	}
	fmt.Fprintf(a.stderr, "%s: The state Outdated could not be stored for minor %d, so its disk may come back UpToDate.\n", resource, minor)
	a.advise("Check the disk, and repeat the command. This node is not fenced until the command succeeds.")
	return exitStateChange
}

// worseExit returns the exit code for two parts of one command. That is the higher code, except that 5 never hides a
// failure.
func worseExit(x, y int) int {
	low, high := min(x, y), max(x, y)
	if high == exitBelowOutdated && low != 0 {
		return low
	}
	return high
}
