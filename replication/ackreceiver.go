package replication

import (
	"errors"
	"fmt"

	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/unit"
	"github.com/urbd/urbd/transport/wire"
)

// This file does the work of DRBD's ack receiver: it handles the acks on a peer's control stream. A block ack answers
// one write. A barrier ack says that an epoch, which is the writes between two barriers, is on stable storage. Each ack
// becomes an event in the state machine of its requests (request_lifecycle.go). Pings are in connection_keepalive.go.

var ackEvents = [...]reqEvent{
	wire.PRecvAck:    recvAckedByPeer,
	wire.PWriteAck:   writeAckedByPeer,
	wire.PRSWriteAck: writeAckedByPeerAndSIS,

	wire.PWriteAckInSync: writeAckedByPeerAndSIS,
}

// onBlockAck handles the peer's ack for a write or a resync block. Mirrors got_BlockAck.
func (c *Core) onBlockAck(n *Connection, p *PeerDevice, ev *Event) error {
	k := ev.Packet
	if n.acksResync(k) {
		p.resyncAcked(k.Sector, k.Size, true)
		return nil
	}
	r := c.byBlockID(k.BlockID, k.Sector)
	if r == nil || !r.isWrite() || r.dev != p.dev || !r.sentTo(n) {
		return fmt.Errorf("no write of sector %d waits for it", k.Sector)
	}
	r.net[n.idx] = r.net[n.idx]&^netQueued | netSent // The ack proves that the packet was sent.
	if k.Size&wire.AckStable != 0 && n.tellsStableWrites() {
		r.net[n.idx] |= ackedStable
	}
	c.mod(r, p, ackEvents[k.Code])
	// A conflicting write of another Primary may be waiting for this ack (request_conflict.go).
	c.mayProceed = c.mayProceed || len(c.waiters) > 0 && c.isCluster()
	return nil
}

// onNegAck handles the peer's report that it could not write a block. The request may no longer exist.
// Mirrors got_NegAck.
func (c *Core) onNegAck(n *Connection, p *PeerDevice, ev *Event) error {
	k := ev.Packet
	if n.acksResync(k) {
		p.resyncAcked(k.Sector, k.Size, false)
		return nil
	}
	defer p.beginGenerationIfLeftBehind()
	r := c.byBlockID(k.BlockID, k.Sector)
	if r == nil || !r.isWrite() || r.dev != p.dev || !r.sentTo(n) {
		if err := p.dev.inDevice(k.Sector, max(k.Size, unit.SectorSize), wire.MaxTrimSize); err != nil {
			return err
		}
		p.setOutOfSync(k.Sector, unit.SectorsOf(uint64(k.Size)))
		return nil
	}
	if c.isCluster() {
		p.dev.gens.PeerFailedWrite() // The peer's new disk state comes on the other stream, perhaps later.
	} else if c.role == state.Primary && p.disk == state.UpToDate {
		// The peer has lost its disk. The P_STATE that says so comes on the other stream, and may never arrive. If we
		// crash before it does, the generations must show that we have writes which that disk lacks.
		p.contactLost()
	}
	r.net[n.idx] = r.net[n.idx]&^netQueued | netSent
	c.mod(r, p, negAcked)
	return nil
}

// onNegDReply handles the peer's refusal of a read. Mirrors got_NegDReply.
func (c *Core) onNegDReply(n *Connection, p *PeerDevice, ev *Event) error {
	k := ev.Packet
	if k.BlockID == idOfFetch {
		return c.onFetched(p, ev)
	}
	r := c.byBlockID(k.BlockID, k.Sector)
	if r == nil || r.op != OpRead || r.dev != p.dev || !r.sentTo(n) || r.net[n.idx]&netPending == 0 {
		return fmt.Errorf("no read of sector %d waits for it", k.Sector)
	}
	r.net[n.idx] = r.net[n.idx]&^netQueued | netSent
	r.refusedBy |= uint32(n.node())
	c.mod(r, p, negAcked)
	return nil
}

// onBarrierAck handles the peer's report that an epoch is stable. Mirrors got_BarrierAck.
func (c *Core) onBarrierAck(n *Connection, _ *PeerDevice, ev *Event) error {
	return c.releaseEpoch(n, swap32(ev.Packet.Barrier), ev.Packet.SetSize)
}

// errBarrierAck is wrapped by the error of a barrier ack that does not match what we sent.
var errBarrierAck = errors.New("barrier ack")

// releaseEpoch applies a barrier ack, which says that the oldest unreported epoch is stable on the peer. It
// returns an error unless number and size match that epoch as we sent it. Mirrors tl_release.
func (c *Core) releaseEpoch(n *Connection, number, size uint32) error {
	var count, others uint32
	first := int32(-1)
	for i := c.tl.from(n.oldest); i >= 0; i = c.tl.at(i).next {
		r := c.tl.at(i)
		if s := r.net[n.idx]; !r.isWrite() || s&expBarrAck == 0 || s&netDone != 0 {
			continue
		}
		if first < 0 {
			first = i
			if r.epoch != number {
				return fmt.Errorf("%w for epoch %d, expected %d", errBarrierAck, number, r.epoch)
			}
		}
		if r.epoch != number {
			break
		}
		count++
		if r.folded != nil {
			others += r.folded.writes
		}
	}
	if first < 0 {
		return fmt.Errorf("%w for epoch %d, but nothing waits for one", errBarrierAck, number)
	}
	if count+others != size {
		return fmt.Errorf("%w for %d writes of epoch %d, %d were sent", errBarrierAck, size, number, count+others)
	}
	if !c.isCluster() {
		c.ackPeer9(n, first, count)
	}
	c.ackEpoch(n, number, first)
	return nil
}

// ackEpoch marks the requests of an epoch as done for the peer, starting at index first of the transfer log.
// That includes the flushes that wait for no later epoch.
func (c *Core) ackEpoch(n *Connection, number uint32, first int32) {
	n.oldest.some = false
	n.session.EpochStable(number)
	for i := first; i >= 0; {
		r := c.tl.at(i)
		i = r.next
		if !r.net[n.idx].inFlight() {
			continue
		}
		if r.isWrite() && r.epoch != number {
			n.oldest = oldest{true, int32(r.idx)}
			break
		}
		c.mod(r, r.dev.peers[n.idx], barrierAcked)
	}
}
