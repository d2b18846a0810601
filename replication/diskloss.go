package replication

import (
	"github.com/urbd/urbd/replication/internal/resource"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/uuid"
)

// This file lets go of a disk that failed or is detached.

// startFailing lets go of a disk that failed or is being detached: nothing new
// goes to it, what is out there is waited for.
func (d *Device) startFailing() {
	d.failing, d.flushed = true, false
	d.sendStates()
	d.alWait.filter(d.c, func(r *Request) bool {
		d.pastLog(r) // to the peer, if there is one
		return false
	})
	d.finishFailing()
}

// pastLog submits a request that waited for the activity log, unless it would
// have to wait at the door now: a peer may have gone meanwhile.
func (d *Device) pastLog(r *Request) {
	if d.c.suspended() || d.superHold > 0 {
		d.c.backToDoor(r)
		return
	}
	d.c.submit(r)
}

// finishFailing makes a failed disk Diskless when the last I/O has come back.
func (d *Device) finishFailing() {
	superblock := d.superHold > 0 && len(d.meta.jobs) > 0 // somebody waits for it
	if !d.failing || d.local > 0 || d.meta.phase != metaIdle || superblock || d.lastFlush() {
		return
	}
	d.failing = false
	d.meta.abandon()
	c := d.c
	// What waits for its extents or its barrier acks holds references on an
	// activity log that goes away now.
	c.tl.walk(func(r *Request) bool {
		if r.dev == d {
			r.inAL = false
		}
		return true
	})
	for i := range c.preqs.reqs {
		if r := c.preqs.reqs[i]; r.used && r.p.dev == d {
			r.inAL, r.wantAL = false, false
		}
	}
	c.request("disk is gone", func(s *resource.State) { d.of(s).Move(state.Diskless) })
	d.bm, d.al = nil, nil
	d.ids.Detach()
	d.exposePeer()
	d.sendStates()
	for _, id := range d.detach {
		c.reply(id, state.SSSuccess, "")
	}
	d.detach = d.detach[:0]
	for _, n := range c.connections() {
		if n != nil {
			n.in.finish()
		}
	}
	c.kick = true
}

// lastFlush flushes a disk that is let go, once: peers are going to hear that
// what they wrote to it is stable. It returns false if that is done.
func (d *Device) lastFlush() bool {
	if d.flushed || !d.caches() {
		return false
	}
	d.flushed = true
	d.local++
	d.c.out.Disk = append(d.c.out.Disk, DiskIO{Vol: d.vol, Op: OpFlush, ID: makeID(idLastFlush, 0, 0, uint32(d.vol))})
	return true
}

// exposePeer makes the generation of a connected peer the one that applications
// see from now on: it may have started while we still had a disk. One whose resync
// ended for us but not for it has another's.
func (d *Device) exposePeer() {
	if p := d.upToDatePeer(); p != nil && !d.c.cluster.is {
		if said, ok := d.ids.Heard(int(p.conn.peer)); ok && said.Flags&uuid.FlagInconsistent == 0 {
			d.ids.Expose(said.Current)
		}
	}
}
