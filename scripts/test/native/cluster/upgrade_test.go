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

// A version is the daemon and the urbdadm of a release, or of this tree.
type version struct{ daemon, adm string }

var thisTree = version{thisVersion, "urbdadm"}

func versionIn(dir string) version {
	return version{filepath.Join(dir, "urbd"), filepath.Join(dir, "urbdadm")}
}

// The last release and this tree open what the other has stored, and work in one cluster.
func TestStoredByRelease(t *testing.T) {
	for _, commit := range gotool.Upgradable {
		t.Run(commit, func(t *testing.T) {
			dir := native.Release(t, commit)
			released := versionIn(dir)
			t.Run("meta data", func(t *testing.T) { storedData(t, dir) })
			t.Run("findings", func(t *testing.T) { storedFindings(t, dir) })
			t.Run("verify", func(t *testing.T) { verifyAcrossVersions(t, released.daemon) })
			t.Run("votes/upgrade", func(t *testing.T) { storedVotes(t, released.daemon, thisVersion) })
			t.Run("votes/way back", func(t *testing.T) { storedVotes(t, thisVersion, released.daemon) })
			t.Run("saved blocks/upgrade", func(t *testing.T) { savedBlocks(t, released, thisTree, true) })
			t.Run("saved blocks/way back", func(t *testing.T) { savedBlocks(t, thisTree, released, true) })
		})
	}
}

// awaitDifference waits until each of the nodes replicates without a verify or a resync, and has so many KiB out of sync.
func awaitDifference(t *testing.T, kib int64, nodes ...*native.Node) {
	t.Helper()
	for _, n := range nodes {
		lab.Eventually(t, time.Minute, fmt.Sprint(kib, " KiB out of sync"), func() error {
			if f := n.Figures(0); f.Replication != "Established" || f.OutOfSync != kib {
				return fmt.Errorf("%s has %+v", n.Name, f)
			}
			return nil
		})
	}
}

// storedFindings has a release's verify find a block. This tree must know it as a finding, which no reconnect copies.
func storedFindings(t *testing.T, dir string) {
	c := madeBy(t, dir, "v09", native.Options{Net: "verify-alg sha256;"})
	a, b := c.Nodes[0], c.Nodes[1]
	writeBehindDaemon(t, a, filledBlock(0x33), 0)
	a.Run("urbdadm", "verify", r0)
	awaitDifference(t, 4, a, b)
	restartAsThisTree(c)

	c.Each(func(n *native.Node) { n.Run("urbdadm", "up", r0) })
	awaitDifference(t, 4, a, b)
	if text := a.Run("urbdsetup", "status", "--json", r0); !strings.Contains(text, `"found-by-verify": 4`) {
		t.Errorf("the finding is not known as one:\n%s", text)
	}
	a.Run("urbdadm", "invalidate-remote", r0, "--reset-bitmap=no")
	awaitDifference(t, 0, a, b)
	bothDisksHold(t, c, 0x33)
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
		awaitDifference(t, int64(4*(i+1)), disks...)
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

// storedData has each version read the meta data that the other one left, with the bits of a
// peer that was away. All commands come from the tools of the version that the daemon is not.
func storedData(t *testing.T, dir string) {
	released := filepath.Join(dir, "urbd")
	c := madeBy(t, dir, "v09", native.Options{})
	a, b := c.Nodes[0], c.Nodes[1]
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
