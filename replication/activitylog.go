package replication

import (
	"github.com/urbd/urbd/replication/actlog"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/unit"
)

// This file is the activity log in the life of a write: which extents it needs,
// what waits for a transaction, and who has the log to himself. How transactions
// come to the disk is in metaqueue.go.

// hasLog tells whether writes go to a disk of ours, whose meta data have to account for them after
// a crash: by the activity log, or under al-updates no by a full resync.
func (d *Device) hasLog() bool { return d.al != nil && d.disk >= state.Inconsistent }

func (d *Device) needsAL() bool { return d.hasLog() && d.conf.ALUpdates }

// awaitsLogFlags tells whether a write under al-updates no has to wait for the superblock, which
// does not ask for a full resync after a crash yet. With the log, its transaction waits for that.
func (d *Device) awaitsLogFlags() bool {
	return !d.conf.ALUpdates && d.hasLog() && !d.meta.logCounts()
}

// beginAL takes references on the extents of a write. It returns true: the
// request is past the door, if only to wait for its transaction.
func (d *Device) beginAL(r *Request) bool {
	first, last := unit.ExtentOf(r.sector), unit.ExtentOf(r.end()-1)
	st, ticket := d.al.Begin(first, last)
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
		d.c.endAnswered()
		d.meta.al = d.meta.al || d.al.Pending() > 0
		return false
	}
	return true
}

// alCommitted submits the requests whose extents are in the log on disk now.
func (d *Device) alCommitted() {
	durable := d.al.Durable()
	d.alWait.filter(d.c, func(r *Request) bool {
		if r.ticket > durable {
			return true
		}
		d.pastLog(r)
		return false
	})
	d.c.kick = true
}

// peerAL takes the extents of a write of a diskless Primary into our activity
// log; below level 110 that is the only case in which a Secondary does so.
func (d *Device) peerAL(r *peerReq) bool {
	if r.inAL {
		return r.ticket <= d.al.Durable()
	}
	if d.logClosedToPeers() {
		d.freeLog() // the writes before this one would keep their extents until its epoch has ended
		return false
	}
	if !d.meta.logCounts() { // after a crash nobody would look into the log yet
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

// newLog is an activity log without extents, of al-extents slots.
func (d *Device) newLog() {
	slots := int(d.conf.ALExtents)
	slots = max(min(slots, d.super.Ring.SlotLimit()), 7)
	d.al = actlog.New(slots, d.super.Ring)
	d.super.ALExtents = uint32(slots)
	if d.meta.pages != nil {
		d.meta.dirty = true
	}
}

// logIdle tells whether no request holds an extent; without a disk there is
// nothing to wait for.
func (d *Device) logIdle() bool {
	return d.bm == nil || d.ownRequestsDone() && d.al.Idle()
}

// ownRequestsDone tells whether no request of this node's applications is past the door.
func (d *Device) ownRequestsDone() bool { return d.inLog == 0 && d.alWait.empty() }

// logClosedToPeers tells whether the writes of peers have to wait because the activity log is
// being replaced. They go on until our own requests are done: another Primary may be replacing
// its log at the same time, and each node would wait for the other to take its writes.
func (d *Device) logClosedToPeers() bool {
	return (d.moving || d.changingLog) && d.ownRequestsDone()
}

func (c *DiskConf) logOptions() logOptions { return logOptions{c.ALExtents, c.ALUpdates} }

func (c *DiskConf) setLogOptions(o logOptions) { c.ALExtents, c.ALUpdates = o.extents, o.updates }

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

// markUnloggedWrites marks for third nodes what Primaries wrote here under al-updates no, as long
// as they have not said who else has it. No extent is going to stand for those writes.
func (d *Device) markUnloggedWrites() {
	for _, writer := range d.pds() {
		if writer == nil {
			continue
		}
		got := &writer.conn.got
		for _, w := range got.list[got.first:] {
			if w.dev != d {
				continue
			}
			writer.markThirds(w.from, w.n)
			for _, p := range d.pds() {
				if p != nil {
					p.marked = max(p.marked, w.at)
				}
			}
			d.c.unsettle()
		}
	}
}
