package findings

import (
	"fmt"
	"iter"
	"slices"

	"github.com/urbd/urbd/replication/internal/nodes"
	"github.com/urbd/urbd/replication/unit"
)

// This file has the list of the differences that a verify has found on one disk. A range is found toward a peer whose
// disk differs there. It is kept toward a peer if the resync after a crash may skip it, because our disk has not been
// written there since. The core adds ranges during a verify, and calls Write before it writes to the disk. store.go
// puts the list into the superblock.

// List has the findings of one disk. The zero value is an empty list.
type List struct {
	runs runs
	// watching is true if there are runs in memory or in the superblock. Every write tests it.
	watching bool

	stored  runs // What the superblock on disk has.
	storing runs // What the superblock that is being written has.
	widened bool // The last superblock had no room for all runs.

	flushes  uint64 // How many flushes have begun.
	flushed  uint64 // The number of the last flush that has succeeded.
	flushing bool

	asSource, asTarget nodes.Set // The peers toward which an administrator has chosen that direction.
	apart              nodes.Set // The peers that have not been in sync with us at some time since that choice.
}

// IsWatching reports whether the list has anything that a write could end.
func (l *List) IsWatching() bool { return l.watching }

// Add notes that the range differs from the disks of foundWith, and is kept toward keptToward. Either set may be
// empty. The caller must then have the data flushed, and the list stored.
func (l *List) Add(from, end unit.Sector, foundWith, keptToward nodes.Set) {
	if from >= end {
		panic(fmt.Sprintf("findings: the range from sector %d to %d is empty", from, end))
	}
	l.edit(from, end, func(r *run) {
		r.found |= foundWith
		if keptToward&^r.kept != 0 {
			r.kept, r.flush = r.kept|keptToward, l.flushes+1
		}
	})
}

// Write is called before a range of our disk is written, and ends its findings. If mayBegin is false, the superblock
// may still call the range kept, and the write must ask again after the next EndStore. If changed is true, the list
// must be stored.
func (l *List) Write(from, end unit.Sector) (mayBegin, changed bool) {
	if l.stored.anyIn(from, end, run.isKept) || l.storing.anyIn(from, end, run.isKept) {
		return false, l.Release(from, end, ^nodes.Set(0))
	}
	return true, l.change(from, end, func(run) bool { return true }, func(r *run) { r.found, r.kept = 0, 0 })
}

// Equal ends the findings of a range with a peer, because the two disks are equal there, or are being made so. It
// reports whether the list has changed.
func (l *List) Equal(from, end unit.Sector, peer int) bool {
	return l.change(from, end, func(r run) bool { return r.found.Has(peer) }, func(r *run) {
		r.found &^= nodes.Of(peer)
		r.kept = r.kept.If(r.found != 0)
	})
}

// Release lets a resync with these peers copy the range. What was found there stays found until it is copied. Release
// reports whether the list has changed.
func (l *List) Release(from, end unit.Sector, peers nodes.Set) bool {
	return l.change(from, end, func(r run) bool { return r.kept&peers != 0 }, func(r *run) { r.kept &^= peers })
}

// Truncate drops everything from a sector on, because the volume ends there.
func (l *List) Truncate(size unit.Sector) {
	l.change(size, End, func(run) bool { return true }, func(r *run) { r.found, r.kept = 0, 0 })
}

// Found returns the blocks that differ from a peer's disk, as ascending ranges that do not overlap. A block is
// among them until all of its sectors have been written.
func (l *List) Found(peer int) iter.Seq2[unit.Bit, unit.Bit] {
	return func(yield func(first, end unit.Bit) bool) {
		var done unit.Bit
		for _, r := range l.runs {
			first, end := max(unit.BitOf(r.from), done), unit.BitsFor(r.end)
			if !r.found.Has(peer) || first == end {
				continue
			}
			if !yield(first, end) {
				return
			}
			done = end
		}
	}
}

// Keeps reports whether every sector of the range is kept toward the peer.
func (l *List) Keeps(from, end unit.Sector, peer int) bool {
	for _, r := range l.runs.within(from, end) {
		if r.from > from || !r.kept.Has(peer) {
			return false
		}
		from = r.end
	}
	return from >= end
}

// NextKept returns the first sector of the range that is kept toward the peer, or end if there is none.
func (l *List) NextKept(from, end unit.Sector, peer int) unit.Sector {
	for _, r := range l.runs.within(from, end) {
		if r.kept.Has(peer) {
			return max(r.from, from)
		}
	}
	return end
}

// IsExposed reports whether the resync after a crash may copy a block that differs from the peer's disk. disks
// are all peers that have one.
func (l *List) IsExposed(peer int, disks nodes.Set) bool {
	return l.runs.anyIn(0, End, func(r run) bool {
		return r.found.Has(peer) && (l.widened || disks&^r.kept != 0 || (r.from|r.end)%unit.SectorsPerBit != 0)
	})
}

// change edits the runs of a range for which applies is true, and reports whether there were any. It allocates nothing
// if there are none.
func (l *List) change(from, end unit.Sector, applies func(run) bool, edit func(*run)) bool {
	if !l.runs.anyIn(from, end, applies) {
		return false
	}
	l.edit(from, end, func(r *run) {
		if applies(*r) {
			edit(r)
		}
	})
	return true
}

// maxRuns limits the memory of a list, and the time of a change.
const maxRuns = 4096

func (l *List) edit(from, end unit.Sector, edit func(*run)) {
	l.runs = l.runs.edited(from, end, edit)
	if len(l.runs) > maxRuns {
		l.runs = slices.Clone(l.runs).reduced(maxRuns * 3 / 4)
	}
	l.noteIfWatching()
}

func (l *List) noteIfWatching() { l.watching = len(l.runs)+len(l.stored)+len(l.storing) > 0 }

// This part remembers the direction that an administrator has chosen. It is not stored: after a restart nothing is
// copied until the choice is made again.

// Choose notes that the next resync with the peer is to copy the findings, if we are its source or, with asSource
// false, its target. isApart says that the peer is not in sync with us now.
func (l *List) Choose(peer int, asSource, isApart bool) {
	node := nodes.Of(peer)
	l.asSource = l.asSource&^node | node.If(asSource)
	l.asTarget = l.asTarget&^node | node.If(!asSource)
	l.apart = l.apart&^node | node.If(isApart)
}

// IsChosen reports whether a resync with the peer in that direction is to copy the findings.
func (l *List) IsChosen(peer int, asSource bool) bool {
	if asSource {
		return l.asSource.Has(peer)
	}
	return l.asTarget.Has(peer)
}

// OutOfSync notes that the peer is not in sync with us.
func (l *List) OutOfSync(peer int) { l.apart |= nodes.Of(peer) }

// InSync notes that the peer is in sync with us. If it was out of sync since a direction was chosen, that choice
// expires.
func (l *List) InSync(peer int) {
	over := l.apart & nodes.Of(peer)
	l.asSource, l.asTarget = l.asSource&^over, l.asTarget&^over
}
