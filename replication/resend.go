package replication

import (
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/uuid"
)

// This file is what a lost connection leaves in the transfer log: it is given up, or kept while I/O
// is suspended and sent again.

// connectionLost walks the log after a connection broke: what the peer has not
// reported stable is given up there, which marks it out of sync. While I/O is
// suspended, requests that were not answered are kept, to be resent (or given
// up) later; so is nothing else, since only their data are still there.
//
// Mirrors tl_clear and tl_mark_for_resend_by_connection.
func (c *Core) connectionLost(n *Connection) {
	frozen := c.suspended() && !c.cluster.is // there a request starts anew: see complete
	c.kick = c.kick || len(c.waiters) > 0
	c.tl.walk(func(r *Request) bool {
		s := &r.net[n.idx]
		*s &^= netSIS // what was synchronised together by then: the next handshake may mark it again
		if *s&netMask == 0 || *s&netDone != 0 {
			return true
		}
		p := r.dev.peers[n.idx]
		if frozen && *s&netPending != 0 {
			*s &^= netQueued | netSent
			*s |= completionSusp
			r.frozen = true
			return true
		}
		p.unsure = p.unsure || frozen
		c.mod(r, p, connectionLostWhilePending)
		return true
	})
}

// resend sends again what was kept, under its old epoch numbers, oldest first,
// to peers that are back with their data.
func (c *Core) resend() {
	c.forgetNewUUIDs()
	c.tl.walk(func(r *Request) bool {
		r.eachKept(func(p *PeerDevice) {
			if p.established() && p.disk.HasData() {
				c.resendOne(r, p)
			}
		})
		return true
	})
}

// eachKept calls f for each peer that the request is kept for. f may end its life.
func (r *Request) eachKept(f func(*PeerDevice)) {
	gen := r.gen
	for i, p := range r.dev.pds() {
		if p != nil && r.net[i]&completionSusp != 0 {
			if f(p); !r.used || r.gen != gen {
				return
			}
		}
	}
}

// forgetNewUUIDs: where the peers are back with their data, nothing was written that they
// do not get, and no new generation is due.
func (c *Core) forgetNewUUIDs() {
	for _, d := range c.vols {
		d.newUUID = d.newUUID && (d.lacking() != 0 || c.cluster.is)
	}
}

func (c *Core) resendOne(r *Request, p *PeerDevice) {
	s := &r.net[p.conn.idx]
	*s &^= completionSusp
	p.conn.ackSince = c.now
	switch {
	case r.isWrite() && r.local&(localPending|localOK) == 0 && p.dev.disk >= state.Inconsistent:
		// The disk was attached since: the write has to go there too.
		was := *s
		*s = 0
		p.count(r, was, 0)
		c.backToDoor(r)
	case r.op == OpFlush && !p.wasRestarted():
		c.mod(r, p, barrierAcked) // the epochs it waited for are being sent again, or were stable
	case r.isWrite() && p.wantsData():
		*s |= netQueued
		*s = *s&^(expRecvAck|expWriteAck) | p.expectedAck(r)
		p.sendWrite(r)
	case r.op == OpRead && p.disk == state.UpToDate:
		*s |= netQueued
		p.sendReadRequest(r)
	default:
		c.mod(r, p, connectionLostWhilePending)
	}
}

// wasRestarted tells whether a peer that we, without a disk, write to says that
// it crashed: what it had not reported stable may be lost.
func (p *PeerDevice) wasRestarted() bool {
	said, ok := p.dev.ids.Heard(int(p.conn.peer))
	return ok && said.Flags&uuid.FlagCrashedPrimary != 0
}

// resumeFrozen completes or fails what is still frozen after I/O was resumed:
// what no peer got back is given up there.
func (c *Core) resumeFrozen() {
	c.forgetNewUUIDs()
	for _, d := range c.vols {
		if d.newUUID && !c.cluster.is {
			d.newUUID = false
			if d.bm != nil && d.peerHasOurs() && d.disk >= state.UpToDate {
				d.newCurrentUUID(nil)
			}
		}
	}
	c.tl.walk(func(r *Request) bool {
		r.eachKept(func(p *PeerDevice) {
			if p.conn.usable() && p.established() {
				c.resendOne(r, p)
			} else {
				c.mod(r, p, connectionLostWhilePending)
			}
		})
		return true
	})
}
