package replication

import (
	"github.com/urbd/urbd/replication/internal/kernelpeer"
	"github.com/urbd/urbd/replication/internal/nodes"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/uuid"
	"github.com/urbd/urbd/transport/wire"
)

// This file handles dirty bits toward a kernel, a peer that runs kernel DRBD, if it has our generation and an UpToDate
// disk. Between urbd nodes a stamp, the version of the data within a generation, shows whether two such disks are
// equal. A kernel has no stamp, and assumes that they are. We call its disk suspect if our bits may stand for a real
// difference (PeerDevice.dirtyInSameGeneration). Those bits are kept, and their blocks are copied. Under protocol C
// both disks have all answered writes, so either may be the source. The functions that begin with "trust" end a
// suspicion without a resync.

// isConsistentKernel reports whether the peer is a connected kernel whose disk is consistent.
func (p *PeerDevice) isConsistentKernel() bool {
	return p.established() && p.conn.decidesResyncsItself() && p.exchange().claimedDisk > state.Inconsistent
}

// isInconsistentKernel reports whether the peer is a connected kernel whose disk is Inconsistent.
func (p *PeerDevice) isInconsistentKernel() bool {
	return p.established() && p.conn.decidesResyncsItself() && p.exchange().claimedDisk == state.Inconsistent
}

// isSuspectKernel reports whether the peer is a kernel with an UpToDate disk of our generation that may differ from
// ours all the same.
func (p *PeerDevice) isSuspectKernel() bool {
	return p.dirtyInSameGeneration && p.isConsistentKernel() && p.disk == state.UpToDate && p.weight() > 0 &&
		uuid.Same(p.peerReport().Gen, p.dev.gens.Current())
}

// resyncSuspectKernel asks a suspect kernel for a resync of the marked blocks, as invalidate and invalidate-remote do.
// Below protocol level 120 that has to wait for the next connection; see kernelpeer.Sender. The blocks that a verify
// has marked wait for an administrator to choose their direction.
func (p *PeerDevice) resyncSuspectKernel() {
	d, c, w := p.dev, p.dev.c, p.exchange()
	isIdle := p.repl == state.Established && !w.offer.Received && !p.recv.active
	if !p.isSuspectKernel() || !isIdle || d.disk != state.UpToDate || p.ov.HasMarked() || !p.conn.invalidatesByBitmap() {
		return
	}
	direction := w.kernel.Remedy(p.directionFacts(), c.now)
	if direction == kernelpeer.NoResync {
		return
	}
	w.kernel.BeginAsking(direction)
	p.agreeOnResync(direction == kernelpeer.ToPeer, true, func() {}, func(rv state.RV) {
		p.reviewSuspicionAt(w.kernel.EndAsking(rv.OK(), c.now))
	})
}

// isSuspectResyncObsolete reports whether resyncSuspectKernel has asked for a resync that it would not ask for now. The
// suspicion may have ended while the request waited, or the target may have been promoted.
func (p *PeerDevice) isSuspectResyncObsolete() bool {
	asked := p.exchange().kernel.Asked()
	if asked == kernelpeer.NoResync {
		return false
	}
	return !p.isSuspectKernel() || p.exchange().kernel.DirectionBetween(p.directionFacts(), p.dev.c.now) != asked
}

// directionFacts collects what decides the direction of a resync with a suspect kernel.
func (p *PeerDevice) directionFacts() *kernelpeer.Between {
	return &kernelpeer.Between{Mine: p.ourReport(), Theirs: p.peerReport(), PeerIsLower: p.conn.peer < p.dev.c.cfg.NodeID}
}

// reviewSuspicionAt makes the cluster's rules due when a wait for the kernel ends, or is replaced by another one. A
// time of 0 means that there is no wait.
func (p *PeerDevice) reviewSuspicionAt(at int64) {
	if c, kernel := p.dev.c, &p.exchange().kernel; at != 0 {
		c.whenOrAt(at, func() bool { return !kernel.WaitsUntil(at) }, c.markRulesDue)
	}
}

// suspectOnConnect is called when we compare generations with a kernel. It makes the kernel's disk suspect if that has
// reached our generation while we were disconnected, and we have bits toward it. The generation then says nothing about
// writes that only one of the two disks has.
func (p *PeerDevice) suspectOnConnect() {
	said := p.exchange().peerUUIDs
	if p.weight() > 0 && said.Flags&wire.UUIDFlagInconsistent == 0 && uuid.Same(said.Current, p.dev.gens.Current()) {
		p.dirtyInSameGeneration = true
	}
}

// suspectThirdNodes decides which other kernels are suspect at the end of a resync from this peer. Our bits toward them
// stand for the blocks that the resync has written. It must be called before our disk takes the peer's generation.
func (p *PeerDevice) suspectThirdNodes() {
	d, w := p.dev, p.exchange()
	end := kernelpeer.ResyncEnd{InOneGeneration: uuid.Same(d.gens.Current(), w.peerUUIDs.Current),
		SourceIsKernel: p.conn.needsExtentReports(), ThirdWrites: d.cluster.writers&^p.conn.node() != 0}
	for _, q := range d.peerDevices() {
		if q == nil {
			continue
		}
		suspicion := kernelpeer.NoSuspicion
		if q != p && (q.isConsistentKernel() || q.isInconsistentKernel()) {
			suspicion = w.kernel.SuspicionAfter(end, kernelpeer.Third{
				WasSuspected: q.isSuspectKernel() && !q.exchange().kernel.IsLeftToSource(),
				IsBehind:     q.isConsistentKernel() && q.disk != state.UpToDate,
				IsTarget:     q.isInconsistentKernel(),
			})
			q.exchange().kernel.ForgetSource()
		}
		q.dirtyInSameGeneration = suspicion != kernelpeer.NoSuspicion
		if suspicion == kernelpeer.SuspectUnlessNamed || suspicion == kernelpeer.SuspectForAWhile {
			q.reviewSuspicionAt(q.exchange().kernel.AwaitConfirmation(suspicion, p.conn.peer, d.c.now))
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

// trustNamedNodes ends the suspicion that a resync from this peer has left, for the nodes that the peer has named in
// P_PEERS_IN_SYNC.
func (p *PeerDevice) trustNamedNodes() {
	c := p.dev.c
	for q := range p.dev.members() {
		if q.exchange().kernel.AwaitsConfirmationFrom(p.conn.peer, q.isInconsistentKernel(), c.now) && p.exchange().kernel.HasNamed(q.conn.peer) {
			q.dirtyInSameGeneration = false
			c.markRulesDue()
		}
	}
}

// trustSource ends a suspicion that the source of our last resync has to resolve, once that source has had the time to
// do so.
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

// trustFollower ends our suspicion of a kernel that follows the same Primary as we do. If that Primary has an UpToDate
// disk, it is the only source for its peers, and each of them resolves its own differences with it.
//
// A node goes on saying that it follows until it notices that its link to the Primary is dead. So the suspicion ends
// only when both nodes have said so for longer than that takes.
func (p *PeerDevice) trustFollower() {
	c, kernel := p.dev.c, &p.exchange().kernel
	if !p.conn.decidesResyncsItself() {
		return
	}
	timeout := int64(p.conn.net.PingInt)*1e9 + 2*int64(p.conn.net.PingTimeo)*1e8
	hasEnded, until := kernel.NoteFollowing(p.isSuspectKernel() && p.followsOurPrimary(), c.now, timeout)
	if hasEnded {
		p.dirtyInSameGeneration = false
	}
	p.reviewSuspicionAt(until)
}

// followsOurPrimary reports whether we follow a third node that is Primary with an UpToDate disk and is not suspect
// itself, and the peer names that node as its only writer.
func (p *PeerDevice) followsOurPrimary() bool {
	leader := p.dev.directLeader()
	if !p.dev.cluster.follows || leader == nil || leader == p {
		return false
	}
	return !leader.isSuspectKernel() && p.exchange().heard.Writers == leader.conn.node()
}

// noteKernelJoins is called when a kernel's disk connects or is being synchronised. The disk may miss the writes that
// are pending now, and that must not be taken as a sign that it has lost its Primary.
func (p *PeerDevice) noteKernelJoins() {
	p.exchange().kernel.NoteWrite(false)
	for w := range p.dev.pendingWrites(p.conn) {
		w.joined |= p.conn.node()
	}
}

// noteWhetherKernelHas records whether the kernel peer has the write w. has are the nodes that a P_PEER_ACK lists for
// it.
func (p *PeerDevice) noteWhetherKernelHas(w *gotWrite, has nodes.Set) {
	missed := has&p.conn.node() == 0
	p.exchange().kernel.NoteWrite(missed && w.joined&p.conn.node() == 0)
	if missed || p.dirtyInSameGeneration {
		p.dev.c.markRulesDue()
	}
}
