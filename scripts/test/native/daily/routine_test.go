package daily

import (
	"fmt"
	"strings"
	"testing"

	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/test/native"
)

// Changes like those of docs/routine.md, one after the other, while an application writes and sees no error.
func TestRoutine(t *testing.T) {
	mesh := func(hosts string) string { return "connection-mesh { hosts " + hosts + "; }" }
	c := native.New(t, native.Options{Nodes: []string{"alpha", "beta", "gamma", "delta"}, DiskMB: diskMB, Down: true, Spare: 1, Disk: fastResync,
		Connections: mesh("alpha beta"), More: "options { quorum off; }"})
	all := c.Nodes
	a, b, third, fourth := all[0], all[1], all[2], all[3]
	var load native.Load
	// change edits the file on all nodes, adjusts those of the cluster in their order, and waits for equal disks.
	change := func(cluster []*native.Node, edits ...string) {
		t.Helper()
		c.Nodes = cluster
		for _, n := range all {
			edit(t, n, edits...)
		}
		for _, n := range cluster {
			adm(n, "adjust r0")
			load.Await(t)
		}
	}
	meshed := func(client *native.Node) {
		t.Helper()
		for _, n := range c.Nodes {
			for _, peer := range c.Nodes {
				if disk := map[bool]string{false: "UpToDate", true: "Diskless"}[peer == client]; peer != n {
					sees(n, peer, disk)
				}
			}
		}
	}
	for _, n := range all {
		adm(n, "create-md --force --no-checksums --max-peers=2 r0")
	}
	c.Nodes = all[:2]
	c.Each(func(n *native.Node) { adm(n, "up r0") })
	a.Await("beta", (*native.Status).Met)
	adm(a, "primary --force r0")
	meshed(nil)
	load.Start(a, native.Minor(0, 0), 1)

	t.Log("a third disk, and then quorum")
	change(all[:3], `hosts alpha beta`, `hosts alpha beta gamma`)
	meshed(nil)
	change(all[:3], `quorum off`, `quorum majority`)

	t.Log("gamma becomes a client, and gets its disk back")
	const disk = `disk ${gamma.disk0}; meta-disk internal;`
	change([]*native.Node{third, b, a}, disk, `disk none;`)
	meshed(third)
	if status := adm(third, "status --verbose r0"); !strings.Contains(status, "client:yes") {
		t.Errorf("gamma is no client:\n%s", status)
	}
	change(all[:3], `disk none;`, disk)
	meshed(nil)

	t.Log("gamma gets another node id")
	change([]*native.Node{third, a, b}, `node-id 2`, `node-id 9`)
	meshed(nil)

	t.Log("beta gets another disk")
	adm(b, "detach r0")
	for _, n := range all {
		edit(t, n, `${beta.disk0};`, `${beta.disk1};`)
	}
	b.Disks[0] = b.Disks[1]
	adm(b, "create-md --force --no-checksums --max-peers=2 r0")
	adm(b, "adjust r0")
	meshed(nil)

	t.Log("beta is rebooted")
	adm(b, "may-stop --wait")
	adm(b, "down r0")
	load.Await(t)
	adm(b, "up r0")
	adm(b, "wait-connect r0")
	adm(b, "wait-sync r0")
	meshed(nil)

	t.Log("gamma dies, and delta takes its place")
	third.Kill()
	misses(a, third)
	change([]*native.Node{a, b, fourth}, `hosts alpha beta gamma`, `hosts alpha beta delta`)
	meshed(nil)
	load.End(t)
	c.Compare(&load, a, native.Minor(0, 0))

	t.Log("the volume grows")
	c.Each(func(n *native.Node) { n.Disk(0).Grow(2*diskMB, 0) })
	load.Start(a, native.Minor(0, 0), 2)
	adm(a, "resize r0")
	var kib int
	_, after, _ := strings.Cut(adm(b, "status --verbose --statistics r0"), "size:")
	if _, err := fmt.Sscan(after, &kib); err != nil || kib <= diskMB<<10 {
		t.Errorf("the volume has %d KiB on beta: %v", kib, err)
	}
	c.InSync()

	t.Log("delta leaves for good")
	adm(fourth, "down r0")
	change(all[:2], `hosts alpha beta delta`, `hosts alpha beta`)
	c.Each(func(n *native.Node) { n.Run("urbdsetup", "forget-peer", r0, "3") })
	load.Await(t)
	load.End(t)
	c.Compare(&load, a, native.Minor(0, 0))
}

// A peer gets another host name and keeps its node-id. The events go on telling of it.
func TestRenamedPeerStaysInEvents(t *testing.T) {
	a := native.New(t, native.Options{DiskMB: diskMB}).Nodes[0]
	adm(a, "urbdsetup net-options r0 1 --_name=delta")
	adm(a, "urbdsetup disconnect r0 1")
	a.Await("the disconnect", func(s *native.Status) bool { return s.Peers["delta"] != nil && s.Peers["delta"].State == "StandAlone" })
	adm(a, "urbdsetup connect r0 1")
	a.Await("the peer", func(s *native.Status) bool { return len(s.Peers) == 1 && s.Synced() })
}

// A dead node is replaced, and a node-id changes, by adjust alone and with bitmap slots to spare. The former
// node-ids keep no vote, so the cluster survives the next failure.
func TestReplacedNodeKeepsNoVote(t *testing.T) {
	c := native.New(t, native.Options{Nodes: []string{"alpha", "beta", "gamma", "delta"}, DiskMB: diskMB, Down: true, Disk: fastResync,
		Connections: "connection-mesh { hosts alpha beta gamma; }", More: "options { quorum majority; quorum-minimum-redundancy majority; on-no-quorum io-error; }"})
	a, b, dead, successor := c.Nodes[0], c.Nodes[1], c.Nodes[2], c.Nodes[3]
	c.Each(func(n *native.Node) { adm(n, "create-md --force --no-checksums --max-peers=7 r0") })
	c.Nodes = []*native.Node{a, b, dead}
	c.Each(func(n *native.Node) { adm(n, "up r0") })
	a.Await("its peers", (*native.Status).Met)
	adm(a, "new-current-uuid --clear-bitmap r0/0")
	c.InSync()
	adm(a, "primary r0")
	c.Each(func(n *native.Node) {
		lab.Eventually(t, timeout, n.Name+": a record", func() error {
			_, err := n.Try("sh", "-c", `urbdsetup status --json | grep '"promise": *"urbd"'`)
			return err
		})
	})
	var load native.Load
	load.Start(a, native.Minor(0, 0), 1)
	dead.Kill()
	misses(a, dead)
	misses(b, dead)

	c.Nodes = []*native.Node{b, successor, a}
	for _, n := range c.Nodes {
		edit(t, n, `(?s)on gamma \{.*?\n\}\n`, "", `hosts alpha beta gamma`, `hosts alpha beta delta`)
		adm(n, "adjust r0")
	}
	sees(a, successor, "UpToDate")
	sees(b, successor, "UpToDate")

	t.Log("delta gets another node id, and hears of that last")
	for _, n := range []*native.Node{a, b, successor} {
		edit(t, n, `node-id 3`, `node-id 9`)
		adm(n, "adjust r0")
	}
	sees(a, successor, "UpToDate")
	sees(b, successor, "UpToDate")
	adm(b, "may-stop --wait")
	b.Kill()
	misses(a, b)
	load.Await(t)
	load.End(t)
}
