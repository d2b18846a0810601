package twopc

import (
	"testing"

	"github.com/urbd/urbd/replication/internal/nodes"
)

// Two nodes connect: each votes when it knows what the other has.
func TestVotesThatComeLater(t *testing.T) {
	for _, c := range []struct {
		first, second Kind // votes
		end           Kind
	}{{Yes, Yes, Commit}, {No, Yes, Abort}, {Yes, No, Abort}} {
		a, b := &Node{Self: 0}, &Node{Self: 1, Try: func(*Message) Vote { return Vote{Kind: Later} }}
		a.Begin(1, 7, Change{Target: 1, Link: Connects}, Vote{Kind: Later})
		if len(a.Out) != 1 || a.Out[0].Kind != Prepare {
			t.Fatalf("%+v", a.Out)
		}
		b.Receive(1, 0, a.Out[0].Message)
		if len(b.Out) != 0 {
			t.Fatalf("an answer before the vote: %+v", b.Out)
		}
		b.Decide(c.second)
		a.Receive(1, 1, b.Out[0].Message)
		a.Out = a.Out[1:]
		if len(a.Out) != 0 {
			t.Fatalf("an end before the vote: %+v", a.Out)
		}
		a.Decide(c.first)
		if len(a.Out) != 2 || a.Out[0].To != 1 || a.Out[0].Kind != c.end || a.Out[1].To != NoNode || a.Busy() {
			t.Errorf("%v and %v: %+v", c.first, c.second, a.Out)
		}
		if c.end == Commit && a.Out[0].Reachable != nodes.Of(0, 1) {
			t.Errorf("reachable are %b", a.Out[0].Reachable)
		}
		a.Decide(Yes) // nothing runs
	}
}

// The end of a transaction does not repeat what it is about.
func TestEndWithoutItsChange(t *testing.T) {
	n := &Node{Self: 1, Neighbours: nodes.Of(0), Try: func(*Message) Vote { return Vote{Kind: Yes} }}
	id, change := ID{0, 7}, Change{Target: NoNode, Mask: 3, Value: 1}
	n.Receive(1, 0, Message{Kind: Prepare, ID: id, Change: change})
	n.Receive(1, 0, Message{Kind: Commit, ID: id})
	if last := n.Out[len(n.Out)-1]; last.To != NoNode || last.Kind != Commit || last.Change != change {
		t.Errorf("%+v", last)
	}
}

// Who loses the node that asked is free for the next transaction.
func TestParentLost(t *testing.T) {
	n := &Node{Self: 1, Neighbours: nodes.Of(0), Try: func(*Message) Vote { return Vote{Kind: Yes} }}
	for tid := range uint32(2) {
		n.Receive(1, 0, Message{Kind: Prepare, ID: ID{0, tid + 7}, Change: Change{Target: NoNode}})
		if !n.Busy() {
			t.Fatal("a request was not accepted")
		}
		n.Lost(2, 0)
		if n.Busy() || n.Next() != 0 {
			t.Fatal("a transaction goes on without its initiator")
		}
		n.Neighbours = nodes.Of(0)
	}
}

// A target that is busy tells nothing to decide on: the initiator need not wait for its own vote.
func TestBusyTarget(t *testing.T) {
	n := &Node{Self: 0}
	n.Begin(1, 7, Change{Target: 1, Link: Connects}, Vote{Kind: Later})
	if !n.Awaits(1) || n.Awaits(2) {
		t.Error("the vote that is outstanding is about node 1")
	}
	n.Receive(1, 1, Message{Kind: Retry, ID: ID{0, 7}})
	if last := n.Out[len(n.Out)-1]; n.Busy() || last.Kind != Abort || last.Why != Retry {
		t.Errorf("%+v", last)
	}
}

// All may agree, and the sum of what they say be against a change.
func TestMay(t *testing.T) {
	for _, primaries := range []nodes.Set{nodes.Of(0), nodes.Of(0, 2)} {
		n := &Node{Self: 0, Neighbours: nodes.Of(1), May: func(_ *Change, v Vote) Kind {
			if v.Primaries == nodes.Of(0) {
				return Yes
			}
			return No
		}}
		n.Begin(1, 7, Change{Target: NoNode}, Vote{Kind: Yes, Primaries: nodes.Of(0)})
		n.Receive(1, 1, Message{Kind: Yes, ID: ID{0, 7}, Primaries: primaries})
		last := n.Out[len(n.Out)-1]
		ruled := last.Primaries
		if made := last.Kind == Commit; made != (primaries == nodes.Of(0)) || made != (ruled == nodes.Of(0)) || !made && last.Why != No {
			t.Errorf("Primaries %b: %+v, told %b", primaries, last, ruled)
		}
	}
}

// A connection that goes between the peer's vote and ours does not keep the cluster busy.
func TestTargetLostAfterItsVote(t *testing.T) {
	n := &Node{Self: 0}
	n.Begin(1, 7, Change{Target: 1, Link: Connects}, Vote{Kind: Later})
	n.Receive(1, 1, Message{Kind: Yes, ID: ID{0, 7}})
	n.Lost(2, 1)
	if last := n.Out[len(n.Out)-1]; n.Busy() || last.Kind != Abort {
		t.Errorf("busy %v, %+v", n.Busy(), last)
	}
}

// A request that is dropped while it waits for its turn does not begin afterwards, and all that are
// left of the next one are answered.
func TestHeld(t *testing.T) {
	n := &Node{Self: 4, Neighbours: nodes.Of(1, 2, 3), Try: func(*Message) Vote { return Vote{Kind: Yes} }}
	say := func(from int, k Kind, tid uint32) {
		n.Receive(1, from, Message{Kind: k, ID: ID{0, tid}, Change: Change{Target: NoNode}})
	}
	say(1, Prepare, 1)
	say(2, Prepare, 2)
	say(2, Abort, 2)
	say(2, Prepare, 3)
	say(3, Prepare, 3)
	n.Out = nil
	say(1, Abort, 1)
	var answered nodes.Set
	for _, o := range n.Out {
		if o.Kind == Yes && o.TID == 3 {
			answered |= nodes.Of(o.To)
		}
	}
	if answered != nodes.Of(2, 3) {
		t.Errorf("%+v", n.Out)
	}
}
