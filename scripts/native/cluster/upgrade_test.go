package cluster

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/urbd/urbd/scripts/gotool"
	"github.com/urbd/urbd/scripts/guesttest/lab"
	"github.com/urbd/urbd/scripts/native"
)

// A pair of the last release is upgraded node by node, and so goes over to DRBD 9's dialect.
// Resyncs go both ways between the versions. The released daemon is never Primary: for that it
// needs ublk, and has it in the guests' TestUpgrade_.
func TestScenario_upgrade(t *testing.T) {
	if !gotool.HasCommit(gotool.Released) {
		t.Skip("this checkout does not have the commit of the last release, " + gotool.Released)
	}
	released := filepath.Join(t.TempDir(), "urbd")
	if err := gotool.BuildDaemon(t.Context(), released, gotool.Released); err != nil {
		t.Fatal(err)
	}
	c, a, b := two(t, native.Options{Program: released})
	upgrade := func(n *native.Node) {
		n.Program = ""
		n.Restart()
	}
	upgrade(b)
	c.InSync()
	b.Run("urbdadm", "invalidate", r0)
	lab.Eventually(t, 30*time.Second, "a full resync from the released node", func() error {
		if f := b.Figures(0); f.Received != f.Size || f.Replication != "Established" {
			return fmt.Errorf("%+v", f)
		}
		return nil
	})

	b.Run("urbdadm", "primary", r0)
	var load native.Load
	for i, level := range []string{"protocol version 101", "protocol version 12"} {
		a.Run("urbdadm", "down", r0)
		b.Await("the leave of its peer", (*native.Status).Alone)
		load.Start(b, native.Minor(1, 0), uint64(i))
		load.Await(t)
		load.End(t)
		missed := b.Figures(0).OutOfSync
		if i == 1 {
			upgrade(a)
		}
		a.Run("urbdadm", "up", r0)
		c.Compare(&load, b, native.Minor(1, 0))
		if got := a.Figures(0).Received; got == 0 || got > missed {
			t.Errorf("at %s: %d KiB were missed, and %d copied", level, missed, got)
		}
		if log := a.Daemon().Log(); !strings.Contains(log, level) {
			t.Errorf("no %s:\n%s", level, log)
		}
	}
}
