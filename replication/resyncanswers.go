package replication

import (
	"slices"

	"github.com/urbd/urbd/replication/unit"
)

// This file keeps an invariant of a resync's source: the ack of a block never clears the bit of a write that
// came after the block was read.
//
// A target that loses its disk refuses later writes at once, or is not sent them at all. It may still finish the
// older block and acknowledge it afterwards.

// resyncAnswer is a range whose data a source has sent, and that its target has not acknowledged yet.
type resyncAnswer struct {
	span
	overtaken bool // The target has missed a later write to the range, or the answer belongs to an earlier resync.
}

// resyncAnswers lists the unacknowledged answers in the order in which they were sent.
type resyncAnswers struct {
	list  []resyncAnswer
	first int // The entries before this index are no longer in use.
}

// add notes that the data of a range have been sent.
func (q *resyncAnswers) add(from, end unit.Sector) {
	q.list = append(q.list, resyncAnswer{span: span{from, end}})
}

// overtake notes that the target has missed a write to a range. The write must still hold that range, because
// only then was no answer read after it. A new resync or a new disk of the target overtakes the whole volume.
func (q *resyncAnswers) overtake(from, end unit.Sector) {
	for i := q.first; i < len(q.list); i++ {
		if a := &q.list[i]; a.from < end && a.end > from {
			a.overtaken = true
		}
	}
}

// take removes the oldest answer that begins at a sector, and reports whether a write has overtaken it. Acks
// come nearly in order, so it moves the few older entries and not the many newer ones.
func (q *resyncAnswers) take(from unit.Sector) (overtaken bool) {
	open := q.list[q.first:]
	i := slices.IndexFunc(open, func(a resyncAnswer) bool { return a.from == from })
	if i < 0 {
		return false
	}
	overtaken = open[i].overtaken
	copy(open[1:], open[:i])
	q.first++
	if 2*q.first >= len(q.list) {
		q.list, q.first = slices.Delete(q.list, 0, q.first), 0
	}
	return overtaken
}
