package transfer

import (
	"slices"

	"github.com/urbd/urbd/replication/unit"
)

// This file tracks the resync and verify requests that are in flight on one connection, in both directions. They may
// outlast the transfer that made them, and an ack on the wire does not name its resync. The source therefore lists each
// block that it has sent, and marks it as overtaken if the block's ack must not clear a bit.

// Traffic is the requests and answers that are on their way. The zero value has none.
type Traffic struct {
	requests []uint32 // Our resync requests that are not answered or not written yet, by the caller's index.
	asked    uint64   // Sectors that a resync or a verify has requested, and that have not arrived.
	serving  int      // The peer's resync requests whose answers it has not acknowledged yet.

	sent  []sentBlock // The answers that wait for their acks, in the order in which they were sent.
	first int         // The entries before this index are no longer in use.
}

// This part has our own requests.

// Ask counts the sectors of a request.
func (t *Traffic) Ask(n unit.Sector) { t.asked += uint64(n) }

// Answered subtracts the sectors of a request that has been answered, refused or given up.
func (t *Traffic) Answered(n unit.Sector) {
	if uint64(n) > t.asked {
		panic("transfer: more sectors are answered than were asked for")
	}
	t.asked -= uint64(n)
}

// Asked returns how many sectors have not been answered.
func (t *Traffic) Asked() uint64 { return t.asked }

// OpenRequest lists a request of a resync, and counts its sectors.
func (t *Traffic) OpenRequest(index uint32, n unit.Sector) {
	t.requests = append(t.requests, index)
	t.Ask(n)
}

// CloseRequest forgets a request that has come to an end. It may be one of an earlier connection.
func (t *Traffic) CloseRequest(index uint32) {
	if i := slices.Index(t.requests, index); i >= 0 {
		last := len(t.requests) - 1
		t.requests[i], t.requests = t.requests[last], t.requests[:last]
	}
}

// Requests returns the open requests. The caller must not change the slice.
func (t *Traffic) Requests() []uint32 { return t.requests }

// This part has the peer's requests. A target that loses its disk refuses later writes at once, or is not sent them at
// all. It may still finish an older block and acknowledge it afterwards. That ack must not clear the write's bit.

type sentBlock struct {
	Span
	isOvertaken bool // The target has missed a later write to the range, or the answer belongs to an earlier resync.
}

// BeginServing counts a resync request of the peer.
func (t *Traffic) BeginServing() { t.serving++ }

// EndServing ends a request of the peer that has been acknowledged, or answered in a way that needs no ack.
func (t *Traffic) EndServing() { t.serving-- }

// Serving returns how many requests of the peer are open.
func (t *Traffic) Serving() int { return t.serving }

// Sent notes that the data of a range have been sent.
func (t *Traffic) Sent(r Span) { t.sent = append(t.sent, sentBlock{Span: r}) }

// Overtake notes that the target has missed a write to a range. The write must still hold that range, because
// only then was no answer read after it. A new resync or a new disk of the target overtakes the whole volume.
func (t *Traffic) Overtake(r Span) {
	for i := t.first; i < len(t.sent); i++ {
		if b := &t.sent[i]; b.overlaps(r) {
			b.isOvertaken = true
		}
	}
}

// TakeAck removes the oldest answer that begins at a sector, and reports whether a write has overtaken it. Acks
// come nearly in order, so it moves the few older entries and not the many newer ones.
func (t *Traffic) TakeAck(from unit.Sector) (isOvertaken bool) {
	open := t.sent[t.first:]
	i := slices.IndexFunc(open, func(b sentBlock) bool { return b.From == from })
	if i < 0 {
		return false
	}
	isOvertaken = open[i].isOvertaken
	copy(open[1:], open[:i])
	t.first++
	if 2*t.first >= len(t.sent) {
		t.sent, t.first = slices.Delete(t.sent, 0, t.first), 0
	}
	return isOvertaken
}
