package uuid9

import "github.com/urbd/urbd/replication/internal/nodes"

// This file has the generations (UUIDs) that a node announces to a peer in P_UUIDS110, and the rules by which the
// receiver updates its own table from them. A bitmap UUID toward a node is the generation since which the bitmap has
// tracked the changes that this node lacks.

// Ancestry is a generation with its ancestors, as a node announces it in P_UUIDS110.
type Ancestry struct {
	Current uint64
	Bitmaps [Nodes]uint64 // Unknown for the nodes of which it says nothing.
	History [Nodes]uint64
	Flags   Flags
}

// Flags are the uuid_flags that the comparison reads.
type Flags uint64

// These flags have DRBD's numbers.
const (
	CrashedPrimary    Flags = 0x2
	Reconnect         Flags = 0x100
	PrimaryLostQuorum Flags = 0x400

	// BitsUnreported is urbd's own flag. The node has bits, but announces none because they do not stand for
	// changes.
	BitsUnreported Flags = 1 << 40
)

func (f Flags) has(x Flags) bool { return f&x != 0 }

// Announce returns the announcement of our generations.
func (t *Table) Announce(f Flags) *Ancestry {
	s := &Ancestry{Current: t.Current, History: t.History, Flags: f}
	for n, p := range t.Peers {
		s.Bitmaps[n] = p.Bitmap
		if n == t.Self || p.Slot < 0 && p.Bitmap == 0 {
			s.Bitmaps[n] = Unknown
		}
	}
	return s
}

// Copy says that a slot of the bitmap gets the bits of another.
type Copy struct{ From, To int }

// Hear follows what a connected peer says about third nodes. If the peer has no bitmap UUID toward a node,
// that node has been synchronised with the peer since we last saw it. If we have the peer's data, we drop
// our bitmap UUID toward that node too, and the caller must clear the slots of the nodes in clear. Otherwise
// that node lacks as much as any other node that stopped at the peer's generation, and the caller must copy
// the bits as copies says.
func (t *Table) Hear(peer int, s *Ancestry) (clear nodes.Set, copies []Copy) {
	equal := same(s.Current, t.Current)
	for n := range t.Peers {
		if p := &t.Peers[n]; n == t.Self || p.Bitmap == 0 || s.Bitmaps[n] != 0 {
			continue
		}
		if equal {
			t.setBitmap(n, 0, 0)
			if n != peer && t.Peers[n].Slot >= 0 {
				clear |= 1 << n
			}
			continue
		}
		if f := t.since(s.Current); f >= 0 && f != n && t.Peers[f].Dagtag > t.Peers[n].Dagtag {
			t.setBitmap(n, t.Peers[f].Bitmap, t.Peers[f].Dagtag)
			if t.Peers[f].Slot >= 0 && t.Peers[n].Slot >= 0 {
				copies = append(copies, Copy{t.Peers[f].Slot, t.Peers[n].Slot})
			}
		}
	}
	return clear, copies
}

// since returns a node whose bitmap UUID is v, and prefers one with a slot. It returns -1 if there is none.
func (t *Table) since(v uint64) int {
	found := -1
	for n, p := range t.Peers {
		if n != t.Self && counts(p.Bitmap, v) && (found < 0 || t.Peers[found].Slot < 0) {
			found = n
		}
	}
	return found
}

// FinishTarget adopts the current UUID and the history of the source of a resync, and takes a bitmap UUID
// toward each node for which the source has one. began is our generation at the start of the resync, and
// equal are the nodes that have the source's data by now.
//
// We keep our previous generation in the history. A kernel forgets it unless a slot names it, and later
// takes a node that parted from it at that generation for unrelated.
func (t *Table) FinishTarget(source *Ancestry, began uint64, equal nodes.Set) (outdated nodes.Set) {
	for i := Nodes - 1; i >= 0; i-- { // Push the oldest first, so that the newest ends up in front.
		t.push(source.History[i])
	}
	for _, b := range source.Bitmaps {
		if b != Unknown {
			t.push(b)
		}
	}
	for n := range t.Peers {
		if n == t.Self || t.Peers[n].Slot < 0 {
			continue
		}
		if b := source.Bitmaps[n]; b != 0 && b != Unknown && !equal.Has(n) {
			t.setBitmap(n, began, t.Peers[n].Dagtag)
			outdated |= 1 << n
		} else {
			t.setBitmap(n, 0, 0)
		}
	}
	was := t.Current
	t.setCurrent(source.Current)
	t.push(was)
	return outdated
}
