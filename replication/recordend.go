package replication

import (
	"github.com/urbd/urbd/replication/internal/nodes"
	"github.com/urbd/urbd/replication/internal/record"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/uuid"
)

// This file ends a record that can never allow a promotion again, although all disks are connected (rule 15).

// confirmedNeedForRepair says why the record has to end, or returns "". What we have heard from a peer may be
// older than the record: reports overtake standings, and a connection may have broken unnoticed. So we ask all
// peers for a new standing, and go by their answers.
func (d *Device) confirmedNeedForRepair() string {
	l := &d.ledger
	why, newest := d.needForRepair(), l.rules.Newest().Position
	isAsked := l.doubts && l.doubted == newest
	l.doubts, l.doubted = why != "", newest
	if l.doubts && !isAsked {
		d.askForStandings()
	}
	if d.anyMember((*PeerDevice).silent) {
		return ""
	}
	return why
}

// needForRepair says why the record seems to be of no more use, or returns "". A vote that cannot be stored is no
// reason. Its node could not store the end either, and would have the record back after a restart.
func (d *Device) needForRepair() string {
	switch {
	case d.wasReplaced(): // Without the record we would go on as Primary (rule 13).
	case !d.disksDecide() || !d.reachesMostVoters() || d.anotherMayWrite():
	case d.majorityIsLost() && d.unstoredVotes() == 0:
		return "all disks are connected, but too many voters have lost their vote"
	case !d.someDiskIsCurrent():
		return "all disks are connected, and none of them has the data that it names"
	}
	return ""
}

// endRecordOfEarlierVolume runs when an administrator gives a volume its first generation. If all disks are connected and
// none was ever used, a record can only be left over from an earlier volume with this number. No repair ends that record
// if most of its voters have left the cluster since.
func (d *Device) endRecordOfEarlierVolume() {
	isUsed := func(p *PeerDevice) bool { return !p.client() && !uuid.Same(p.peerStanding().Gen, uuid.JustCreated) }
	if d.recorded() && d.unused() && d.disksDecide() && !d.anyMember(isUsed) && !d.wasReplaced() {
		d.endRecord("new-current-uuid has begun the volume anew")
	}
}

// disksDecide reports whether all disks are there to be compared. A node that only our peers have in their
// configuration may have a disk too. We know of such nodes only under a record, from the reports of the peers.
func (d *Device) disksDecide() bool {
	var unknown nodes.Set
	if d.recorded() {
		unknown = d.ledger.rules.ConfiguredOn(d.memberSet()) &^ d.c.self()
	}
	for _, p := range d.peerDevices() {
		if p != nil {
			unknown &^= p.conn.node()
		}
	}
	return unknown == 0 && d.seesAll() && (d.attached() || d.client)
}

// reachesMostVoters reports whether a majority of the record's voters are connected, whether or not they still have
// their votes. A minority cannot tell that it knows all disks: a node with new meta data knows only those in its
// configuration, and del-peer takes them out of that.
func (d *Device) reachesMostVoters() bool {
	return record.IsMajority(d.memberSet()|d.c.self(), d.ledger.rules.Newest().Voters)
}

// majorityIsLost reports whether the record would lack a majority even if all configured nodes were connected. A voter
// that is merely away may still have its vote.
func (d *Device) majorityIsLost() bool {
	lost := d.lostVotes()
	return lost != 0 && !record.IsMajority(d.recordFacts().Mesh&^lost, d.ledger.rules.Newest().Voters)
}

// anotherMayWrite reports whether another node is Primary, or may still be according to what the peers have last
// reported.
func (d *Device) anotherMayWrite() bool {
	c := d.c
	hasWriter := func(p *PeerDevice) bool { return p.peerStanding().Writers&^c.self() != 0 }
	return c.cluster.knownPrimaries&^c.self() != 0 || c.cluster.primaryLost || d.ledger.rules.PeerServes() || d.anyMember(hasWriter)
}

// someDiskIsCurrent reports whether our disk or a peer's has the data that the record names, even if it is Outdated.
func (d *Device) someDiskIsCurrent() bool {
	holds := func(p *PeerDevice) bool {
		theirs := p.peerStanding()
		return theirs.Whole() && d.isCurrent(theirs.Gen)
	}
	ours := d.disk >= state.Negotiating && d.disk != state.Inconsistent && d.isCurrent(d.ids.Current())
	return ours || d.anyMember(holds)
}
