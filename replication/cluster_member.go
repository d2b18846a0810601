package replication

import (
	"fmt"

	"github.com/urbd/urbd/replication/internal/cluster"
	"github.com/urbd/urbd/replication/internal/peerreport"
	"github.com/urbd/urbd/replication/internal/resource"
	"github.com/urbd/urbd/replication/internal/uuid9"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/uuid"
	"github.com/urbd/urbd/transport/wire"
)

// This file handles what a peer in a cluster tells us about a volume. A cluster is a resource whose nodes exchange
// status reports (cluster_mode.go). An urbd peer sends its generations (P_UUIDS110), its status report (P_PEER_REPORT)
// and its state (P_STATE) in that order, and all three take effect with the P_STATE. The first P_STATE of a connection
// makes the peer a member, which is a peer with which the volume replicates. The handlers mostly note what the peer has
// said, and the rules in cluster_step.go act on it afterwards.
//
// A leader is a Primary that has announced which data its applications see. A follower is a disk that has those data
// and gets the leader's writes. A stamp names the data of a disk within their generation, like a position in a log of
// writes. An offer is the bitmap that a node sends to propose a resync (resync_cluster.go). Package peerreport explains
// the fields and flags of a report.

// onStatusReport stores a P_PEER_REPORT until the P_STATE that follows it arrives. Only a node of a cluster sends that
// packet, so our resource becomes a cluster too.
func (c *Core) onStatusReport(n *Connection, p *PeerDevice, ev *Event) error {
	if p == nil || !n.sendsReports() {
		return fmt.Errorf("it was not agreed on, or is of no volume")
	}
	s, err := peerreport.Decode(ev.Packet.Bytes)
	if n.net.Witness {
		s = reportOfWitness(&s)
	}
	if err == nil {
		p.exchange().next = &s
		c.becomeCluster()
	}
	return err
}

// hearStatusReport puts the stored status report and generations into effect. If we follow a Primary that has begun a
// new generation, we move on to that generation.
func (p *PeerDevice) hearStatusReport() {
	w := p.exchange()
	if w.nextUUIDs != nil {
		w.peerUUIDs, w.nextUUIDs, p.answered = w.nextUUIDs, nil, true
		p.dev.rememberAncestors(w.peerUUIDs)
	}
	if w.next == nil {
		return
	}
	was, is := w.heard, *w.next
	w.heard, w.hasReport, w.next, p.conn.announcedReturn = is, true, nil, is.Is(peerreport.Returns)
	if is.Size == w.agreedSize {
		w.agreedSize = 0
	}
	p.peerHad = is.Size
	if is.Is(peerreport.Leads) {
		p.hearLeader(&was, &is)
	}
	if p.established() {
		p.proposal.Hear(&is)
	}
	if gen := p.proposedGenerationToAdopt(&is); gen != 0 {
		p.followGeneration(gen, false)
	}
}

// hearLeader handles the status report of a leader. was is the peer's previous report, and is the new one. We count
// each write that the leader sends us in our copy of its stamp. So if the two reports have the same stamp, the leader
// has neither written without us in between nor announced other data.
func (p *PeerDevice) hearLeader(was, is *peerreport.Report) {
	w := p.exchange()
	p.ledBesideAnother = is.HasTwoWriters()
	goesOn := was.Is(peerreport.Leads) && was.Stamp.Same(is.Stamp)
	if !goesOn || !was.Is(peerreport.Feeds) {
		w.fedFrom = is.Stamp.At
	}
	if !goesOn && !is.HasTwoWriters() && p.conn.sendsReports() {
		p.dev.noteEarlyWrites() // The newly announced data may lack writes that this Primary has sent us before.
	}
	if !is.Is(peerreport.Feeds) && is.HasTwoWriters() {
		w.flush = flushAsked{} // The Primary goes on writing without us.
	}
	p.dev.pingDroppedWriters(was.Writers &^ is.Writers)
	if p.established() { // Before that, the peer may be a rival Primary that we will refuse to connect to.
		p.followLeader(was, is, goesOn)
	}
}

// hearGenerations handles the generations that a P_UUIDS110 announces. Those of an urbd peer take effect with its
// next P_STATE.
func (p *PeerDevice) hearGenerations(u *wire.UUIDs110, said *uuid9.Ancestry, as84 uuid.Announced) {
	d, w := p.dev, p.exchange()
	d.gens.Hear(int(p.conn.peer), as84)
	if p.conn.sendsReports() {
		w.nextUUIDs = said
	} else {
		w.peerUUIDs, p.answered = said, true
		p.hearKernel(u)
	}
	if u.Flags&wire.UUIDFlagSkipInitialSync != 0 && p.repl == state.Established {
		if d.unused() {
			d.skipFirstSync(u.Current)
		}
		if p.conn.decidesResyncsItself() {
			w.claimedDisk = state.UpToDate
		}
	}
}

// unused reports whether our disk has never had data and is not about to get any.
func (d *Device) unused() bool {
	return d.disk == state.Inconsistent && uuid.Same(d.gens.Current(), uuid.JustCreated) && d.source() == nil
}

// skipFirstSync declares an unused disk UpToDate in generation gen, without a resync. The peers do the same
// with theirs.
func (d *Device) skipFirstSync(gen uint64) {
	d.gens.Adopt(gen, d.c.role == state.Primary)
	for slot := range d.store.Slots() {
		d.store.UnmarkAll(slot)
	}
	d.store.WriteBitmap(nil)
	d.store.GenerationsChanged()
	d.cluster.knownCurrent = true
	for p := range d.members() {
		if said := p.exchange().peerUUIDs; said != nil && uuid.Same(said.Current, uuid.JustCreated) {
			p.sendUUIDs(uuid.FlagSkipInitialSync)
		}
	}
	d.c.request("skipped initial sync", func(s *resource.State) { d.of(s).Move(state.UpToDate) })
}

// onMemberState handles the P_STATE of a peer in a cluster. The caller has converted the disk states in word to DRBD
// 8.4's numbering, which the core uses for the state words of both dialects.
func (p *PeerDevice) onMemberState(word wire.StateWord) error {
	d, n, w := p.dev, p.conn, p.exchange()
	claim, ok := state.DiskFrom84(word.Disk())
	role := state.Role(word.Role())
	switch {
	case !ok || claim == state.DUnknown || role > state.Secondary:
		return fmt.Errorf("role %d, disk state %d", word.Role(), word.Disk())
	case n.session.IsEndAgreed(), p.refuseUnexpectedDisk(claim):
		return nil
	case role == state.Primary && d.c.inUse() && !n.net.TwoPrimaries:
		n.leaveRival()
		return nil
	}
	if isNew(word) {
		p.heardNew()
		if d.removing {
			return nil // The peer confirms that our volume is being removed.
		}
	}
	// meets is true for the first P_STATE of the volume on this connection. was and before are the replication state
	// and the disk state from the peer's previous P_STATE.
	meets, was, before := !p.established(), state.Repl(p.peerRepl), w.claimedDisk
	w.claimedDisk, w.quorate, p.peerRepl = claim, word.Has(wire.StateQuorum), word.Conn()
	p.leaving = p.leaving && claim == before && word != w.last
	w.last = word
	if meets {
		p.noteWhoGivesWay(role)
	}
	if n.decidesResyncsItself() {
		p.followKernelState(meets, before, was, role)
	}
	p.takeState(word, role, p.nextRepl(was))
	if !n.usable() {
		return nil
	}
	p.rememberPeersData()
	if meets {
		p.answerFirstState(word)
	} else if claim == state.Negotiating && before != claim {
		p.sendSizes(false, 0)
		p.sendUUIDs(0)
		p.sendState()
	}
	p.followPeersResync(was)
	return nil
}

// nextRepl returns the replication state that follows from the peer's latest P_STATE. was is the replication
// state in the peer's previous one.
func (p *PeerDevice) nextRepl(was state.Repl) state.Repl {
	is := state.Repl(p.peerRepl)
	switch relation, _ := p.relation(); {
	// The first three cases begin the replication: as the source of a resync, as its target, or without one.
	case !p.established() && p.owesOffer():
		p.chooseKindOfOffer()
		return state.WFBitMapS
	case !p.established() && relation == uuid9.Older && p.dev.source() == nil && p.dev.disk >= state.Inconsistent && !p.dev.c.inUse():
		return state.WFBitMapT
	case !p.established():
		return state.Established
	case cluster.TargetHasEnded(p.repl, was, is):
		if p.repl.Syncing() {
			p.reportAsSource()
			p.exchange().resyncServed = true
			p.dev.store.WriteBitmap(nil)
		}
		return state.Established
	case is == state.Ahead && p.dev.disk >= state.Inconsistent && state.ReplMayChange(p.repl, state.Behind):
		return state.Behind
	}
	return p.repl
}

// takeState applies the peer's role, disk state and pause flags, together with the next replication state.
func (p *PeerDevice) takeState(word wire.StateWord, role state.Role, next state.Repl) {
	disk := p.evaluatedDisk()
	paused := word.Has(wire.StateAftrISP) || word.Has(wire.StateUserISP)
	// A peer that calls off its detach sends the same state as before. Its disk then counts again, so I/O that was
	// suspended for want of data has to be resumed although no state changes.
	mayResume := p.dev.c.susp&SuspNoData != 0 && !p.dev.lacksData()
	if next != p.repl || role != p.conn.role || disk != p.disk || paused != (p.pause&resource.PausePeer != 0) || mayResume {
		p.dev.c.request("peer state", func(s *resource.State) {
			p.of(s).Move(next)
			p.conn.of(s).Role, p.of(s).Disk = role, disk
			p.of(s).PauseIf(paused, resource.PausePeer)
		})
	}
	p.dev.c.followQuorum()
	p.dev.c.markRulesDue()
}

// answerFirstState answers the first P_STATE that the peer sends for a volume.
func (p *PeerDevice) answerFirstState(word wire.StateWord) {
	d, w := p.dev, p.exchange()
	w.kernel.NoteStability(d.stable() && d.disk >= state.Outdated)
	// The peer has our generation and does not follow us yet, so a new generation is due before the next write.
	if d.c.role == state.Primary && d.gens.MayExpose(p.peerReport().Gen) {
		d.gens.PeerJoinedWithOurData()
	}
	p.tellAgain(word)
	if isNew(word) || p.repl == state.WFBitMapS || p.conn.decidesResyncsItself() {
		p.sendState()
	}
	if p.repl == state.WFBitMapS {
		p.sendOffer()
	}
}

// followPeersResync reacts when the peer's state alone, without a bitmap exchange, shows that it has begun or
// ended a resync or a verify.
func (p *PeerDevice) followPeersResync(was state.Repl) {
	is := state.Repl(p.peerRepl)
	if p.repl.Verifying() && is.Verifying() {
		p.ov.PeerJoined()
	}
	switch {
	// The peer drives the verify, and has ended it.
	case p.repl == state.VerifyT && p.ov.HasBegun() && is == state.Established:
		p.verifyEnds()
	case p.repl.Verifying() && !is.Verifying() && p.ov.IsLeftByPeer():
		p.moveTo(state.Established, "the peer has left the verify")
	// The peer had pulled ahead under congestion, and now begins to send what we missed.
	case p.repl == state.Behind && was == state.Ahead && is.Syncing():
		p.startTarget9()
	// Only the target may end a resync, yet our source has left one that we have accepted.
	case was.IsSource() && is == state.Established && p.repl != state.Established && p.source() && (p.repl != state.WFBitMapT || p.exchange().offer.Replied):
		p.conn.connectAnew("the source has left the resync: connecting anew")
	// The peer has withdrawn an offer that we have not answered.
	case was == state.WFBitMapS && is == state.Established && !p.exchange().offer.Replied:
		p.exchange().offer.Received, p.recv = false, bitmapReceiver{}
	case was == state.WFBitMapT && is == state.Established && p.conn.tradesOffers():
		p.recv = bitmapReceiver{} // The peer may have broken off its reply.
	}
}

// source reports whether the peer is our resync source, or is about to be.
func (p *PeerDevice) source() bool { return p.dev.source() == p }

// handshakeOutcome returns the outcome of the sync handshake with the peer, as decided by the generations, the
// split-brain policies and --discard-my-data.
func (p *PeerDevice) handshakeOutcome(disk state.Disk, role state.Role) uuid.Outcome {
	w := p.exchange()
	in := p.handshakeInput(disk, role)
	if !p.conn.sendsReports() || !p.dev.c.isCluster() {
		return p.compare9(&in)
	}
	in.Peer.Announced, _ = p.dev.gens.Heard(int(p.conn.peer))
	link, theirs := p.link9(), p.peerReport()
	link.PeerShowsOther = !uuid.Same(theirs.Shown, theirs.Gen)
	return uuid9.Meet(link, &w.sentUUIDs, w.peerUUIDs, &in)
}

// noteWhoGivesWay runs when a peer joins. If the handshake picks a resync source although the generations have forked,
// or picks the older generation, a split-brain policy or an administrator has decided that. The function then notes
// which generation loses, so that the cluster's rules follow the decision (see relation). It also ends the volume's
// record, the agreed name of the current generation, if the winning data are not current by that record.
func (p *PeerDevice) noteWhoGivesWay(role state.Role) {
	d, w := p.dev, p.exchange()
	disk, err := p.peerDiskOf(w.claimedDisk.To84())
	if _, ok := p.relation(); !ok || err != nil {
		return
	}
	out, relation := p.handshakeOutcome(disk, role), p.relationOf(&w.sentUUIDs)
	switch {
	case out.Action == uuid.BecomeTarget && (relation == uuid9.Forked || relation == uuid9.Newer):
		w.resolvedRelation, w.losingGeneration = uuid9.Older, w.sentUUIDs.Current
	case out.Action == uuid.BecomeSource && (relation == uuid9.Forked || relation == uuid9.Older):
		w.resolvedRelation, w.losingGeneration = uuid9.Newer, w.peerUUIDs.Current
	default:
		return
	}
	in := p.handshakeInput(disk, role)
	loser := &in.Peer
	if w.resolvedRelation == uuid9.Older {
		loser = &in.Self
	}
	// An Inconsistent disk loses to any source without anybody's decision. A third disk may then still have its
	// generation, with answered writes, so we must go on remembering that generation (rule CurrentVoters).
	w.losesUnasked = loser.Disk == state.Inconsistent && loser.Flags&uuid.FlagDiscardMyData == 0
	if !w.losesUnasked { // The losing generation was given up on purpose, so we stop treating it as the newest.
		d.cluster.currentVoter.Forget(w.losingGeneration)
	}
	winner := w.sentUUIDs.Current
	if w.resolvedRelation == uuid9.Older {
		winner = w.peerUUIDs.Current
	}
	if !d.isCurrent(winner) {
		d.endRecord("an administrator or a policy has discarded the data that it names")
	}
	d.c.helpers(out.Helpers, d, p.conn)
}

// expireDiscards cancels connect --discard-my-data toward the peers that have not joined since that command. It is
// called when our disk has received the cluster's current data. The administrator meant to discard the data that the
// disk had before. If the flag stayed, a peer that was away could overwrite the current data with its older ones.
func (c *Core) expireDiscards() {
	for _, n := range c.connections() {
		if n == nil || !n.discardOnce {
			continue
		}
		n.discardOnce = false
		if n.usable() {
			n.connectAnew("the data to be discarded are gone: connecting anew without discard-my-data")
		}
	}
}

// endNegotiation gives a newly attached disk the state that its meta data have, but at most Consistent, once
// all peers have answered. The cluster's rules then decide whether it is UpToDate.
//
// A Primary without a disk has no generations to answer with, and is waited for all the same. Writes that it sent
// before it heard of the attach must be refused, because they would make the disk Inconsistent.
func (d *Device) endNegotiation() {
	if d.disk != state.Negotiating {
		return
	}
	for p := range d.members() {
		// We wait for a peer with a disk to send its generations, and for a leader to answer our status report. We also
		// wait until our meta data no longer exclude a connected peer from quorum (rule ClearBeforeConnect).
		if !p.answered && p.exchange().claimedDisk >= state.Negotiating || p.leads() && p.silent() || p.exclusionIsStored() {
			return
		}
	}
	if d.attachAwaitsStoredDisk() {
		return
	}
	for p := range d.members() {
		if p.conn.decidesResyncsItself() {
			p.decideAsKernel(p.conn.role)
		}
	}
	d.c.request("attach", func(s *resource.State) { d.of(s).Move(min(d.negotiated, state.Consistent)) })
}

// attachAwaitsStoredDisk reports whether a consistent disk that a Primary is attaching must stay Negotiating. Our disk
// is about to become Inconsistent, as the target of a resync. So some peer must first have written to its meta data
// that its own disk is UpToDate, or a power cut would leave no UpToDate disk (guarantee Convergence).
//
// Two other operations wait for the same reason: an invalidate (startInvalidated), and the promotion of a node whose
// disk is consistent but not UpToDate (reliesOnOldReport). A detach does not wait, because its disk stays consistent.
// Neither does a Primary that resumes after its daemon was replaced, or a disk that grows outside a transaction.
func (d *Device) attachAwaitsStoredDisk() bool {
	return d.disk == state.Negotiating && d.c.role == state.Primary && d.negotiated > state.Inconsistent && d.goodPeersAreUnstored()
}

// dropUnstoredPeers ends the wait of attachAwaitsStoredDisk. It breaks the connection to each UpToDate peer whose
// answer is overdue.
func (d *Device) dropUnstoredPeers() {
	for p := range d.members() {
		if due := p.answerDue(max(p.announcedAt, d.cluster.askedAt)); due > d.c.now {
			d.c.wake(due)
		} else if p.disk == state.UpToDate {
			p.conn.fail(state.Timeout, state.CauseTimeout, "the peer does not store the state of its disk")
		}
	}
}
