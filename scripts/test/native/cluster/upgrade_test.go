package cluster

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/urbd/urbd/scripts/gotool"
	"github.com/urbd/urbd/scripts/test/guesttest/lab"
	"github.com/urbd/urbd/scripts/test/native"
)

// release builds the programs of a release, and returns their folder.
func release(t *testing.T, commit string) string {
	t.Helper()
	if !gotool.HasCommit(commit) {
		t.Skip("this checkout does not have the commit of the release " + commit)
	}
	dir := t.TempDir()
	if err := gotool.BuildPrograms(t.Context(), dir, commit); err != nil {
		t.Fatal(err)
	}
	return dir
}

// A pair of the first release is upgraded node by node, and so goes over to DRBD 9's dialect.
// Resyncs go both ways between the versions. The released daemon is never Primary: for that it
// needs ublk, and has it in the guests' TestUpgrade_.
func TestScenario_upgrade(t *testing.T) {
	released := filepath.Join(release(t, gotool.Releases[0]), "urbd")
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

// Each later release has clusters and sockets, and so can be Primary here.
func TestReleases(t *testing.T) {
	for _, commit := range gotool.Releases[1:] {
		t.Run(commit, func(t *testing.T) {
			dir := release(t, commit)
			t.Run("stored data", func(t *testing.T) { storedData(t, dir) })
			playRollingUpgrades(t, filepath.Join(dir, "urbd"))
		})
	}
}

// storedData has each version read the meta data that the other one left, with the bits of a
// peer that was away. All commands come from the tools of the version that the daemon is not.
func storedData(t *testing.T, dir string) {
	released := filepath.Join(dir, "urbd")
	c, a, b := two(t, native.Options{Program: released})
	minor := native.Minor(0, 0)
	var load native.Load
	for i, next := range []struct{ daemon, adm string }{{"", filepath.Join(dir, "urbdadm")}, {released, "urbdadm"}} {
		a.Run("urbdadm", "primary", r0)
		b.Run("urbdadm", "down", r0)
		a.Await("the leave of its peer", (*native.Status).Alone)
		load.Start(a, minor, uint64(i))
		load.Await(t)
		load.End(t)
		missed := a.Figures(0).OutOfSync
		a.Run("urbdadm", "down", r0)
		c.Each(func(n *native.Node) {
			n.Program = next.daemon
			n.Restart()
			n.Run(next.adm, "up", r0)
		})
		c.InSync()
		if got := b.Figures(0).Received; got == 0 || got > missed {
			t.Errorf("round %d: %d KiB were missed, and %d copied", i, missed, got)
		}
		a.Run(next.adm, "primary", r0)
		if status := a.Run(next.adm, "status", r0); !strings.Contains(status, "role:Primary") || !strings.Contains(status, "peer-disk:UpToDate") {
			t.Errorf("round %d: %s says\n%s", i, next.adm, status)
		}
		c.Compare(&load, a, minor)
	}
}
