package replication

import (
	"slices"

	"github.com/urbd/urbd/replication/internal/nodes"
	"github.com/urbd/urbd/replication/internal/uuid9"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/uuid"
	"github.com/urbd/urbd/transport/wire"
)

// This file switches a resource between its two modes, pair and cluster, and hands events to the code of the present
// mode. Shared code that differs between the two calls isCluster.
//
// A pair decides everything in the handshake of its two nodes, as DRBD does. A resource is a cluster if it has more
// than two nodes, quorum, or disks of day 0. In a cluster each node sends its peers a status report, and after every
// change evaluates all reports and does what is due. These are the differences:
//
//   - Writes. In a cluster a write may go to third nodes, which may do two writes in another order, and share the
//     writer's epochs. Each node learns who has a write: a Secondary keeps it in its activity log until P_PEER_ACK,
//     and marks it if the Primary is lost first. In a pair the Primary alone tracks the differences.
//   - Requests. In a cluster a request that no disk could finish returns to the admission queue, and starts again
//     with the peers that are connected then. A pair keeps it in the transfer log for its only peer.
//   - Generations. A pair begins one at the event that cuts the peer off, or when I/O is resumed. In a cluster the
//     Primary asks its peers first, and holds writes until all followers have stored the generation, because other
//     nodes might go on without it. The cluster's rules choose the generation that applications see. The bitmap UUID
//     toward a node is kept up to date also while that node is not configured.
//   - Disk states. In a cluster they follow from the status reports of all nodes, so they may change some time after
//     their cause, and no node simply believes a peer's disk state. Stamps tell disks of one generation apart.
//     A pair has only generations and the flags of the handshake for that.
//   - Resyncs. In a cluster a resync is offered whenever the status reports call for one, and only its target ends
//     it. A disk may get its resync from one node and its writes from another, so a peer need not know our bits
//     toward it, and a resync block may be older than a write. A pair chooses only in the sync handshake. It gives
//     every difference a bitmap UUID, reconnects if something has changed that the handshake did not see, and either
//     node may leave a resync.
//   - Transactions. In a cluster they reach nodes that are not our peers, and tell those nodes who is Primary.
//     A pair can recover from a failed transaction by reconnecting.
//   - Absent nodes. A cluster excludes a node that has left as Outdated from the count of quorum, and remembers that
//     separately from the state of its disk. That is safe only because the node has persisted Outdated first.
//   - Sizes and clients. In a cluster a volume's size depends on more nodes than the one that we have just heard from.
//     A peer may show a disk before our configuration gives it one, because nodes are adjusted in any order.

// considerCluster makes the resource a cluster if it has something that the rules of a pair cannot handle: a third
// node, quorum, or disks of day 0, the generation that new disks share because they read as zeroes.
func (c *Core) considerCluster() {
	needs := func(d *Device) bool {
		first, _ := d.store.DayZero()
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
		d.cluster.knownCurrent = d.disk == state.UpToDate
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

// upgradePair makes the resource a cluster once it has two peers. It reconnects each connection that was begun for a
// pair and has agreed on a protocol level below 110, or still may.
func (c *Core) upgradePair() {
	if c.peersConfigured() < 2 {
		return
	}
	for _, n := range c.connections() {
		if n != nil && n.running && n.wasOnlyConnection && (!n.usable() || !n.allowsThirdNode()) {
			n.connectAnew("the resource has a third node: connecting anew")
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
		return d.gens.IsBeginning() || d.cluster.flushingLostWriter || d.cluster.marksBeingSaved > 0
	}) {
		return false
	}
	c.cluster = membership{}
	for _, d := range c.vols {
		d.cluster = clusterState{}
		d.gens.BecamePair()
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

// The functions from here on hand an event to the code of the present mode.

// afterByMode handles a change in the state of a peer device or its connection. A pair acts on the change at once.
// A cluster only notes what the change means, and acts when its rules run.
func (p *PeerDevice) afterByMode(m *peerDeviceChange) {
	if p.dev.c.cluster.active {
		p.afterInCluster(m)
	} else {
		p.afterInPair(m)
	}
}

// afterByMode hands a change in the state of our own disk to the code for a pair or for a cluster.
func (d *Device) afterByMode(was, is state.Disk) {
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

// stateArrived handles a later P_STATE in DRBD 9's dialect. A pair believes the peer's disk state. A cluster treats it
// as a claim that its rules evaluate.
func (p *PeerDevice) stateArrived(w wire.StateWord) error {
	if p.dev.c.cluster.active {
		return p.onMemberState(w)
	}
	return p.onPairState9(w)
}

// generationsArrived takes a P_UUIDS110. A pair adopts a new generation of its Primary from this packet. In a cluster
// the status report that follows decides that.
func (p *PeerDevice) generationsArrived(u *wire.UUIDs110, said *uuid9.Ancestry, as84 uuid.Announced) {
	if p.dev.c.cluster.active {
		p.hearGenerations(u, said, as84)
	} else {
		p.hearGenerationsInPair(u, said, as84)
	}
}

// exposedGenerationArrived takes a P_CURRENT_UUID. In a cluster it matters only from a peer without a status report,
// because a status report says the same.
func (p *PeerDevice) exposedGenerationArrived(gen uint64, weak nodes.Set) {
	switch {
	case !p.dev.c.cluster.active:
		p.hearExposedInPair(gen, weak)
	case !p.conn.sendsReports():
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

// resyncProgress is called whenever a resync may have become complete. A pair ends it when no block is left. A cluster
// leaves that to its rules, because the writes of a third node may still be on their way.
func (p *PeerDevice) resyncProgress() {
	if p.dev.c.cluster.active {
		p.noteIfThrough()
	} else {
		p.endInPairIfDone()
	}
}

// beginGenerationForLackedWrite starts the generation that a write which a peer lacks may need, and reports whether the
// answer to that write has to wait for it.
func (d *Device) beginGenerationForLackedWrite() (waits bool) {
	if d.c.cluster.active {
		return d.beginGenerationIfDue() || d.gens.HoldsWrites()
	}
	d.beginPostponedGeneration()
	return d.gens.HoldsWrites()
}

// markRulesDue makes the cluster's rules run again before Ready returns. It does nothing in a pair.
func (c *Core) markRulesDue() { c.cluster.rulesDue = c.cluster.active }

// countsVotes reports whether the resource needs quorum.
func (c *Core) countsVotes() bool {
	return c.cluster.active && (c.cfg.Options.Quorum.Nodes != 0 || c.hasDefaultQuorum())
}

// countsMajority reports whether the quorum that the resource has or may get is a majority, which is the only kind that
// can have a record.
func (c *Core) countsMajority() bool { return c.cluster.active && c.wantsRecord() }

// isCluster reports whether the resource follows the rules of a cluster. The top of this file lists the differences
// from a pair.
func (c *Core) isCluster() bool { return c.cluster.active }

// isUrbdPair reports whether two urbd nodes form a pair. They then behave at every protocol level as they do
// at level 101, wherever DRBD 9 would do something else.
func (n *Connection) isUrbdPair() bool { return n.knowsUrbdHandshake() && !n.c.cluster.active }
