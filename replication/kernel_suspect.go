package replication

import (
	"github.com/urbd/urbd/replication/internal/kernelpeer"
	"github.com/urbd/urbd/replication/internal/nodes"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/uuid"
	"github.com/urbd/urbd/transport/wire"
)

// This file deals with bits toward a kernel that has our generation and an UpToDate disk. No stamp can show whether
// the two disks are equal, and the kernel takes that for granted. We doubt such a disk if our bits may stand for a
// difference (PeerDevice.dirtyInSameGeneration). Those bits are kept, and their blocks are copied. Under protocol C both
// disks have all answered writes, so either may be the source.

// isWholeKernel reports whether the peer is a connected kernel whose disk is consistent.
func (p *PeerDevice) isWholeKernel() bool {
	return p.established() && p.conn.decidesResyncsItself() && p.exchange().claimedDisk > state.Inconsistent
}

// isInconsistentKernel reports whether the peer is a connected kernel whose disk is Inconsistent.
func (p *PeerDevice) isInconsistentKernel() bool {
	return p.established() && p.conn.decidesResyncsItself() && p.exchange().claimedDisk == state.Inconsistent
}

// isDoubtedKernel reports whether the peer is a kernel with an UpToDate disk of our generation, which we doubt.
func (p *PeerDevice) isDoubtedKernel() bool {
	return p.dirtyInSameGeneration && p.isWholeKernel() && p.disk == state.UpToDate && p.weight() > 0 &&
		uuid.Same(p.peerStanding().Gen, p.dev.lineage.Current())
}

// settleDoubt asks a doubted kernel for a resync of the marked blocks, as invalidate and invalidate-remote do. Below
// protocol level 120 that has to wait for the next connection; see kernelpeer.Sender. The blocks that a verify has
// marked wait for an administrator to choose their direction.
func (p *PeerDevice) settleDoubt() {
	d, c, w := p.dev, p.dev.c, p.exchange()
	isIdle := p.repl == state.Established && !w.offer.Received && !p.recv.active
	if !p.isDoubtedKernel() || !isIdle || d.disk != state.UpToDate || p.ov.HasMarked() || !p.conn.invalidatesByBitmap() {
		return
	}
	direction := w.kernel.Remedy(p.between(), c.now)
	if direction == kernelpeer.NoResync {
		return
	}
	w.kernel.BeginAsking(direction)
	p.agreeOnResync(direction == kernelpeer.ToPeer, true, func() {}, func(rv state.RV) {
		p.reviewDoubtAt(w.kernel.EndAsking(rv.OK(), c.now))
	})
}

// isRemedyObsolete reports whether settleDoubt has asked for a resync that it would not ask for now. The doubt may have
// ended while the request waited, or the target may have been promoted.
func (p *PeerDevice) isRemedyObsolete() bool {
	asked := p.exchange().kernel.Asked()
	if asked == kernelpeer.NoResync {
		return false
	}
	return !p.isDoubtedKernel() || p.exchange().kernel.DirectionBetween(p.between(), p.dev.c.now) != asked
}

// between collects what decides the direction of a resync with a doubted kernel.
func (p *PeerDevice) between() *kernelpeer.Between {
	return &kernelpeer.Between{Mine: p.ourStanding(), Theirs: p.peerStanding(), PeerIsLower: p.conn.peer < p.dev.c.cfg.NodeID}
}

// reviewDoubtAt makes the cluster's rules due when a wait for the kernel ends, or is replaced by another one. A time of 0
// stands for no wait.
func (p *PeerDevice) reviewDoubtAt(at int64) {
	if c, kernel := p.dev.c, &p.exchange().kernel; at != 0 {
		c.whenOrAt(at, func() bool { return !kernel.WaitsUntil(at) }, c.markRulesDue)
	}
}

// doubtOnMeeting is called when we compare generations with a kernel. If its disk has come to our generation out of our
// sight, the generation says nothing of writes that only one of the two disks has.
func (p *PeerDevice) doubtOnMeeting() {
	said := p.exchange().said
	if p.weight() > 0 && said.Flags&wire.UUIDFlagInconsistent == 0 && uuid.Same(said.Current, p.dev.lineage.Current()) {
		p.dirtyInSameGeneration = true
	}
}

// doubtThirdNodes is called at the end of a resync from this peer, before our disk takes the peer's generation. Our
// bits toward the other nodes stand for the blocks that the resync has written.
func (p *PeerDevice) doubtThirdNodes() {
	d, w := p.dev, p.exchange()
	end := kernelpeer.ResyncEnd{InOneGeneration: uuid.Same(d.lineage.Current(), w.said.Current),
		SourceIsKernel: p.conn.needsExtentReports(), ThirdWrites: d.place.writers&^p.conn.node() != 0}
	for _, q := range d.peerDevices() {
		if q == nil {
			continue
		}
		suspicion := kernelpeer.NoDoubt
		if q != p && (q.isWholeKernel() || q.isInconsistentKernel()) {
			suspicion = w.kernel.DoubtAfter(end, kernelpeer.Third{
				WasDoubted: q.isDoubtedKernel() && !q.exchange().kernel.IsLeftToSource(),
				IsBehind:   q.isWholeKernel() && q.disk != state.UpToDate,
				IsTarget:   q.isInconsistentKernel(),
			})
			q.exchange().kernel.ForgetSource()
		}
		q.dirtyInSameGeneration = suspicion != kernelpeer.NoDoubt
		if suspicion == kernelpeer.DoubtUnlessNamed || suspicion == kernelpeer.DoubtForAWhile {
			q.reviewDoubtAt(q.exchange().kernel.AwaitWord(suspicion, p.conn.peer, d.c.now))
		}
	}
	p.trustNamedNodes()
}

// onPeersInSync notes which nodes the source of our resync calls equal to itself. The last of these packets answers
// our last ack, so it may come after the end of the resync.
func (c *Core) onPeersInSync(_ *Connection, p *PeerDevice, ev *Event) error {
	if p == nil || !c.isCluster() {
		return nil
	}
	p.exchange().kernel.HearInSync(nodes.Set(ev.Packet.Nodes), c.self())
	if p.dev.source() == nil {
		p.trustNamedNodes()
	}
	return nil
}

// trustNamedNodes ends the doubts that a resync from this peer has just left, as far as the peer has named the nodes.
func (p *PeerDevice) trustNamedNodes() {
	c := p.dev.c
	for q := range p.dev.members() {
		if q.exchange().kernel.AwaitsWordOf(p.conn.peer, q.isInconsistentKernel(), c.now) && p.exchange().kernel.HasNamed(q.conn.peer) {
			q.dirtyInSameGeneration = false
			c.markRulesDue()
		}
	}
}

// trustSource ends a doubt that we have left to the source of our last resync, once that source has had time to settle it.
func (p *PeerDevice) trustSource() {
	kernel := &p.exchange().kernel
	if !kernel.IsLeftToSource() {
		return
	}
	var upToDate nodes.Set
	for q := range p.dev.members() {
		upToDate |= q.conn.node().If(q.disk == state.UpToDate)
	}
	if kernel.ReviewSource(upToDate, p.dev.c.now) {
		p.dirtyInSameGeneration = false
	}
}

// trustFollower ends our doubt of a kernel that follows the same Primary as we do. If that Primary has a good disk, it
// is the only source for its peers, and each of them settles its own doubts with it.
//
// A node goes on saying that it follows until it notices that its link to the Primary is dead. So the doubt ends only when
// both have said so for longer than that takes.
func (p *PeerDevice) trustFollower() {
	c, kernel := p.dev.c, &p.exchange().kernel
	if !p.conn.decidesResyncsItself() {
		return
	}
	patience := int64(p.conn.net.PingInt)*1e9 + 2*int64(p.conn.net.PingTimeo)*1e8
	hasEnded, until := kernel.NoteFollowing(p.isDoubtedKernel() && p.followsOurPrimary(), c.now, patience)
	if hasEnded {
		p.dirtyInSameGeneration = false
	}
	p.reviewDoubtAt(until)
}

// followsOurPrimary reports whether we follow a third node that is Primary with a good disk and has no doubts about us,
// and the peer names that node as its only writer.
func (p *PeerDevice) followsOurPrimary() bool {
	leader := p.dev.directLeader()
	if !p.dev.place.follows || leader == nil || leader == p {
		return false
	}
	return !leader.isDoubtedKernel() && p.exchange().heard.Writers == leader.conn.node()
}

// noteKernelJoins is called when a kernel's disk connects or is being synchronised. If the disk then turns out to have
// missed a write that is pending now, that does not show that it has lost its Primary.
func (p *PeerDevice) noteKernelJoins() {
	p.exchange().kernel.NoteWrite(false)
	for w := range p.dev.pendingWrites(p.conn) {
		w.joined |= p.conn.node()
	}
}

// noteWhetherKernelHas follows a P_PEER_ACK, which says that the nodes in has have the write w.
func (p *PeerDevice) noteWhetherKernelHas(w *gotWrite, has nodes.Set) {
	missed := has&p.conn.node() == 0
	p.exchange().kernel.NoteWrite(missed && w.joined&p.conn.node() == 0)
	if missed || p.dirtyInSameGeneration {
		p.dev.c.markRulesDue()
	}
}
