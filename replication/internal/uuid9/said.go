package uuid9

import "github.com/urbd/urbd/replication/internal/nodes"

// Said is what a node says of its generations: P_UUIDS110.
type Said struct {
	Current uint64
	Bitmaps [Nodes]uint64 // Unknown where it says nothing
	History [Nodes]uint64
	Flags   Flags
}

// Flags are the uuid_flags that the comparison reads.
type Flags uint64

// Flags, DRBD's numbers.
const (
	CrashedPrimary    Flags = 0x2
	Reconnect         Flags = 0x100
	PrimaryLostQuorum Flags = 0x400

	// BitsUntold is urbd's own: the node has bits, and says that it has none since they are no changes.
	BitsUntold Flags = 1 << 40
)

func (f Flags) has(x Flags) bool { return f&x != 0 }

// Say is what we say of ours.
func (t *Table) Say(f Flags) *Said {
	s := &Said{Current: t.Current, History: t.History, Flags: f}
	for n, p := range t.Peers {
		if s.Bitmaps[n] = p.Bitmap; n == t.Self || p.Slot < 0 && p.Bitmap == 0 {
			s.Bitmaps[n] = Unknown
		}
	}
	return s
}

// Copy says that a slot of the bitmap gets the bits of another.
type Copy struct{ From, To int }

// Hear follows what a connected peer says of third nodes: one for which it counts nothing was
// synchronised with it since we saw that node last. Where we have the peer's data, we count
// nothing either, and the slots of the nodes in clear are to be cleared. Where we don't, that
// node lacks as much as another that stopped there.
func (t *Table) Hear(peer int, s *Said) (clear nodes.Set, copies []Copy) {
	equal := same(s.Current, t.Current)
	for n := range t.Peers {
		if p := &t.Peers[n]; n == t.Self || p.Bitmap == 0 || s.Bitmaps[n] != 0 {
			continue
		}
		if equal {
			if t.setBitmap(n, 0, 0); n != peer && t.Peers[n].Slot >= 0 {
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

// since returns the node for which we count changes since generation v, one with a slot if
// there is one; -1: none.
func (t *Table) since(v uint64) int {
	found := -1
	for n, p := range t.Peers {
		if n != t.Self && counts(p.Bitmap, v) && (found < 0 || t.Peers[found].Slot < 0) {
			found = n
		}
	}
	return found
}

// FinishTarget adopts the data of a peer that was the source of a resync: its generation,
// its history, and what it counts for others. began is our generation when the resync began;
// equal are the nodes that have the source's data by now. A kernel does not remember began,
// unless a slot names it, and later takes a node that parted from us there for unrelated.
func (t *Table) FinishTarget(source *Said, began uint64, equal nodes.Set) (outdated nodes.Set) {
	for i := Nodes - 1; i >= 0; i-- { // oldest first: the newest comes to stand in front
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
