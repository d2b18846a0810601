package replication

import (
	"slices"

	"github.com/urbd/urbd/replication/internal/cluster"
	"github.com/urbd/urbd/replication/internal/nodes"
	"github.com/urbd/urbd/replication/internal/uuid9"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/uuid"
	"github.com/urbd/urbd/transport/wire"
)

// This file is the only one that knows whether a resource follows the rules of a pair or those of a cluster.
// It has three parts: the changes from one regime to the other, the events that each regime handles in a
// way of its own, and the reasons for which shared code differs.
//
// A pair decides when its two nodes meet, as DRBD does. A resource is a cluster if it has more than two
// nodes, quorum, or disks of day 0. There nothing is decided by a meeting: each node tells its peers where it
// stands, and after every change it looks at all of them and does what is due.

// considerCluster makes the resource a cluster if it has something that the rules of a pair cannot handle: a
// third node, quorum, or disks of day 0.
func (c *Core) considerCluster() {
	needs := func(d *Device) bool {
		first, _ := d.firstDay()
		return first != 0 || c.peersConfigured()+len(d.unconfigured()) > 1
	}
	if c.peersConfigured() > 1 || c.cfg.Options.Quorum.Nodes != 0 || slices.ContainsFunc(c.vols, needs) {
		c.becomeCluster()
	}
}

// becomeCluster has the resource follow the rules of a cluster from now on.
func (c *Core) becomeCluster() {
	if c.cluster.active {
		return
	}
	for _, n := range c.connections() {
		if n != nil && n.usable() && !n.allowsCluster() {
			return // DRBD 8.4's dialect knows only two nodes.
		}
	}
	c.cluster.active = true
	c.tl.walk(func(r *Request) bool {
		if r.dagtag != 0 && c.owesBarrierAck(r) {
			c.owePeerAck(r)
		}
		return true
	})
	for _, d := range c.vols {
		d.stampAttached()
		d.place.knownCurrent = d.disk == state.UpToDate
		for p := range d.members() {
			p.exchange().claimedDisk, p.exchange().quorate = p.disk, true
		}
		if c.role == state.Primary {
			d.promotedInCluster(false)
			d.updateFlags() // In a cluster, PRIMARY_IND alone does not show who has crashed as Primary.
		}
	}
	c.markRulesDue()
}

// outgrowPair makes the resource a cluster once it has two peers. It reconnects each connection that was
// begun for a pair and has agreed on a level below 110, or still may.
func (c *Core) outgrowPair() {
	if c.peersConfigured() < 2 {
		return
	}
	for _, n := range c.connections() {
		if n != nil && n.running && n.wasOnlyConnection && (!n.usable() || !n.allowsThirdNode()) {
			n.fail(state.NetworkFailure, "the resource has a third node: connecting anew")
		}
	}
	c.becomeCluster()
}

// becomePair returns to the rules of a pair, for a peer that speaks 8.4's dialect. Such a peer has no stamps,
// so every difference between the disks must show in the generations. It returns false and changes nothing
// while a volume is beginning a generation, flushing a lost Primary's writes or storing bits.
func (c *Core) becomePair() bool {
	if !c.cluster.active {
		return true
	}
	if slices.ContainsFunc(c.vols, func(d *Device) bool {
		return d.place.stage != cluster.Idle || d.place.flushingLostWriter || d.place.marksBeingSaved > 0
	}) {
		return false
	}
	c.cluster = membership{}
	for _, d := range c.vols {
		d.place = place{}
		d.newUUID = false
		if c.role == state.Primary && d.disk == state.UpToDate && d.peerHasOurs() {
			d.newCurrentUUID(nil)
		}
		for _, p := range d.peerDevices() {
			if p != nil && p.dirtyInSameGeneration && p.weight() > 0 {
				p.claimBitmap()
			}
		}
	}
	return true
}

// The functions from here on hand an event to the code of the present regime.

// afterByRegime handles a change in the state of a peer device or its connection. A pair acts on the change at once.
// A cluster only notes what the change means, and acts when its rules run.
func (p *PeerDevice) afterByRegime(m *peerDeviceChange) {
	if p.dev.c.cluster.active {
		p.afterInCluster(m)
	} else {
		p.afterInPair(m)
	}
}

// afterByRegime hands a change in the state of our own disk to the code for a pair or for a cluster.
func (d *Device) afterByRegime(was, is state.Disk) {
	if d.c.cluster.active {
		d.afterInCluster(was, is)
	} else {
		d.afterInPair(was, is)
	}
}

// connectCommitted applies the state that the peer sent during the connect transaction. A pair runs its sync
// handshake now, and a cluster gains a member.
func (p *PeerDevice) connectCommitted(w wire.StateWord) error {
	c := p.dev.c
	if c.cluster.active {
		return p.onMemberState(w)
	}
	err := c.onState(p.conn, p, &Event{Now: c.now, Packet: &wire.Packet{Code: wire.PState, State: w}})
	p.dropBitsIfEqual()
	return err
}

// stateArrived takes a later P_STATE in DRBD 9's dialect. A pair believes the peer's disk state, and a cluster
// takes it for a claim that the rules judge.
func (p *PeerDevice) stateArrived(w wire.StateWord) error {
	if p.dev.c.cluster.active {
		return p.onMemberState(w)
	}
	return p.onPairState9(w)
}

// generationsArrived takes a P_UUIDS110. A pair adopts a new generation of its Primary from this packet. In a
// cluster the standing that follows decides that.
func (p *PeerDevice) generationsArrived(u *wire.UUIDs110, said *uuid9.Said, as84 uuid.Announced) {
	if p.dev.c.cluster.active {
		p.hearGenerations(u, said, as84)
	} else {
		p.hearGenerationsInPair(u, said, as84)
	}
}

// exposedGenerationArrived takes a P_CURRENT_UUID. In a cluster it matters only from a peer without a standing,
// because a standing says the same.
func (p *PeerDevice) exposedGenerationArrived(gen uint64, weak nodes.Set) {
	switch {
	case !p.dev.c.cluster.active:
		p.hearExposedInPair(gen, weak)
	case !p.conn.sendsStandings():
		p.kernelShows(gen, p.established(), weak)
	}
}

// bitmapArrived takes the end of the peer's bitmap. In a pair the handshake has decided on the resync already. In
// a cluster the bitmap is an offer, or the reply to ours.
func (p *PeerDevice) bitmapArrived() {
	if p.dev.c.cluster.active {
		p.hearOfferOrReply()
	} else {
		p.continueAgreedResync()
	}
}

// progress is called whenever a resync may have become complete. A pair ends it when no block is left. A cluster
// leaves that to its rules, because the writes of a third node may still be on their way.
func (s *resync) progress(p *PeerDevice) {
	if p.dev.c.cluster.active {
		s.noteIfThrough(p)
	} else {
		s.endInPairIfDone(p)
	}
}

// generationDue reports whether the answer to a write that a peer lacks has to wait for a new generation, and
// starts that generation if it is due.
func (d *Device) generationDue() bool {
	if d.c.cluster.active {
		return d.awaitsNewGeneration() || d.superHold > 0
	}
	d.beginPostponedGeneration()
	return d.superHold > 0
}

// markRulesDue makes the cluster's rules run again before Ready returns. It does nothing in a pair.
func (c *Core) markRulesDue() { c.cluster.rulesDue = c.cluster.active }

// countsVotes reports whether the resource needs quorum.
func (c *Core) countsVotes() bool { return c.cluster.active && c.cfg.Options.Quorum.Nodes != 0 }

// countsMajority reports whether that quorum is a majority, which is the only kind that can have a record.
func (c *Core) countsMajority() bool {
	return c.cluster.active && c.cfg.Options.Quorum.Nodes == QuorumMajority
}

// The functions from here on name the reasons for which shared code differs. The write path calls some of
// them, so they must stay small enough to be inlined.

// isCluster reports the regime itself, for code that shows it or passes it on.
func (c *Core) isCluster() bool { return c.cluster.active }

// writesReachThirdNodes reports whether a write may go to more nodes than the two ends of one connection.
// Those nodes may do two writes in another order, and share the epochs of the writer.
func (c *Core) writesReachThirdNodes() bool { return c.cluster.active }

// tracksWhoHasWrites reports whether each node learns for each write which other nodes have it. A Secondary
// then keeps the write in its activity log until P_PEER_ACK, and marks it if the Primary is lost first. In a
// pair the Primary alone keeps track of what differs.
func (c *Core) tracksWhoHasWrites() bool { return c.cluster.active }

// usesStamps reports whether stamps tell disks of one generation apart. A pair has only generations and
// the flags of the handshake for that.
func (c *Core) usesStamps() bool { return c.cluster.active }

// judgesDisksByRules reports whether disk states follow from the standings of all nodes. They may then change
// some time after the event that caused it, and no node takes a peer's disk state on trust.
func (c *Core) judgesDisksByRules() bool { return c.cluster.active }

// primaryChoosesData reports whether the Primary's rules decide which generation applications see. In a
// pair that is simply the generation of the only good disk.
func (c *Core) primaryChoosesData() bool { return c.cluster.active }

// asksBeforeNewGeneration reports whether a Primary asks its peers before it begins a generation, and
// holds writes until all followers have stored it. Other nodes might go on without it otherwise.
func (c *Core) asksBeforeNewGeneration() bool { return c.cluster.active }

// beginsGenerationsAtOnce reports whether a node begins a generation by itself, at the event that cuts the peer
// off. While I/O is suspended, the node puts the generation off until I/O is resumed. This is the opposite of
// asksBeforeNewGeneration.
func (c *Core) beginsGenerationsAtOnce() bool { return !c.cluster.active }

// restartsRequests reports whether a request that no disk could finish goes back to the door, and starts
// again with the peers that are there then. A pair keeps it in the transfer log for its only peer.
func (c *Core) restartsRequests() bool { return c.cluster.active }

// choosesResyncsByOffer reports whether a resync may be offered whenever the standings call for one. A pair
// chooses only in the sync handshake. It must therefore give every difference a bitmap UUID, and connect anew
// if something has changed that the handshake did not see.
func (c *Core) choosesResyncsByOffer() bool { return c.cluster.active }

// resyncsInvolveThirdNodes reports whether a disk may get its resync from one node and its writes from
// another. Bits toward a peer then need not be known to that peer, and a resync block may be older than a write.
func (c *Core) resyncsInvolveThirdNodes() bool { return c.cluster.active }

// onlyTargetEndsResync reports whether a resync lasts until its target ends it. In a pair either node may
// leave a resync, so the other has to cope with what is left of it.
func (c *Core) onlyTargetEndsResync() bool { return c.cluster.active }

// excusesAbsentNodes reports whether a node that left Outdated is remembered as excused, apart from the
// state of its disk. Only a pledge on stable storage makes that safe: see pledge.
func (c *Core) excusesAbsentNodes() bool { return c.cluster.active }

// transactionsReachThirdNodes reports whether nodes that are not our peers take part in transactions, and
// learn from them who is Primary. A pair can repair a failed transaction by connecting anew.
func (c *Core) transactionsReachThirdNodes() bool { return c.cluster.active }

// sizesInvolveThirdNodes reports whether a volume's size depends on nodes other than the peer that
// we have just heard from.
func (c *Core) sizesInvolveThirdNodes() bool { return c.cluster.active }

// keepsTrackOfFormerPeers reports whether a node's bitmap UUID is kept up to date while that node is not
// configured.
func (c *Core) keepsTrackOfFormerPeers() bool { return c.cluster.active }

// clientsMayGetDisks reports whether a peer may show a disk before our configuration gives it one. The nodes of a
// cluster are adjusted one after the other, in any order.
func (c *Core) clientsMayGetDisks() bool { return c.cluster.active }

// isUrbdPair reports whether two urbd nodes form a pair. They then behave at every protocol level as they do
// at level 101, wherever DRBD 9 would do something else.
func (n *Connection) isUrbdPair() bool { return n.knowsUrbdHandshake() && !n.c.cluster.active }
