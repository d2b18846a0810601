package replication

import (
	"slices"

	"github.com/urbd/urbd/replication/internal/cluster"
	"github.com/urbd/urbd/replication/internal/nodes"
	"github.com/urbd/urbd/replication/internal/quorum"
	"github.com/urbd/urbd/replication/internal/record"
	"github.com/urbd/urbd/replication/internal/resource"
	"github.com/urbd/urbd/replication/internal/twopc"
	"github.com/urbd/urbd/replication/state"
)

// This file enforces the record on a volume: it gates promotions, quorum, reads, writes and new generations. The record
// only ever adds conditions to those of DRBD. docs/internals/protocol.md has the rules that the comments cite.
//
// The record is the small value that the nodes agree on by Paxos (record_step.go). It names the Primary, the voters,
// the generation in which writes may be answered (Gen), and the one that is being begun (Next). A disk with one of
// these two generations is called current. A node is promoted by winning a term, Paxos's ballot, and an earlier Primary
// is then replaced. A lease is a majority's promise to elect no other node for a second, which lets a Primary answer
// reads.

// Promise says which guarantees a volume has. status shows it under the key "promise".
type Promise uint8

// These are the values of Promise.
const (
	PromiseNone   Promise = iota // No quorum is configured.
	PromiseDRBD                  // Quorum is counted as DRBD counts it.
	PromiseRecord                // The nodes keep a record, which gives the guarantees of docs/internals/protocol.md.
)

// String returns the word that status shows.
func (p Promise) String() string { return [...]string{"none", "drbd", "urbd"}[p] }

func (d *Device) promise() Promise {
	switch {
	case d.recorded():
		return PromiseRecord
	case d.c.countsVotes():
		return PromiseDRBD
	}
	return PromiseNone
}

// recordVerdict is what the record has to say about a volume's quorum.
type recordVerdict struct {
	minority  bool // The connected nodes are no majority of the voters, or this node has to step aside.
	replaced  bool // We are Primary, and another node was promoted since.
	breaksTie bool // Current data are in reach, so a tie-breaker may give back a quorum that was lost.
	tieWaits  bool // The tie-breaker must wait, because the missing disks may be about to connect too.
}

func (d *Device) recordVerdict() recordVerdict {
	if !d.recorded() {
		return recordVerdict{}
	}
	rules := &d.record.rules
	return recordVerdict{minority: !rules.HasMajority(d.memberSet()) || d.stepsAside(), replaced: d.wasReplaced(),
		breaksTie: d.reachesCurrentData(), tieWaits: d.c.role == state.Primary && d.c.now < d.record.tieWaitsUntil}
}

// stepsAside reports whether this node could not win a term, because it cannot store its vote. It then reports that it
// has no quorum, so that nobody waits for it (rule StepAside). A Primary that has won its term goes on with the votes
// of others.
func (d *Device) stepsAside() bool {
	l := &d.record
	return !l.rules.Elected() && (l.rules.Broken() || l.rules.Storing() && d.c.now >= l.storingSince+voteStoreTimeout)
}

// unstoredVotes returns the connected voters, this node included, that fail to store their vote.
func (d *Device) unstoredVotes() nodes.Set {
	if !d.recorded() {
		return 0
	}
	return d.record.rules.Unstored(d.memberSet()) | d.c.self().If(d.stepsAside())
}

// lostVotes returns the connected voters, this node included, that have lost their vote and are not admitted again yet.
func (d *Device) lostVotes() nodes.Set {
	if !d.recorded() {
		return 0
	}
	return d.record.rules.Lost(d.memberSet())
}

// tieBreakerGracePeriod is how long a Primary without quorum waits for the disks after it has reached a tie-breaker, in
// ns.
const tieBreakerGracePeriod = 5e9

// awaitDisksBesideTieBreaker is called when a client has connected. When the network of a Primary comes back, its
// connections return one after the other. If it went on with the tie-breaker at once, it would leave a good disk
// behind and write only one copy.
func (d *Device) awaitDisksBesideTieBreaker() {
	c := d.c
	if c.role != state.Primary || c.resuming || d.quorate || !d.recorded() {
		return
	}
	d.record.tieWaitsUntil = c.now + tieBreakerGracePeriod
	c.whenOrAt(d.record.tieWaitsUntil, func() bool { return false }, c.markRulesDue)
}

// wasReplaced reports whether we are Primary, and the record names another node that was promoted later. A
// volume that has just been added may have the record of an earlier volume with its number.
func (d *Device) wasReplaced() bool {
	return d.c.inUse() && d.record.rules.Replaced() && !d.record.added
}

// isCurrent reports whether the record allows a Primary to use data of the given generation (rule CurrentData).
func (d *Device) isCurrent(gen uint64) bool {
	rules := &d.record.rules
	if !d.recorded() || rules.IsCurrent(plainGen(gen), false) {
		return true
	}
	ancestry := d.ancestryOf(gen)
	return rules.IsCurrent(plainGen(gen), ancestry != nil && ancestry.DescendsFrom(rules.Newest().Gen))
}

// reachesCurrentData reports whether our disk or a peer's has every answered write.
func (d *Device) reachesCurrentData() bool {
	return d.disk >= state.Consistent && d.isCurrent(d.gens.Current()) || d.anyMember((*PeerDevice).hasCurrentData)
}

func (p *PeerDevice) hasCurrentData() bool {
	theirs := p.peerReport()
	return theirs.Disk >= state.Consistent && p.dev.isCurrent(theirs.Gen)
}

// isRecordedSuccessor reports whether the record names gen as the generation after parent (rule AgreeFirst). It may
// have been drawn by an earlier Primary than the one that begins it.
func (d *Device) isRecordedSuccessor(gen, parent uint64) bool {
	r := d.record.rules.Newest()
	return d.recorded() && r.Next != 0 && r.Next == plainGen(gen) && r.Gen == plainGen(parent)
}

// successor returns the generation that the record allows us to begin now, or 0.
func (d *Device) successor() uint64 {
	gen := d.record.rules.Successor(plainGen(d.gens.Exposed()))
	if gen != 0 && !isDrawnByOther(gen, d.gens.Exposed(), d.leaders(), d.c.cfg.NodeID) {
		return gen | 1
	}
	return 0
}

// awaitsSuccessor reports whether a new generation has to wait until a committed record names it as Next (rule
// AgreeFirst).
func (d *Device) awaitsSuccessor() bool {
	return d.recorded() && d.cluster.leads && d.mayGoOnAlone() && d.successor() == 0
}

// awaitsConfirmation reports whether a new generation has to wait until a record names it (rule ConfirmedWrites).
func (d *Device) awaitsConfirmation() bool {
	return d.recorded() && d.cluster.leads && d.mayGoOnAlone() && !d.record.rules.Confirms(plainGen(d.gens.Exposed()))
}

// finishInterruptedGeneration takes a Primary's good disk to the record's Next, if a connecting peer is there already.
// No write was answered in Next (rule ConfirmedWrites), so that peer only seems to have newer data. The Primary cannot
// leave this to takeUpSuccessor, because it may need that very peer for its quorum.
func (p *PeerDevice) finishInterruptedGeneration() {
	d, c, said := p.dev, p.dev.c, p.exchange().peerUUIDs
	if !c.inUse() || said == nil || d.disk != state.UpToDate || d.wasReplaced() || !d.gens.MayExpose(d.gens.Current()) {
		return
	}
	gen, next := d.gens.Current(), said.Current|1
	if !d.isRecordedSuccessor(next, gen) || isDrawnByOther(next, gen, d.record.rules.Newest().Primaries(), c.cfg.NodeID) {
		return
	}
	d.gens.SuccessorRecorded()
	if !d.cluster.leads {
		d.gens.Expose(next)
		d.advance(next, nil)
		d.showUntilStored(gen)
		c.markRulesDue()
		return
	}
	d.gens.EnterSuccessor(next)
	d.storeGeneration(next)
}

// hasDataToServe reports whether a Primary may have shown its data to applications. Under a record, the Primary must
// have won its term first. Until then it knows only the record in its stored vote, which may be too old to say whether
// the data are current.
func (d *Device) hasDataToServe() bool {
	if !d.recorded() {
		return d.cluster.leads && d.quorate
	}
	return d.cluster.leads && d.record.rules.Elected() && d.isCurrent(d.gens.Exposed())
}

// switchToCurrentData gives up an old disk that was attached to a new volume of a Primary, if a connecting peer has the
// current data. Rule CurrentData has kept that disk from the applications, so they do not notice the change. It reports
// whether it has done so.
func (p *PeerDevice) switchToCurrentData() bool {
	d, theirs := p.dev, p.peerReport()
	if !d.record.unserved || d.disk < state.Inconsistent || d.isCurrent(d.gens.Exposed()) || !p.isPastExposed() {
		return false
	}
	if !theirs.IsConsistent() || !d.isCurrent(theirs.Gen) || d.c.isReplaced() {
		return false
	}
	d.cluster.leads = false
	d.gens.Expose(theirs.Gen)
	d.c.request("a peer has the current data", func(s *resource.State) { d.of(s).Move(state.Inconsistent) })
	return true
}

// takeUpSuccessor begins a generation that an earlier attempt has left in the record, without waiting for a
// write. Some disk may be in that generation, and would seem newer than ours.
func (d *Device) takeUpSuccessor() {
	if d.recorded() && !d.gens.IsBeginning() && d.cluster.leads && !d.cluster.awaitsFollowers && d.successor() != 0 {
		d.gens.SuccessorRecorded()
		if !d.beginGenerationIfDue() && d.needsDiskInSuccessor() {
			next := d.successor()
			d.gens.EnterSuccessor(next)
			d.storeGeneration(next)
		}
	}
}

// needsDiskInSuccessor reports whether a Primary has to enter the record's Next although it lacks quorum. A connected
// disk may have Next already, and cannot become UpToDate while the Primary stays in Gen. The Primary may need that very
// disk for quorum-minimum-redundancy, so each would wait for the other.
func (d *Device) needsDiskInSuccessor() bool {
	c := d.c
	if d.quorate || c.role != state.Primary || c.cfg.Options.Quorum.Redundancy == 0 || d.wasReplaced() || d.record.verdict.minority {
		return false
	}
	hasNext := func(p *PeerDevice) bool { return d.isRecordedSuccessor(p.peerReport().Gen, d.gens.Exposed()) }
	return (d.disk == state.UpToDate || d.peerServes()) && d.anyMember(hasNext)
}

// consultRecord renews the lease for a read if that is due, and reports whether a request of a Primary has to wait for the
// volume's record or for a lease. A request that is going to fail for want of quorum or data does not wait.
func (d *Device) consultRecord(r *Request) (waits bool) {
	c, l := d.c, &d.record
	if r.op == OpRead {
		if l.rules.RenewLease(c.now) {
			c.markRulesDue()
			d.pingMembers(c.witnesses().If(d.serversAreTogether()))
		}
		hasOldData := l.unserved && !d.isCurrent(d.gens.Exposed()) // No promotion has checked this volume for rule CurrentData.
		return (hasOldData || !l.rules.MayRead(r.start)) && !c.noQuorum && d.hasData()
	}
	if c.cluster.rulesDue {
		l.mayWrite = d.recordAllowsWrite()
	}
	return !l.mayWrite && !c.noQuorum && d.hasData()
}

// renewLeases lets an idle Primary learn whether a majority still follows it.
func (c *Core) renewLeases(cmd *Command) {
	for _, d := range c.vols {
		if c.role == state.Primary && d.recorded() && d.record.rules.RenewLease(c.now) {
			d.pingMembers(0)
		}
	}
	c.reply(cmd.ID, state.SSSuccess, "")
}

// pingMembers pings each peer that the volume replicates with, except those in spared, so that a dead peer is detected
// soon.
func (d *Device) pingMembers(spared nodes.Set) {
	for p := range d.members() {
		if spared&p.conn.node() == 0 {
			p.conn.sendPing()
		}
	}
}

// afterVotesAreStored calls then when no volume has a vote left to store.
func (c *Core) afterVotesAreStored(then func()) {
	storing := func(d *Device) bool { return d.record.rules.Storing() }
	c.whenOrAt(c.now+voteStoreTimeout, func() bool { return !c.cluster.rulesDue && !slices.ContainsFunc(c.vols, storing) }, then)
}

// spareVoters returns the voters that the next records are to drop: those that have been forgotten, and those that a
// Primary must be able to do without (rule SpareVoters).
func (d *Device) spareVoters(f *record.Facts) nodes.Set {
	voters := d.record.rules.Newest().Voters
	forgotten := voters&^(f.Disks|f.TieBreakers) | d.dismissedVoters(f)
	leavesByCommand := f.Wish == record.Maintain && d.isCurrent(d.gens.Current()) && d.anyMember(func(p *PeerDevice) bool { return p.conn.link.leaves > 0 })
	if f.Wish != record.StayPrimary && !leavesByCommand {
		return forgotten
	}
	e := cluster.Electorate{Voters: voters, Present: f.Members | d.c.self(), Disks: f.Disks}
	for _, p := range d.peerDevices() {
		switch {
		case p == nil:
		case p.conn.link.leaves > 0 || p.conn.session.IsEndAgreed() && p.established():
			e.Leaving |= p.conn.node()
		case !d.hasData(): // We could not go on without the absent nodes anyway, and one of them may have the only good disk.
		case !p.established() && (p.excluded || p.quorumless && d.c.peerAbsentUntil == 0):
			e.LeftOut |= p.conn.node()
		}
	}
	return forgotten | e.Spare(d.quorateWithout(e.Leaving, e.Staying()))
}

// quorateWithout reports whether DRBD's count gives quorum to the nodes that stay, if the others that
// are connected leave with Outdated disks.
func (d *Device) quorateWithout(leaving, staying nodes.Set) bool {
	return quorum.Have(d.c.quorumConf(), d.votes(staying, leaving), false)
}

// voteStoreTimeout is how long a command waits for the voters to store their votes, in nanoseconds.
const voteStoreTimeout = 10e9

// dropsVoters reports whether we take voters out of the record, if necessary, before the request w ends this connection
// (rule SpareVoters). A Primary drops voters. So does the last node with a disk when an administrator separates it from
// a node without a disk, because DRBD then lets that disk go on alone. That last node drops no voter if either of the
// two nodes is going down: after a cluster has been shut down, any majority must be able to start it again.
func (n *Connection) dropsVoters(w twopc.Request) bool {
	c := n.c
	notLastDisk := func(p *PeerDevice) bool {
		return !p.client() || p.dev.disk != state.UpToDate || p.dev.anyMember(func(q *PeerDevice) bool { return !q.client() })
	}
	return c.hasRecord() && (c.role == state.Primary || w.Stays && n.role != state.Primary && !n.anyPeerDevice(notLastDisk))
}

// prepareLeave calls then when we can do without the vote of a peer that leaves in order.
func (n *Connection) prepareLeave(w twopc.Request, then func()) {
	c, role := n.c, n.c.role
	if !n.dropsVoters(w) {
		then()
		return
	}
	gone := n.session.HasEnded
	n.link.leaves++
	c.markRulesDue()
	busy := func(d *Device) bool {
		facts := d.recordFacts()
		return d.recorded() && d.quorate && !d.record.rules.Settled(&facts)
	}
	ready := func() bool { return gone() || c.role != role || !slices.ContainsFunc(c.vols, busy) }
	c.soon(c.now+voteStoreTimeout, ready, func() {
		then()
		c.soon(0, func() bool { return gone() || n.pendingChange == nil && c.drbd9.free() }, func() {
			if !gone() {
				n.link.leaves--
			}
			c.markRulesDue()
		})
	})
}

// joiningPrimary returns the connection to a Primary that we follow already, although its connect transaction has not
// been committed, or nil. No other node can be elected with us then, and a candidate would hold up that transaction. So
// we neither agree to a promotion nor wait for our own (rule KeepConnecting).
func (c *Core) joiningPrimary() *Connection {
	for _, n := range c.connections() {
		follows := func(d *Device) bool { return d.recorded() && d.record.rules.Follows(int(n.peer)) }
		if n != nil && n.isJoining() && slices.ContainsFunc(c.vols, follows) {
			return n
		}
	}
	return nil
}

// elect runs this node's election for a new term in each volume's record, after the cluster has agreed to its promotion
// (rule Election). It calls then when the elections are won, cannot be won, or have timed out.
func (c *Core) elect(then func()) {
	if !c.hasRecord() {
		then()
		return
	}
	c.electing++
	c.markRulesDue()
	waits := func(d *Device) bool { return d.recorded() && !d.record.rules.Leads(d.memberSet()) }
	isDecided := func() bool { return c.noQuorum || c.joiningPrimary() != nil || !slices.ContainsFunc(c.vols, waits) }
	c.soon(c.now+voteStoreTimeout, isDecided, func() {
		c.when(c.orphansDone, func() {
			then()
			c.electing--
			c.markRulesDue()
		})
	})
}

// checkElection returns whether the records allow a promotion. A forced promotion ends each record that would refuse
// it.
func (c *Core) checkElection(m *promotion) state.RV {
	for _, d := range c.vols {
		elected := d.quorate && d.record.rules.Leads(d.memberSet())
		switch {
		case d.awaitsFirstRecord():
			return state.SSInTransientState
		case d.suspectsOwnDisk() && !m.cmd.Force:
			return state.SSNoUpToDateDisk
		case !d.recorded():
		case elected && d.reachesCurrentData() && !(m.cmd.Force && m.raised[d]):
		case m.cmd.Force:
			d.endRecordByForce()
		case elected:
			return state.SSNoUpToDateDisk
		default:
			return state.SSNoQuorum
		}
	}
	return state.SSSuccess
}
