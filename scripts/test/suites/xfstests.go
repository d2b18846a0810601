package main

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/urbd/urbd/scripts/lab"
)

// The start of xfstests' program "check" takes longer than most of its tests, so one call runs all tests of a guest.
// Before each test it calls logger(1). It gets this script in that place, which holds it until the disks have been compared.
const (
	gate   = "/tmp/gate"
	logger = `#!/bin/sh
case "$1" in "run xfstest "*) echo >` + gate + `/reached; read -r line <` + gate + `/open ;; esac
`
)

// xfstestsRun is a call of "check" that waits before a test, or has ended.
type xfstestsRun struct {
	*cluster
	check    *lab.Proc
	timeout  time.Duration // How long a test may take.
	judged   int           // How much of the output has been checked.
	isFrozen bool          // The file system that all tests share is mounted, and frozen.
}

func startXfstests(c *cluster, o options) *xfstestsRun {
	c.alice.Shell(`mkdir -p /mnt/test /mnt/scratch ` + gate + `; mkfifo ` + gate + `/open
for user in 60001:fsgqa 60002:fsgqa2 60003:123456-fsgqa; do
	echo "${user#*:}:x:${user%:*}:${user%:*}::/tmp:/bin/bash" >>/etc/passwd
	echo "${user#*:}:*:1::::::" >>/etc/shadow
	echo "${user#*:}:x:${user%:*}:" >>/etc/group
done`)
	must(os.WriteFile(gate+"/logger", []byte(logger), 0o755))
	c.alice.RunFor(testTimeout, "mkfs."+o.fileSystems, "-q", device(0))
	args := []string{"env", "-C", o.tree, "PATH=" + gate + ":" + os.Getenv("PATH"), "FSTYP=" + o.fileSystems, "RESULT_BASE=/tmp/results",
		"TEST_DEV=" + device(0), "TEST_DIR=/mnt/test", "SCRATCH_DEV=" + device(1), "SCRATCH_MNT=/mnt/scratch"}
	if o.soak > 0 {
		args = append(args, fmt.Sprintf("SOAK_DURATION=%d", int(o.soak.Seconds())))
	}
	args = append(append(args, "./check", "--exact-order"), strings.Fields(o.tests)...)
	x := &xfstestsRun{cluster: c, check: c.alice.Start("check", args...), timeout: testTimeout + o.soak}
	x.awaitGate()
	return x
}

// awaitGate waits until "check" is about to run a test, or has ended.
func (x *xfstestsRun) awaitGate() {
	lab.Eventually(guest{}, x.timeout, "xfstests", func() error {
		if os.Remove(gate+"/reached") != nil && x.check.Running() {
			return errors.New("it still runs")
		}
		return nil
	})
}

func (x *xfstestsRun) run(test string) (outcome, string) {
	if x.check.Running() {
		x.thaw()
		must(os.WriteFile(gate+"/open", []byte("\n"), 0))
		x.awaitGate()
	}
	x.isFrozen = x.isMounted()
	if x.isFrozen {
		x.alice.RunFor(testTimeout, "fsfreeze", "--freeze", "/mnt/test")
	}
	log := x.check.Log()
	result := outcomeOfXfstests(test, log)
	if result != passed {
		x.alice.Run("cp", "-rT", "/tmp/results", results)
	}
	output := log[x.judged:]
	x.judged = strings.LastIndexByte(log, '\n') + 1 // The name of the next test has been printed already.
	return result, output[:strings.LastIndexByte(output, '\n')+1]
}

func (x *xfstestsRun) isMounted() bool {
	return strings.Contains(x.alice.Run("cat", "/proc/self/mounts"), " /mnt/test ")
}

func (x *xfstestsRun) thaw() {
	if x.isFrozen {
		x.alice.Run("fsfreeze", "--unfreeze", "/mnt/test")
	}
	x.isFrozen = false
}

func (x *xfstestsRun) end() {
	x.check.End()
	x.thaw()
	if x.isMounted() {
		x.alice.Run("umount", "/mnt/test")
	}
}
