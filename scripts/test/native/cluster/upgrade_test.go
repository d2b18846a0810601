package cluster

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/urbd/urbd/scripts/gotool"
	"github.com/urbd/urbd/scripts/lab"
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

// withoutRecord is the only release with clusters that keeps no record.
const withoutRecord = "32a18c2"

// Each later release has clusters and sockets, and so can be Primary here.
func TestReleases(t *testing.T) {
	for _, commit := range gotool.Releases[1:] {
		t.Run(commit, func(t *testing.T) {
			dir := release(t, commit)
			released, keepsRecord := filepath.Join(dir, "urbd"), commit != withoutRecord
			t.Run("stored data", func(t *testing.T) { storedData(t, dir) })
			t.Run("verify", func(t *testing.T) { verifyAcrossVersions(t, released) })
			if keepsRecord {
				t.Run("votes/upgrade", func(t *testing.T) { storedVotes(t, released, thisVersion) })
				t.Run("votes/way back", func(t *testing.T) { storedVotes(t, thisVersion, released) })
				t.Run("saved blocks", func(t *testing.T) { savedBlocks(t, dir) })
			} else {
				t.Run("stale votes", func(t *testing.T) { staleVotes(t, released) })
			}
			playRollingUpgrades(t, released, keepsRecord)
		})
	}
}

// verifyAcrossVersions has each version start a verify with the other. Each verify must find one more block.
func verifyAcrossVersions(t *testing.T, released string) {
	c, a, b, _ := withTieBreaker(t, native.Options{Program: released, More: majority, Net: "verify-alg crc32c;"})
	b.Program = thisVersion
	handOver(t, b)
	c.InSync()
	disks := []*native.Node{a, b}
	for i, source := range disks {
		damage := filledBlock(0x33)
		if source == b {
			damage = []byte{0xf1, 0x76, 0xec, 0x05, 0x01} // The polynomial of CRC-32C leaves the CRC of zeroes as it is.
		}
		writeBehindDaemon(t, source, damage, int64(i+1)<<20)
		source.Run("urbdadm", "verify", r0+":"+disks[1-i].Name)
		for _, n := range disks {
			lab.Eventually(t, time.Minute, "the result of the verify by "+source.Name, func() error {
				if f := n.Figures(0); f.Replication != "Established" || f.OutOfSync != int64(4*(i+1)) {
					return fmt.Errorf("%s has %+v", n.Name, f)
				}
				return nil
			})
		}
	}
}

// storedVotes has the daemon "to" go by the votes that the daemon "from" has stored. They are all that tells the
// second disk of the write which it has missed, because all machines are rebooted and the first one stays away.
func storedVotes(t *testing.T, from, to string) {
	c, a, b, tieBreaker := withTieBreaker(t, native.Options{Program: from, More: majority})
	checkSameRecord := watchRecord(t, c)
	writeWithoutBeta(t, c)
	a.Kill()
	tieBreaker.Kill()
	for _, n := range c.Nodes {
		n.Program = to
	}
	startWithoutAlpha(t, b, tieBreaker)
	refusesPromotion(t, b, a)
	reboot(t, a)
	bothDisksHold(t, c, 0x22)
	promiseIs(t, c, "urbd")
	checkSameRecord()
	for _, n := range c.Nodes {
		if log := n.Daemon().Log(); strings.Contains(log, "lost its vote") {
			t.Errorf("%s has not taken over its vote:\n%s", n.Name, log)
		}
	}
}

// staleVotes takes all nodes back to a release while the resource is down, so that no node sees the record end.
// One disk misses a write under that release. After the next upgrade it meets only the tie-breaker.
func staleVotes(t *testing.T, released string) {
	c, a, b, tieBreaker := withTieBreaker(t, native.Options{More: majority})
	if err := promoteAndWrite(c, 0, 0x11); err != nil {
		t.Fatal(err)
	}
	promiseIs(t, c, "urbd")
	a.Run("urbdadm", "secondary", r0)
	for _, n := range c.Nodes {
		n.Run("urbdadm", "down", r0)
	}
	c.Each(func(n *native.Node) {
		n.Program = released
		handOver(t, n)
		n.Run("urbdadm", "up", r0)
	})
	c.InSync()
	a.Await("quorum", func(s *native.Status) bool { return s.Quorum["0"] == "yes" })
	b.Kill()
	a.Await("the loss of the other disk", apart(b))
	lab.Eventually(t, time.Minute, "a write to one disk", func() error { return promoteAndWrite(c, 0, 0x22) })
	a.Kill()
	tieBreaker.Kill()

	for _, n := range c.Nodes[1:] {
		n.Program = thisVersion
		reboot(t, n)
	}
	b.Await("the tie-breaker", func(s *native.Status) bool {
		return !apart(tieBreaker)(s) && s.Peers[tieBreaker.Name].Role == "Secondary"
	})
	neverReadsOther(t, c, 1, 0x22)
	if text := b.Run("urbdsetup", "status", "--json", r0); !strings.Contains(text, `"promise": "drbd"`) {
		t.Errorf("a record has outlasted the older daemons: %s", text)
	}
	a.Program = thisVersion
	reboot(t, a)
	bothDisksHold(t, c, 0x22)
	promiseIs(t, c, "urbd")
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
