package replication

import (
	"github.com/urbd/urbd/replication/internal/nodes"
	"github.com/urbd/urbd/replication/internal/resource"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/uuid"
)

// This file handles suspended I/O, during which the requests of applications wait instead of failing. I/O is suspended
// by suspend-io, by a fencing policy, and for want of data or quorum. The file has the commands suspend-io and
// secondary --force, and decides what becomes of the requests in the transfer log when a connection breaks.
//
// Most of it concerns a pair, which is two nodes that follow DRBD's rules and not those of a cluster (cluster_mode.go).
// A suspended pair keeps the requests that its lost peer has not answered, in order to send them again. Names with
// "frozen" are about these kept requests. A suspended Primary also puts off the new data generation that the loss of
// its peer calls for, because the peer may return and get every write. Such a generation is called due or postponed.

// suspendIO carries out suspend-io: new requests wait from now on. The command is answered when no request
// is in flight any more, so that the caller can take a snapshot of the backing device. Mirrors
// drbd_adm_suspend_io.
func (c *Core) suspendIO(cmd *Command) {
	c.request("suspend-io", func(s *resource.State) { s.Susp |= SuspUser })
	c.when(func() bool { return c.susp&SuspUser == 0 || c.quiet() }, func() {
		if c.susp&SuspUser == 0 {
			c.reply(cmd.ID, state.SSInterrupted, "I/O was resumed before it had come to rest")
			return
		}
		c.reply(cmd.ID, state.SSSuccess, "")
	})
}

// quiet reports whether every unanswered request is in an admission queue, or is kept because its peer has gone. In
// DRBD's terms ap_bio_cnt is 0.
func (c *Core) quiet() bool {
	waiting := 0
	for _, d := range c.vols {
		waiting += d.ublkRequests - d.admission.n
	}
	c.tl.walk(func(r *Request) bool {
		if !r.done && r.kept() && r.local&localPending == 0 {
			waiting--
		}
		return true
	})
	return waiting == 0
}

// failFrozen is the first step of secondary --force. The requests that wait because I/O is suspended fail, and so do
// all new requests until the next promotion. Mirrors resource->fail_io.
//
// A write that fails here may have reached our disk and not the peer's. The next handshake treats it like a write that
// was in flight when a Primary crashed. If the peer has begun a generation of its own by then, the resync overwrites
// that write on our disk. Otherwise the resync copies it to the peer.
func (c *Core) failFrozen() {
	c.failIO, c.mayProceed = true, true
	c.tl.walk(func(r *Request) bool {
		if r.kept() && r.isWrite() && r.local&(localPending|localOK) != 0 {
			r.dev.countAsCrashed()
		}
		return true
	})
	for _, d := range c.vols {
		if d.gens.IsDue() && !c.isCluster() {
			d.dropDueGeneration()
		}
	}
	c.request("secondary --force", func(s *resource.State) { s.Susp &^= SuspNoData | SuspFencing | SuspQuorum })
	c.tl.walk(func(r *Request) bool {
		if !r.kept() {
			return true
		}
		r.eachKept(func(p *PeerDevice) { c.mod(r, p, connectionLostWhilePending) })
		return true
	})
}

// countAsCrashed makes the next handshake synchronise the marked blocks although the generations are equal.
// A pair must then not send the flag RECONNECT, because DRBD 9's rules would find nothing to do.
func (d *Device) countAsCrashed() {
	d.crashed = true
	for _, p := range d.peerDevices() {
		if p != nil && !d.c.isCluster() {
			p.equalAtDisconnect = false
		}
	}
}

// dropDueGeneration decides whether a due generation is still needed when the suspended Primary of a pair is demoted.
// The volume's dirty bits stand for answered writes that the peer has not reported stable. Under protocol C the peer
// has those writes unless it has lost power, so a resync as after a crash is enough, and the generation is dropped.
// Under A and B the peer may never have got them, and the generation stays due.
func (d *Device) dropDueGeneration() {
	staysDue := false
	for _, p := range d.peerDevices() {
		switch {
		case p == nil || p.weight() == 0:
		case p.conn.net.Protocol == ProtocolC:
			d.countAsCrashed()
		default:
			staysDue = true
		}
	}
	if !staysDue {
		d.gens.PrimaryGaveUp()
	}
}

// secureMarksOfRemovedPeer makes sure that the dirty bits toward a peer still lead to a resync, when the suspended
// Primary of a pair removes that peer from its configuration. Both disks have the same generation, so their next
// handshake would drop the bits of answered writes. Under protocol C the peer has got those writes, and a resync as
// after a crash is enough. Under A and B it may lack them, so the postponed generation begins.
func (d *Device) secureMarksOfRemovedPeer(n *Connection) {
	switch {
	case !d.owesGenerationForMarks():
	case n.net.Protocol == ProtocolC:
		d.countAsCrashed()
		d.updateFlags()
	default:
		d.beginPostponedGeneration()
	}
}

// frozenAreKnown reports whether the transfer log already shows which requests are kept. The result is false in a
// suspended pair between the failure of a connection and the EvConnDown that follows, because connectionLost picks the
// kept requests only at that event.
func (c *Core) frozenAreKnown() bool {
	for _, n := range c.connections() {
		if n != nil && n.running && (n.state.Lost() || n.state == state.Disconnecting) {
			return c.isCluster() || !c.suspended()
		}
	}
	return true
}

// This part deals with the requests that a lost connection leaves in the transfer log. They are given up for
// that peer, or they are kept while I/O is suspended and sent again later.

// connectionLost goes through the transfer log after a connection has broken. Each write that the peer has
// not reported stable is given up for that peer, which marks it out of sync. While I/O is suspended,
// unanswered requests are kept instead, to be sent again or given up later. Answered requests cannot be
// kept, because their data are gone.
//
// Mirrors tl_clear and tl_mark_for_resend_by_connection.
func (c *Core) connectionLost(n *Connection) {
	frozen := c.suspended() && !c.isCluster() // In a cluster a request starts again instead; see complete.
	c.mayProceed = c.mayProceed || len(c.waiters) > 0
	c.tl.walk(func(r *Request) bool {
		s := &r.net[n.idx]
		*s &^= netSIS // The write must not clear bits any more, because the next handshake may set them again.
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
		p.mayHaveLostWrites = p.mayHaveLostWrites || frozen
		c.mod(r, p, connectionLostWhilePending)
		return true
	})
}

// resend sends the kept requests again to the peers that are back with their data. It sends the oldest first, and under
// their old epoch numbers. All volumes share those epochs, and an epoch can be sent only once. If a peer gets any write
// again, the kept writes to volumes in which it has no disk cannot wait for a later turn, and are marked out of sync
// instead.
func (c *Core) resend() {
	c.forgetNewUUIDs()
	var getsWrites nodes.Set
	c.tl.walk(func(r *Request) bool {
		r.eachKept(func(p *PeerDevice) {
			if r.isWrite() && p.established() && p.disk.HasData() {
				getsWrites |= p.conn.node()
			}
		})
		return true
	})
	c.tl.walk(func(r *Request) bool {
		r.eachKept(func(p *PeerDevice) {
			if p.established() && (p.disk.HasData() || r.isWrite() && getsWrites&p.conn.node() != 0) {
				c.resendOne(r, p)
			}
		})
		return true
	})
}

// eachKept calls f for each peer that the request is kept for. f may free the request, which the request's reuse
// counter gen then shows.
func (r *Request) eachKept(f func(*PeerDevice)) {
	gen := r.gen
	for i, p := range r.dev.peerDevices() {
		if p != nil && r.net[i]&completionSusp != 0 {
			f(p)
			if !r.used || r.gen != gen {
				return
			}
		}
	}
}

// forgetNewUUIDs cancels a pair's due generation if the peer is back with its data. The peer then gets all
// writes, so no new generation is needed.
func (c *Core) forgetNewUUIDs() {
	for _, d := range c.vols {
		if d.lacking() == 0 && !c.isCluster() {
			d.gens.PeersReturned()
		}
	}
}

// resendOne sends a kept request to a peer that is back, or gives the request up for that peer if it cannot take it.
func (c *Core) resendOne(r *Request, p *PeerDevice) {
	s := &r.net[p.conn.idx]
	*s &^= completionSusp
	p.conn.session.RequestsMoved(c.now)
	switch {
	case r.isWrite() && r.local&(localPending|localOK) == 0 && p.dev.disk >= state.Inconsistent:
		// Our disk was attached after the write began, so the write has to go there too.
		was := *s
		*s = 0
		p.count(r, was, 0)
		c.requeue(r)
	case r.op == OpFlush && !p.wasRestarted():
		c.mod(r, p, barrierAcked) // The epochs that the flush waited for are being sent again, or were stable.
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

// wasRestarted reports whether the peer says that it has crashed. It may then have lost writes that it had
// not reported stable, which matters if we have no disk ourselves.
func (p *PeerDevice) wasRestarted() bool {
	said, ok := p.dev.gens.Heard(int(p.conn.peer))
	return ok && said.Flags&uuid.FlagCrashedPrimary != 0
}

// resumeFrozen deals with the requests that are still kept when I/O is resumed. It sends them again to the
// peers that are back, and gives them up for the others.
func (c *Core) resumeFrozen() {
	c.forgetNewUUIDs()
	for _, d := range c.vols {
		if !c.isCluster() && d.gens.TakeDue() && d.store.IsOpen() && d.peerHasOurs() && d.disk >= state.UpToDate {
			d.newCurrentUUID(nil)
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
