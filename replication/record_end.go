package replication

import (
	"slices"

	"github.com/urbd/urbd/replication/internal/nodes"
	"github.com/urbd/urbd/replication/internal/record"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/uuid"
)

// This file ends a volume's record (rule EndOfRecord). The record is the small value by which the nodes agree on their
// Primary and their current generation, and its voters are the nodes that store it (record_step.go). It has to end when
// its rules could no longer let the volume go on, for example because the options no longer allow it, too many votes
// are lost, or an administrator forces a promotion. The volume then has only DRBD's quorum until the nodes make a new
// record, which begins a new incarnation. Package record decides when a record ends, and this file gives it the facts.

// endTexts has what the log says for each reason. recordObstacle has the texts for record.Obstacle.
var endTexts = map[record.Reason]string{
	record.Fencing:    "the fence-peer handler answers for the voters that are away",
	record.RolledBack: "all its disks are connected, and all were set back alike or have new meta data",
}

// endRecordIfDue ends the record if rule EndOfRecord has a reason for that.
func (d *Device) endRecordIfDue() {
	l := &d.record
	if !l.rules.InForce() {
		return
	}
	facts := d.recordSurroundings()
	why, ask := l.ending.Evaluate(&l.rules, &facts)
	if ask {
		d.askForReports()
	}
	switch {
	case why == record.NoReason:
	case why.IsRepair() && d.anyMember((*PeerDevice).silent):
	case why == record.Obstacle:
		d.endRecord(d.recordObstacle())
	case why == record.LeftOver:
		l.rules.DropLeftOverVote()
		d.noteEndOfRecord(state.CauseNone, "the vote is dropped, because the other nodes keep another record")
	default:
		d.endRecord(endTexts[why])
	}
	if why.IsRepair() && !l.rules.InForce() {
		d.askForReports() // A peer may have a record of another incarnation, which we have ignored so far.
	}
}

// recordSurroundings collects the facts that decide whether the record ends.
func (d *Device) recordSurroundings() record.Surroundings {
	c := d.c
	return record.Surroundings{
		HasObstacle:     d.recordObstacle() != "",
		CountsMajority:  c.countsMajority(),
		InUse:           c.inUse(),
		Candidate:       c.electing > 0,
		Replaced:        d.wasReplaced(),
		Fenced:          d.fencingGivesQuorum(),
		Members:         d.memberSet(),
		Disks:           d.configuredDisks(),
		AllDisks:        d.disksDecide(),
		CurrentDisk:     d.someDiskIsCurrent(),
		AnotherMayWrite: d.anotherMayWrite(),
	}
}

// endRecord ends the record. The cluster goes by DRBD's rules until the nodes make a new one.
func (d *Device) endRecord(why string) { d.endRecordFor(state.CauseRecordEnded, why) }

// endRecordByForce ends the record because an administrator insists on a promotion that it forbids.
func (d *Device) endRecordByForce() { d.endRecordFor(state.CauseRecordForced, "primary --force") }

func (d *Device) endRecordFor(cause state.Cause, why string) {
	if d.record.rules.InForce() {
		d.record.rules.End()
		d.noteEndOfRecord(cause, "the record has ended: "+why)
	}
}

func (d *Device) noteEndOfRecord(cause state.Cause, text string) {
	d.traceRecord(cause, text)
	d.c.followQuorum()
	d.c.markRulesDue()
}

// endRecordOfForgottenVoters ends a record that can never have a majority again, because an administrator has declared
// too many of its voters gone. A configured peer is not gone, even if our options give it no vote.
func (d *Device) endRecordOfForgottenVoters() {
	facts := d.recordFacts()
	if d.recorded() && !d.record.rules.CouldCount(facts.Mesh|facts.Disks, facts.Members) {
		d.endRecord("forget-peer has removed too many of its voters")
	}
}

// hasLostTooManyVotes reports whether the record would lack a majority even if all its voters were connected.
func (d *Device) hasLostTooManyVotes() bool {
	return d.recorded() && !d.record.rules.CouldCount(^nodes.Set(0), d.memberSet())
}

// endRecordsOfLostVotes carries out primary --force on a node that is Primary already, and has no quorum because too
// many votes are lost. It reports whether a record has ended.
func (c *Core) endRecordsOfLostVotes() (ended bool) {
	for _, d := range c.vols {
		if d.hasLostTooManyVotes() && !c.isReplaced() {
			d.endRecordByForce()
			ended = true
		}
	}
	return ended
}

// endRecordOfEarlierVolume runs when an administrator gives a volume its first generation. If all disks are connected
// and none was ever used, a record can only be left over from an earlier volume with this number, so it is ended.
// Nothing else would end it if some of its disks have left the cluster since.
//
// Such a record may name another node as Primary. Until it has ended, a Primary to which the volume was added stands
// for election, and does not count as replaced by that node (recordState.added). Once the volume knows the record, a
// new daemon inherits that flag through Shown.Added. That daemon does not stand while it counts as replaced in another
// volume.
func (d *Device) endRecordOfEarlierVolume() {
	isUsed := func(p *PeerDevice) bool { return !p.client() && !uuid.Same(p.peerReport().Gen, uuid.JustCreated) }
	if d.recorded() && d.unused() && d.disksDecide() && !d.anyMember(isUsed) && !d.wasReplaced() {
		d.endRecord("new-current-uuid has begun the volume anew")
	}
}

// fencingGivesQuorum reports whether we are in use and have quorum by DRBD's count, while some absent peer has been
// fenced. It does not check that the quorum depends on that peer.
func (d *Device) fencingGivesQuorum() bool {
	fenced := func(p *PeerDevice) bool { return p != nil && p.excluded && p.conn.isFenced }
	return slices.ContainsFunc(d.peerDevices(), fenced) && d.c.inUse() && d.quorateAmong(^nodes.Set(0))
}

// disksDecide reports whether all disks are connected, so that comparing them shows which data are newest. A node that
// only our peers have in their configuration may have a disk too. We know of such nodes only under a record, from the
// peers' vote reports.
func (d *Device) disksDecide() bool {
	var unknown nodes.Set
	if d.recorded() {
		unknown = d.record.rules.ConfiguredOn(d.memberSet()) &^ d.configuredNodes()
	}
	return unknown == 0 && d.seesAll() && (d.attached() || d.client)
}

// anotherMayWrite reports whether another node is Primary, or may still be according to what the peers have last
// reported.
func (d *Device) anotherMayWrite() bool {
	c := d.c
	hasWriter := func(p *PeerDevice) bool { return p.peerReport().Writers&^c.self() != 0 }
	return c.cluster.knownPrimaries&^c.self() != 0 || c.cluster.primaryLost || d.record.rules.PeerServes() || d.anyMember(hasWriter)
}

// someDiskIsCurrent reports whether our disk or a peer's has the data that the record names, even if it is Outdated.
func (d *Device) someDiskIsCurrent() bool {
	holds := func(p *PeerDevice) bool {
		theirs := p.peerReport()
		return theirs.IsConsistent() && d.isCurrent(theirs.Gen)
	}
	ours := d.disk >= state.Negotiating && d.disk != state.Inconsistent && d.isCurrent(d.gens.Current())
	return ours || d.anyMember(holds)
}
