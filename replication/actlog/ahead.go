package actlog

import "github.com/urbd/urbd/replication/unit"

// This file adds extents to the activity log before a write needs them, so that the write does not have to wait for a
// transaction. MarkAhead fills unused slots with the neighbours of written extents. FollowStream runs ahead of
// sequential writes, and Expect prepares for one write that is known to come.

// RegionExtents is the size of the aligned regions that MarkAhead fills. One transaction can add a whole region of 256
// MiB to the log.
const RegionExtents = MaxUpdates

// MarkAhead adds the neighbours of the pending extents to the next transaction, as far as that has
// room and the log has slots that were never used. Later writes to those neighbours need no
// transaction of their own. end is the first extent beyond the volume.
//
// An extent that is marked ahead evicts nothing, and is itself evicted first unless a write has used
// it. So marking ahead never costs a transaction. It costs a longer resync after a crash, up to
// that of a full log. MarkAhead returns how many extents it added.
func (l *Log) MarkAhead(end unit.Extent) (added int) {
	for n := range l.npend {
		first := l.slots[l.pending[n]].extent / RegionExtents * RegionExtents
		for e := first; e < min(end, first+RegionExtents); e++ {
			if l.npend == MaxUpdates || len(l.free) == 0 {
				return added
			}
			if l.find(e) == none {
				l.slots[l.change(e)].ahead = true
				added++
			}
		}
	}
	return added
}

const (
	// halfExtent is how many sectors of an extent must be written before the extent counts as part of a stream.
	halfExtent = unit.SectorsPerExtent / 2

	streamLead = 16 // The most extents that the log holds ahead of a stream.
	leadGrowth = 4  // Each extent that a stream has left behind raises its lead by this many.
)

// FollowStream notes a write to the sectors from..end-1, whose extents Begin has taken. If the write belongs to a
// sequential stream, the extents that the stream will reach next are added to the next transaction, for which no write
// waits. limit is the first extent beyond the volume.
//
// A stream is a row of neighbouring extents of which at least half has been written. So the order of the writes within an
// extent does not matter, and any number of streams can run at once. A single busy extent is no stream, and a short row
// gets only a short lead, because these extents evict others.
func (l *Log) FollowStream(from, end unit.Sector, limit unit.Extent) {
	last, isNewInRow := unit.ExtentOf(end-1), false
	for e := unit.ExtentOf(from); e <= last; e++ {
		if s := &l.slots[l.find(e)]; s.written < halfExtent {
			n := min(end, e.Sector()+unit.SectorsPerExtent) - max(from, e.Sector())
			s.written = uint16(min(unit.Sector(s.written)+n, halfExtent))
			isNewInRow = isNewInRow || s.written == halfExtent
		}
	}
	if isNewInRow {
		lead := min(leadGrowth*l.rowBefore(last), streamLead, unit.Extent(len(l.slots)/4))
		l.keepAhead(last+1, min(last+1+lead, limit))
	}
}

// rowBefore returns how many extents in a row just before e are at least half written. It stops counting when the row
// is long enough for the full lead.
func (l *Log) rowBefore(e unit.Extent) (n unit.Extent) {
	for ; n < min(e, streamLead/leadGrowth); n++ {
		if i := l.find(e - n - 1); i == none || l.slots[i].written < halfExtent {
			break
		}
	}
	return n
}

// keepAhead adds the missing extents of from..end-1 to the next transaction. It waits until one in the nearer half is
// missing, so that a transaction brings many at once. A quarter of the transaction is left to writes that wait.
func (l *Log) keepAhead(from, end unit.Extent) {
	e := from
	for e < end && l.find(e) != none {
		e++
	}
	if e-from > end-e {
		return
	}
	for ; e < end && l.npend < MaxUpdates*3/4; e++ {
		l.Expect(e, e)
	}
}

// Expect prepares for a write to the extents first..last, and takes no reference. It adds the missing ones to the next
// transaction as far as there is room, and makes the idle ones the last to be evicted.
func (l *Log) Expect(first, last unit.Extent) {
	for e := first; e <= last; e++ {
		switch i := l.find(e); {
		case i == none && l.roomFor(e, e):
			l.change(e)
		case i != none && l.slots[i].refs == 0 && !l.slots[i].changing():
			l.idle.remove(l.slots, i)
			l.idle.pushFront(l.slots, i)
		}
	}
}
