package replication

import (
	"cmp"
	"slices"

	"github.com/urbd/urbd/replication/internal/cluster"
	"github.com/urbd/urbd/replication/internal/nodes"
	"github.com/urbd/urbd/replication/internal/peerreport"
	"github.com/urbd/urbd/replication/internal/quorum"
	"github.com/urbd/urbd/replication/internal/resource"
	"github.com/urbd/urbd/replication/internal/twopc"
	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/state"
)

// This file decides how each node counts toward the quorum of a volume, and stops or resumes I/O by the result. Package
// quorum does the count itself, as DRBD does. A client is a node that is meant to have no disk, and breaks a tie. An
// absent node is left out of the count if it is excluded, which means that it has left with an Outdated disk, or if it
// is quorumless, which means that it is known to have no quorum itself.
//
// A volume may also have a record, the value by which the nodes agree on their Primary (record_step.go). It then needs
// a majority of the record's voters in addition to DRBD's quorum.

// failsWithoutQuorum reports whether requests fail since too few nodes are there.
func (c *Core) failsWithoutQuorum() bool {
	return c.noQuorum && !c.cfg.Options.Quorum.Suspend && c.susp&SuspQuorum == 0
}

// followQuorum applies the quorum, or the pair's rule where there is none.
func (c *Core) followQuorum() {
	c.keepDefaultQuorum()
	if c.countsVotes() || c.noQuorum {
		c.countQuorum()
	}
	c.followPairRule()
}

// countQuorum has I/O stop when too few nodes of a volume are left, and go on when they are back.
func (c *Core) countQuorum() {
	opts := c.cfg.Options.Quorum
	c.noQuorum = false
	for _, d := range c.vols {
		had := d.quorate
		d.reviewExclusions()
		d.cluster.currentVoter.overtaken = d.overtaken()
		d.record.verdict = d.recordVerdict()
		barred := d.cluster.currentVoter.overtaken || d.record.verdict.minority || d.record.verdict.replaced
		d.quorate = !c.countsVotes() || !barred && d.quorateAmong(^nodes.Set(0))
		d.noteCopiesWithQuorum()
		d.noteNeededPeers()
		d.reviewAside(had)
		if !d.quorate {
			c.noQuorum = c.noQuorum || !d.isAside()
			d.noteQuorumless(0)
		}
		if had != d.quorate {
			c.out.Trace = append(c.out.Trace, Transition{Kind: StQuorum, Vol: int(d.vol), Conn: -1, From: bit(had), To: bit(d.quorate), Why: "quorum"})
		}
		if had && !d.quorate && c.role == state.Primary && !d.isAside() {
			c.runHandler("quorum-lost", d, nil)
		}
	}
	c.keepDefaultQuorum()
	freeze := c.noQuorum && c.role == state.Primary && (opts.Suspend || c.peerAbsentUntil != 0) && !c.failIO
	if frozen := c.susp&SuspQuorum != 0; freeze != frozen {
		why := "quorum is back"
		if freeze {
			why = "quorum is lost"
		}
		c.request(why, func(s *resource.State) { s.Susp ^= SuspQuorum })
	}
}

// noteCopiesWithQuorum remembers with how many UpToDate disks the volume has quorum. Under a record that number stays
// sufficient, so a disk that arrives and waits for its resync does not stop I/O by raising the minimum redundancy.
// Without a record that minimum also protects against a loss of writes, and is always computed again.
func (d *Device) noteCopiesWithQuorum() {
	d.copiesWithQuorum = 0
	if d.quorate && d.recorded() && d.c.cfg.Options.Quorum.Redundancy != 0 {
		d.copiesWithQuorum = quorum.Copies(d.votes(^nodes.Set(0), 0))
	}
}

// noteNeededPeers works out for each peer of a Primary whether quorum would last if that peer left in order.
// The peer's adjust asks for that before it ends the connection.
func (d *Device) noteNeededPeers() {
	for _, p := range d.peerDevices() {
		if p == nil {
			continue
		}
		need := peerreport.NeedUnknown
		if leaver := p.conn.node(); d.c.role == state.Primary && d.c.countsVotes() && d.quorate && p.established() {
			need = peerreport.Needed
			// A client may have its quorum from a peer with a disk, but that peer may need the leaving node too.
			isBorrowed := func(v quorum.Vote) bool { return v == quorum.Quorate }
			if d.quorateBy(slices.DeleteFunc(d.votes(^leaver, leaver), isBorrowed)) {
				need = peerreport.Spared
			}
		}
		if need != p.need {
			p.need = need
			d.c.markRulesDue()
		}
	}
}

// quorateAmong reports whether the volume would have quorum if only the given nodes stayed connected.
func (d *Device) quorateAmong(staying nodes.Set) bool { return d.quorateBy(d.votes(staying, 0)) }

// quorateBy reports whether the given votes would give the volume quorum, or keep the one that it has.
func (d *Device) quorateBy(votes []quorum.Vote) bool {
	conf := d.c.quorumConf()
	if d.copiesWithQuorum != 0 && d.recorded() && quorum.Copies(votes) >= d.copiesWithQuorum {
		conf.Redundancy = quorum.Off
	}
	record := &d.record.verdict
	return quorum.Have(conf, votes, d.keepsQuorumInTie() || record.breaksTie && !record.tieWaits && quorum.TieHasCopies(conf, votes))
}

// keepsQuorumInTie reports whether the volume has a quorum that tie-breakers may keep for it. DRBD's count takes an
// earlier quorum for proof that the remaining disks are current. That is not so on a Secondary without a disk, which
// may have its quorum from two disks that were never compared. Such a node needs a good disk in reach that has quorum
// itself, unless a record says which disks are current (rule CurrentVoters).
func (d *Device) keepsQuorumInTie() bool {
	knowsCurrentData := d.recorded() || d.disk >= state.Inconsistent || d.c.inUse()
	isQuorateDisk := func(p *PeerDevice) bool { return p.disk == state.UpToDate && p.exchange().quorate }
	return d.quorate && (knowsCurrentData || d.anyMember(isQuorateDisk))
}

// votes returns the votes of all nodes, ours first, as if only the nodes in staying were connected and those in
// excluded had left with Outdated disks.
func (d *Device) votes(staying, excluded nodes.Set) []quorum.Vote {
	mine := cluster.OwnVote(d.disk, d.client)
	all := []quorum.Vote{mine}
	for _, p := range d.peerDevices() {
		if p == nil {
			continue
		}
		there := p.established() && staying&p.conn.node() != 0 && !p.leavesExcluded()
		all = append(all, p.vote(there, p.excluded || excluded&p.conn.node() != 0 || p.leavesExcluded()))
		if d.disk == state.Diskless && there && p.disk == state.UpToDate && p.exchange().quorate && !p.hasNoVote() && d.c.cfg.Options.Quorum.Redundancy == 0 {
			all = append(all, quorum.Quorate)
		}
	}
	for _, node := range d.unconfigured() {
		if d.formerClients.Has(node) {
			continue // The client's entry in the meta data is left over from a disk that it once had.
		}
		vote := quorum.Unknown
		if d.store.IsMarkedOutdated(node) {
			vote = quorum.Outdated
		}
		all = append(all, vote)
	}
	return all
}

// leavesExcluded reports whether the peer's connection is about to end by an agreement that outdates its disk.
// The peer counts as gone already. As a disk that is present and Outdated it would raise the minimum redundancy.
func (p *PeerDevice) leavesExcluded() bool {
	return p.established() && p.conn.session.IsEndAgreed() && p.conn.link.peerPersistsOutdated && p.disk >= state.Inconsistent
}

// vote returns how the peer would count toward quorum. there says whether it is assumed to be connected.
func (p *PeerDevice) vote(there, excluded bool) quorum.Vote {
	v := cluster.Voter{Barred: p.hasNoVote(), Client: p.client(), IsPresent: there, Disk: p.diskAsCopy(),
		Newcomer: p.isNoVoter() && !p.mayHaveData(), Excluded: excluded, Quorumless: p.quorumless || p.isNoVoter()}
	return v.Vote(p.dev.c.quorumConf())
}

// quorumConf returns the options that decide how many votes are a quorum.
func (c *Core) quorumConf() quorum.Conf {
	opts := c.cfg.Options.Quorum
	if opts.IsDefault {
		opts.Nodes = QuorumMajority
	}
	return quorum.Conf{Quorum: quorum.Rule(opts.Nodes), Redundancy: quorum.Rule(opts.Redundancy)}
}

// hasNoVote reports whether the options keep the peer out of the count.
func (p *PeerDevice) hasNoVote() bool {
	return p.client() && p.conf.NoTiebreaker || p.conn.net.NoRemoteRead
}

// isNoVoter reports whether the peer has no vote in the record, so that it cannot help others to a quorum.
// Unlike what we have heard of the peer's quorum, that knowledge outlasts a restart.
func (p *PeerDevice) isNoVoter() bool {
	d := p.dev
	return d.recorded() && !d.record.rules.Newest().Voters.Has(int(p.conn.peer))
}

// excludeAbsentPeers treats all absent disks as Outdated and excludes them from quorum, as DRBD does for primary
// --force.
func (d *Device) excludeAbsentPeers() {
	for _, p := range d.peerDevices() {
		if p != nil && !p.established() && !p.client() {
			p.excluded = true
		}
	}
	for _, node := range d.unconfigured() {
		d.store.MarkOutdated(node)
	}
}

// noteQuorumless notes which absent nodes have no quorum. reached has the nodes that took part in the last transaction,
// or is 0 if that is unknown. If those nodes have quorum among themselves, the nodes outside cannot have it. The count
// uses reached and not our connections, because a disconnect may cut the cluster in two: the vote of the node that
// leaves then belongs to the other half, although its connection is still there.
func (d *Device) noteQuorumless(reached nodes.Set) {
	known := d.quorate && reached != 0
	quorumIsHere := known && d.quorateAmong(reached)
	// A node without quorum stays out of our count while we are the only Primary. If a majority elects that node
	// nevertheless, the record keeps us from writing at the same time.
	yieldsToUs := d.recorded() && d.c.cluster.knownPrimaries == d.c.self()
	for _, p := range d.peerDevices() {
		if p != nil {
			apart := !p.conn.usable() && (reached&p.conn.node() == 0 || p.quorumless && yieldsToUs)
			p.quorumless = known && apart && (quorumIsHere || p.quorumless)
		}
	}
}

// client reports whether the peer is meant to have no disk.
func (p *PeerDevice) client() bool {
	return p.conf.Client && !(p.established() && p.disk > state.Diskless)
}

// unconfigured returns the nodes that have a disk according to our meta data, but are not in our configuration.
func (d *Device) unconfigured() (ids []int) {
	if !d.store.IsOpen() {
		return nil
	}
	for i := range md.MaxNodes {
		if r := d.store.Peer(i); r.Flags&md.PeerDeviceSeen != 0 && r.BitmapIndex >= 0 && i != int(d.c.cfg.NodeID) && d.c.connOf(uint8(i)) == nil {
			ids = append(ids, i)
		}
	}
	return ids
}

// This part excludes nodes from the count of quorum. A node that has left in order with an Outdated disk is excluded,
// so that the last node can go on alone. That is safe only while no excluded disk can be UpToDate, because the excluded
// nodes may have quorum among themselves. Four rules of docs/internals/protocol.md ensure that:
//
//   - PersistOutdated: a node stores that its disk is not UpToDate before it agrees to leave.
//   - EndExclusions: all exclusions end as soon as an excluded node could meet an UpToDate disk unnoticed.
//   - ClearBeforeConnect: we remove an exclusion from our meta data before we connect to that node again.
//   - StayOutdated: an excluded disk becomes UpToDate only beside an UpToDate disk, or when its excluder is back.

// preparedChange is a change to which we have voted yes in a two-phase commit with a peer. Only the peer can tell us
// that it has not made the change. So we stay prepared until the peer aborts the transaction or the connection ends.
type preparedChange struct {
	id       twopc.ID
	outdates bool // The connection is to end, and our disks are to be Outdated.
	connects bool // The connection is to be made.
}

// persistOutdated stores that our disks are not UpToDate, and then votes yes on the disconnect from the peer (rule
// PersistOutdated). The vote also waits for the peer to echo our status report. The peer then knows of any disk that
// was lost before it could store Outdated, and does not exclude that disk. If a disk hangs we vote no, well before the
// transaction would time out.
func (n *Connection) persistOutdated(id twopc.ID) {
	c := n.c
	n.link.prepared = preparedChange{id: id, outdates: true}
	for _, d := range c.vols {
		d.updateFlags()
	}
	ended := func() bool { return c.drbd9.twoPC.Votes().ID != id }
	lost := func() bool { return n.link.prepared.id != id }
	stored := func() bool { return !slices.ContainsFunc(c.vols, func(d *Device) bool { return !d.stateIsOnDisk() }) }
	echoed := func() bool {
		return !n.anyPeerDevice(func(p *PeerDevice) bool { return p.established() && p.silent() })
	}
	vote := func() {
		c.mayProceed = true
		switch {
		case ended():
		case lost():
			c.transactions().Decide(twopc.Retry)
		case stored() && echoed() && !(id.Initiator == int(n.peer) && n.mistakesUsForOutdated()):
			c.transactions().Decide(twopc.Yes)
		default:
			c.transactions().Decide(twopc.No)
		}
	}
	deadline := c.now + cmp.Or(c.transactions().Timeout, twopc.DefaultTimeout)/2
	c.soon(deadline, func() bool { return ended() || lost() || stored() }, func() {
		n.eachPeerDevice(func(p *PeerDevice) { p.exchange().serial++ })
		c.markRulesDue()
		c.whenOrAt(deadline, func() bool { return ended() || lost() || stored() && echoed() }, vote)
	})
}

// mistakesUsForOutdated is called when the peer wants a disconnect that outdates our disks. It reports whether the peer
// is a Secondary, and we have a good disk. A Secondary demands that only of disks that lack data, so it has gone by an
// old status report.
//
// We refuse, because our disk may be the only current one (guarantee Convergence). The peer then asks again without
// that demand.
func (n *Connection) mistakesUsForOutdated() bool {
	isGood := func(p *PeerDevice) bool { return p.dev.disk > state.Outdated }
	return n.role == state.Secondary && n.persistsOutdated() && n.anyPeerDevice(isGood)
}

// abortPrepared forgets the prepared change when its transaction is known to have been aborted.
func (n *Connection) abortPrepared(id twopc.ID) {
	if n.link.prepared.id != id {
		return
	}
	n.link.prepared = preparedChange{}
	for _, d := range n.c.vols {
		d.updateFlags()
	}
	n.c.markRulesDue()
}

// hasPreparedOutdate reports whether we have agreed to leave as Outdated, so that a peer may exclude us from quorum at
// any moment.
func (c *Core) hasPreparedOutdate() bool {
	return slices.ContainsFunc(c.connections(), func(n *Connection) bool { return n != nil && n.link.prepared.outdates })
}

// assumePreparedCommitted runs when the connection to the peer has ended, and acts as if the peer had committed the
// prepared change.
func (p *PeerDevice) assumePreparedCommitted() {
	d, given := p.dev, p.conn.link.prepared
	if given.connects {
		p.excluded, p.quorumless = false, false // The peer may have counted our vote and our disk.
	}
	if given.outdates && d.c.countsVotes() {
		d.cluster.excludedBy |= p.conn.node()
		d.askForReports() // The peer may have excluded other disks just before ours: see staysExcluded.
	}
	if given.outdates && d.disk > state.Outdated && d.c.role != state.Primary {
		d.c.request("agreed to leave Outdated", func(s *resource.State) { d.of(s).Move(state.Outdated) })
	}
}

// staysExcluded reports whether our disk must stay Outdated, even if a diskless Primary wants to use it (rule
// StayOutdated). That Primary may have been replaced by the node that has excluded us. A peer's disk counts as UpToDate
// only if the peer has said so since our exclusion, because that disk may have been excluded too.
func (d *Device) staysExcluded() bool {
	if d.disk != state.Outdated || d.cluster.excludedBy == 0 || d.seesAll() {
		return false
	}
	return !d.anyMember(func(p *PeerDevice) bool { return p.exchange().claimedDisk == state.UpToDate && !p.silent() })
}

// disksAreOld reports for both ends of a connection whether all their disks lack data.
func (n *Connection) disksAreOld() (ours, peers bool) {
	good := func(disk state.Disk) bool { return disk < state.Inconsistent || disk > state.Outdated }
	ours = !n.anyPeerDevice(func(p *PeerDevice) bool { return good(p.dev.disk) })
	peers = !n.anyPeerDevice(func(p *PeerDevice) bool { return good(p.disk) })
	return ours, peers
}

func (n *Connection) anyPeerDevice(holds func(*PeerDevice) bool) (found bool) {
	n.eachPeerDevice(func(p *PeerDevice) { found = found || holds(p) })
	return found
}

// leftOutdated reports whether a peer whose connection has just ended is excluded from quorum.
func (p *PeerDevice) leftOutdated(m *peerDeviceChange) bool {
	c, n := p.dev.c, p.conn
	return cluster.Departure{InOrder: n.session.IsEndAgreed(), Disk: m.was.Disk, PersistedOutdated: n.link.peerPersistsOutdated,
		MustPersistOutdated: n.persistsOutdated() && c.countsVotes(),
		LeftPrimary:         c.role == state.Primary && m.wasConn.Role != state.Primary,
	}.Excludes()
}

// reviewExclusions ends all exclusions while a node is away that may have an UpToDate disk (rule EndExclusions). If
// those absent nodes are known to lack quorum, the formerly excluded ones count as lacking quorum too. Under a fencing
// policy the handler fences each node that is lost, so the exclusions stay.
func (d *Device) reviewExclusions() {
	away, quorumless := false, true
	for _, p := range d.peerDevices() {
		if p != nil && !p.established() && !p.excluded && p.mayHaveData() {
			away, quorumless = true, quorumless && p.quorumless
		}
	}
	for _, node := range d.unconfigured() {
		if !d.store.IsMarkedOutdated(node) {
			away, quorumless = true, false
		}
	}
	if !away {
		return
	}
	ended := nodes.Set(0)
	for _, p := range d.peerDevices() {
		if p != nil && p.excluded && p.conn.net.Fencing == FPDontCare {
			p.quorumless = quorumless
			ended |= p.conn.node()
		}
	}
	d.endExclusions(ended | nodes.Of(d.unconfigured()...))
}

// mayHaveData reports whether the peer has a disk that has ever met ours.
func (p *PeerDevice) mayHaveData() bool {
	return !p.client() && (p.conn.link.met || p.dev.hasMetDiskOf(int(p.conn.peer)))
}

// endExclusionsInReach ends the exclusions of nodes that the cluster reaches by way of others (rule EndExclusions). Only
// while we are the one Primary do such nodes stay Outdated, because they know that they miss our writes.
func (c *Core) endExclusionsInReach(reached nodes.Set) {
	if !c.countsVotes() || c.cluster.knownPrimaries == c.self() {
		return
	}
	for _, n := range c.connections() {
		if n != nil && n.usable() {
			reached &^= n.node() // This node is connecting to us directly, so rule ClearBeforeConnect applies instead.
		}
	}
	ended := false
	for _, d := range c.vols {
		ended = d.endExclusions(reached) || ended
	}
	if ended {
		c.followQuorum()
	}
}

// endExclusions makes the given nodes count again, and reports whether one of them was excluded.
func (d *Device) endExclusions(set nodes.Set) (ended bool) {
	for _, p := range d.peerDevices() {
		if p != nil && p.excluded && set&p.conn.node() != 0 {
			p.excluded, ended = false, true
		}
	}
	for _, node := range d.unconfigured() {
		if set.Has(node) && d.store.IsMarkedOutdated(node) {
			d.store.UnmarkOutdated(node)
			ended = true
		}
	}
	if ended {
		d.updateFlags()
	}
	return ended
}

// exclusionIsStored reports whether our meta data would still exclude the peer after a crash (rule ClearBeforeConnect).
func (p *PeerDevice) exclusionIsStored() bool {
	d := p.dev
	return (d.c.countsVotes() || p.conn.obeysPairRule()) && d.attached() && d.store.MayBeStoredOutdated()&p.conn.node() != 0
}
