package replication

import (
	"fmt"

	"github.com/urbd/urbd/replication/internal/resource"
	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/unit"
	"github.com/urbd/urbd/replication/uuid"
	"github.com/urbd/urbd/transport/wire"
)

// This file has what DRBD 9's dialect, which is spoken from protocol level 118 on, changes about a resync. Its four
// parts are independent of each other. A kernel is a peer that runs DRBD in the Linux kernel.

// This part begins a resync in DRBD 9's dialect. Such a resync has no sync UUID. The target begins it when
// the bitmaps are merged. The target also ends it, and tells the source so by sending its generations and
// then its state.

// enterSource9 enters SyncSource. If the peer has our generation, it gets a bitmap UUID first. The target
// may find that it has all blocks and be lost before we hear so; without the bitmap UUID nothing would show
// that it lacks our later writes.
func (p *PeerDevice) enterSource9() {
	p.claimBitmap()
	p.dev.c.request("start resync", func(s *resource.State) {
		p.of(s).Move(state.SyncSource)
		p.of(s).Disk = state.Inconsistent
	})
	p.noteUntouched()
	p.beginWithholding()
	p.sendState()
}

// startTarget9 enters SyncTarget if the handler allows it.
func (p *PeerDevice) startTarget9() {
	p.beforeResync("before-resync-target", func() {
		if p.dev.disk >= state.Inconsistent {
			p.enterTarget()
			p.sendState() // Without this the source would never see the end of the resync.
		}
	})
}

// takeFirstGeneration gives a disk that was never used the source's bitmap UUID as its generation, so that an
// interrupted resync can continue where it stopped. The disk has none of that generation's data, and a third node can
// learn this only from the disk's bitmap. So the bitmap must be stored first; bitsWritten says that it has been.
func (p *PeerDevice) takeFirstGeneration(bitsWritten bool) {
	d := p.dev
	if !bitsWritten || !p.conn.targetLeadsResync() || !p.repl.Syncing() || !p.repl.IsTarget() {
		return
	}
	said := p.exchange().peerUUIDs
	if said == nil || !uuid.Same(d.gens.Current(), uuid.JustCreated) {
		return
	}
	if d.c.isCluster() {
		defer d.gens.Expose(d.gens.Exposed()) // Applications see a peer's data, so the exposed generation stays.
	}
	if since := said.Toward(int(d.c.cfg.NodeID)).Bitmap; since != 0 {
		d.gens.Adopt(since, d.c.role == state.Primary)
	} else if d.c.isCluster() {
		d.gens.Adopt(said.Current, d.c.role == state.Primary)
	}
}

// expectFullSync9 notes that a full sync with us as the target may begin as soon as all bits are set, because no
// P_SYNC_UUID will come. It also forgets the source's last replication state, which may belong to the
// previous resync; the source has yet to say that this one has begun.
func (p *PeerDevice) expectFullSync9(target bool) {
	if target {
		p.syncUUID, p.peerRepl = uuid.JustCreated, uint8(state.Established)
	}
}

// awaitsEnd9 reports whether it is too early to end a resync. The source waits until the target says that
// the resync has ended. The target waits until the source says that it has begun, because the source first
// reports the writes that it did not send until then.
func (p *PeerDevice) awaitsEnd9() bool {
	switch began := state.Repl(p.peerRepl); {
	case !p.conn.targetLeadsResync():
		return false
	case p.repl.IsSource():
		return p.rs.TargetsEnd() == state.Diskless
	default:
		return began != state.SyncSource && began != state.PausedSyncS
	}
}

// tellEnd9 sends our generations to the source, which must have them before it hears that the resync has
// ended.
func (p *PeerDevice) tellEnd9() {
	if p.conn.targetLeadsResync() {
		p.sendUUIDs(0)
	}
}

// finishSource9 drops the bitmap UUID toward the target of a resync, which has told us that it has our data.
func (p *PeerDevice) finishSource9() {
	if d := p.dev; p.conn.comparesAllGenerations() && p.exchange().peerUUIDs != nil && d.disk >= state.Inconsistent {
		d.hearOfOthers(p)
	}
}

// finishTarget9 adopts the generations of the source at the end of a resync.
func (p *PeerDevice) finishTarget9() {
	d := p.dev
	t := d.generations()
	t.FinishTarget(p.exchange().peerUUIDs, t.Current, 0)
	d.setGenerations(t)
}

// This part keeps a resync from deadlocking with a kernel target that locks regions.

// region9 is the size in sectors of the region that a kernel locks for a resync request.
const region9 = 128 << 20 / unit.SectorSize

// putOff9 refuses a resync request for now if application writes to the same region are on their way to the
// target, and reports whether it did. The target takes none of these writes before it has our answer, and
// our answer would be queued behind them.
//
// Kernels with protocol level 122 lock no region. They must not be refused, because they stall if a refusal
// arrives after the answer to a later request.
func (c *Core) putOff9(r *peerReq) bool {
	p, n := r.p, r.p.conn
	if !n.locksResyncRegions() || r.orphan {
		return false
	}
	from, busy := r.sector/region9*region9, false
	c.tl.walk(func(q *Request) bool {
		busy = q.dev == p.dev && q.isWrite() && q.net[n.idx]&netPending != 0 && q.sector < from+region9 && q.end() > from
		return !busy
	})
	if busy {
		p.unacked--
		p.traffic.EndServing()
		p.sendAck(wire.PRSCancel, r.sector, r.bytes, r.id)
		c.putPeerReq(r)
	}
	return busy
}

// This part has the packets that changed with protocol level 122. Below that level, the block id of an answer
// says whether the answer belongs to a resync, and what a verify has found. From level 122 on the packet code
// says that, and the block id repeats that of the request. Our own requests carry a constant id at every level,
// because we find a request by its sector.

// acksResync reports whether an ack is for a resync block rather than for an application's write.
func (n *Connection) acksResync(k *wire.Packet) bool {
	if n.echoesIDs() {
		return k.Code == wire.PRSWriteAck || k.Code == wire.PRSNegAck
	}
	return k.BlockID == wire.IDSyncer
}

// ackInSync returns the code of the ack which says that an application's write is done and its bits are
// cleared.
func (n *Connection) ackInSync() wire.Code {
	if n.echoesIDs() {
		return wire.PWriteAckInSync
	}
	return wire.PRSWriteAck
}

// negAckResync returns the code of the ack which says that a resync block could not be written.
func (n *Connection) negAckResync() wire.Code {
	if n.echoesIDs() {
		return wire.PRSNegAck
	}
	return wire.PNegAck
}

// sendDeallocated answers a resync request for a range of zeroes.
func (p *PeerDevice) sendDeallocated(r *peerReq) {
	k := &p.sendOn(wire.Data, wire.PRSDeallocated).Packet
	k.Sector, k.Size = r.sector, r.bytes
	if p.conn.echoesIDs() {
		k.Code, k.BlockID = wire.PRSDeallocatedID, r.id
	}
}

// sendVerified sends the result of a verify for one block. found is wire.IDInSync or one of its siblings.
func (p *PeerDevice) sendVerified(r *peerReq, found uint64) {
	if !p.conn.echoesIDs() {
		p.sendAck(wire.POVResult, r.sector, r.bytes, found)
	} else if p.conn.usable() {
		k := &p.sendOn(wire.Control, wire.POVResultID).Packet
		k.Sector, k.Size, k.BlockID, k.Seq, k.Result = r.sector, r.bytes, r.id, p.nextSeq(), uint32(found-wire.IDSkipped)
	}
}

// verifyFound decodes the result that sendVerified encodes. The result codes have the same order as the block
// ids that stood for them.
func verifyFound(k *wire.Packet) uint64 {
	if k.Code == wire.POVResultID {
		return wire.IDSkipped + uint64(k.Result)
	}
	return k.BlockID
}

// This part has the flush requests of protocol level 123. From that level on, a kernel does not end a resync
// as the target before it has heard of every write that it missed. It asks the Primary, and waits for an
// answer from each node with good data:
//
//	target --P_FLUSH_REQUESTS--> Primary --peer acks, P_FLUSH_FORWARD--> others
//	target <--P_FLUSH_REQUESTS_ACK-- Primary and others
//
// We ask only if our source or the Primary is a kernel, or if two Primaries write to the source (resync_cluster.go).

// onFlushRequests answers a P_FLUSH_REQUESTS once all peers have been told who has our writes so far. Mirrors
// receive_flush_requests.
func (c *Core) onFlushRequests(n *Connection, _ *PeerDevice, ev *Event) error {
	seq, upTo, gone := ev.Packet.FlushSeq, c.drbd9.dagtag, n.session.HasEnded
	c.startEpoch()
	c.when(func() bool { return gone() || c.writesDoneUpTo(upTo) }, func() {
		if gone() {
			return
		}
		c.sendPeerAcks()
		n.ackFlush(seq, c.cfg.NodeID)
		for _, o := range c.connections() {
			if o != nil && o != n && o.usable() && o.knowsFlushRequests() {
				o.send(wire.Control).Packet = wire.Packet{Code: wire.PFlushForward, FlushSeq: seq, NodeID: uint32(n.peer)}
			}
		}
	})
	return nil
}

// writesDoneUpTo reports whether all our writes up to dagtag have left the transfer log.
func (c *Core) writesDoneUpTo(dagtag uint64) bool {
	over := true
	c.tl.walk(func(r *Request) bool {
		over = !r.isWrite() || int64(r.dagtag-dagtag) > 0
		return !r.isWrite()
	})
	return over
}

// onFlushForward answers the asking node at once. Everything that the Primary's earlier peer acks made us
// send is already on its way. Mirrors got_flush_forward.
func (c *Core) onFlushForward(n *Connection, _ *PeerDevice, ev *Event) error {
	k := ev.Packet
	if k.NodeID >= md.MaxNodes {
		return fmt.Errorf("node-id %d", k.NodeID)
	}
	if asker := c.connOf(uint8(k.NodeID)); asker != nil && asker.usable() && asker.knowsFlushRequests() {
		asker.eachPeerDevice(func(p *PeerDevice) {
			if asker.sendsReports() && p.repl.IsSource() && p.exchange().sent.HasTwoWriters() {
				p.sendChanges(true) // The asking node goes on counting writes from this status report.
			}
		})
		asker.ackFlush(k.FlushSeq, n.peer)
	}
	return nil
}

// onFlushAck handles the answer to a P_FLUSH_REQUESTS, which also answers all earlier ones.
func (c *Core) onFlushAck(n *Connection, _ *PeerDevice, ev *Event) error {
	n.eachPeerDevice(func(p *PeerDevice) {
		for q := range p.dev.members() {
			if f := &q.exchange().flush; uint32(q.conn.peer) == ev.Packet.NodeID && f.source == p && f.seq <= ev.Packet.FlushSeq {
				f.acked = true
			}
		}
	})
	c.markRulesDue()
	return nil
}

func (n *Connection) ackFlush(seq uint64, primary uint8) {
	n.send(wire.Data).Packet = wire.Packet{Code: wire.PFlushRequestsAck, FlushSeq: seq, NodeID: uint32(primary)}
}
