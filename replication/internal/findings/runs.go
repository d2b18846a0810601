package findings

import (
	"cmp"
	"slices"
	"sort"

	"github.com/urbd/urbd/replication/internal/nodes"
	"github.com/urbd/urbd/replication/unit"
)

// This file has the sorted sector ranges of a List, which remembers where a verify has found our disk to differ from a
// peer's. Nobody knows which version of such a block is right, so the resync after a crash must not overwrite either
// one.
//
// Each range has two sets of peers. found has the peers whose disk differs there. kept has the peers that lack none of
// our writes there, so that a resync with them can safely skip the range. A range can be kept without being found: when
// two other disks differ, our copy must not be resynchronised over theirs either. The package comment has the rules.

// End is greater than the last sector of every volume.
const End unit.Sector = 1 << 48

// run is a range of sectors for which the same facts hold.
type run struct {
	from, end   unit.Sector
	found, kept nodes.Set
	flush       uint64 // The List numbers the disk's flushes. kept may be stored only after this one has ended.
}

func (r run) isKept() bool { return r.kept != 0 }

// runs are in ascending order and do not overlap. In each run, found or kept is not empty.
type runs []run

// bounds returns the indices of the runs that overlap a range.
func (s runs) bounds(from, end unit.Sector) (first, last int) {
	first = sort.Search(len(s), func(i int) bool { return s[i].end > from })
	last = sort.Search(len(s), func(i int) bool { return s[i].from >= end })
	return first, max(first, last)
}

func (s runs) within(from, end unit.Sector) runs {
	first, last := s.bounds(from, end)
	return s[first:last]
}

func (s runs) anyIn(from, end unit.Sector, is func(run) bool) bool {
	return slices.ContainsFunc(s.within(from, end), is)
}

// with appends a run. It leaves out one that says nothing, and joins one that continues the last.
func (s runs) with(r run) runs {
	if r.from >= r.end || r.found|r.kept == 0 {
		return s
	}
	if n := len(s) - 1; n >= 0 && s[n].end == r.from && s[n].found == r.found && s[n].kept == r.kept {
		s[n].end, s[n].flush = r.end, max(s[n].flush, r.flush)
		return s
	}
	return append(s, r)
}

// edited applies edit to every sector of a range, also to those between the runs. It reuses the memory of s.
func (s runs) edited(from, end unit.Sector, edit func(*run)) runs {
	first, last := s.bounds(from, end)
	first, last = max(first-1, 0), min(last+1, len(s)) // The neighbours may be joined.
	var next runs
	part := func(r run, from, end unit.Sector) run {
		r.from, r.end = max(r.from, from), min(r.end, end)
		return r
	}
	put := func(r run) {
		inside := part(r, from, end)
		edit(&inside)
		next = next.with(part(r, 0, from)).with(inside).with(part(r, end, End))
	}
	at := from
	for _, r := range s[first:last] {
		put(run{from: at, end: r.from})
		put(r)
		at = max(at, r.end)
	}
	put(run{from: at, end: end})
	return slices.Replace(s, first, last, next...)
}

// reduced returns at most n runs, n > 0, that have every finding of s. It first drops runs whose set found is empty,
// and then joins the neighbours that lie closest together. It reuses the memory of s.
func (s runs) reduced(n int) runs {
	excess := len(s) - n
	s = slices.DeleteFunc(s, func(r run) bool {
		drops := excess > 0 && r.found == 0
		if drops {
			excess--
		}
		return drops
	})
	if excess <= 0 {
		return s
	}
	gaps := make([]int, len(s)-1) // Gap i lies between the runs i and i+1.
	for i := range gaps {
		gaps[i] = i
	}
	slices.SortStableFunc(gaps, func(i, k int) int { return cmp.Compare(s[i+1].from-s[i].end, s[k+1].from-s[k].end) })
	joinsNext := make([]bool, len(s))
	for _, i := range gaps[:excess] {
		joinsNext[i] = true
	}
	out := s[:1]
	for i, r := range s[1:] {
		if last := &out[len(out)-1]; joinsNext[i] {
			last.end, last.found, last.kept = r.end, last.found|r.found, 0
		} else {
			out = append(out, r)
		}
	}
	return out
}
