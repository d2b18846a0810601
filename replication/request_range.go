package replication

import (
	"math"

	"github.com/urbd/urbd/replication/actlog"
	"github.com/urbd/urbd/replication/unit"
	"github.com/urbd/urbd/transport/wire"
)

// This file throttles large discards and writes of zeroes, so that they do not starve the other requests of
// applications.
//
// Such a range costs its sender nothing, and may cost a disk a second, if it has to write the zeroes or is read back.
// mkfs and fstrim send many at once. Each flush would wait for all of them, because epochs become stable in order, and
// they would fill the activity log. So ranges are admitted in batches, called turns. A turn starts as many bytes as the
// slowest disk has lately done in a short time, and splits the last request if that is larger. Other requests overtake
// the ranges in the admission queue. That is allowed, because requests that are in flight together have no guaranteed
// order.

const (
	// A range of up to largestPlainRange bytes takes no longer than a write may, and needs no turn.
	largestPlainRange = wire.MaxBioSize

	smallestTurn = unit.SectorsPerExtent
	largestTurn  = 256 * smallestTurn

	// One transaction of the activity log brings in this much. A larger turn is a multiple, so that no transaction is
	// half empty.
	transactionTurn = actlog.MaxUpdates * smallestTurn

	// A turn is meant to take sharedTurn ns while there are other requests, and loneTurn ns if none has come for that
	// long.
	sharedTurn = 1e8
	loneTurn   = 1e9
)

// rangeTurns is the present or the last turn of a volume.
type rangeTurns struct {
	op      Op          // Disks differ so much between discards and zeroes that size is measured for one of them.
	size    unit.Sector // How much a turn may begin.
	begun   unit.Sector // How much this turn has begun.
	running int         // How many of its requests are not answered.

	began, ended int64
	overhead     int64 // What a turn takes however small it is, for the link and the activity logs.
	pauseUntil   int64 // No turn begins before this time. It is 0 if there is no such pause.
	otherCameAt  int64 // When the last request came that needed no turn.
}

// needsTurn reports whether the request is a large range that has not had its turn yet.
func (r *Request) needsTurn() bool { return r.bytes > largestPlainRange && !r.inTurn }

// holdsRanges reports whether requests may be in the admission queue only because they wait for their turn.
func (t *rangeTurns) holdsRanges() bool { return t.running > 0 || t.pauseUntil != 0 }

// takeTurn reports whether a large range may start now. If so, it cuts off what has to wait for a later turn.
func (d *Device) takeTurn(r *Request) bool {
	t, now := &d.turns, d.c.now
	switch {
	case t.running > 0 && (t.begun >= t.size || t.op != r.op):
		return false
	case t.running > 0:
	case now < t.pauseUntil:
		d.c.wake(t.pauseUntil)
		return false
	default:
		if t.op != r.op || t.size == 0 || now-t.ended > 10*loneTurn {
			t.op, t.size = r.op, smallestTurn
		}
		t.began, t.begun, t.pauseUntil = now, 0, 0
	}
	piece := min(d.pieceOf(r, max(t.size-t.begun, smallestTurn)), d.c.largestRange(r.op))
	r.bytes, r.rest, r.inTurn = piece, r.bytes-piece, true
	t.begun += r.sectors()
	t.running++
	return true
}

// pieceOf returns how many bytes of a range fit into the room. The cut is made between two extents, and then moved
// to the end of our disk's granule, because a granule that is discarded in two parts keeps its space.
func (d *Device) pieceOf(r *Request, room unit.Sector) uint32 {
	if r.sectors() <= room {
		return r.bytes
	}
	end := (r.sector + room) / unit.SectorsPerExtent * unit.SectorsPerExtent
	if granule := unit.SectorsOf(uint64(d.limits.DiscardGranularity)); granule != 0 {
		first := unit.SectorsOf(uint64(d.limits.DiscardAlignment)) % granule
		end += (granule - (end+granule-first)%granule) % granule
	}
	return uint32((min(end, r.end()) - r.sector).Bytes())
}

// largestRange returns how many bytes of a discard or of zeroes all peers take in one packet. A peer that is away
// counts too if we know it, because a request may be kept for it. For zeroes an unknown peer counts as well; the limit
// for discards that the block device has announced already allows for such a peer.
func (c *Core) largestRange(op Op) uint32 {
	most := uint32(math.MaxUint32)
	for _, n := range c.connections() {
		if n != nil && (n.levelIsKnown() || op == OpWriteZeroes) {
			most = min(most, n.largestRequest(op))
		}
	}
	return most
}

// endPiece is called in place of the answer to a request that has had a turn. It reports whether a remainder is left,
// which then takes over the tag. The remainder goes before the other ranges, so that tags become free one by one.
func (d *Device) endPiece(r *Request) (goesOn bool) {
	d.turns.running--
	if d.turns.running == 0 {
		d.endTurn()
	}
	if r.rest == 0 || r.errno != 0 {
		return false
	}
	rest := d.c.reqs.take()
	rest.dev, rest.tag, rest.op, rest.fua, rest.mayUnmap = d, r.tag, r.op, r.fua, r.mayUnmap
	rest.sector, rest.bytes, rest.start = r.end(), r.rest, d.c.now
	d.admission.pushFront(rest)
	d.c.mayProceed = true
	return true
}

// endTurn computes the size of the next turn from the duration of this one. If other requests have come since the end
// of the last turn, it also pauses the ranges for as long as this turn took.
func (d *Device) endTurn() {
	t, now := &d.turns, d.c.now
	took, aim := now-t.began, int64(loneTurn)
	if t.otherCameAt != 0 && now-t.otherCameAt < took+loneTurn {
		aim = sharedTurn
		if t.otherCameAt >= t.ended {
			t.pauseUntil = now + min(took, loneTurn)
		}
	}
	t.ended, d.c.mayProceed = now, true
	if t.size == smallestTurn || took < t.overhead {
		t.overhead = took
	}
	// Below this aim, smaller turns would not be much shorter.
	aim = max(aim, 2*t.overhead)
	switch {
	// The turn took too long, so the next one shrinks in proportion.
	case took > aim:
		t.size = t.begun * unit.Sector(aim*256/took) / 256
	case took < aim*3/4 && t.begun >= t.size/2:
		t.size *= 2
	}
	if d.needsAL() {
		t.size = min(t.size, unit.Sector(d.store.LogSlots()/2)*unit.SectorsPerExtent)
	}
	t.size = min(max(t.size, smallestTurn), largestTurn)
	if t.size > transactionTurn {
		t.size -= t.size % transactionTurn
	}
}

// turnTimer ends the pause between two turns. It returns the next deadline, or 0.
func (d *Device) turnTimer() int64 {
	if d.c.now >= d.turns.pauseUntil {
		d.turns.pauseUntil, d.c.mayProceed = 0, true
	}
	return d.turns.pauseUntil
}
