package replication

import (
	"cmp"

	"github.com/urbd/urbd/replication/internal/cluster"
	"github.com/urbd/urbd/replication/internal/peerreport"
	"github.com/urbd/urbd/replication/internal/uuid9"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/uuid"
)

// This file keeps a quorum from using old data (rule CurrentVoters).
//
// A Primary's quorum may rest on nodes that do not get its writes: tie-breakers, nodes whose disk is detached, and
// targets of a resync. Such a node could give its next vote to a disk that lacks those writes. So every node remembers
// the newest generation that was in use, and tells each peer whose data are older. A node that knows the newest
// generation is called a current voter, whether or not it has the data. A Primary answers no write in a new generation
// before all of its peers know that generation. Any later quorum then contains a current voter.
//
// A voter calls a generation old only if it has seen it among the ancestors of the newest one. So a voter that was away
// for long never outdates a good disk.
//
// A node that is meant to have a disk also stores that knowledge (quorum_current_voter_stored.go). A tie-breaker may
// lose it without harm. A disk that has lost its tie-breaker does not get quorum back from it, and keepsQuorumInTie
// keeps the tie-breaker itself from using that disk.
//
// A generation is settled once it is stable on all disks that follow its Primary. A dead end is a generation that has
// forked off from the line on which the cluster went on. The record, where a volume has one, is the value by which the
// nodes agree on their generation, and it takes precedence over what a voter remembers.

// currentVoter is what a volume remembers of the generations that were in use.
type currentVoter struct {
	cluster.CurrentVoter

	// relaying is true while we wait for our peers to hear of Newest on behalf of a Primary without a
	// disk. Such a Primary may have its quorum from us, without reaching the nodes that give us ours.
	relaying bool

	// overtaken is the last result of Device.overtaken that went into the volume's quorum.
	overtaken bool

	file generationFile
}

// givesWay reports whether an administrator or a policy has given up the peer's generation for ours.
func (p *PeerDevice) givesWay() bool {
	w := p.exchange()
	return w.resolvedRelation == uuid9.Newer && !w.losesUnasked && uuid.Same(w.losingGeneration, w.heard.Gen)
}

// prevails reports whether an administrator or a policy has given up our generation for the peer's.
func (p *PeerDevice) prevails() bool {
	w := p.exchange()
	return w.resolvedRelation == uuid9.Older && !w.losesUnasked && uuid.Same(w.losingGeneration, p.dev.gens.Current())
}

// rememberSettled remembers gen as the newest generation. It is settled, which means stable on all followers of the
// Primary with the given node-id.
func (d *Device) rememberSettled(gen uint64, primary uint8) {
	w := &d.cluster.currentVoter
	if w.IsNewest(gen) || w.IsSuperseded(gen) || primary != d.c.cfg.NodeID && d.isDeadEnd(gen) {
		return
	}
	ancestry := d.ancestryOf(gen)
	if ancestry == nil {
		ancestry = &uuid9.Ancestry{Current: gen}
		if w.Newest != nil && d.succeeds(gen, w.Newest.Current, primary) {
			ancestry = w.Newest.Then(gen)
		}
	}
	w.Newest = ancestry
	d.c.markRulesDue()
}

// ancestryOf returns the ancestors of gen as our disk or a peer's disk names them, or nil if no disk
// within reach is in that generation. It prefers a disk that is not Inconsistent, because a disk in its
// first resync has the generation of its source without the ancestors.
func (d *Device) ancestryOf(gen uint64) *uuid9.Ancestry {
	var fallback *uuid9.Ancestry
	if d.attached() && uuid.Same(d.gens.Current(), gen) {
		if d.disk != state.Inconsistent {
			return d.ancestry()
		}
		fallback = d.ancestry()
	}
	for p := range d.members() {
		if w := p.exchange(); w.peerUUIDs != nil && w.claimedDisk >= state.Inconsistent && uuid.Same(w.peerUUIDs.Current, gen) {
			if w.claimedDisk != state.Inconsistent {
				return w.peerUUIDs
			}
			fallback = cmp.Or(fallback, w.peerUUIDs)
		}
	}
	return fallback
}

// rememberPeersData remembers the settled generation that a peer's status report names. It runs before we echo that
// report, so the echo tells the peer that we know the generation.
func (p *PeerDevice) rememberPeersData() {
	d, w, heard := p.dev, &p.dev.cluster.currentVoter, &p.exchange().heard
	if !p.established() || !heard.Is(peerreport.Settled) || p.givesWay() {
		return
	}
	if said := p.exchange().peerUUIDs; !heard.Is(peerreport.Leads) {
		if said != nil && uuid.Same(said.Current, heard.Gen) && w.ContinuesIn(said) {
			w.Newest = said
		}
		return
	}
	wasKnown := w.IsNewest(heard.Shown)
	d.rememberSettled(heard.Shown, p.conn.peer)
	isNews := !wasKnown && w.IsNewest(heard.Shown) // Otherwise a generation that we refuse would be new at every report.
	if isNews && heard.Disk < state.Inconsistent && d.disk == state.UpToDate && d.c.countsVotes() {
		w.relaying = true
		d.askMembers()
	}
}

// rememberOwnData notes the generation that our applications use as soon as it is settled, and ends a
// relay that all peers have answered.
func (d *Device) rememberOwnData() {
	cs := &d.cluster
	if cs.currentVoter.relaying && !d.anyMember((*PeerDevice).silent) && !d.awaitsStoredCurrentVoters() {
		cs.currentVoter.relaying = false
	}
	if cs.currentVoter.overtaken != d.overtaken() {
		d.c.followQuorum()
	}
	if cs.leads && !cs.awaitsFollowers && !cs.currentVoter.IsNewest(d.gens.Exposed()) && d.mayGoOnAlone() && d.generationIsStable() {
		d.rememberSettled(d.gens.Exposed(), d.c.cfg.NodeID)
	}
}

// rememberLeavingDisk remembers the generation of a good disk that we give up while no node writes.
func (d *Device) rememberLeavingDisk() {
	if !d.store.IsOpen() || d.c.inUse() || d.cluster.writers != 0 {
		return // While there is a Primary, the Primary says which generation is settled.
	}
	if _, stored, _ := d.store.LastStored(); d.disk == state.Failed && !uuid.Same(stored, d.gens.Current()) {
		return // No disk may ever have stored this generation. If we remembered it, we would refuse all current disks.
	}
	if ancestry := d.ancestry(); d.cluster.currentVoter.ContinuesIn(ancestry) {
		d.cluster.currentVoter.Newest = ancestry
	}
}

// supersededGeneration returns the generation that the peer uses or holds if we know a newer one, else 0.
func (p *PeerDevice) supersededGeneration() uint64 {
	heard := &p.exchange().heard
	gen := heard.Gen
	if heard.Is(peerreport.Leads) {
		gen = heard.Shown
	}
	if p.dev.cluster.currentVoter.IsSuperseded(gen) || heard.Is(peerreport.Leads) && p.dev.isDeadEnd(gen) {
		return gen
	}
	return 0
}

// knowsOfNewer reports whether we or a peer know that the cluster has gone on from gen. The record always decides (rule
// CurrentData). What a voter remembers does not count while all disks are connected and can be compared, because an
// administrator may have discarded the newer data.
func (d *Device) knowsOfNewer(gen uint64) bool {
	if !d.isCurrent(gen) {
		return true
	}
	says := func(p *PeerDevice) bool {
		superseded := p.exchange().heard.Superseded
		return superseded != 0 && uuid.Same(superseded, gen) && !p.givesWay()
	}
	return (d.cluster.currentVoter.IsSuperseded(gen) || d.anyMember(says)) && !d.disksDecide()
}

// overtaken reports whether we are a Primary whose data some voter knows to be old. Such a Primary has no quorum.
// Beside a second Primary the result is false, because the voter may merely have heard of that Primary's new generation
// before we have.
func (d *Device) overtaken() bool {
	cs := &d.cluster
	if !cs.leads {
		return false
	}
	isOld := d.knowsOfNewer(d.gens.Exposed()) || d.isDeadEnd(d.gens.Exposed()) && (!d.disksDecide() || d.reachesRememberedData())
	return isOld && !d.hasSecondPrimary() && cs.survivorDeadline == 0
}

// isDeadEnd reports whether gen has forked off: we remember that the cluster went on from its parent in another
// generation. No Primary may use gen then, whether it is a peer or this node. Under a record generations do not fork.
func (d *Device) isDeadEnd(gen uint64) bool {
	return !d.recorded() && d.cluster.currentVoter.IsSibling(gen)
}

// reachesRememberedData reports whether a peer's consistent disk has the generation that we remember, or a later one.
// No administrator has discarded those data then, so a dead end stays one even if all disks are connected (rule
// CurrentVoters).
func (d *Device) reachesRememberedData() bool {
	return d.anyMember(func(p *PeerDevice) bool {
		theirs, said := p.peerReport(), p.exchange().peerUUIDs
		return theirs.IsConsistent() && said != nil && d.cluster.currentVoter.ContinuesIn(said) && !p.givesWay()
	})
}

// chooseOwnBranch is called for primary --force. If our disk is at a dead end, the administrator has given up the
// generation that we remember.
func (d *Device) chooseOwnBranch() {
	if d.attached() && d.isDeadEnd(d.gens.Current()) {
		d.cluster.currentVoter.Newest = nil
	}
}

// needsCurrentVoters reports whether our quorum may rest on a node that does not have our generation on disk, and so
// has to be told of it.
func (d *Device) needsCurrentVoters() bool {
	if !d.c.countsVotes() {
		return false
	}
	return d.disk < state.Inconsistent || d.anyMember(func(p *PeerDevice) bool { return p.disk != state.UpToDate })
}

// isNoCurrentVoterYet reports whether the peer, or one of the peers that it relays to, is yet to hear of our
// generation.
func (p *PeerDevice) isNoCurrentVoterYet() bool {
	return p.silent() || p.exchange().heard.Is(peerreport.Relays)
}
