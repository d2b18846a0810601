package uuid9

import (
	"slices"

	"github.com/urbd/urbd/replication/internal/lostdisk"
	"github.com/urbd/urbd/replication/uuid"
)

// This file is descent in a cluster: a node names only such generations, as bitmap UUID or in its
// history, as its own stems from.

// Kin is what one generation is to another.
type Kin uint8

// Kinds of kin.
const (
	Same Kin = iota
	Older
	Newer
	Forked // each has something of its own
)

// Mirror is what the other is to the one.
func (k Kin) Mirror() Kin { return [...]Kin{Same, Newer, Older, Forked}[k] }

// Stems tells whether the generation of s stems from v.
func (s *Said) Stems(v uint64) bool {
	return !same(s.Current, v) && (find(s, v, -1) >= 0 || contains(&s.History, v))
}

// Then returns the descent of the generation next, which was begun right after that of s.
func (s *Said) Then(next uint64) *Said {
	child := &Said{Current: next, Bitmaps: s.Bitmaps}
	child.History[0] = s.Current
	copy(child.History[1:], s.History[:])
	return child
}

// KinTo tells what the generation of s is to that of o.
func (s *Said) KinTo(o *Said) Kin {
	older, newer := noData(s.Current) || o.Stems(s.Current), noData(o.Current) || s.Stems(o.Current)
	switch {
	case same(s.Current, o.Current) || noData(s.Current) && noData(o.Current):
		return Same
	case older == newer:
		return Forked
	case older:
		return Older
	}
	return Newer
}

// Related tells whether both stem from one generation.
func (s *Said) Related(o *Said) bool {
	known := func(v uint64) bool { return v != 0 && v != Unknown && o.Stems(v) }
	return slices.ContainsFunc(s.Bitmaps[:], known) || slices.ContainsFunc(s.History[:], known)
}

// Covers tells whether bits that count since a generation have all that s lacks, together with its
// own. They don't if its disk was replaced, or set back to a snapshot.
func (s *Said) Covers(since uint64) bool {
	return !noData(s.Current) && since != 0 && (same(s.Current, since) || s.Stems(since))
}

// Advance goes on to the next generation. It counts for all nodes from here, also for those that
// are to follow: Equal ends that when they have. leader, if not nil, is who began it.
func (t *Table) Advance(next uint64, leader *Said, draw func() uint64) {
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
			t.setBitmap(n, leader.Bitmaps[n], 0) // it has seen that node later than we, or as late
		}
	}
	t.push(was)
}

// Inherit makes the descent of a source ours, at the end of a resync. Of our own nothing stays: a
// generation that was given up must not pass for an ancestor.
func (t *Table) Inherit(source *Said) {
	t.setCurrent(source.Current)
	t.History = source.History
	for n, p := range t.Peers {
		if p.Slot < 0 && source.Covers(p.Bitmap) {
			continue // day 0, of both
		}
		if t.Peers[n].Bitmap, t.Peers[n].Dagtag = 0, 0; n != t.Self && t.Peers[n].Slot >= 0 {
			t.Peers[n].Bitmap = source.Toward(n).Bitmap
		}
	}
	for n := range source.Bitmaps {
		t.push(source.Toward(n).Bitmap)
	}
}

// Child is a generation that a Primary without a disk begins after parent. Half of it is random,
// the other half lets that node know it again after a crash.
func Child(parent uint64, node int, random uint64) uint64 {
	const low = 1<<32 - 1
	return random&^low | lostdisk.Peers(parent^random&^low^uint64(node)<<1)&low | uuid.PrimaryBit
}

// IsChild tells whether a node began v after parent.
func IsChild(v, parent uint64, node int) bool { return same(v, Child(parent, node, v)) }
