package main

import (
	"encoding/json/v2"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/urbd/urbd/scripts/lab"
)

// This file is the guest's side. It runs one test after the other, and waits after each until the host has compared the disks.

// report is a line of the guest's output.
type report struct {
	Test    string
	Outcome outcome
	Why     string // Whole lines, unless the test has passed.
	Seconds int
	Sizes   [len(resources)]int64 // The bytes of data on the disks of each resource.
}

// The host answers a report with a file in /result, whose name has one of these words.
const (
	goOn = "go-on"
	stop = "stop"
)

func answerFile(report int, answer string) string { return fmt.Sprintf(".%d-%s", report, answer) }

func inside(o options) {
	c := newCluster(o.fileSystems)
	runTest := c.runBlktest
	if o.suite == xfstests {
		runTest = c.runXfstest
		c.prepareXfstests(o)
	}
	for i, test := range strings.Fields(o.tests) {
		began := time.Now()
		rep := report{Test: test, Sizes: c.sizes}
		result, output := runTest(o, test)
		if rep.Outcome, rep.Seconds = result, int(time.Since(began).Seconds()); result != passed {
			rep.Why = output
		}
		if trouble := c.trouble(); trouble != "" {
			rep.Outcome, rep.Why = failed, rep.Why+trouble+"\n"
		}
		rep.Why = strings.ToValidUTF8(rep.Why, "?")
		line, err := json.Marshal(rep)
		must(err)
		fmt.Printf("%s\n", line)
		if !mayGoOn(i) && rep.Outcome == failed {
			return // The test may have left a mount behind.
		} else if !mayGoOn(i) {
			break
		}
	}
	c.down()
}

// mayGoOn waits for the host's answer to a report.
func mayGoOn(report int) (may bool) {
	lab.Eventually(guest{}, 10*time.Minute, "the host's answer", func() error {
		_, errGoOn := os.Stat(filepath.Join("/result", answerFile(report, goOn)))
		_, errStop := os.Stat(filepath.Join("/result", answerFile(report, stop)))
		if may = errGoOn == nil; may || errStop == nil {
			return nil
		}
		return errors.Join(errGoOn, errStop)
	})
	return may
}

// prepareXfstests makes the users that xfstests needs, and the file system that all its tests share.
func (c *cluster) prepareXfstests(o options) {
	c.alice.Shell(`mkdir -p /mnt/test /mnt/scratch
for user in 60001:fsgqa 60002:fsgqa2 60003:123456-fsgqa; do
	echo "${user#*:}:x:${user%:*}:${user%:*}::/tmp:/bin/bash" >>/etc/passwd
	echo "${user#*:}:*:1::::::" >>/etc/shadow
	echo "${user#*:}:x:${user%:*}:" >>/etc/group
done`)
	c.alice.RunFor(10*time.Minute, "mkfs."+o.fileSystems, "-q", device(0))
}

func (c *cluster) runXfstest(o options, test string) (outcome, string) {
	args := []string{"env", "-C", o.tree, "FSTYP=" + o.fileSystems, "RESULT_BASE=/tmp/results",
		"TEST_DEV=" + device(0), "TEST_DIR=/mnt/test", "SCRATCH_DEV=" + device(1), "SCRATCH_MNT=/mnt/scratch"}
	if o.soak > 0 {
		args = append(args, fmt.Sprintf("SOAK_DURATION=%d", int(o.soak.Seconds())))
	}
	output, status := c.runSuite(o, append(args, "./check", test))
	return outcomeOfXfstests(test, output, status), output
}

func (c *cluster) runBlktest(o options, test string) (outcome, string) {
	// blktests looks at the device before it writes, and changes attributes that a Secondary's device has too. So alice
	// is Primary throughout.
	c.adm(c.alice, "primary", resources[0])
	output, status := c.runSuite(o, []string{"env", "-C", o.tree, "TEST_DEVS=" + device(0), "TIMEOUT=12", "./check", "--output", "/tmp/results", test})
	result, _ := os.ReadFile(filepath.Join("/result/results", filepath.Base(device(0)), test)) // Without it the test has failed.
	return outcomeOfBlktests(string(result), status), output
}

// runSuite runs a suite's program on alice. It moves the suite's results to the host, and returns when nothing is being written.
func (c *cluster) runSuite(o options, args []string) (output string, status int) {
	out, err := c.alice.Exec(testPatience+o.soak, "", args...)
	output = out.Stdout + out.Stderr
	if err != nil {
		return output + err.Error() + "\n", 1
	}
	c.alice.Shell("sync; cp -r /tmp/results /result/; rm -r /tmp/results")
	return output, out.Status
}
