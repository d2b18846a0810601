package replication

import (
	"github.com/urbd/urbd/replication/actlog"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/unit"
)

// This file has the activity log's part in a write: which extents the write needs, when it waits for a
// transaction, and how the log is replaced while no write uses it. metaqueue.go writes the transactions to
// the disk.

// hasLog reports whether writes go to a local disk. Its meta data must then account for them after a crash,
// by the activity log or, under al-updates no, by a full resync.
func (d *Device) hasLog() bool { return d.al != nil && d.disk >= state.Inconsistent }

func (d *Device) needsAL() bool { return d.hasLog() && d.conf.ALUpdates }

// awaitsLogFlags reports whether a write under al-updates no has to wait because the superblock on disk does
// not yet ask for a full resync after a crash. With the log in use, the transaction waits for the superblock
// instead.
func (d *Device) awaitsLogFlags() bool {
	return !d.conf.ALUpdates && d.hasLog() && !d.meta.logFlagsAreStored()
}

// beginAL takes references on the extents of a write, and submits the write or queues it for its transaction.
// It returns false if the log is full, in which case the write stays at the door.
func (d *Device) beginAL(r *Request) bool {
	first, last := unit.ExtentOf(r.sector), unit.ExtentOf(r.end()-1)
	st, ticket := actlog.Full, actlog.Ticket(0)
	if d.place.writers == 0 || d.leavesRoomForOtherPrimary(int(last-first)+1) {
		st, ticket = d.al.Begin(first, last)
	}
	switch st {
	case actlog.Hot:
		r.inAL = true
		d.c.submit(r)
	case actlog.Cold:
		r.inAL, r.ticket = true, ticket
		d.alWait.push(d.c, r)
		d.meta.al = true
	case actlog.Full:
		d.active.Remove(r.iv)
		r.active = false
		d.c.endEpochForRoom()
		d.meta.al = d.meta.al || d.al.Pending() > 0
		return false
	}
	return true
}

// leavesRoomForOtherPrimary reports whether a write of ours may take the given number of further extents. Our writes
// hold their extents until the other Primary has done them. If both Primaries filled their activity logs with their own
// writes, each would wait for the other.
func (d *Device) leavesRoomForOtherPrimary(extents int) bool {
	return d.al.Used()+extents <= d.al.Slots()/2 || d.ownRequestsDone()
}

// alCommitted submits the requests whose extents have now reached the log on disk.
func (d *Device) alCommitted() {
	durable := d.al.Durable()
	d.alWait.filter(d.c, func(r *Request) bool {
		if r.ticket > durable {
			return true
		}
		d.submitAfterLog(r)
		return false
	})
	d.c.mayProceed = true
}

// peerAL takes the extents of a peer's write into our activity log, and reports whether the write may start.
// Below protocol level 110, a Secondary does this only for the writes of a diskless Primary.
func (d *Device) peerAL(r *peerReq) bool {
	if r.inAL {
		return r.ticket <= d.al.Durable()
	}
	if d.logClosedToPeers() {
		d.freeLog() // Earlier writes would otherwise keep their extents until the epoch of this write has ended.
		return false
	}
	if !d.meta.logFlagsAreStored() { // The superblock on disk does not yet make an attach after a crash read the log.
		return false
	}
	if !d.conf.ALUpdates {
		return true
	}
	st, ticket := d.al.Begin(unit.ExtentOf(r.sector), unit.ExtentOf(r.end()-1))
	if st == actlog.Full {
		d.freeLog()
		d.meta.al = d.meta.al || d.al.Pending() > 0
		return false
	}
	r.inAL, r.ticket = true, ticket
	if st == actlog.Cold {
		d.meta.al = true
		return false
	}
	return true
}

// newLog gives the volume an activity log without extents.
func (d *Device) newLog() {
	slots := d.logSlots()
	d.al = actlog.New(slots, d.super.Ring)
	d.super.ALExtents = uint32(slots)
	if d.meta.pages != nil {
		d.meta.dirty = true
	}
}

// logIdle reports whether no request holds an extent. Without a disk it is always true.
func (d *Device) logIdle() bool {
	return d.bm == nil || d.ownRequestsDone() && d.al.Idle()
}

// ownRequestsDone reports whether no request of this node's applications is past the door.
func (d *Device) ownRequestsDone() bool { return d.inLog == 0 && d.alWait.empty() }

// logClosedToPeers tells whether the writes of peers have to wait because the activity log is
// being replaced. They go on until our own requests are done: another Primary may be replacing
// its log at the same time, and each node would wait for the other to take its writes.
func (d *Device) logClosedToPeers() bool {
	return (d.moving || d.changingLog) && d.ownRequestsDone()
}

func (c *DiskConf) logOptions() logOptions { return logOptions{c.ALExtents, c.ALGrowsTo, c.ALUpdates} }

func (c *DiskConf) setLogOptions(o logOptions) {
	c.ALExtents, c.ALGrowsTo, c.ALUpdates = o.extents, o.growsTo, o.updates
}

// changeLog replaces the activity log by an empty one with other options. Mirrors
// drbd_check_al_size.
//
// After a crash the old log would have stood for bits that are in memory only, and for data in a
// volatile cache; under al-updates no, a full resync would have. So the bitmap is written and the
// data are flushed first, and no write of ours or of a peer's may start between that and the
// change. The first transaction of the new log, or the superblock, makes the bitmap stable. That
// transaction goes on counting where the old log ends, which would otherwise be taken for the
// newer one.
func (d *Device) changeLog(to logOptions) {
	d.nextLog = to
	if d.changingLog || to == d.conf.logOptions() {
		return
	}
	d.changingLog = true
	d.freeze(d.logIdle, func(thaw func()) {
		if !d.conf.ALUpdates {
			d.markUnloggedWrites()
		}
		d.meta.writeBitmap(nil)
		d.meta.syncData(func(ok bool) {
			d.changingLog = false
			thaw()
			if !ok || d.bm == nil || d.disk <= state.Failed {
				return
			}
			number := d.al.Number()
			d.conf.setLogOptions(d.nextLog)
			d.newLog()
			d.al.ContinueAt(number)
			d.updateFlags()
		})
	})
}

// markUnloggedWrites sets bits toward third nodes for the writes that Primaries made here under al-updates
// no, unless the Primary has already said who else has them. No extent of the new log will cover those
// writes.
func (d *Device) markUnloggedWrites() {
	for _, writer := range d.peerDevices() {
		if writer == nil {
			continue
		}
		got := &writer.conn.got
		for _, w := range got.list[got.first:] {
			if w.dev != d {
				continue
			}
			writer.markThirds(w.from, w.n)
			for _, p := range d.peerDevices() {
				if p != nil {
					p.lastMarkedAt = max(p.lastMarkedAt, w.at)
				}
			}
			d.c.markRulesDue()
		}
	}
}

// This part sizes the activity log where nobody has set al-extents. A write outside the log waits for
// a transaction, and all that is inside the log is copied after a crash. docs/internals/large-volumes.md weighs
// the two.

// AutomaticALExtents is the value of DiskConf.ALGrowsTo where al-extents is not set. It is the most extents that an
// on-disk activity log of the usual 32 KiB can hold. These 25.1 GiB take a resync 51 seconds at 500 MiB/s.
const AutomaticALExtents = 7 * actlog.ContextEntries

// minLogSlots is the smallest log. Only tests go below the range of al-extents.
const minLogSlots = 7

// extentsOf returns how many extents a volume of that size has.
func extentsOf(size unit.Sector) unit.Extent {
	return unit.ExtentOf(size + unit.SectorsPerExtent - 1)
}

// logSlots returns the size of a new activity log.
func (d *Device) logSlots() int {
	byVolume := min(uint32(extentsOf(d.maxSize)), d.conf.ALGrowsTo)
	return max(min(int(max(d.conf.ALExtents, byVolume)), d.super.Ring.SlotLimit()), minLogSlots)
}

// markAhead adds neighbouring extents to the next activity-log transaction, before any write needs them. It does so
// only for a log that was sized automatically. Otherwise random writes would take one transaction for each slot
// until the log is full. markAhead begins only after the log has had one transaction for each hundred slots, so
// that a volume which is written to in few places keeps its short resync after a crash.
func (d *Device) markAhead() {
	const slotsPerPlainTransaction = 100
	if slots := d.al.Slots(); slots > int(d.conf.ALExtents) && d.conf.ALGrowsTo != 0 && int(d.al.Durable()) >= slots/slotsPerPlainTransaction {
		d.al.MarkAhead(extentsOf(d.size))
	}
}
