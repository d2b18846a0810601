package uuid9

import (
	"slices"

	"github.com/urbd/urbd/replication/internal/lostdisk"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/uuid"
)

// This file tells how the generations (UUIDs) in a cluster descend from each other. It relies on one rule: a node's
// bitmap UUIDs and its history name only ancestors of its current generation. In addition, half of each UUID that an
// urbd cluster begins is a check value computed from its parent (Child), so that a parent is recognised even if no
// history names it.

// Relation says how one generation relates to another.
type Relation uint8

// These are the possible relations.
const (
	Same Relation = iota
	Older
	Newer
	Forked // Each of the two has changes that the other lacks.
)

// Mirror returns the same relation as seen from the other generation.
func (k Relation) Mirror() Relation { return [...]Relation{Same, Newer, Older, Forked}[k] }

// DescendsFrom reports whether the generation of s descends from v.
func (s *Ancestry) DescendsFrom(v uint64) bool {
	return !same(s.Current, v) && (find(s, v, -1) >= 0 || contains(&s.History, v))
}

// Then returns the ancestry of the generation next, which was begun right after that of s.
func (s *Ancestry) Then(next uint64) *Ancestry {
	child := &Ancestry{Current: next, Bitmaps: s.Bitmaps}
	child.History[0] = s.Current
	copy(child.History[1:], s.History[:])
	return child
}

// RelationTo returns how the generation of s relates to that of o.
func (s *Ancestry) RelationTo(o *Ancestry) Relation {
	older, newer := noData(s.Current) || o.DescendsFrom(s.Current), noData(o.Current) || s.DescendsFrom(o.Current)
	switch {
	case same(s.Current, o.Current) || noData(s.Current) && noData(o.Current):
		return Same
	case !older && !newer && o.hasLostAncestor(s.Current):
		return Older
	case !older && !newer && s.hasLostAncestor(o.Current):
		return Newer
	case older == newer:
		return Forked
	case older:
		return Older
	}
	return Newer
}

// hasLostAncestor reports whether v is the parent of a generation of s, although s does not name it. A power cut can
// tear the superblock, so that a new generation is stored without the history that names its parent. The check value of
// that generation still fits the parent. A generation whose parent s does name is not tried, so that a chance match
// stays as unlikely as it is for a single generation.
func (s *Ancestry) hasLostAncestor(v uint64) bool {
	isOrphanOfV := func(gen uint64) bool { return isChildByAnyNode(gen, v) && !s.NamesParentOf(gen) }
	return isOrphanOfV(s.Current) || s.anyAncestor(isOrphanOfV)
}

// IsParentOf reports whether some node began gen right after the generation of s.
func (s *Ancestry) IsParentOf(gen uint64) bool { return isChildByAnyNode(gen, s.Current) }

// NamesParentOf reports whether some node began gen right after an ancestor of s.
func (s *Ancestry) NamesParentOf(gen uint64) bool {
	return s.anyAncestor(func(parent uint64) bool { return !same(parent, s.Current) && isChildByAnyNode(gen, parent) })
}

// anyAncestor reports whether something holds for an ancestor that s names. A generation that is still a bitmap UUID
// need not be in the history.
func (s *Ancestry) anyAncestor(holds func(uint64) bool) bool {
	test := func(v uint64) bool { return v != Unknown && !noData(v) && holds(v) }
	return slices.ContainsFunc(s.Bitmaps[:], test) || slices.ContainsFunc(s.History[:], test)
}

func isChildByAnyNode(gen, parent uint64) bool {
	for node := 0; !noData(gen) && node < len(Ancestry{}.Bitmaps); node++ {
		if IsChild(gen, parent, node) {
			return true
		}
	}
	return false
}

// RelationOfDisks is RelationTo for two disks in the given states. A disk in its first resync has a generation from its
// source, but none of the ancestors by which others could relate it to theirs. It has no data of its own, and so counts
// as older than any consistent disk that does not know that generation.
func (s *Ancestry) RelationOfDisks(o *Ancestry, ours, theirs state.Disk) Relation {
	switch relation := s.RelationTo(o); {
	case relation != Forked:
		return relation
	case ours == state.Inconsistent && theirs > ours && !s.HasAncestors():
		return Older
	case theirs == state.Inconsistent && ours > theirs && !o.HasAncestors():
		return Newer
	}
	return Forked
}

// HasAncestors reports whether s names any generation before its current one.
func (s *Ancestry) HasAncestors() bool { return s.anyAncestor(func(uint64) bool { return true }) }

// Related reports whether s and o have a common ancestor.
func (s *Ancestry) Related(o *Ancestry) bool {
	known := func(v uint64) bool { return v != 0 && v != Unknown && o.DescendsFrom(v) }
	return slices.ContainsFunc(s.Bitmaps[:], known) || slices.ContainsFunc(s.History[:], known)
}

// Covers reports whether bits that have tracked changes since the given generation, together with the bits
// of s, mark all blocks that s lacks. They don't if the disk of s was replaced, or was rolled back to a
// snapshot.
func (s *Ancestry) Covers(since uint64) bool {
	return !noData(s.Current) && since != 0 && (same(s.Current, since) || s.DescendsFrom(since))
}

// Advance moves to the generation next. All nodes get a bitmap UUID, even those that are going to follow;
// Equal drops it when they have. If leader is not nil, it is the announcement of the node that began the
// generation.
func (t *Table) Advance(next uint64, leader *Ancestry, draw func() uint64) {
	was := t.Current
	if noData(was) {
		was = draw()
	}
	t.setCurrent(next)
	for n, p := range t.Peers {
		switch {
		case n == t.Self || p.Slot < 0:
		case p.Bitmap == 0:
			t.setBitmap(n, was, 0)
		case leader != nil && leader.Toward(n).Bitmap != 0 && !same(leader.Bitmaps[n], next):
			t.setBitmap(n, leader.Bitmaps[n], 0) // The leader has seen that node at least as recently as we have.
		}
	}
	t.push(was)
	t.Remember(t.ancestry())
}

// Inherit adopts the source's generation and its ancestors at the end of a resync. None of our own
// generations stays, because a generation that was given up must not pass for an ancestor.
func (t *Table) Inherit(source *Ancestry) {
	t.setCurrent(source.Current)
	t.History = source.History
	for n, p := range t.Peers {
		if p.Slot < 0 && source.Covers(p.Bitmap) {
			continue // This is the UUID of day 0, which both nodes share.
		}
		t.Peers[n].Bitmap, t.Peers[n].Dagtag = 0, 0
		if n != t.Self && t.Peers[n].Slot >= 0 {
			t.Peers[n].Bitmap = source.Toward(n).Bitmap
		}
	}
	for n := range source.Bitmaps {
		t.push(source.Toward(n).Bitmap)
	}
}

// Child returns a generation for the given node to begin after parent. Half of the UUID is random. The other
// half is a check value, by which IsChild recognises the generation, also after a crash.
func Child(parent uint64, node int, random uint64) uint64 {
	const low = 1<<32 - 1
	return random&^low | lostdisk.Peers(parent^random&^low^uint64(node)<<1)&low | uuid.PrimaryBit
}

// IsChild reports whether the given node began v right after parent.
func IsChild(v, parent uint64, node int) bool { return same(v, Child(parent, node, v)) }
