package build

import (
	"fmt"
	"os"
	"strconv"
	"strings"
)

// Release is a version of one of DRBD's parts: major, minor, patch.
type Release [3]int

// Utils is the release of drbd-utils whose commands and output the tools have.
var Utils = Release{9, 34, 0}

// Module returns the release of DRBD's kernel module that urbd claims to be. The environment variable that drbdadm
// reads overrides it here too. Other programs enable features by this number, so read the list in
// docs/internals/compatibility.md before you raise it.
func Module() Release {
	if r, ok := ParseRelease(os.Getenv("DRBD_DRIVER_VERSION_OVERRIDE")); ok {
		return r
	}
	return Release{9, 2, 0}
}

// ParseRelease reads x, x.y or x.y.z.
func ParseRelease(text string) (r Release, ok bool) {
	for i, part := range strings.Split(text, ".") {
		n, err := strconv.ParseUint(part, 10, 16)
		if err != nil || i == len(r) {
			return r, false
		}
		r[i] = int(n)
	}
	return r, true
}

func (r Release) String() string { return fmt.Sprintf("%d.%d.%d", r[0], r[1], r[2]) }

// Code is the number by which scripts compare releases.
func (r Release) Code() string { return fmt.Sprintf("0x%06x", r[0]<<16+r[1]<<8+r[2]) }
