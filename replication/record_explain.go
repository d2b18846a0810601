package replication

import (
	"fmt"
	"math/bits"

	"github.com/urbd/urbd/replication/internal/nodes"
	"github.com/urbd/urbd/replication/internal/uuid9"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/uuid"
)

// This file has the texts that tell an administrator why a volume has no record, or why its record has refused a
// promotion. The record is the value by which the nodes agree on their Primary and their current generation
// (record_step.go). No rule depends on these texts.

// whyNoRecord says why a volume has no record although it has the option quorum, or three nodes and the default
// quorum. It returns "" for any other volume. It names one node at most, because netlink cuts it at 128 bytes.
func (d *Device) whyNoRecord() string {
	if d.promise() != PromiseDRBD && (d.recorded() || !d.expectsRecord()) {
		return ""
	}
	if why := d.recordObstacle(); why != "" {
		return why
	}
	switch h := d.record.rules.Blockers(d.configuredNodes(), d.memberSet()); {
	case bits.OnesCount64(uint64(d.c.cluster.knownPrimaries)) > 1:
		return "two nodes are Primary"
	case h.Unstored != 0:
		return fmt.Sprintf("%s cannot store its vote", d.c.nameOfFirst(h.Unstored))
	case h.Unfit != 0:
		return fmt.Sprintf("%s lacks quorum majority or protocol C, or has a peer that keeps no record", d.c.nameOfFirst(h.Unfit))
	case h.Unlike != 0:
		return fmt.Sprintf("%s counts other nodes than this one does", d.c.nameOfFirst(h.Unlike))
	case h.Absent != 0:
		return fmt.Sprintf("a first record needs all nodes, and %s is not connected", d.c.nameOfFirst(h.Absent))
	}
	return "a first record needs all nodes connected to each other, and either a Primary or equal UpToDate disks"
}

// traceLostVote says once in the log that this node has lost its vote. A missing file looks like that of a node which
// has never voted, so the loss shows only when a peer reports a record that knows us under another identity.
func (d *Device) traceLostVote() {
	l := &d.record
	isLost := l.rules.Lost(0) != 0
	if isLost && !l.tracedLostVote {
		d.c.out.Trace = append(d.c.out.Trace, Transition{Kind: StVoteLost, Vol: int(d.vol), Conn: -1,
			Why: "its file in /var/lib/urbd/votes was missing or unusable, or was set back to an older copy. This node counts for quorum again when " +
				"most of the other voters have admitted it; connect it to them. Unless the machine is new or was restored, check that /var/lib/urbd survives a reboot"})
	}
	l.tracedLostVote = isLost
}

// explainRefusal tells an administrator why the record has refused a promotion with the code rv, and what to do. It
// returns "" if the record is not the reason.
func (c *Core) explainRefusal(rv state.RV) string {
	if rv == state.SSPrimaryNOP {
		return c.explainPairRule()
	}
	if text := c.explainSuspectDisk(rv); text != "" {
		return text
	}
	for _, d := range c.vols {
		if d.recorded() && (rv == state.SSNoQuorum || rv == state.SSNoUpToDateDisk) {
			if text := d.explainRefusal(rv); text != "" {
				return text
			}
		}
	}
	return ""
}

func (d *Device) explainRefusal(rv state.RV) string {
	primary := d.c.nameOf(uint8(d.record.rules.Newest().Primary))
	switch v := d.recordVerdict(); {
	case v.replaced && d.isLeftBehind():
		return fmt.Sprintf("The other Primary, %s, has gone on without this one. Run 'secondary --force' here.", primary)
	case v.replaced:
		return fmt.Sprintf("Since this node was Primary, %s has been promoted. Run 'secondary --force' here.", primary)
	case !v.breaksTie:
		return d.explainOldDisks()
	case v.minority:
		return d.explainMinority()
	case d.quorate && rv == state.SSNoQuorum:
		return fmt.Sprintf("The voters of volume %d have not stored their votes in time, or follow another Primary. Try again.", d.vol)
	}
	return ""
}

// explainOldDisks explains a promotion that was refused because no disk in reach is known to have every answered write.
func (d *Device) explainOldDisks() string {
	switch away := d.disksOutOfReach(); {
	case away != 0:
		return fmt.Sprintf("No disk in reach has all writes to volume %d. Connect a disk that has them; no disk of %s is in reach. "+
			"'primary --force' would lose every write since the disks in reach were left out.", d.vol, d.c.namesOf(away))
	case d.knowsOfUnconfiguredDisk():
		return fmt.Sprintf("No disk in reach has all writes to volume %d. The disk that has them is on a node that is not configured here. "+
			"Add that node again. 'primary --force' would lose every write since this disk was left out.", d.vol)
	case d.someDiskIsCurrent() && d.record.verdict.minority:
		return d.explainMinority()
	case d.someDiskIsCurrent():
		return fmt.Sprintf("The disks of volume %d are Outdated, and nothing shows that they have all writes. Connect the other nodes. "+
			"'primary --force' would lose whatever was written since these disks were left out.", d.vol)
	}
	return fmt.Sprintf("No configured disk has all writes to volume %d. The disk that has them was taken out of the configuration, replaced, "+
		"invalidated or set back. If it still exists, configure it again and attach it. "+
		"'primary --force' would go on with an older disk, and lose every write that this disk lacks.", d.vol)
}

// explainMinority explains a promotion that was refused because too few voters are connected.
func (d *Device) explainMinority() string {
	rules := &d.record.rules
	voters := rules.Newest().Voters
	needs := fmt.Sprintf("Volume %d needs most of the votes of %s", d.vol, d.c.namesOf(voters))
	has := fmt.Sprintf("%s, and has only those of %s.", needs, d.c.namesOf(rules.Present(d.memberSet())))
	switch {
	case rules.SuspectsVote():
		return fmt.Sprintf("This node's vote for volume %d is older than its disk, as if /var/lib/urbd had been restored. Another node may be Primary. "+
			"Connect the other nodes. 'primary --force' would lose whatever they have written without this node.", d.vol)
	case d.unstoredVotes() != 0:
		return fmt.Sprintf("%s, but these nodes cannot store their votes: %s. Make %s writable; the log there has the error.",
			needs, d.c.namesOf(d.unstoredVotes()), d.c.voteFolders(d.unstoredVotes()))
	case d.hasLostTooManyVotes():
		return fmt.Sprintf("%s These nodes have lost their votes: %s. So nobody knows which disk was written last. Connect all nodes, attach the disks "+
			"that they have had, and run 'primary --force' on the node with the newest disk; that is %s at present. "+
			"It loses the writes that are only on a disk which is away or was replaced.", has, d.c.namesOf(d.lostVotes()), d.c.nameOf(d.nodeWithNewestDisk()))
	case !rules.CouldCount(d.configuredNodes(), d.memberSet()):
		return fmt.Sprintf("%s The configuration here lacks %s. Add those nodes again. If they are gone for good, run 'forget-peer' for them, "+
			"which gives up whatever they have written without this node.", has, d.c.namesOf(voters&^d.configuredNodes()))
	case d.lostVotes() != 0:
		return fmt.Sprintf("%s These nodes are in reach, but have lost their votes: %s. Connect all nodes, and attach their disks. "+
			"'primary --force' would lose whatever the others have written without this node.", has, d.c.namesOf(d.lostVotes()))
	}
	return has + " Connect the others. 'primary --force' would lose whatever they have written without this node."
}

// explainLackOfRoom explains why this node is not promoted beside the Primary: see makeRoomForSecondPrimary.
func (c *Core) explainLackOfRoom() string {
	const forcing = " 'primary --force' would end the record, and give up the promise that one writer is left when the Primaries lose each other."
	var primaries nodes.Set
	for _, d := range c.vols {
		switch {
		case d.takesPart() && !d.recorded():
			return fmt.Sprintf("Volume %d has no record yet, and a record cannot be made beside two Primaries. Connect all nodes, and try again.", d.vol) + forcing
		case d.recorded():
			primaries |= d.record.rules.Newest().Primaries()
		}
	}
	return fmt.Sprintf("The Primaries are %s, and a record names two at most. Demote one of them.", c.namesOf(primaries)) + forcing
}

// nodeWithNewestDisk returns the node-id of the connected consistent disk that has the latest generation and the best
// state.
func (d *Device) nodeWithNewestDisk() uint8 {
	node, disk, ancestry := d.c.cfg.NodeID, d.disk, &uuid9.Ancestry{}
	if disk >= state.Outdated {
		ancestry = d.ancestry()
	}
	for p := range d.members() {
		theirs, said := p.peerReport(), p.exchange().peerUUIDs
		if !theirs.IsConsistent() || said == nil {
			continue
		}
		if disk < state.Outdated || said.DescendsFrom(ancestry.Current) || uuid.Same(said.Current, ancestry.Current) && theirs.Disk > disk {
			node, disk, ancestry = p.conn.peer, theirs.Disk, said
		}
	}
	return node
}

// disksOutOfReach returns the nodes that are meant to have a disk, but are not connected or have none attached.
// This node may be among them.
func (d *Device) disksOutOfReach() nodes.Set {
	var set nodes.Set
	if !d.client && !d.attached() {
		set = d.c.self()
	}
	for _, p := range d.peerDevices() {
		if p != nil && !p.client() && (!p.established() || p.disk < state.Inconsistent) {
			set |= p.conn.node()
		}
	}
	return set | nodes.Of(d.unconfigured()...)
}
