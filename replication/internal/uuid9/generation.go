package uuid9

import (
	"github.com/urbd/urbd/replication/internal/nodes"
	"github.com/urbd/urbd/replication/uuid"
)

// This file updates the table of generations when a new one begins, as kernel DRBD 9 does. The nodes that will miss the
// coming writes get the old generation as their bitmap UUID. A node is weak, in DRBD's terms, if it does not get the
// Primary's writes. A dagtag is a position in a Primary's stream of writes.

// Cluster is what the rules need to know about the other nodes.
type Cluster struct {
	Configured nodes.Set // The nodes to which a connection is configured, even if it is broken.
	Lacking    nodes.Set // Those of them whose disk is away, unknown, or not even Consistent.
	Diskless   nodes.Set // Those of them that are meant to have no disk.
	Dagtag     uint64    // How far the writes have got.
}

// rotate makes the current generation the bitmap UUID of all nodes that will lack what is written from now
// on. These are the nodes that lack data already, and the weak ones. A bitmap UUID of an older generation
// stays. rotate returns the nodes for whose sake a new generation is needed.
func (t *Table) rotate(c *Cluster, weak nodes.Set, draw func() uint64) (behind nodes.Set) {
	since := t.Current
	if noData(since) {
		since = draw() // The disk was never used, so its peers must count as lacking all of it.
	}
	counts := func(n int) bool { return t.Peers[n].Bitmap == 0 || t.Peers[n].Bitmap == since }
	var taken nodes.Set // a set of slots, not of nodes
	for n := range t.Peers {
		if c.Configured.Has(n) && t.Peers[n].Slot >= 0 {
			taken |= 1 << t.Peers[n].Slot
		}
	}
	for n := range t.Peers {
		if n == t.Self || !c.Configured.Has(n) || !counts(n) || c.Diskless.Has(n) || !c.Lacking.Has(n) && !weak.Has(n) {
			continue
		}
		t.Peers[n].Bitmap, t.Peers[n].Dagtag = since, c.Dagtag
		behind |= 1 << n
	}
	// A free slot tracks the changes for a node that is not configured yet.
	for n := range t.Peers {
		if n == t.Self || c.Configured.Has(n) {
			continue
		}
		slot := t.Peers[n].Slot
		if slot >= 0 && taken.Has(slot) || !counts(n) {
			continue
		}
		for slot < 0 || taken.Has(slot) {
			slot++
		}
		taken |= 1 << slot
		if slot >= Nodes {
			break
		}
		t.Peers[n].Bitmap, t.Peers[n].Dagtag = since, c.Dagtag
		if slot < t.Slots {
			behind |= 1 << n
		}
	}
	return behind
}

// Receive adopts a generation that a Primary has begun for itself and for all nodes that are not weak.
func (t *Table) Receive(c *Cluster, current uint64, weak nodes.Set, upToDate bool, draw func() uint64) {
	if upToDate {
		t.rotate(c, weak, draw)
	}
	for n := range t.Peers {
		if p := &t.Peers[n]; n != t.Self && !weak.Has(n) && p.Bitmap != 0 && p.Slot >= 0 {
			t.setBitmap(n, current&^uuid.PrimaryBit, c.Dagtag)
		}
	}
	was := t.Current
	t.setCurrent(current)
	t.push(was)
}

// Equal drops the bitmap UUID toward a peer that has the same data.
func (t *Table) Equal(peer int) { t.setBitmap(peer, 0, 0) }
