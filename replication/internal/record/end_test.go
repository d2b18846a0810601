package record

import (
	"testing"

	"github.com/urbd/urbd/replication/internal/nodes"
)

// This file has the table of rule EndOfRecord. Node a judges, in a cluster of three disks whose record has all of them
// as voters.

// endCase is what the rule looks at. At first a is the Primary of a whole cluster.
type endCase struct {
	Surroundings
	node   Node
	ending Ending
}

// endChange is one difference from that whole cluster.
type endChange func(*endCase)

func newEndCase(changes ...endChange) *endCase {
	c := &endCase{node: newWorld(three, 0, 0).nodes[0].rules,
		CountsMajority: true, InUse: true, Members: nodes.Of(1, 2), Disks: three, AllDisks: true, CurrentDisk: true}
	for _, change := range changes {
		change(c)
	}
	return c
}

func (c *endCase) evaluate() (why Reason, ask bool) {
	return c.ending.Evaluate(&c.node, &c.Surroundings)
}

func noRecord(c *endCase)          { c.node.End() }
func obstacle(c *endCase)          { c.HasObstacle = true }
func otherQuorum(c *endCase)       { c.HasObstacle, c.CountsMajority = true, false }
func secondary(c *endCase)         { c.InUse = false }
func candidate(c *endCase)         { c.InUse, c.Candidate = false, true }
func noPeers(c *endCase)           { c.Members = 0 }
func onlyB(c *endCase)             { c.Members = nodes.Of(1) }
func twoPrimaries(c *endCase)      { c.node.newest.Pairing, c.node.newest.Second = Together, 1 }
func bWasPromoted(c *endCase)      { c.node.newest.Primary, c.Replaced = 1, c.InUse }
func fenced(c *endCase)            { c.Fenced = true }
func bLostItsVote(c *endCase)      { c.node.peers.identities[1]++ }
func cLostItsVote(c *endCase)      { c.node.peers.identities[2]++ }
func aWasSetBack(c *endCase)       { c.node.disk.startsOver = true }
func peersWereSetBack(c *endCase)  { c.node.peers.startOver = nodes.Of(1, 2) }
func bHasAnotherRecord(c *endCase) { c.node.peers.incarnations[1]++ }
func cHasAnotherRecord(c *endCase) { c.node.peers.incarnations[2]++ }
func cIsAClient(c *endCase)        { c.Disks = nodes.Of(0, 1) }
func noCurrentDisk(c *endCase)     { c.CurrentDisk = false }
func aDiskIsAway(c *endCase)       { c.AllDisks = false }
func anotherMayWrite(c *endCase)   { c.AnotherMayWrite = true }

func allWereSetBack(c *endCase) {
	noCurrentDisk(c)
	aWasSetBack(c)
	peersWereSetBack(c)
}

func TestWhenARecordEnds(t *testing.T) {
	type changes = []endChange
	for _, row := range []struct {
		when    string
		changes changes
		want    Reason
	}{
		{"the cluster is whole", nil, NoReason},
		{"there is no record", changes{noRecord, obstacle}, NoReason},

		{"a Primary that is alone has an obstacle", changes{obstacle, noPeers}, Obstacle},
		{"a candidate that is alone has an obstacle", changes{obstacle, noPeers, candidate}, Obstacle},
		{"a connected Secondary has an obstacle", changes{obstacle, secondary}, Obstacle},
		{"a Secondary that is alone has an obstacle", changes{obstacle, secondary, noPeers}, NoReason},
		{"a Secondary has not been given quorum majority yet", changes{otherQuorum, secondary, noPeers, twoPrimaries}, NoReason},

		{"two Primaries", changes{twoPrimaries}, NoReason},

		{"a Primary was replaced under the record", changes{bWasPromoted}, NoReason},

		{"a Primary has fenced its peers", changes{fenced, noPeers}, Fencing},
		{"a Primary has fenced one peer, and reaches the other", changes{fenced, onlyB}, NoReason},
		{"the peer that it reaches has lost its vote", changes{fenced, onlyB, bLostItsVote}, NoReason},
		{"a replaced Primary has fenced its peers", changes{fenced, noPeers, bWasPromoted}, NoReason},
		{"a Primary has lost its peers, and has not fenced them", changes{noPeers}, NoReason},

		{"two of three votes are lost", changes{bLostItsVote, cLostItsVote}, NoReason},
		{"no disk is current", changes{noCurrentDisk}, NoReason},

		{"all disks were set back", changes{allWereSetBack}, RolledBack},
		{"only our disk was set back", changes{noCurrentDisk, aWasSetBack}, NoReason},
		{"only the other disks were set back", changes{noCurrentDisk, peersWereSetBack}, NoReason},
		{"the connected disks were set back, and a disk is away", changes{allWereSetBack, aDiskIsAway}, NoReason},
		{"all disks were set back, and most voters are away", changes{allWereSetBack, noPeers}, NoReason},
		{"all disks were set back, and another node may write", changes{allWereSetBack, anotherMayWrite}, NoReason},
		{"all disks were set back beside a replaced Primary", changes{allWereSetBack, bWasPromoted}, NoReason},

		{"most voters have another record", changes{secondary, bHasAnotherRecord, cHasAnotherRecord}, LeftOver},
		{"most voters have another record than a Primary", changes{bHasAnotherRecord, cHasAnotherRecord}, NoReason},
		{"one voter has another record", changes{secondary, bHasAnotherRecord, cIsAClient}, NoReason},
		{"the other disk has another record, and no disk is current", changes{secondary, bHasAnotherRecord, cIsAClient, noCurrentDisk}, LeftOver},
	} {
		why, ask := newEndCase(row.changes...).evaluate()
		if why != row.want || ask != row.want.IsRepair() {
			t.Errorf("%s: the reason is %d and ask is %v, want %d and %v", row.when, why, ask, row.want, row.want.IsRepair())
		}
	}
}

// The peers' answers speak of the record that they were asked about, so a later record needs a new question.
func TestPeersAreAskedOnceForEachRecord(t *testing.T) {
	c := newEndCase()
	for _, step := range []struct {
		what   string
		change endChange
		want   bool
	}{
		{"all disks seem to be set back", allWereSetBack, true},
		{"nothing has changed", func(*endCase) {}, false},
		{"a later record has arrived", func(c *endCase) { c.node.newest.Number++ }, true},
		{"a peer has answered with a current disk", func(c *endCase) { c.CurrentDisk = true }, false},
		{"that disk has gone again", noCurrentDisk, true},
	} {
		step.change(c)
		if _, ask := c.evaluate(); ask != step.want {
			t.Errorf("%s: ask is %v", step.what, ask)
		}
	}
}
