package replication

import (
	"github.com/urbd/urbd/replication/actlog"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/unit"
)

// This file is the activity log in the life of a write: which extents it needs,
// what waits for a transaction, and who has the log to himself. How transactions
// come to the disk is in metaqueue.go.

func (d *Device) needsAL() bool {
	return d.al != nil && d.disk >= state.Inconsistent && d.conf.ALUpdates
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
	if d.moving || !d.meta.logCounts() { // after a crash nobody would look into the log yet
		return false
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
	return d.bm == nil || d.inLog == 0 && d.alWait.empty() && d.al.Idle()
}

// resizeLog gives the activity log another number of slots while nobody holds an
// extent. It forgets the extents that it has: their bits have to be with the disk
// before, which the first transaction of the new log makes stable, and so have the
// data, which a cache may still lose; and that transaction goes on counting where the old log ends, which otherwise would be taken for the
// newer one. Mirrors drbd_check_al_size.
func (d *Device) resizeLog(extents uint32) {
	d.freeze(d.logIdle, func(thaw func()) {
		d.meta.writeBitmap(nil)
		d.meta.syncData(func(ok bool) {
			thaw()
			switch {
			case !ok || d.bm == nil || d.disk <= state.Failed:
			case !d.logIdle(): // a peer wrote meanwhile
				d.resizeLog(extents)
			default:
				number := d.al.Number()
				d.conf.ALExtents = extents
				d.newLog()
				d.al.ContinueAt(number)
				d.updateFlags()
			}
		})
	})
}
