// Package badblocks lists the ranges that one attached disk has failed to read. The list tells the daemon what to
// repair, keeps a resync from reading a bad block again and again, and counts errors against the disk's error budget.
//
// These invariants hold:
//
//  1. An entry is open from the failed read until a read of its whole range succeeds. Open entries do not overlap.
//  2. A range counts once toward the budget, however often it fails while it is open. A single block goes on counting
//     for a day. A larger range does not, because the kernel fails all requests that it has merged with a bad one.
//  3. The list has at most Budget entries.
//  4. An open entry remembers its smallest read that was slow to fail, so that a comparison need not repeat that read.
//  5. All corrupt blocks of one extent count as one error. One misdirected write corrupts hundreds of blocks of a
//     healthy disk, and the checksums find each of them.
//
// A List lives as long as its disk is attached. The package is pure. Times are nanoseconds on the caller's clock.
package badblocks

import (
	"slices"

	"github.com/urbd/urbd/replication/compare"
	"github.com/urbd/urbd/replication/unit"
)

// Budget is the number of ranges that a disk may fail to read within a day.
const Budget = 256

const (
	day        = 24 * 3600e9
	retryDelay = 10e9 // For this long a resync does not read a block again that has failed.
)

// List has the bad ranges of one disk. The zero value is an empty list.
type List struct{ entries []entry }

type entry struct {
	compare.Span
	failedAt  int64
	isOpen    bool
	isBlock   bool // A read of one block at most has failed here.
	isCorrupt bool // The disk has read the range, but a block has failed its checksum.

	slow compare.Span // The read that took long to fail here. It is empty if there was none.
}

func (e entry) overlaps(s compare.Span) bool { return e.isOpen && e.From < s.End && e.End > s.From }

func (e entry) isWithin(s compare.Span) bool { return e.isOpen && e.From >= s.From && e.End <= s.End }

func (e entry) isSlow() bool { return e.isOpen && e.slow != compare.Span{} }

func (e entry) counts(now int64) bool { return e.isOpen || e.isBlock && now-e.failedAt < day }

// Fail records a read that has failed, and reports whether the range is new. A read within an open entry narrows that
// entry.
func (l *List) Fail(s compare.Span, now int64) (isNew bool) { return l.add(s, false, now) }

// Mismatch is Fail for a read in which a block has failed its checksum.
func (l *List) Mismatch(s compare.Span, now int64) (isNew bool) { return l.add(s, true, now) }

func (l *List) add(s compare.Span, isCorrupt bool, now int64) (isNew bool) {
	if s.From >= s.End {
		panic("badblocks: an empty range has failed")
	}
	l.entries = slices.DeleteFunc(l.entries, func(e entry) bool { return !e.counts(now) })
	failed := entry{Span: s, failedAt: now, isOpen: true, isBlock: s.End-s.From <= unit.SectorsPerBit, isCorrupt: isCorrupt}
	if i := slices.IndexFunc(l.entries, func(e entry) bool { return e.overlaps(s) }); i >= 0 {
		e := &l.entries[i]
		if failed.isWithin(e.Span) {
			if e.slow == s && !isCorrupt {
				failed.slow = s
			}
			*e = failed
		}
		e.failedAt = now
		return false
	}
	if len(l.entries) == Budget {
		i := l.leastNeeded()
		l.entries = slices.Delete(l.entries, i, i+1)
	}
	l.entries = append(l.entries, failed)
	return true
}

// leastNeeded returns the entry to evict from a full list. It prefers the oldest corrupt entry with a later one in the
// same extent, so that corruption in one extent does not displace other errors. Otherwise it returns the oldest closed
// entry, or the oldest of all.
func (l *List) leastNeeded() int {
	for i := range l.entries {
		if l.hasLaterInSameExtent(i, func(entry) bool { return true }) {
			return i
		}
	}
	return max(slices.IndexFunc(l.entries, func(e entry) bool { return !e.isOpen }), 0)
}

// hasLaterInSameExtent reports whether entry i is corrupt, and a later corrupt entry in the same extent meets a
// condition.
func (l *List) hasLaterInSameExtent(i int, meets func(entry) bool) bool {
	e := l.entries[i]
	return e.isCorrupt && slices.ContainsFunc(l.entries[i+1:], func(later entry) bool {
		return later.isCorrupt && unit.ExtentOf(later.From) == unit.ExtentOf(e.From) && meets(later)
	})
}

// FailSlowly is Fail for a read that the disk took long to fail.
func (l *List) FailSlowly(s compare.Span, now int64) (isNew bool) {
	isNew = l.Fail(s, now)
	if i := slices.IndexFunc(l.entries, func(e entry) bool { return e.isOpen && e.Span == s }); i >= 0 {
		l.entries[i].slow = s
	}
	return isNew
}

// WouldFailSlowly reports whether the range has all of a read that was slow to fail, and has not been read since.
func (l *List) WouldFailSlowly(s compare.Span) bool {
	return slices.ContainsFunc(l.entries, func(e entry) bool { return e.isSlow() && s.From <= e.slow.From && e.slow.End <= s.End })
}

// MayFailSlowly reports whether the range overlaps an open entry that was slow to fail.
func (l *List) MayFailSlowly(s compare.Span) bool {
	return slices.ContainsFunc(l.entries, func(e entry) bool { return e.isSlow() && e.overlaps(s) })
}

// Read notes a read that has succeeded, and reports whether that has closed an entry. An entry that is read in parts,
// from its beginning on, is closed by the last part.
func (l *List) Read(s compare.Span) (hasClosed bool) {
	for i, e := range l.entries {
		if e.isWithin(s) {
			l.entries[i].isOpen, hasClosed = false, true
		} else if e.overlaps(s) && s.From <= e.From {
			l.entries[i].From = s.End
		}
	}
	return hasClosed
}

// Count returns how many errors count toward the budget.
func (l *List) Count(now int64) (n int) {
	counts := func(e entry) bool { return e.counts(now) }
	for i, e := range l.entries {
		if counts(e) && !l.hasLaterInSameExtent(i, counts) {
			n++
		}
	}
	return n
}

// Open returns the ranges that have not been read since they failed.
func (l *List) Open() (open []compare.Span) {
	for _, e := range l.entries {
		if e.isOpen {
			open = append(open, e.Span)
		}
	}
	return open
}

// Corrupt returns those of the open ranges that have failed a checksum.
func (l *List) Corrupt() (corrupt []compare.Span) {
	for _, e := range l.entries {
		if e.isOpen && e.isCorrupt {
			corrupt = append(corrupt, e.Span)
		}
	}
	return corrupt
}

// HasJustFailed reports whether the range has a single block that failed a moment ago, so that a read is pointless.
func (l *List) HasJustFailed(s compare.Span, now int64) bool {
	return slices.ContainsFunc(l.entries, func(e entry) bool {
		return e.overlaps(s) && e.isBlock && now-e.failedAt < retryDelay
	})
}
