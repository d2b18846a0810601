package replication

import (
	"errors"

	"github.com/urbd/urbd/replication/internal/generation"
	"github.com/urbd/urbd/replication/internal/nodes"
	"github.com/urbd/urbd/replication/internal/peerreport"
	"github.com/urbd/urbd/replication/internal/record"
	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/uuid"
	"github.com/urbd/urbd/transport/wire"
)

// This file runs the rules of package record for a volume. The record is the small value, agreed on by Paxos, that
// names the volume's Primary and its current generation. This file gives the rules their facts, sends their vote
// reports to the peers, and has the shell store the vote. record_gate.go enforces what the rules allow.
//
// A vote is what one node stores of the agreement, as a Paxos acceptor does, and a vote report (P_VOTE) tells a peer of
// it. A node is promoted by winning a term, which is Paxos's ballot. stepRecord is one of the cluster's rules
// (cluster_step.go), so it runs after every change. The shell is the code that does the core's I/O.

// recordState is the state that a volume keeps in order to agree on its record with the other nodes.
type recordState struct {
	rules  record.Node // Our vote, and what the peers have reported of theirs.
	ending record.Ending

	readConfirmation readConfirmation

	added      bool          // The volume was added to a Primary, which has not been elected for it yet.
	unserved   bool          // The volume was added to a Primary, and has not yet had data that applications may see.
	verdict    recordVerdict // The result of recordVerdict that went into the volume's quorum.
	mayWrite   bool          // The result of recordAllowsWrite when the cluster was last settled.
	givesWay   bool          // We have been replaced, and have asked the shell to demote us.
	leftBehind bool          // The result of isLeftBehind when the rules last ran.

	asksWitness bool // The result of needsWitnessForLease when the rules last ran.

	traced         Promise // The Promise that the log has last named.
	tracedLostVote bool    // The log has said that our vote is lost.

	storingSince  int64 // When the last write of our vote began.
	tieWaitsUntil int64 // Until then a tie-breaker gives this Primary no quorum back: see awaitDisksBesideTieBreaker.
	blocksUntil   int64 // Until then we may hold up the other Primary: see leaveBlockedPartner.
	owedSince     int64 // Since then a peer has had unfinished writes of the other Primary: see dropPeersOwingWrites.
}

// voteReports is the state of the P_VOTE exchange about a volume on the present connection.
type voteReports struct {
	sent     record.Report
	sends    bool   // We have sent a report on the data stream, so later reports may use the control stream.
	received uint64 // The serial number of the last report that we have accepted from the peer.
	ticks    uint32 // Report.Ticks of that report.

	held *record.Report // The last report of a witness, until the rules may hear it: see hearHeldVoteReport.
}

// plainGen is a current UUID without the bit that tells the role.
func plainGen(id uint64) uint64 { return id &^ uuid.PrimaryBit }

// startRecord gives a new volume the vote that the shell has found for it.
func (d *Device) startRecord(stored []byte) {
	c := d.c
	var vote record.Vote
	if stored != nil {
		var err error
		vote, err = record.DecodeVote(stored)
		if err != nil {
			d.traceRecord(state.CauseNone, "the stored vote is ignored, because "+err.Error())
		}
	}
	d.record.rules = record.Start(int(c.cfg.NodeID), vote, c.rng^uint64(d.vol)<<8^uint64(c.nextMark), c.now)
	d.record.added = c.role == state.Primary
	d.record.unserved = d.record.added && d.takesPart()
}

func (d *Device) traceRecord(cause state.Cause, why string) {
	d.c.out.Trace = append(d.c.out.Trace, Transition{Kind: StRecord, Vol: int(d.vol), Conn: -1, From: uint8(d.record.traced), To: uint8(d.promise()), Cause: cause, Why: why})
	d.record.traced = d.promise()
}

// recorded reports whether the volume has a record, and so goes by its rules.
func (d *Device) recorded() bool {
	return d.record.rules.InForce() && d.c.countsMajority()
}

// recordObstacle says why the volume can have no record, or returns "" if it can have one.
func (d *Device) recordObstacle() string {
	c := d.c
	switch {
	case d.hasTooFewVoters():
		return "fewer than three nodes of this configuration have a vote"
	case !c.wantsRecord():
		return "quorum is not set to majority"
	case !c.cfg.KeepsVotes:
		return "this node has no place to store its vote"
	case c.cfg.LocalFlush:
		return "flushes do not wait for the peers"
	}
	for _, p := range d.peerDevices() {
		switch {
		case p == nil:
		case p.conn.net.Protocol != ProtocolC:
			return "a connection does not use protocol C"
		case p.established() && p.conn.usable() && !p.conn.keepsRecords():
			return "a peer runs kernel DRBD, or speaks the protocol of DRBD 8.4"
		}
	}
	return ""
}

// takesPart reports whether the volume takes part in the record's protocol. A volume whose removal has been answered
// stores no more votes, because the shell may have read the last one for the next volume with that number.
func (d *Device) takesPart() bool {
	return !d.removed && d.c.cfg.KeepsVotes && (d.c.wantsRecord() || d.record.rules.HasNews())
}

// memberSet returns the peers that the volume replicates with.
func (d *Device) memberSet() (set nodes.Set) {
	for p := range d.members() {
		set |= p.conn.node()
	}
	return set
}

// configuredNodes returns all nodes in our configuration, this one included.
func (d *Device) configuredNodes() nodes.Set {
	set := d.c.self()
	for _, p := range d.peerDevices() {
		if p != nil {
			set |= p.conn.node()
		}
	}
	return set
}

// configuredDisks returns the configured nodes that are meant to have a disk.
func (d *Device) configuredDisks() nodes.Set {
	set := d.c.self().If(!d.client)
	for _, p := range d.peerDevices() {
		if p != nil && !p.client() {
			set |= p.conn.node()
		}
	}
	return set
}

// diskFacts describes our disk to the rules.
func (d *Device) diskFacts() record.DiskFacts {
	if !d.attached() {
		return record.DiskFacts{}
	}
	rules := &d.record.rules
	_, gen, excluded := d.store.LastStored()
	f := record.DiskFacts{Gen: plainGen(gen), Alike: d.c.self(), Apart: excluded, IsSuspect: d.suspectsOwnDisk(),
		Unconfigured: nodes.Of(d.unconfigured()...)}
	for node := range md.MaxNodes {
		isBehind := d.store.Peer(node).BitmapIndex >= 0 && d.bitmapUUID(node) != 0 && uuid.Same(f.Gen, d.store.Generation())
		f.Apart |= nodes.Of(node).If(isBehind)
	}
	if !rules.InForce() || rules.Newest().Names(f.Gen) {
		return f
	}
	ancestry := d.ancestry()
	f.IsNew = d.hasNewDisk() || !ancestry.HasAncestors()
	f.DescendsFromRecord = uuid.Same(f.Gen, ancestry.Current) && ancestry.DescendsFrom(rules.Newest().Gen)
	f.DescendsFromVote = rules.Remembered().Gen != 0 && ancestry.DescendsFrom(rules.Remembered().Gen)
	for p := range d.members() {
		if theirs := p.peerReport(); theirs.Disk >= state.Inconsistent && uuid.Same(theirs.Gen, f.Gen) {
			f.Alike |= p.conn.node()
		}
	}
	return f
}

// recordFacts collects what the rules need to know.
func (d *Device) recordFacts() record.Facts {
	c, cs := d.c, &d.cluster
	f := record.Facts{Now: c.now, Wish: d.recordIntent(), AllowsRecord: d.recordObstacle() == "" && len(c.joining) == 0,
		Mesh: d.configuredNodes(), Members: d.memberSet(), NoData: !cs.leads, MayJoin: c.optionsAllowTwoPrimaries(), Disk: d.diskFacts()}
	if d.client {
		f.TieBreakers = c.self()
	} else {
		f.Disks = c.self()
	}
	for _, p := range d.peerDevices() {
		switch {
		case p == nil || p.hasNoVote():
		case p.client():
			f.TieBreakers |= p.conn.node()
		default:
			f.Disks |= p.conn.node()
		}
	}
	if d.recorded() {
		unknown := d.record.rules.Newest().Voters &^ f.Mesh
		if d.attached() { // Only the meta data say whether a node that is not configured has been forgotten.
			unknown &= nodes.Of(d.unconfigured()...)
		}
		f.Disks |= unknown
		f.Spare = d.spareVoters(&f)
	}
	// The record may take a generation as its current one only when that is stable on all disks that get our writes.
	if cs.leads && !cs.awaitsFollowers && d.hasData() && d.generationIsStable() && d.isCurrent(d.gens.Exposed()) && d.gens.Stage() != generation.Storing {
		f.Shown = plainGen(d.gens.Exposed())
	}
	if f.Wish == record.Maintain && !d.recorded() && d.allDisksAreEqual() {
		f.Shown = plainGen(d.gens.Current())
	}
	if d.gens.Stage() == generation.Asking && d.mayBeNext(d.gens.Drawn()) {
		f.Fresh = plainGen(d.gens.Drawn())
	}
	return f
}

// allDisksAreEqual reports whether all disks are connected, UpToDate, and stable in our generation.
func (d *Device) allDisksAreEqual() bool {
	differs := func(p *PeerDevice) bool {
		theirs := p.peerReport()
		return !p.client() && (p.disk != state.UpToDate || !theirs.Is(peerreport.Durable) || !uuid.Same(theirs.Gen, d.gens.Current()))
	}
	return d.disk == state.UpToDate && d.stateIsOnDisk() && d.seesAll() && !d.anyMember(differs)
}

// recordIntent tells the rules what this node wants of the record: to become or stay Primary, to keep the record up to
// date while there is no Primary, or only to follow another node.
func (d *Device) recordIntent() record.Wish {
	switch c := d.c; {
	case d.record.added && d.record.rules.Replaced() && !c.isReplaced():
		return record.BecomePrimary // The record is older than the volume on this node, so we stand for election.
	case c.inUse():
		return record.StayPrimary
	case c.electing > 0:
		return record.BecomePrimary
	case c.cluster.knownPrimaries == 0 && !c.cluster.primaryLost && c.returningPrimaries == 0:
		return record.Maintain
	}
	return record.Follow
}

// stepRecord runs the rules of package record until nothing changes. It then has our vote stored if that is due,
// and applies the outcome to the volume's quorum, writes and connections.
func (d *Device) stepRecord() {
	c, l := d.c, &d.record
	if !d.takesPart() {
		l.unserved = false
		return
	}
	d.forgetLostVoteReports()
	for _, p := range d.peerDevices() {
		if p != nil && p.conn.net.Witness {
			p.hearHeldVoteReport()
		}
	}
	d.traceLostVote()
	// A new daemon may count as replaced only for a moment, by a promotion that is then withdrawn (rule Withdrawal).
	l.added = l.added && c.inUse() && !l.rules.Elected() && (c.resuming || !c.isReplaced())
	d.endRecordIfDue()
	for {
		before, facts := l.rules, d.recordFacts()
		l.rules.Step(&facts)
		if l.rules == before {
			break
		}
		c.markRulesDue()
	}
	if vote, due := l.rules.ToStore(c.now); due {
		l.storingSince = c.now
		c.out.Votes = append(c.out.Votes, StoreVote{Vol: int(d.vol), Data: vote.Encode()})
	}
	d.collectAnswersForReaders()
	l.asksWitness = d.needsWitnessForLease()
	l.mayWrite = d.recordAllowsWrite()
	l.unserved = l.unserved && c.inUse() && !d.hasDataToServe()
	if verdict := d.recordVerdict(); verdict != l.verdict {
		l.verdict = verdict
		c.followQuorum()
		c.markRulesDue()
	}
	// A peer's report is enough, because the handshake may be unable to end while we are Primary (rule KeepConnecting).
	givesWay := l.verdict.replaced && c.cfg.Options.ForceSecondary && (c.waitsAsPrimary() || c.failIO) && l.rules.Heard() != 0
	if givesWay && !l.givesWay {
		c.out.Trace = append(c.out.Trace, Transition{Kind: StOutrun, Vol: -1, Conn: -1, Why: "on-suspended-primary-outdated"})
	}
	l.givesWay = givesWay
	d.leaveOtherPrimarysNodes()
	d.leaveBlockedPartner()
	d.dropPeersOwingWrites()
	if l.traced == PromiseRecord && !l.rules.InForce() {
		d.traceRecord(state.CauseRecordEnded, "a peer has ended the record")
	} else if l.traced != PromiseRecord && d.recorded() {
		d.traceRecord(state.CauseNone, "the nodes keep a record")
	}
}

// forgetLostVoteReports makes the record's rules forget the reports that came over connections which have ended.
func (d *Device) forgetLostVoteReports() {
	lost := d.record.rules.Heard()
	for _, p := range d.peerDevices() {
		if p != nil && p.conn.usable() && p.exchange().voteReports.received != 0 {
			lost &^= p.conn.node()
		}
	}
	for node := range MaxPeers + 1 {
		if lost.Has(node) {
			d.record.rules.Lose(node)
		}
	}
}

// recordTimer makes the cluster's rules run when the record's timer is due. It returns the next deadline, or 0.
func (d *Device) recordTimer() int64 {
	if !d.takesPart() {
		return 0
	}
	d.c.wake(d.hangTimer())
	at := minNonZero(d.record.rules.NextTimer(), d.owedWritesDue())
	if l := &d.record; l.rules.Storing() && !l.verdict.minority && !l.rules.Elected() && d.recorded() {
		at = minNonZero(at, l.storingSince+voteStoreTimeout)
	}
	if !d.record.asksWitness {
		at = minNonZero(at, d.witnessLeaseDue())
	}
	if at != 0 && at <= d.c.now {
		d.c.markRulesDue()
		return 0
	}
	return at
}

// voteStored takes the shell's answer to a StoreVote.
func (c *Core) voteStored(cmd *Command) {
	switch d := c.device(uint16(cmd.Vol)); {
	case d == nil:
	case cmd.Of == OfGeneration:
		d.rememberedIsStored(!cmd.Unstored)
	case cmd.Of == OfHighWaterMarks:
		d.highWaterMarksStored(!cmd.Unstored)
	case d.record.rules.Storing():
		d.record.rules.Stored(!cmd.Unstored, c.now)
		if d.record.rules.HasUncountedVote() {
			d.tickSoon(firstTickAfter)
		}
	}
	c.mayProceed = true
	c.reply(cmd.ID, state.SSSuccess, "")
}

// sendVoteReport sends our vote report in a P_VOTE. A report goes on the data stream before each P_STATE, so that a
// peer knows of the record before it acts on the state. Other changes go on the control stream, where they do not wait
// behind writes.
func (p *PeerDevice) sendVoteReport(stream wire.Stream) {
	d, r := p.dev, &p.exchange().voteReports
	if !d.takesPart() || !p.conn.keepsRecords() || stream == wire.Control && !r.sends {
		return
	}
	report := d.record.rules.ReportTo(int(p.conn.peer))
	report.Ticks = d.highWater.ticks
	if p.conn.net.Witness && !d.record.asksWitness {
		report.Ask = 0
	}
	if stream == wire.Control && !p.voteReportHasChanged(report) {
		return
	}
	d.c.voteSerial++
	r.sent, r.sends = report, true
	p.sendOn(stream, wire.PVote).Packet.Bytes = report.Encode(d.c.voteSerial)
}

// voteReportHasChanged reports whether a vote report differs from the last one on this connection. Report.Seen repeats
// the highest counter that we have heard of the peer's vote, so that the peer can detect a rollback. On the link of a
// witness a new value of it is no reason to send: the peer has told us that counter over this very connection, so its
// vote cannot be behind.
func (p *PeerDevice) voteReportHasChanged(report record.Report) bool {
	sent := &p.exchange().voteReports.sent
	if p.conn.onlyCarriesVotes() {
		report.Seen = sent.Seen
	}
	return report != *sent
}

// sendVoteReports sends our vote report to each connected peer that does not have its latest version.
func (d *Device) sendVoteReports() {
	for _, p := range d.peerDevices() {
		switch {
		case p == nil || !p.conn.usable():
		case !d.takesPart():
			p.withdrawRecordSupport()
		case p.exchange().voteReports.sends:
			p.sendVoteReport(wire.Control)
		case p.established():
			p.sendVoteReport(wire.Data)
		}
	}
}

// onVote takes a P_VOTE. Reports travel on both streams, so one may have been overtaken.
func (c *Core) onVote(n *Connection, p *PeerDevice, ev *Event) error {
	if p == nil || !n.keepsRecords() {
		return errors.New("it was not agreed on, or is of no volume")
	}
	report, serial, err := record.DecodeReport(ev.Packet.Bytes)
	r := &p.exchange().voteReports
	if err != nil || serial <= r.received {
		return err
	}
	p.dev.forgetLostVoteReports()
	r.received = serial
	if n.net.Witness {
		return p.takeWitnessVoteReport(report)
	}
	p.hearVoteReport(&report)
	return nil
}

// hearVoteReport passes a peer's vote report to the rules.
func (p *PeerDevice) hearVoteReport(report *record.Report) {
	d, n, r := p.dev, p.conn, &p.exchange().voteReports
	seen := d.record.rules.Seen(int(n.peer))
	d.record.rules.Hear(int(n.peer), report)
	if d.record.rules.Seen(int(n.peer)) != seen {
		d.storeHighWaterMarksAt(d.c.now + gatherTime)
	}
	if report.Ticks != r.ticks {
		r.ticks = report.Ticks
		d.followTick()
	}
	d.c.becomeCluster()
	if report.Ask != 0 {
		n.session.LeaseAsked(d.c.now)
	}
}
