package replication

import (
	"fmt"
	"slices"

	"github.com/urbd/urbd/replication/internal/nodes"
	"github.com/urbd/urbd/replication/internal/resource"
	"github.com/urbd/urbd/replication/state"
)

// This file has the pair's rule, which keeps two nodes from being promoted apart from each other where no quorum does
// that. It decides on promotions and opens. Despite its name it applies to each connection of any resource that counts
// no votes.
//
// A node may go on without another node's disk only if it covers that disk: our disk has all of its writes, and its
// node cannot be promoted without asking us. Of two nodes that are apart, at most one covers the other. So they cannot
// both be promoted, and the one that can has the newest data. A node comes to cover an absent peer in these ways:
//
//   - It is Primary, and goes on alone. Under a fencing policy that is not enough, because the peer's handler may
//     promote the peer.
//   - The fence-peer handler says that the peer is Outdated or off.
//   - The connection ends while the peer is a Secondary without good data. A Secondary that leaves in order gives its data
//     up for that purpose.
//   - It has followed a Primary that was demoted while the peer was out of everybody's reach.
//
// The superblock keeps this as DRBD's flag "peer outdated". A node agrees to connect only after it has cleared that
// flag, so a crash cannot bring back a cover that the node has since given to its peer.

// obeysPairRule reports whether the pair's rule applies toward this peer. An administrator who writes "quorum off", and
// sets no fencing policy, has DRBD's behaviour instead.
func (n *Connection) obeysPairRule() bool {
	opts := n.c.cfg.Options.Quorum
	return !n.c.countsVotes() && (opts.IsDefault || opts.Nodes != 0 || n.net.Fencing != FPDontCare)
}

// followCover works out after a change of states whether we cover the peer's disk.
func (p *PeerDevice) followCover(m *peerDeviceChange) {
	d, n, c := p.dev, p.conn, p.dev.c
	isConnected := m.is.Repl >= state.Established
	isLost := m.was.Repl >= state.Established && !isConnected
	if m.wasConn.Role == state.Primary && m.conn.Role == state.Secondary {
		n.link.mayBePrimary = false
	}
	switch {
	case !n.obeysPairRule():
	case m.disk < state.Consistent && m.disk != state.Attaching && m.disk != state.Negotiating:
		p.covered = false
	// A Primary that we have lost may go on with any of the other disks.
	case isLost && (m.wasConn.Role == state.Primary || n.link.mayBePrimary && !n.session.IsEndAgreed()):
		d.uncover()
	case isLost:
		// Our cover outlasts the connection only if the peer's disk is not good. Under a fencing policy a disk that is
		// only detached does not qualify, because it may come back, and the fence-peer handler may then promote it.
		mayBeFencedIn := m.was.Disk < state.Inconsistent && n.net.Fencing != FPDontCare
		p.covered = p.covered && m.was.Disk <= state.Outdated && !mayBeFencedIn && c.unknownNodes() == 0
	case isConnected && m.disk == state.UpToDate && (m.is.Disk >= state.Inconsistent || m.conn.Role == state.Primary || c.role == state.Primary):
		p.covered = true // The disks have been compared, or applications use ours.
	}
}

// followPairRule has a Primary cover the peers that it goes on without, and drops all covers where the rule does not apply.
func (c *Core) followPairRule() {
	for _, d := range c.vols {
		isChanged := false
		for _, p := range d.peerDevices() {
			if p == nil {
				continue
			}
			goesOnAlone := c.role == state.Primary && p.conn.net.Fencing == FPDontCare && d.disk == state.UpToDate
			covered := p.conn.obeysPairRule() && (p.covered || goesOnAlone)
			p.covered, isChanged = covered, isChanged || covered != p.covered
		}
		if isChanged {
			d.updateFlags()
		}
	}
}

// coverByFlags reads from the meta data of a disk that is being attached which absent peers it covers.
func (d *Device) coverByFlags() {
	for _, p := range d.peerDevices() {
		if p != nil {
			p.coverByFlag()
		}
	}
}

func (p *PeerDevice) coverByFlag() {
	p.covered = p.dev.store.IsOpen() && p.dev.store.IsMarkedOutdated(int(p.conn.peer)) || p.conn.isFenced
}

// uncover ends our cover of all absent peers. It is called on a Secondary that cannot know which disks a lost Primary
// writes to.
func (d *Device) uncover() {
	for _, p := range d.peerDevices() {
		if p != nil && !p.established() {
			p.covered = false
		}
	}
}

// followOtherPrimary updates the covers after a committed transaction, which has reached the given nodes. before are
// the Primaries that were known until then. While another node is Primary, it may connect to the peers that we cover,
// and go on with them.
func (c *Core) followOtherPrimary(before, reached nodes.Set) {
	now, before := c.cluster.knownPrimaries&^c.self(), before&^c.self()
	if !c.isCluster() || c.inUse() || now|before == 0 {
		return
	}
	wasDemoted := now == 0 && before&^reached == 0
	for _, d := range c.vols {
		for _, p := range d.peerDevices() {
			if p == nil || p.established() || !p.conn.obeysPairRule() {
				continue
			}
			isLeftOut := wasDemoted && d.disk == state.UpToDate && reached&p.conn.node() == 0
			p.covered = isLeftOut && p.conn.net.Fencing == FPDontCare
		}
		d.updateFlags()
	}
}

// unknownNodes returns the nodes that our peers have in their configuration, and we do not. Only a partial mesh has
// such nodes.
func (c *Core) unknownNodes() (set nodes.Set) {
	if !c.isCluster() {
		return 0
	}
	for _, d := range c.vols {
		set |= (c.cluster.lastReach | d.record.rules.KnownToPeers()) &^ d.configuredNodes()
	}
	return set
}

// uncovered returns the nodes whose disks may have newer data than ours, or may be written without our knowledge.
func (c *Core) uncovered() (set nodes.Set) {
	for _, d := range c.vols {
		for _, p := range d.peerDevices() {
			if p != nil && p.conn.obeysPairRule() && !p.isAccountedFor() {
				set |= p.conn.node()
			}
		}
	}
	if !c.cfg.Options.Quorum.IsDefault || c.countsVotes() {
		return set
	}
	for _, d := range c.vols {
		for _, node := range d.unconfigured() {
			set |= nodes.Of(node).If(!d.store.IsMarkedOutdated(node) && !d.formerClients.Has(node))
		}
	}
	return set | c.unknownNodes()&^c.cluster.lastReach
}

// isAccountedFor reports whether we may use the volume as far as this peer is concerned.
func (p *PeerDevice) isAccountedFor() bool {
	switch {
	case p.covered || p.client():
		return true // A client can write only to disks, and those are asked.
	case !p.established():
		return p.conn.link.joined && p.late // The peer would have to agree to a promotion, and does not have the volume.
	}
	// A peer that has lost its disk cannot write without us. That disk is no newer than ours if we have gone on from it.
	return p.disk >= state.Inconsistent || p.dev.store.IsOpen() && p.gen().Bitmap != 0
}

// hidesNewerDisk reports whether the peer, which wants to be promoted, would use our data although its own detached
// disk may be newer. The peer cannot know that.
func (p *PeerDevice) hidesNewerDisk() bool {
	d := p.dev
	hasOnlyOurs := !d.anyMember(func(q *PeerDevice) bool { return q.disk >= state.Inconsistent })
	return p.conn.obeysPairRule() && d.c.role != state.Primary && p.established() && hasOnlyOurs && d.store.IsOpen() && !p.isAccountedFor()
}

// fenceable returns the peers for which the fence-peer handler can answer.
func (c *Core) fenceable() (set nodes.Set) {
	for _, n := range c.connections() {
		if n != nil && n.net.Fencing != FPDontCare && n.state < state.Connected {
			set |= n.node()
		}
	}
	return set
}

// promotionConnectTimeout is how long a promotion waits for a peer that it needs, in ns. Scripts run primary right
// after up.
const promotionConnectTimeout = 2e9

// awaitsPeers reports whether the pair's rule needs a peer that may be about to connect. A failover by the fence-peer
// handler does not wait for a peer that was lost.
func (c *Core) awaitsPeers() bool {
	needed := c.uncovered()
	return slices.ContainsFunc(c.connections(), func(n *Connection) bool {
		if n == nil || needed&n.node() == 0 || n.want != state.Connecting || n.allEstablished() {
			return false
		}
		return n.usable() || !n.levelIsKnown() || n.net.Fencing == FPDontCare
	})
}

// outdateFencedPeers is part of a promotion that has passed the pair's rule, or was forced. It takes the absent disks
// under a fencing policy for Outdated, since I/O would otherwise wait for a handler that nothing runs.
func (d *Device) outdateFencedPeers(s *resource.State) {
	for _, p := range d.peerDevices() {
		if p != nil && p.conn.obeysPairRule() && d.c.fenceable()&p.conn.node() != 0 {
			p.of(s).Disk, p.covered = min(p.disk, state.Outdated), true
		}
	}
}

// coverUnconfigured has a Primary note that it goes on without the disks that only its meta data know.
func (d *Device) coverUnconfigured() {
	if c := d.c; c.role == state.Primary && c.cfg.Options.Quorum.IsDefault && !c.countsVotes() {
		for _, node := range d.unconfigured() {
			d.store.MarkOutdated(node)
		}
	}
}

// givesUpData reports whether we store Outdated as we leave this peer in order, so that it can be promoted without us.
func (n *Connection) givesUpData() bool {
	lacksData := func(p *PeerDevice) bool { return p.disk != state.UpToDate }
	hasData := func(p *PeerDevice) bool { return p.dev.disk > state.Outdated }
	return n.obeysPairRule() && !n.c.inUse() && n.anyPeerDevice(hasData) && !n.anyPeerDevice(lacksData)
}

// explainPairRule explains a refusal by the pair's rule.
func (c *Core) explainPairRule() string {
	away := c.uncovered()
	var configured nodes.Set
	for _, d := range c.vols {
		configured |= d.configuredNodes()
	}
	if others := away &^ configured; others != 0 {
		return fmt.Sprintf("The configuration here lacks %s, which may have gone on without this node. Connect those nodes to the cluster. "+
			"If they are gone for good, remove them on all nodes, and run 'forget-peer' for them.", c.namesOf(others))
	}
	return fmt.Sprintf("This node cannot know whether a disk of %s has been written without it.", c.namesOf(away))
}
