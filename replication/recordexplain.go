package replication

import (
	"cmp"
	"fmt"
	"math/bits"

	"github.com/urbd/urbd/replication/internal/nodes"
	"github.com/urbd/urbd/replication/state"
)

// This file explains the record to an administrator. No rule depends on it.

// whyNoRecord says why a volume with the option quorum has no record, and so gives only DRBD's guarantees
// (PromiseDRBD). It returns "" for any other volume.
func (d *Device) whyNoRecord() string {
	if d.promise() != PromiseDRBD {
		return ""
	}
	if bits.OnesCount64(uint64(d.c.cluster.knownPrimaries)) > 1 {
		return "two nodes are Primary"
	}
	return cmp.Or(d.recordObstacle(), "a first record needs all nodes connected to each other, each with a place for its vote")
}

// traceLostVote says once in the log that this node has lost its vote. A missing file looks like that of a node which
// has never voted, so the loss shows only when a peer reports a record that knows us under another identity.
func (d *Device) traceLostVote() {
	l := &d.ledger
	isLost := l.rules.Lost(0) != 0
	if isLost && !l.tracedLostVote {
		d.c.out.Trace = append(d.c.out.Trace, Transition{Kind: StVoteLost, Vol: int(d.vol), Conn: -1,
			Why: "its file in /var/lib/urbd/votes was missing or unusable. This node counts for quorum again when most of the other voters have " +
				"admitted it; connect it to them. Unless the machine is new, check that /var/lib/urbd survives a reboot"})
	}
	l.tracedLostVote = isLost
}

// explainRefusal tells an administrator why the record has refused a promotion with the code rv, and what to do. It
// returns "" if the record is not the reason.
func (c *Core) explainRefusal(rv state.RV) string {
	for _, d := range c.vols {
		if !d.recorded() || rv != state.SSNoQuorum && rv != state.SSNoUpToDateDisk {
			continue
		}
		rules := &d.ledger.rules
		r := rules.Newest()
		switch v := d.recordVerdict(); {
		case v.replaced && d.isLeftBehind():
			return fmt.Sprintf("The other Primary, with node-id %d, has gone on without this one. Run 'secondary --force' here.", r.Primary)
		case v.replaced:
			return fmt.Sprintf("The node with node-id %d has been promoted since this one was Primary. Run 'secondary --force' here.", r.Primary)
		case !v.breaksTie && d.knowsOfUnconfiguredDisk() && len(d.disksOutOfReach()) == 0:
			return fmt.Sprintf("No disk in reach has all writes to volume %d. The disk that has them is on a node that is not configured here. "+
				"Add that node again. 'primary --force' would lose every write since this disk was left out.", d.vol)
		case !v.breaksTie:
			return fmt.Sprintf("No disk in reach has all writes to volume %d. Connect a disk that has them; the disks of the node-ids %v are not in reach. "+
				"'primary --force' would lose every write since the disks in reach were left out.", d.vol, d.disksOutOfReach())
		case v.minority && d.unstoredVotes() != 0:
			return fmt.Sprintf("Volume %d needs the votes of most of the node-ids %v, but the node-ids %v cannot store their votes. "+
				"Make /var/lib/urbd writable there; their logs have the error.", d.vol, listOf(r.Voters), listOf(d.unstoredVotes()))
		case v.minority && d.lostVotes() != 0:
			return fmt.Sprintf("Volume %d needs the votes of most of the node-ids %v, and has those of %v. The node-ids %v are in reach, but have lost their votes. "+
				"Connect all nodes, and attach their disks. 'primary --force' would lose whatever the others have written without this node.",
				d.vol, listOf(r.Voters), listOf(rules.Present(d.memberSet())), listOf(d.lostVotes()))
		case v.minority:
			return fmt.Sprintf("Volume %d needs the votes of most of the node-ids %v, and has those of %v. Connect the others. "+
				"'primary --force' would lose whatever they have written without this node.", d.vol, listOf(r.Voters), listOf(rules.Present(d.memberSet())))
		case d.quorate && rv == state.SSNoQuorum:
			return fmt.Sprintf("The voters of volume %d have not stored their votes in time, or follow another Primary. Try again.", d.vol)
		}
	}
	return ""
}

// disksOutOfReach returns the nodes that are meant to have a disk, but are not connected or have none attached.
// This node may be among them.
func (d *Device) disksOutOfReach() []int {
	var set nodes.Set
	if !d.client && !d.attached() {
		set = d.c.self()
	}
	for _, p := range d.peerDevices() {
		if p != nil && !p.client() && (!p.established() || p.disk < state.Inconsistent) {
			set |= p.conn.node()
		}
	}
	return listOf(set | nodes.Of(d.unconfigured()...))
}

func listOf(set nodes.Set) (ids []int) {
	for node := range MaxPeers + 1 {
		if set.Has(node) {
			ids = append(ids, node)
		}
	}
	return ids
}
