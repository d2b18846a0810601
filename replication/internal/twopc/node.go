package twopc

import (
	"cmp"
	"slices"

	"github.com/urbd/urbd/replication/internal/nodes"
)

// This file has one node's state machine for the two-phase commit. The initiator calls Begin, which sends a prepare to
// its neighbours, the nodes that it is connected to. Each of them checks the change and passes the prepare on to the
// nodes that have not got it. The nodes that have asked a node are its parents. Votes flow back through the parents,
// combined on the way, and the commit or abort follows the path of the prepare. Everything to send or to do is appended
// to Node.Out.

// Out is something that the caller of a Node has to do. Normally it is a message to send to the neighbour To.
// If To is NoNode, it is the end of a transaction: the change is to be made (Commit), or was dropped (Abort).
type Out struct {
	To int
	Message
	Why Kind // Why this node itself aborted the transaction: No or Retry.

	Parents, Asked nodes.Set // At the end of a transaction: the nodes that asked us, and those that we asked.
}

// Node is one member of the cluster. Neighbours is the set of nodes that it is connected to. The caller keeps that set
// up to date, and calls Lost when a neighbour goes.
type Node struct {
	Self       int
	Neighbours nodes.Set
	Timeout    int64               // In ns. 0 means DefaultTimeout.
	Try        func(*Message) Vote // Checks a change without making it.
	// May has the last word on our own change after all nodes have voted yes, and returns Yes, No or Retry. If May is
	// nil, the change is committed.
	May func(*Change, Vote) Kind

	Out []Out // The results of the last calls. The caller removes them.

	running *transaction
	last    ID // The transaction that ended last. A node that has not heard of its end may still ask about it.
	held    []held
}

// transaction is the state of the running transaction.
type transaction struct {
	Message             // The prepare, as we received it or made it.
	parents   nodes.Set // The nodes that asked us. The set is empty if we are the initiator.
	asked     nodes.Set // The nodes that we asked.
	waits     nodes.Set // The nodes whose votes are missing, which may include our own.
	result    Vote
	reachable nodes.Set
	behind    nodes.Set // For a disconnect: the nodes that the target reaches without us.
	room      uint64    // For a resize: the least room that any node has reported, or 0 if none has.
	answered  bool
	deadline  int64
}

// held is a prepare that waits for the end of its initiator's previous transaction.
type held struct {
	from     int
	m        Message
	deadline int64
}

// timeout returns how long a transaction may take. A held prepare waits for a twentieth of that time.
func (n *Node) timeout() int64 { return cmp.Or(n.Timeout, DefaultTimeout) }

// Busy reports whether a transaction is running on this node.
func (n *Node) Busy() bool { return n.running != nil }

// MayBeEndedBy reports whether a neighbour is entitled to commit or abort a transaction: it has asked us about it, or that
// transaction is not the running one.
func (n *Node) MayBeEndedBy(node int, id ID) bool {
	return n.running == nil || n.running.ID != id || n.running.parents.Has(node)
}

func (n *Node) send(to int, m Message) { n.Out = append(n.Out, Out{To: to, Message: m}) }

// Begin starts a transaction. The caller has checked the change itself, and own is its vote.
func (n *Node) Begin(now int64, tid uint32, c Change, own Vote) {
	if n.running != nil {
		panic("twopc: a transaction runs already")
	}
	near := n.Neighbours
	if c.Link == Connects {
		near |= nodes.Of(c.Target)
	}
	t := &transaction{Kind: Prepare, ID: ID{n.Self, tid}, Change: c, Reach: ^(near | nodes.Of(n.Self)),
		asked: near, waits: near, result: own, reachable: near | nodes.Of(n.Self), deadline: now + n.timeout()}
	if c.Link == Disconnects {
		t.reachable &^= nodes.Of(c.Target)
		t.behind = nodes.Of(c.Target)
	}
	n.running = t
	t.mayWait(n.Self)
	near.Each(func(to int) { n.send(to, t.Message) })
	n.decide()
}

// mayWait makes the transaction wait for our own vote if that vote is Later.
func (t *transaction) mayWait(self int) {
	if t.result.Kind == Later {
		t.result.Kind = Yes
		t.waits |= nodes.Of(self)
	}
}

// Decide supplies our own vote on the running transaction, after an earlier vote of Later.
func (n *Node) Decide(k Kind) {
	if t := n.running; t != nil && t.waits.Has(n.Self) {
		t.waits &^= nodes.Of(n.Self)
		t.result.worse(k)
		n.decide()
	}
}

// Awaits reports whether the running transaction connects us to the peer and waits for our own vote.
func (n *Node) Awaits(peer int) bool {
	t := n.running
	return t != nil && t.waits.Has(n.Self) && t.Change.Link == Connects && (t.Initiator == peer || t.Initiator == n.Self && t.Change.Target == peer)
}

// Receive handles a message from a neighbour.
func (n *Node) Receive(now int64, from int, m Message) {
	switch m.Kind {
	case Prepare:
		n.prepare(now, from, m)
	case Commit, Abort:
		n.end(now, from, m)
	default:
		if t := n.running; t != nil && t.ID == m.ID {
			n.answer(from, m)
		}
	}
}

// prepare joins the transaction that a neighbour asks about, holds the prepare back, or answers Retry.
func (n *Node) prepare(now int64, from int, m Message) {
	t := n.running
	runs := t != nil && t.ID == m.ID
	switch {
	case m.ID == n.last, m.Initiator == n.Self && !runs: // Only Begin starts a transaction of our own.
		n.send(from, Message{Kind: Retry, ID: m.ID, Change: m.Change})
	case t == nil:
		n.accept(now, from, m)
	case runs:
		n.secondPath(from)
	case t.Initiator == n.Self && m.Initiator < n.Self:
		n.drop(Retry) // The initiator with the lower node-id goes first.
		n.accept(now, from, m)
	case t.Initiator == m.Initiator && !t.parents.Has(from):
		n.held = append(n.held, held{from, m, now + n.timeout()/20})
	default:
		n.send(from, Message{Kind: Retry, ID: m.ID, Change: m.Change})
	}
}

// accept checks another node's change, and forwards the prepare to the neighbours that have not got it yet.
func (n *Node) accept(now int64, from int, m Message) {
	t := &transaction{Message: m, parents: nodes.Of(from), reachable: n.Neighbours | nodes.Of(n.Self), deadline: now + n.timeout()}
	if m.Change.Target == n.Self {
		switch m.Change.Link {
		case Connects:
			t.reachable |= nodes.Of(m.Initiator)
		case Disconnects:
			t.reachable &^= nodes.Of(m.Initiator)
		}
	}
	n.running = t
	t.result = n.Try(&m)
	if t.result.Kind == Retry {
		n.report()
		return
	}
	next := m
	next.Reach &^= nodes.Of(n.Self)
	t.asked = n.Neighbours & next.Reach
	next.Reach &^= t.asked
	t.waits = t.asked
	t.mayWait(n.Self)
	t.asked.Each(func(to int) { n.send(to, next) })
	n.decide()
}

// secondPath handles a prepare of the running transaction that has reached us over a second path.
func (n *Node) secondPath(from int) {
	t := n.running
	t.parents |= nodes.Of(from)
	if t.answered {
		n.send(from, t.vote())
		return
	}
	t.waits &^= nodes.Of(from) // That node has the prepare already, so we need not wait for its vote.
	if !t.asked.Has(from) && t.waits&^nodes.Of(n.Self) != 0 {
		// Three nodes could wait for each other in a circle, so we answer at once with the votes so far. The
		// complete answer goes back along the path that reached us first.
		n.send(from, t.vote())
	}
	n.decide()
}

// answer adds the vote of a node that we asked.
func (n *Node) answer(from int, m Message) {
	t := n.running
	if !t.waits.Has(from) {
		return
	}
	t.waits &^= nodes.Of(from)
	t.result.worse(m.Kind)
	t.result.Primaries |= m.Primaries
	t.result.Weak |= m.Weak
	t.narrow(m.Size)
	if t.Change.Link == Disconnects && t.Initiator == n.Self && t.Change.Target == from {
		t.behind |= m.Reachable
	} else {
		t.reachable |= m.Reachable
	}
	n.decide()
}

// worse combines v with another vote. Retry beats No, and No beats Yes.
func (v *Vote) worse(k Kind) {
	if k > v.Kind {
		v.Kind = k
	}
}

func (t *transaction) vote() Message {
	return Message{Kind: t.result.Kind, ID: t.ID, Change: t.Change, Reachable: t.reachable, Primaries: t.result.Primaries, Weak: t.result.Weak, Size: t.room}
}

// decide goes on once all votes are in: the initiator commits or aborts, and any other node reports the
// result.
func (n *Node) decide() {
	t := n.running
	if t.result.Kind == Retry {
		t.waits &^= nodes.Of(n.Self) // A busy peer does not send what our own vote would be based on.
	}
	switch {
	case t.waits != 0 || t.answered:
	case t.Initiator != n.Self:
		n.report()
	default:
		n.conclude()
	}
}

// conclude commits or aborts our own transaction, for which all votes are in.
func (n *Node) conclude() {
	t := n.running
	verdict := t.result.Kind
	if verdict == Yes && n.May != nil {
		verdict = n.May(&t.Change, t.result)
	}
	if verdict == Yes {
		n.commit()
	} else {
		n.drop(verdict)
	}
}

// report sends the combined vote to the nodes that asked us.
func (n *Node) report() {
	t := n.running
	t.answered = true
	t.parents.Each(func(to int) { n.send(to, t.vote()) })
}

// commit tells all nodes, including this one, to make our change. If a disconnect cuts the cluster in two,
// the commit that we send lists the nodes of the other half as reachable.
func (n *Node) commit() {
	t := n.running
	m := t.vote()
	m.Kind, m.Reach = Commit, t.Reach
	mine := m
	if t.Change.Link == Disconnects {
		if t.reachable&t.behind != 0 {
			m.Reachable |= t.behind
			mine = m
		} else {
			m.Reachable = t.behind
		}
	}
	n.finish(m, mine)
}

// drop aborts the running transaction.
func (n *Node) drop(why Kind) {
	m := n.running.Message
	m.Kind = Abort
	n.finish(m, m)
	n.Out[len(n.Out)-1].Why = why
}

// finish ends the transaction. It sends m to the nodes that we asked, and gives mine to the caller.
func (n *Node) finish(m, mine Message) {
	t := n.running
	n.running, n.last = nil, t.ID
	t.asked.Each(func(to int) { n.send(to, m) })
	n.Out = append(n.Out, Out{To: NoNode, Message: mine, Parents: t.parents, Asked: t.asked})
}

// end handles a commit or an abort from a neighbour.
func (n *Node) end(now int64, from int, m Message) {
	for _, h := range n.held {
		// A node that lost the initiator has ended the transaction, but another node still waits for our
		// vote.
		if h.m.ID == m.ID && h.from != from {
			n.send(h.from, Message{Kind: Retry, ID: m.ID, Change: h.m.Change})
		}
	}
	n.held = slices.DeleteFunc(n.held, func(h held) bool { return h.m.ID == m.ID })
	t := n.running
	if t == nil || t.ID != m.ID || t.Initiator == n.Self {
		return
	}
	// A node that lost the initiator may end the transaction while other nodes still wait for our vote.
	if !t.answered && t.parents&^nodes.Of(from) != 0 {
		t.result.Kind = Retry
		n.report()
	}
	m.Change = t.Change // Only the prepare carries the change.
	next := m
	next.Reach &^= nodes.Of(n.Self) | t.asked
	n.finish(next, m)
	n.resumeHeld(now)
}

// resumeHeld handles the held prepares if no transaction is running.
func (n *Node) resumeHeld(now int64) {
	if n.running != nil {
		return
	}
	waited := n.held
	n.held = nil
	for _, h := range waited {
		n.prepare(now, h.from, h.m)
	}
}

// Lost tells the Node that a neighbour has gone. If that neighbour's vote is missing, it counts as Retry.
func (n *Node) Lost(now int64, node int) {
	n.Neighbours &^= nodes.Of(node)
	n.held = slices.DeleteFunc(n.held, func(h held) bool { return h.from == node })
	t := n.running
	if t == nil {
		return
	}
	if t.Initiator == n.Self && t.Change.Link == Connects && t.Change.Target == node {
		t.result.worse(Retry) // The target's yes is not valid for its next connection.
	}
	t.parents &^= nodes.Of(node)
	if t.parents == 0 && t.Initiator != n.Self {
		n.drop(Retry) // No node is left that could tell us how the transaction ends.
	} else if t.waits.Has(node) {
		n.answer(node, Message{Kind: Retry, ID: t.ID})
	} else if n.Awaits(node) {
		n.Decide(Retry) // Our vote waits for packets that will no longer come.
	}
	n.resumeHeld(now)
}

// Tick gives up held prepares and a transaction that have taken too long. It reports whether it aborted the
// running transaction.
func (n *Node) Tick(now int64) (late bool) {
	for len(n.held) > 0 && now >= n.held[0].deadline {
		h := n.held[0]
		n.held = n.held[1:]
		n.send(h.from, Message{Kind: Retry, ID: h.m.ID, Change: h.m.Change})
	}
	if late = n.running != nil && now >= n.running.deadline; late {
		n.drop(Retry)
		n.resumeHeld(now)
	}
	return late
}

// Next returns the time at which Tick has something to do, or 0 if there is no deadline.
func (n *Node) Next() (at int64) {
	if n.running != nil {
		at = n.running.deadline
	}
	if len(n.held) > 0 && (at == 0 || n.held[0].deadline < at) {
		at = n.held[0].deadline
	}
	return at
}
