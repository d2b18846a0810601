package cluster

import (
	"bytes"
	"testing"

	"github.com/vishvananda/netlink"

	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/test/native"
)

// The tests of this file use the layout that LINSTOR makes by default: alpha and beta have
// disks, and gamma is a tie-breaker without one. They do not say which command has to be
// refused. They check what applications would see.

const (
	majority   = "options { quorum majority; on-no-quorum io-error; }"
	redundancy = "options { quorum majority; on-no-quorum io-error; quorum-minimum-redundancy majority; }"
)

// withTieBreaker returns two disks and a tie-breaker that are in sync. No node is Primary.
func withTieBreaker(t *testing.T, o native.Options) (c *native.Cluster, a, b, tieBreaker *native.Node) {
	t.Helper()
	o.Nodes, o.Diskless, o.DiskMB = hosts[:3], hosts[2:3], diskMB
	c = native.New(t, o)
	c.Each(func(n *native.Node) {
		n.Await("quorum", func(s *native.Status) bool { return s.Quorum["0"] == "yes" })
	})
	return c, c.Nodes[0], c.Nodes[1], c.Nodes[2]
}

func filledBlock(fill byte) []byte { return bytes.Repeat([]byte{fill}, 4096) }

// onFirstBlock opens the volume of node i, does one request, flushes and closes.
func onFirstBlock(c *native.Cluster, i int, command uint16, block []byte) error {
	volume, err := native.Dial(c.Nodes[i].Socket(native.Minor(i, 0)))
	if err != nil {
		return err
	}
	defer volume.Close()
	if err := volume.Do(command, 0, 0, block); err != nil {
		return err
	}
	return volume.Do(native.Flush, 0, 0, nil)
}

// promoteAndWrite makes node i Primary, and fills the first block there.
func promoteAndWrite(c *native.Cluster, i int, fill byte) error {
	if _, err := c.Nodes[i].Try("urbdadm", "primary", r0); err != nil {
		return err
	}
	return onFirstBlock(c, i, native.Write, filledBlock(fill))
}

// neverReadsOther tries to promote node i and to read the first block there. The node may
// refuse either, but what it does read has to be filled with want.
func neverReadsOther(t *testing.T, c *native.Cluster, i int, want byte) {
	t.Helper()
	n, block := c.Nodes[i], make([]byte, 4096)
	if _, err := n.Try("urbdadm", "primary", r0); err != nil {
		return
	}
	if onFirstBlock(c, i, native.Read, block) == nil && !bytes.Equal(block, filledBlock(want)) {
		t.Fatalf("%s reads %#x, but %#x was written and flushed: %v", n.Name, block[0], want, n.Status())
	}
	n.Run("urbdadm", "secondary", r0)
}

// bothDisksHold waits until the cluster is in sync, and looks at the first block of both disks.
func bothDisksHold(t *testing.T, c *native.Cluster, want byte) {
	t.Helper()
	c.InSync()
	for _, n := range c.Nodes[:2] {
		store, err := n.Disk(0).Store()
		if err != nil {
			t.Fatal(err)
		}
		defer store.Close()
		block := make([]byte, 4096)
		if _, err := store.ReadAt(block, 0); err != nil {
			t.Fatal(err)
		}
		if !bytes.Equal(block, filledBlock(want)) {
			t.Fatalf("the disk of %s holds %#x, but %#x was written and flushed", n.Name, block[0], want)
		}
	}
	lab.SameData(t, c.Nodes[0].Disk(0), c.Nodes[1].Disk(0), diskMB<<20-1<<20)
}

// atMostOneDiskWrites tries to write on both nodes that have a disk.
func atMostOneDiskWrites(t *testing.T, c *native.Cluster) {
	t.Helper()
	first, second := promoteAndWrite(c, 0, 0x11), promoteAndWrite(c, 1, 0x22)
	if first == nil && second == nil {
		t.Fatalf("both nodes write:\nalpha: %v\nbeta: %v", c.Nodes[0].Status(), c.Nodes[1].Status())
	}
}

// A disk leaves in order while no node is Primary. The two disks must not both keep quorum.
func TestTieBreaker_DisconnectLeavesOneWriter(t *testing.T) {
	c, a, _, _ := withTieBreaker(t, native.Options{More: majority})
	a.Run("urbdadm", "disconnect", r0)
	atMostOneDiskWrites(t, c)
}

// The disks have lost each other, and then the tie-breaker leaves in order.
func TestTieBreaker_ItsLeaveLeavesOneWriter(t *testing.T) {
	c, a, b, tieBreaker := withTieBreaker(t, native.Options{More: majority})
	link(t, a, b, netlink.RouteAdd)
	a.Await("loss of beta", apart(b))
	b.Await("loss of alpha", apart(a))
	tieBreaker.Run("urbdadm", "down", r0)
	atMostOneDiskWrites(t, c)
}

// The Primary gives up the other disk, writes with the tie-breaker's vote, and dies before the
// other disk has noticed anything. That disk must not serve its old data.
func TestTieBreaker_PrimaryDiesAfterWritingAlone(t *testing.T) {
	for name, options := range map[string]string{"majority": majority, "redundancy": redundancy} {
		t.Run(name, func(t *testing.T) {
			// With so few pings beta notices the loss only when the test lets it.
			c, a, b, tieBreaker := withTieBreaker(t, native.Options{More: options, PingInt: 120})
			if err := promoteAndWrite(c, 0, 0x11); err != nil {
				t.Fatal(err)
			}
			link(t, a, b, netlink.RouteAdd)
			a.Run("urbdadm", "disconnect", "--force", r0+":"+b.Name)
			if err := onFirstBlock(c, 0, native.Write, filledBlock(0x22)); err != nil {
				t.Fatalf("alpha has the tie-breaker's vote, and does not write: %v", err)
			}
			a.Kill()
			tieBreaker.Await("loss of alpha", apart(a))
			link(t, a, b, netlink.RouteDel) // alpha's kernel now tells beta that the sockets are closed
			b.Await("loss of alpha", apart(a))
			neverReadsOther(t, c, 1, 0x22)

			a.Run("sh", "-c", "rm -rf /run/urbd/*") // the machine boots
			a.Boot()
			a.Run("urbdadm", "up", r0)
			bothDisksHold(t, c, 0x22)
		})
	}
}

// A disk misses a write while it is detached, and is attached when the other disk is detached.
// All nodes stay connected, so the cluster knows that its data are old.
func TestTieBreaker_StaleDiskIsNotAccepted(t *testing.T) {
	c, a, b, client := withTieBreaker(t, native.Options{More: majority})
	if err := promoteAndWrite(c, 2, 0x11); err != nil {
		t.Fatal(err)
	}
	a.Run("urbdadm", "detach", r0)
	if err := onFirstBlock(c, 2, native.Write, filledBlock(0x22)); err != nil {
		t.Fatal(err)
	}
	client.Run("urbdadm", "secondary", r0)
	b.Run("urbdadm", "detach", r0)
	if _, err := a.Try("urbdadm", "attach", r0); err != nil {
		t.Logf("the stale disk is refused: %v", err)
	}
	neverReadsOther(t, c, 2, 0x22)
	neverReadsOther(t, c, 0, 0x22)

	b.Run("urbdadm", "attach", r0)
	a.Run("urbdadm", "adjust", r0)
	bothDisksHold(t, c, 0x22)
}

// One disk is behind address translation as the tie-breaker sees it, and the tie-breaker is so for the other disk. The
// routers then get other addresses.
func TestTieBreaker_BehindAddressTranslation(t *testing.T) {
	c := native.New(t, native.Options{Nodes: hosts[:3], Diskless: hosts[2:3], DiskMB: diskMB, More: majority, Faults: true, Down: true,
		Net: `shared-secret "FWTSHMCDVW3QGZ5LXKBN7RJ2EA";`})
	a, b, tieBreaker := c.Nodes[0], c.Nodes[1], c.Nodes[2]
	for round, outside := range []string{"10.77.0.10", "10.77.0.11"} {
		a.Masquerade(outside+"1", tieBreaker.Node)
		tieBreaker.Masquerade(outside+"3", b.Node)
		if round == 0 {
			c.Up()
		}
		tieBreaker.Daemon().AwaitLog(outside + "1")
		b.Daemon().AwaitLog(outside + "3")
		c.InSync()
	}
}
