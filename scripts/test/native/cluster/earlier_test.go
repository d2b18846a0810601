package cluster

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/urbd/urbd/scripts/gotool"
	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/test/native"
)

// This tree does not run beside the releases before 0.6. It opens what their programs have stored, and refuses them
// without a loss.
func TestEarlierReleases(t *testing.T) {
	t.Run("0.1", func(t *testing.T) {
		dir := native.Release(t, gotool.Release01)
		t.Run("meta data v08", func(t *testing.T) { metaDataOfFirstRelease(t, dir, "v08") })
		t.Run("meta data v09", func(t *testing.T) { metaDataOfFirstRelease(t, dir, "v09") })
		t.Run("upgrade", func(t *testing.T) { upgradeOfFirstRelease(t, dir) })
	})
	for name, commit := range map[string]string{"0.2": gotool.Release02, "0.3": gotool.Release03, "0.4": gotool.Release04, "0.5": gotool.Release05} {
		t.Run(name, func(t *testing.T) {
			dir := native.Release(t, commit)
			t.Run("meta data", func(t *testing.T) { metaDataOfCluster(t, dir) })
			t.Run("upgrade", func(t *testing.T) { upgradeByWayOfEach(t, commit) })
			t.Run("peer", func(t *testing.T) { refusedPeer(t, commit) })
			if commit != gotool.Release02 {
				t.Run("votes", func(t *testing.T) { storedVotes(t, versionIn(dir).daemon, thisVersion) })
				t.Run("saved blocks", func(t *testing.T) { savedBlocks(t, versionIn(dir), thisTree, commit == gotool.Release05) })
			}
			if commit == gotool.Release04 || commit == gotool.Release05 {
				t.Run("findings", func(t *testing.T) { storedFindings(t, dir) })
			}
		})
	}
}

// madeBy returns a cluster whose daemons are those in dir, and whose meta data the tool in dir has created.
func madeBy(t *testing.T, dir, format string, o native.Options) *native.Cluster {
	o.Program, o.DiskMB, o.Down = versionIn(dir).daemon, diskMB, true
	c := native.New(t, o)
	for i, n := range c.Nodes {
		minor := strconv.Itoa(native.Minor(i, 0))
		n.Run("urbdadm", "wipe-md", "--force", r0)
		create := []string{filepath.Join(dir, "urbdmeta"), "--force", minor, format, n.Disk(0).Path, "internal", "create-md"}
		if format == "v09" {
			create = append(create, strconv.Itoa(len(c.Nodes)-1))
		}
		n.Run(create...)
	}
	c.Up()
	return c
}

// restartAsThisTree takes the resource down everywhere, and replaces the daemons.
func restartAsThisTree(c *native.Cluster) {
	for _, n := range c.Nodes {
		n.Run("urbdadm", "down", r0)
		n.Program = thisVersion
		n.Restart()
	}
}

// metaDataOfFirstRelease has this tree find the generation and the bitmap that 0.1 has stored. That release needs ublk
// to be Primary, so a verify sets the bit.
func metaDataOfFirstRelease(t *testing.T, dir, format string) {
	c := madeBy(t, dir, format, native.Options{Net: "verify-alg sha256;"})
	a := c.Nodes[0]
	for _, n := range c.Nodes {
		writeBehindDaemon(t, n, filledBlock(0x11), 0)
	}
	writeBehindDaemon(t, a, filledBlock(0x22), 1<<20)
	a.Run("urbdadm", "verify", r0)
	awaitDifference(t, 4, c.Nodes...)
	restartAsThisTree(c)

	a.Run("urbdadm", "up", r0)
	if f := a.Figures(0); f.OutOfSync != 4 {
		t.Fatalf("4 KiB were marked, and alpha has %+v", f)
	}
	c.Nodes[1].Run("urbdadm", "up", r0)
	awaitDifference(t, 0, c.Nodes...)
	bothDisksHold(t, c, 0x11)
	if got := a.Figures(0).Received + c.Nodes[1].Figures(0).Received; got != 4 { // Either disk may be the source.
		t.Errorf("4 KiB were marked, and %d copied", got)
	}
}

// metaDataOfCluster has this tree open three disks of a release, of which one has missed writes. From 0.3 on their
// activity logs have sequence numbers. If those were misread, a disk would count as rolled back, and be copied in full.
func metaDataOfCluster(t *testing.T, dir string) {
	c := madeBy(t, dir, "v09", native.Options{Nodes: hosts[:3]})
	a, away := c.Nodes[0], c.Nodes[2]
	load := native.Load{Span: loadSpan}
	a.Run("urbdadm", "primary", r0)
	load.Start(a, native.Minor(0, 0), 1)
	load.Await(t)
	away.Run("urbdadm", "down", r0)
	a.Await("the leave of a peer", apart(away))
	load.Await(t)
	load.End(t)
	restartAsThisTree(c)

	c.Each(func(n *native.Node) { n.Run("urbdadm", "up", r0) })
	c.InSync()
	if got := away.Figures(0).FromAll; got == 0 || got > 2*loadSpan>>10 { // Each of the two other disks may send them.
		t.Errorf("at most %d KiB were missed, and %d copied", loadSpan>>10, got)
	}
	(&rolling{Cluster: c, t: t}).promote(0)
	c.Compare(&load, a, native.Minor(0, 0))
}

// refusesUpgrade has the command of the program "by" order an upgrade to the program "to", with and without force if
// that command has the flag. The daemon has to serve on, and the refusal has to have some words.
func refusesUpgrade(t *testing.T, n *native.Node, by, to, words string) {
	t.Helper()
	orders := [][]string{{by, "upgrade", to}}
	if by == "urbd" {
		orders = append(orders, []string{by, "upgrade", "--force", to})
	}
	for _, order := range orders {
		said := n.Fails(order...).Stderr
		if strings.Count(said, words) != 1 {
			t.Errorf("%s: %v says: %s", n.Name, order, said)
		}
		if !n.Daemon().Running() {
			t.Fatalf("%s: the daemon has ended after %v:\n%s", n.Name, order, n.Daemon().Log())
		}
	}
}

const tooOld = " runs urbd 0.5 or older, which does not work beside 0.7: upgrade it to 0.6 first"

// refusesThisTree checks that a daemon of the program "old" does not hand over to this tree, whichever command asks.
func refusesThisTree(t *testing.T, n *native.Node, old string) {
	t.Helper()
	this, err := exec.LookPath("urbd")
	if err != nil {
		t.Fatal(err)
	}
	refusesUpgrade(t, n, "urbd", this, "the daemon"+tooOld)
	refusesUpgrade(t, n, old, this, "the daemon"+tooOld)
	if text := strings.Join(strings.Fields(healthText(n)), " "); !strings.Contains(text, "the daemon"+tooOld) {
		t.Errorf("%s: health says\n%s", n.Name, text)
	}
}

// upgradeOfFirstRelease has 0.1 refused in both directions. A daemon without resources is known as old too.
func upgradeOfFirstRelease(t *testing.T, dir string) {
	old := versionIn(dir).daemon
	c, a, b := two(t, native.Options{Program: old})
	refusesThisTree(t, a, old)
	c.InSync()
	b.Run("urbdadm", "down", r0)
	b.Fails("urbd", "upgrade")

	restartAsThisTree(c)
	c.Each(func(n *native.Node) { n.Run("urbdadm", "up", r0) })
	c.InSync()
	mustPromoteAndWrite(t, c, 0, 0x11)
	refusesUpgrade(t, a, "urbd", old, "far too old")
	mustPromoteAndWrite(t, c, 0, 0x22)
	bothDisksHold(t, c, 0x22)
}

// goByWayOfEach takes the daemons of a release before 0.6 to that one, with the commands of the releases in between.
func goByWayOfEach(t *testing.T, from string, afterEach func(), nodes ...*native.Node) {
	t.Helper()
	way := []string{gotool.Release04, gotool.Release05, gotool.Release06} // 0.4 takes over from all earlier releases.
	for _, commit := range way[slices.Index(way, from)+1:] {
		for _, n := range nodes {
			n.Program = versionIn(native.Release(t, commit)).daemon
			if _, err := n.TryUpgradeBy(n.Program); err != nil {
				t.Fatal(err)
			}
			afterEach()
		}
	}
}

// upgradeByWayOfEach follows the advice of the refusal under one load, and then tries to go straight back.
func upgradeByWayOfEach(t *testing.T, commit string) {
	old := versionIn(native.Release(t, commit)).daemon
	r := newRolling(t, native.Options{Program: old, Diskless: hosts[2:3], Disk: resyncNeverYields})
	r.startLoad(0)
	for _, n := range r.Nodes {
		refusesThisTree(t, n, old)
	}
	goByWayOfEach(t, commit, r.InSync, r.Nodes...)
	r.checkSameRecord = watchRecord(t, r.Cluster)
	r.replaceAll(thisVersion, r.handOver)

	r.startLoad(0)
	for _, n := range r.Nodes {
		refusesUpgrade(t, n, "urbd", old, "the successor"+tooOld)
	}
	r.endLoad(0)
	r.checkSameRecord()
	r.checkNoFullResync()
}

// refusedPeer starts this tree on one node of a pair, as a crash does after the new package was installed. That node
// takes over the run directory, and waits until its peer has 0.6. The peer goes on writing.
func refusedPeer(t *testing.T, commit string) {
	c, a, b := two(t, native.Options{Program: versionIn(native.Release(t, commit)).daemon})
	mustPromoteAndWrite(t, c, 0, 0x11)
	b.Kill()
	b.Program = thisVersion
	b.Boot()
	lab.Eventually(t, time.Minute, "the refusal of the peer", func() error {
		if text := strings.Join(strings.Fields(healthText(b)), " "); !strings.Contains(text, "the peer"+tooOld) {
			return fmt.Errorf("%s", text)
		}
		return nil
	})
	mustPromoteAndWrite(t, c, 0, 0x22)

	goByWayOfEach(t, commit, func() {}, a)
	bothDisksHold(t, c, 0x22)
}
