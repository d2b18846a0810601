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

// suite runs the tests of a guest, in their order.
type suite interface {
	// run returns when a test has ended, and nothing is written to the volumes until the next call.
	run(test string) (result outcome, output string)
	// end lets go of the volumes.
	end()
}

func inside(o options) {
	c := newCluster(o.fileSystems)
	var s suite = &blktestsRun{c, o}
	if o.suite == xfstests {
		s = startXfstests(c, o)
	}
	for i, test := range strings.Fields(o.tests) {
		began := time.Now()
		rep := report{Test: test, Sizes: c.sizes}
		result, output := s.run(test)
		rep.Outcome, rep.Seconds = result, int(time.Since(began).Seconds())
		if result != passed {
			rep.Why = output
		}
		if trouble := c.trouble(); trouble != "" {
			rep.Outcome, rep.Why = failed, rep.Why+trouble+"\n"
		}
		rep.Why = strings.ToValidUTF8(rep.Why, "?")
		line, err := json.Marshal(rep)
		must(err)
		fmt.Printf("%s\n", line)
		if mayGoOn(i) {
			continue
		}
		if rep.Outcome == failed {
			return // The test may have left a mount behind.
		}
		break
	}
	s.end()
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

// results is where the suites leave their logs.
const results = "/result/results"

// blktestsRun calls blktests once for each test.
type blktestsRun struct {
	*cluster
	options
}

func (b *blktestsRun) run(test string) (outcome, string) {
	b.adm(b.alice, "primary", resources[0]) // Some tests only read, and some change attributes of the device.
	out, err := b.alice.Exec(testTimeout, "", "env", "-C", b.tree, "TEST_DEVS="+device(0), "TIMEOUT=12", "./check", "--output", results, test)
	if err != nil {
		return failed, out.Stdout + out.Stderr + err.Error() + "\n"
	}
	b.alice.Run("sync", device(0))
	result, _ := os.ReadFile(filepath.Join(results, filepath.Base(device(0)), test)) // Without it the test has failed.
	return outcomeOfBlktests(string(result), out.Status), out.Stdout + out.Stderr
}

func (*blktestsRun) end() {}
