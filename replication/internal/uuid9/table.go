package uuid9

import "github.com/urbd/urbd/replication/uuid"

// This file defines the table of a volume's generations, and its basic changes.

// Nodes is how many node-ids there are.
const Nodes = 32

// Unknown stands for a bitmap UUID that a peer said nothing of.
const Unknown = ^uint64(0)

// Record is what the meta data know of another node.
type Record struct {
	Bitmap uint64 // The generation since which the slot has tracked changes, or 0.
	Dagtag uint64 // How far the resource's writes had got at that time.
	Slot   int    // The node's slot in the bitmap, or -1 if it has none.
}

// Table is the generations of one volume on one node. Its methods change it in memory; the
// caller writes the superblock.
type Table struct {
	Self    int // our node-id
	Slots   int // how many slots the bitmap has
	Current uint64
	Exposed uint64 // the generation that applications see
	Primary bool
	Peers   [Nodes]Record
	History [Nodes]uint64 // newest first, 0 where empty
}

// same compares two UUIDs, and ignores the bit that says that the node was Primary.
func same(a, b uint64) bool { return uuid.Same(a, b) }

// noData reports whether a current UUID belongs to a disk that was never used.
func noData(current uint64) bool { return same(current, 0) || same(current, uuid.JustCreated) }

// setCurrent adopts a generation.
func (t *Table) setCurrent(v uint64) {
	t.Current = v &^ uuid.PrimaryBit
	if t.Primary {
		t.Current |= uuid.PrimaryBit
	}
	t.Exposed = t.Current
}

// setBitmap makes v the bitmap UUID toward a node; 0 clears it. The previous bitmap UUID goes into the
// history.
func (t *Table) setBitmap(node int, v, dagtag uint64) {
	was := t.Peers[node].Bitmap
	if v == 0 {
		dagtag = 0
	}
	t.Peers[node].Bitmap, t.Peers[node].Dagtag = v, dagtag
	t.push(was)
}

// KeepAncestor puts an ancestor of the current generation into the history, unless the table has it already.
func (t *Table) KeepAncestor(v uint64) { t.push(v) }

// push puts a generation into the history, unless it is known already.
func (t *Table) push(v uint64) {
	v &^= uuid.PrimaryBit
	if noData(v) || same(v, t.Current) {
		return
	}
	if t.History[0] == 0 {
		t.History[0] = v
		return
	}
	for n, p := range t.Peers {
		if n != t.Self && same(p.Bitmap, v) {
			return
		}
	}
	if t.had(v) {
		return
	}
	copy(t.History[1:], t.History[:])
	t.History[0] = v
}

// had tells whether a generation is in the history.
func (t *Table) had(v uint64) bool { return contains(&t.History, v) }

func contains(history *[Nodes]uint64, v uint64) bool {
	for _, h := range history {
		if h != 0 && same(h, v) {
			return true
		}
	}
	return false
}
