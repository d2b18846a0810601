package daily

import (
	"errors"
	"fmt"
	"os"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/test/native"
)

// repetition is a command that is interrupted, and then given again.
type repetition struct {
	line   string // It is for urbdadm, unless it begins with the name of another tool.
	before string // This script gives the command something to do, also after the command has run.
}

// The tables differ in the state of the node: its resource is down, up without its peers, or connected.
var (
	repetitionsWhileDown = []repetition{
		{"wipe-md --force r0", "urbdadm create-md --force r0"},
		{"create-md --force r0", "urbdadm wipe-md --force r0 || true"},
		{"add-slots --force --max-peers=3 r0", "urbdadm create-md --force r0"},
		{"clear-unknown-flags --force r0", setUnknownFlag(0) + setUnknownFlag(1)},
		{"accept-disk r0", ""},
		{"apply-al r0", ""},
		{"repair-md r0", ""},
		{"-- 1110:2220:::1:1 --force set-gi r0/0", "urbdadm create-md --force r0/0"},
		{"outdate r0", "urbdadm -- 1110::::1:1 --force set-gi r0/0; urbdadm -- 1110::::1:1 --force set-gi r0/1"},
		{"urbdmeta --force 10 v09 ${alpha.disk0} internal write-dev-uuid 1234", ""},
		{"urbdmeta --force 10 v09 ${alpha.disk0} internal restore-md /run/dump", "urbdadm dump-md r0/0 >/run/dump"},
		{"urbdmeta --force 10 v09 ${alpha.disk0} internal set-node-id 0", ""},
	}
	repetitionsWhileAlone = []repetition{
		{"new-resource r0", "urbdadm down r0"},
		{"urbdsetup rename-resource r0 r1", "urbdsetup rename-resource r1 r0 || true"},
		{"urbdsetup del-resource r1", "urbdsetup new-resource r1 0"},
		{"new-minor r0", "urbdadm down r0; urbdadm new-resource r0"},
		{"del-minor r0", "urbdadm new-minor r0"},
		{"attach r0", "urbdadm new-minor r0; urbdadm detach r0"},
		{"detach r0", "urbdadm adjust --skip-net r0"},
		{"new-current-uuid r0/0", "urbdadm adjust --skip-net r0"},
		{"new-peer r0", "urbdadm del-peer r0 || true"},
		{"del-peer r0", "urbdadm new-peer r0 || true"},
		{"forget-peer r0", "urbdadm adjust --skip-net r0"},
		{"new-path r0", "urbdadm new-peer r0 || urbdadm del-path r0"},
		{"del-path r0", "urbdadm new-path r0 || true"},
		{"connect r0", "urbdadm adjust r0; urbdadm disconnect r0"},
		{"disconnect r0", "urbdadm adjust r0"},
		{"disk-options --al-extents=67 r0", "urbdadm adjust r0"},
		{"net-options --ping-int=3 r0", "urbdadm adjust r0"},
		{"peer-device-options --c-max-rate=9M r0", "urbdadm adjust r0"},
		{"resource-options --auto-promote=no r0", "urbdadm adjust r0"},
		{"down r0", "urbdadm up r0"},
		{"adjust r0", "urbdadm adjust r0; urbdadm del-peer r0:gamma; urbdadm detach r0/1"},
		{"adjust-with-progress r0", "urbdadm del-peer r0:gamma"},
	}
	repetitionsWhileConnected = []repetition{
		{"primary r0", "urbdadm secondary r0"},
		{"suspend-io r0", "urbdadm resume-io r0"},
		{"resume-io r0", "urbdadm suspend-io r0"},
		{"secondary r0", "urbdadm primary r0"},
		{"resize r0", ""},
		{"check-resize r0", ""},
		{"accept-peer r0", ""},
		{"pause-sync r0", "urbdadm resume-sync r0 || true"},
		{"resume-sync r0", "urbdadm pause-sync r0 || true"},
		{"invalidate r0", endResyncs + "urbdadm pause-sync r0:beta"},
		{"invalidate-remote r0:beta", endResyncs + "urbdadm pause-sync r0:beta"},
		{"verify r0:beta", "urbdadm disconnect r0:beta; urbdadm connect r0:beta; urbdadm wait-connect r0;" + endResyncs +
			"urbdadm peer-device-options --resync-rate=1k r0:beta"}, // At this rate the verify does not end.
	}
)

// endResyncs lets the resyncs end that an earlier attempt has left paused.
const endResyncs = "urbdadm resume-sync r0:beta || true; urbdadm wait-sync r0:beta;"

// setUnknownFlag returns a script that sets a bit in the field "features" of a volume's superblock.
func setUnknownFlag(volume int) string {
	const features = diskMB<<20 - 4096 + 0x1f
	return fmt.Sprintf(`printf '\20' | dd of=${alpha.disk%d} bs=1 seek=%d conv=fsync status=none;`, volume, features)
}

// interrupter stands in for a lower tool. It kills urbdadm when as many steps are done as /run/steps says.
const interrupter = `#!/bin/sh
%s "$@"
code=$?
case $1 in show | status) exit $code ;; esac
read left </run/steps
echo $((left - 1)) >/run/steps
[ $left -gt 1 ] || kill -9 $PPID
exit $code
`

// In these tests each verb that changes something is killed half way, and then given again. That has to
// succeed, and to lead to the state to which the verb leads without an interruption. With URBD_EVERY_STEP=1
// each verb is killed after each of its steps.

func TestRepeat_Down(t *testing.T)      { repeatAll(t, true, repetitionsWhileDown, metaData) }
func TestRepeat_Alone(t *testing.T)     { repeatAll(t, true, repetitionsWhileAlone, picture) }
func TestRepeat_Connected(t *testing.T) { repeatAll(t, false, repetitionsWhileConnected, picture) }

func repeatAll(t *testing.T, down bool, all []repetition, state func(*native.Node) string) {
	c := native.New(t, native.Options{Nodes: []string{"alpha", "beta", "gamma"}, Diskless: []string{"gamma"}, Volumes: 2, DiskMB: diskMB,
		Disk: fastResync, Net: "verify-alg crc32c;", Down: down})
	a := c.Nodes[0]
	for _, tool := range []string{"urbdsetup", "urbdmeta"} {
		a.WriteFile("/run/interrupt-"+tool, fmt.Sprintf(interrupter, tool))
	}
	a.Shell("chmod +x /run/interrupt-*")
	for _, r := range all {
		if err := r.try(t, a, state); err != nil {
			t.Errorf("%s: %v", r.line, err)
		}
	}
}

// passing matches a status that is going to change by itself.
var passing = regexp.MustCompile(`StartingSync|WFBitMap|WFSyncUUID|Unconnected|Disconnecting|Attaching|Negotiating|Detaching`)

var randomUUID = regexp.MustCompile(`(?m)^(device-uuid|#).*`)

// metaData describes the meta data of a node that is down, also if they are not valid.
func metaData(n *native.Node) string {
	return randomUUID.ReplaceAllString(n.Shell("urbdadm dump-md r0 2>&1 || true"), "")
}

func (r repetition) try(t *testing.T, n *native.Node, state func(*native.Node) string) error {
	t.Helper()
	steps, err := r.run(n, plentyOfSteps)
	if err != nil {
		return err
	}
	var want string
	lab.Eventually(t, timeout, r.line+": a state that lasts", func() error {
		if want = state(n); passing.MatchString(want) {
			return errors.New(want)
		}
		return nil
	})
	for done := 1; done <= steps; done++ {
		if done != (steps+1)/2 && os.Getenv("URBD_EVERY_STEP") == "" {
			continue
		}
		if done == steps {
			// After its last step a command may say that all is done already, as DRBD's tools do.
			_, _ = n.Try(command(n, r.line)...)
		} else if _, err := r.run(n, done); err == nil || !strings.Contains(err.Error(), "exit status 137") {
			return fmt.Errorf("it was not killed after %d of %d steps: %v", done, steps, err)
		} else if _, err := n.Try(command(n, r.line)...); err != nil {
			return fmt.Errorf("after %d of %d steps: %w", done, steps, err)
		}
		lab.Eventually(t, timeout, fmt.Sprintf("%s, repeated after %d of %d steps", r.line, done, steps), func() error {
			if now := state(n); now != want {
				return fmt.Errorf("it leads to\n%s\ninstead of\n%s", now, want)
			}
			return nil
		})
	}
	return nil
}

const plentyOfSteps = 1000

// run prepares the command, lets it make at most limit steps, and returns how many it has made. A command of
// a lower tool is one step.
func (r repetition) run(n *native.Node, limit int) (steps int, err error) {
	line, interruptible := strings.CutPrefix(strings.Join(command(n, r.line), " "), "urbdadm ")
	if interruptible {
		line = "urbdadm --drbdsetup=/run/interrupt-urbdsetup --drbdmeta=/run/interrupt-urbdmeta " + line
	}
	text, err := n.Try("sh", "-ec", fmt.Sprintf("{ :\n%s\necho %d >/run/steps; %s; } >&2; cat /run/steps", n.Lab().Expand(r.before), limit, line))
	if err != nil {
		return 0, err
	}
	left, err := strconv.Atoi(strings.TrimSpace(text))
	return max(limit-left, 1), err
}
