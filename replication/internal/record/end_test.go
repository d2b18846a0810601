package record

import (
	"testing"

	"github.com/urbd/urbd/replication/internal/nodes"
)

// This file has the table of rule 15. Node a judges, in a cluster of three disks whose record has all of them as voters.

// endCase is what the rule looks at. At first a is the Primary of a whole cluster.
type endCase struct {
	Surroundings
	node   Node
	ending Ending
}

// endChange is one difference from that whole cluster.
type endChange func(*endCase)

func newEndCase(changes ...endChange) *endCase {
	c := &endCase{node: newWorld(three, 0, 0).nodes[0].rules, Surroundings: Surroundings{
		CountsMajority: true, InUse: true, Members: nodes.Of(1, 2), Mesh: three, AllDisks: true, CurrentDisk: true}}
	for _, change := range changes {
		change(c)
	}
	return c
}

func (c *endCase) judge() (why Reason, ask bool) { return c.ending.Judge(&c.node, &c.Surroundings) }

func noRecord(c *endCase)        { c.node.End() }
func obstacle(c *endCase)        { c.HasObstacle = true }
func otherQuorum(c *endCase)     { c.HasObstacle, c.CountsMajority = true, false }
func secondary(c *endCase)       { c.InUse = false }
func candidate(c *endCase)       { c.InUse, c.Candidate = false, true }
func noPeers(c *endCase)         { c.Members = 0 }
func onlyB(c *endCase)           { c.Members = nodes.Of(1) }
func cIsRemoved(c *endCase)      { c.Members, c.Mesh = nodes.Of(1), nodes.Of(0, 1) }
func twoPrimaries(c *endCase)    { c.node.newest.Pairing, c.node.newest.Second = Together, 1 }
func cIsOlder(c *endCase)        { c.node.pair.older = nodes.Of(2) }
func unrecorded(c *endCase)      { c.ending.NotePromotion(true) }
func bWasPromoted(c *endCase)    { c.node.newest.Primary, c.Replaced = 1, c.InUse }
func fenced(c *endCase)          { c.Fenced = true }
func bLostItsVote(c *endCase)    { c.node.peers.identities[1]++ }
func cLostItsVote(c *endCase)    { c.node.peers.identities[2]++ }
func weCannotStore(c *endCase)   { c.node.store.broken = true }
func peersCannot(c *endCase)     { c.node.peers.broken = nodes.Of(1, 2) }
func noCurrentDisk(c *endCase)   { c.CurrentDisk = false }
func aDiskIsAway(c *endCase)     { c.AllDisks = false }
func anotherMayWrite(c *endCase) { c.AnotherMayWrite = true }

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
		{"a Secondary has not been given quorum majority yet", changes{otherQuorum, secondary, noPeers, twoPrimaries, cIsOlder}, NoReason},

		{"two Primaries meet an older urbd", changes{twoPrimaries, cIsOlder}, OlderPeer},
		{"one Primary meets an older urbd", changes{cIsOlder}, NoReason},
		{"two Primaries meet no older urbd", changes{twoPrimaries}, NoReason},

		{"a node was promoted without the record, which names another", changes{unrecorded, bWasPromoted}, PromotedWithout},
		{"a node was promoted without the record, which names it", changes{unrecorded}, NoReason},
		{"a node was promoted without the record, and has been demoted", changes{unrecorded, secondary, bWasPromoted}, NoReason},
		{"a Primary was replaced under the record", changes{bWasPromoted}, NoReason},

		{"a Primary has fenced its peers", changes{fenced, noPeers}, Fencing},
		{"a Primary has fenced one peer, and reaches the other", changes{fenced, onlyB}, NoReason},
		{"the peer that it reaches has lost its vote", changes{fenced, onlyB, bLostItsVote}, NoReason},
		{"a replaced Primary has fenced its peers", changes{fenced, noPeers, bWasPromoted}, NoReason},
		{"a Primary has lost its peers, and has not fenced them", changes{noPeers}, NoReason},

		{"two of three votes are lost", changes{bLostItsVote, cLostItsVote}, VotesLost},
		{"one of three votes is lost", changes{bLostItsVote}, NoReason},
		{"one vote is lost, and another voter is away", changes{bLostItsVote, onlyB}, NoReason},
		{"one vote is lost, and another voter is no longer configured", changes{bLostItsVote, cIsRemoved}, VotesLost},
		{"two votes are lost, and the third cannot be stored", changes{bLostItsVote, cLostItsVote, weCannotStore}, NoReason},
		{"two votes cannot be stored", changes{peersCannot}, NoReason},

		{"no disk is current", changes{noCurrentDisk}, NoCurrentDisk},
		{"no connected disk is current, and a disk is away", changes{noCurrentDisk, aDiskIsAway}, NoReason},
		{"no connected disk is current, and most voters are away", changes{noCurrentDisk, noPeers}, NoReason},
		{"no disk is current, and another node may write", changes{noCurrentDisk, anotherMayWrite}, NoReason},
		{"no disk is current beside a replaced Primary", changes{noCurrentDisk, bWasPromoted}, NoReason},
	} {
		why, ask := newEndCase(row.changes...).judge()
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
		{"no disk seems current", noCurrentDisk, true},
		{"nothing has changed", func(*endCase) {}, false},
		{"a later record has arrived", func(c *endCase) { c.node.newest.Number++ }, true},
		{"a peer has answered with a current disk", func(c *endCase) { c.CurrentDisk = true }, false},
		{"that disk has gone again", noCurrentDisk, true},
	} {
		step.change(c)
		if _, ask := c.judge(); ask != step.want {
			t.Errorf("%s: ask is %v", step.what, ask)
		}
	}
}

// Once the record has accepted a Primary that was promoted without it, that Primary can be replaced like any other.
func TestUnrecordedPromotionCountsOnlyUntilTheRecordIsMet(t *testing.T) {
	c := newEndCase(unrecorded)
	c.judge()
	bWasPromoted(c)
	if why, _ := c.judge(); why != NoReason || c.ending.Unrecorded() {
		t.Errorf("the reason is %d, and Unrecorded is %v", why, c.ending.Unrecorded())
	}
}
