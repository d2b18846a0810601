package twopc

import (
	"cmp"
	"slices"

	"github.com/urbd/urbd/replication/internal/nodes"
)

// Out is what a node wants done: a message to a neighbour, or, where To is NoNode, a change
// that is to be made (Commit) or was dropped (Abort, and why).
type Out struct {
	To int
	Message
	Why Kind // of the end of an own transaction that was not made: No, or Retry

	Parents, Asked nodes.Set // of an end: who asked us, and whom we asked
}

// Node is one member. Near are the nodes it is connected to; the caller keeps it up to date,
// and tells Lost.
type Node struct {
	Self    int
	Near    nodes.Set
	Timeout int64                    // ns; 0: Patience
	Try     func(*Message) Vote      // tries a change and forgets it
	May     func(*Change, Vote) bool // whether we may go on with our change, after all said yes; nil: always

	Out []Out // what came of the last calls; the caller takes it

	now  *transaction
	last ID // that ended last: who has not heard of that may still ask
	held []held
}

// transaction is the one that runs.
type transaction struct {
	Message             // the request as it came, or as we made it
	parents   nodes.Set // who asked us; none: we are the initiator
	asked     nodes.Set // whom we asked
	waits     nodes.Set // who of them has not answered
	result    Vote
	reachable nodes.Set
	behind    nodes.Set // of a disconnect: what the target reaches without us
	room      uint64    // of a resize: the least that anybody has, 0: nobody has told yet
	answered  bool
	deadline  int64
}

// held is a request that waits for the end of the transaction before it.
type held struct {
	from     int
	m        Message
	deadline int64
}

// patience is how long a transaction may take. A twentieth of it a request waits for the end of its
// initiator's last one.
func (n *Node) patience() int64 { return cmp.Or(n.Timeout, Patience) }

// Busy tells whether a transaction runs here.
func (n *Node) Busy() bool { return n.now != nil }

func (n *Node) send(to int, m Message) { n.Out = append(n.Out, Out{To: to, Message: m}) }

// Begin starts a transaction. The caller has tried the change itself; own is its vote.
func (n *Node) Begin(now int64, tid uint32, c Change, own Vote) {
	if n.now != nil {
		panic("twopc: a transaction runs already")
	}
	near := n.Near
	if c.Link == Connects {
		near |= nodes.Of(c.Target)
	}
	t := &transaction{Message: Message{Kind: Prepare, ID: ID{n.Self, tid}, Change: c, Reach: ^(near | nodes.Of(n.Self))},
		asked: near, waits: near, result: own, reachable: near | nodes.Of(n.Self), deadline: now + n.patience()}
	if c.Link == Disconnects {
		t.reachable &^= nodes.Of(c.Target)
		t.behind = nodes.Of(c.Target)
	}
	n.now = t
	t.mayWait(n.Self)
	near.Each(func(to int) { n.send(to, t.Message) })
	n.decide()
}

// mayWait has the transaction wait for the own vote, if that comes later.
func (t *transaction) mayWait(self int) {
	if t.result.Kind == Later {
		t.result.Kind = Yes
		t.waits |= nodes.Of(self)
	}
}

// Decide brings the own vote, Yes or No, on the transaction that runs.
func (n *Node) Decide(k Kind) {
	if t := n.now; t != nil && t.waits.Has(n.Self) {
		t.waits &^= nodes.Of(n.Self)
		t.result.worse(k)
		n.decide()
	}
}

// Awaits tells whether the own vote on a connection to a peer is outstanding.
func (n *Node) Awaits(peer int) bool {
	t := n.now
	return t != nil && t.waits.Has(n.Self) && t.Change.Link == Connects && (t.Initiator == peer || t.Initiator == n.Self && t.Change.Target == peer)
}

// Receive takes a message of a neighbour.
func (n *Node) Receive(now int64, from int, m Message) {
	switch m.Kind {
	case Prepare:
		n.prepare(now, from, m)
	case Commit, Abort:
		n.end(now, from, m)
	default:
		if t := n.now; t != nil && t.ID == m.ID {
			n.answer(from, m)
		}
	}
}

func (n *Node) prepare(now int64, from int, m Message) {
	t := n.now
	switch {
	case m.ID == n.last:
		n.send(from, Message{Kind: Retry, ID: m.ID, Change: m.Change})
	case t == nil:
		n.accept(now, from, m)
	case t.ID == m.ID:
		n.secondPath(from)
	case t.Initiator == n.Self && m.Initiator < n.Self:
		n.drop(Retry) // the lower node-id goes first
		n.accept(now, from, m)
	case t.Initiator == m.Initiator && !t.parents.Has(from):
		n.held = append(n.held, held{from, m, now + n.patience()/20})
	default:
		n.send(from, Message{Kind: Retry, ID: m.ID, Change: m.Change})
	}
}

// accept tries the change of another node, and asks those that the asker can't reach.
func (n *Node) accept(now int64, from int, m Message) {
	t := &transaction{Message: m, parents: nodes.Of(from), reachable: n.Near | nodes.Of(n.Self), deadline: now + n.patience()}
	if m.Change.Target == n.Self {
		switch m.Change.Link {
		case Connects:
			t.reachable |= nodes.Of(m.Initiator)
		case Disconnects:
			t.reachable &^= nodes.Of(m.Initiator)
		}
	}
	n.now = t
	if t.result = n.Try(&m); t.result.Kind == Retry {
		n.report()
		return
	}
	next := m
	next.Reach &^= nodes.Of(n.Self)
	t.asked = n.Near & next.Reach
	next.Reach &^= t.asked
	t.waits = t.asked
	t.mayWait(n.Self)
	t.asked.Each(func(to int) { n.send(to, next) })
	n.decide()
}

// secondPath is a request that came to us another way, too.
func (n *Node) secondPath(from int) {
	t := n.now
	t.parents |= nodes.Of(from)
	if t.answered {
		n.send(from, t.vote())
		return
	}
	t.waits &^= nodes.Of(from) // it has it: we need not wait for its answer
	if !t.asked.Has(from) && t.waits&^nodes.Of(n.Self) != 0 {
		// Three may wait for each other in a circle. The whole answer counts on the way that came first.
		n.send(from, t.vote())
	}
	n.decide()
}

// answer takes what a node says that we asked.
func (n *Node) answer(from int, m Message) {
	t := n.now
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

// worse makes a vote what it and another are together.
func (v *Vote) worse(k Kind) {
	if k > v.Kind {
		v.Kind = k
	}
}

func (t *transaction) vote() Message {
	return Message{Kind: t.result.Kind, ID: t.ID, Change: t.Change, Reachable: t.reachable, Primaries: t.result.Primaries, Weak: t.result.Weak, Size: t.room}
}

// decide goes on when everybody has answered that we asked.
func (n *Node) decide() {
	t := n.now
	if t.result.Kind == Retry {
		t.waits &^= nodes.Of(n.Self) // a peer that is busy tells nothing to decide on
	}
	switch {
	case t.waits != 0 || t.answered:
	case t.Initiator != n.Self:
		n.report()
	case t.result.Kind == Yes && (n.May == nil || n.May(&t.Change, t.result)):
		n.commit()
	case t.result.Kind == Yes:
		n.drop(No)
	default:
		n.drop(t.result.Kind)
	}
}

func (n *Node) report() {
	t := n.now
	t.answered = true
	t.parents.Each(func(to int) { n.send(to, t.vote()) })
}

// commit has everybody make our change, us included. A disconnect that cuts the cluster in
// two tells the other half who is in it.
func (n *Node) commit() {
	t := n.now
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

// drop ends our transaction without the change.
func (n *Node) drop(why Kind) {
	m := n.now.Message
	m.Kind = Abort
	n.finish(m, m)
	n.Out[len(n.Out)-1].Why = why
}

// finish tells those that we asked how a transaction ended, and the caller.
func (n *Node) finish(m, mine Message) {
	t := n.now
	n.now, n.last = nil, t.ID
	t.asked.Each(func(to int) { n.send(to, m) })
	n.Out = append(n.Out, Out{To: NoNode, Message: mine, Parents: t.parents, Asked: t.asked})
}

// end takes the end of a transaction from a neighbour.
func (n *Node) end(now int64, from int, m Message) {
	for _, h := range n.held {
		if h.m.ID == m.ID && h.from != from { // one that lost the initiator ends it, and others wait for us
			n.send(h.from, Message{Kind: Retry, ID: m.ID, Change: h.m.Change})
		}
	}
	n.held = slices.DeleteFunc(n.held, func(h held) bool { return h.m.ID == m.ID })
	t := n.now
	if t == nil || t.ID != m.ID || t.Initiator == n.Self {
		return
	}
	if !t.answered && t.parents&(t.parents-1) != 0 { // one that lost the initiator ends it, and others wait for us
		t.result.Kind = Retry
		n.report()
	}
	m.Change = t.Change // it is told once, when it is prepared
	next := m
	next.Reach &^= nodes.Of(n.Self) | t.asked
	n.finish(next, m)
	n.goOn(now)
}

// goOn takes the requests that waited.
func (n *Node) goOn(now int64) {
	if n.now != nil {
		return
	}
	waited := n.held
	n.held = nil
	for _, h := range waited {
		n.prepare(now, h.from, h.m)
	}
}

// Lost says that a neighbour has gone. What it was asked nobody knows any more.
func (n *Node) Lost(now int64, node int) {
	n.Near &^= nodes.Of(node)
	n.held = slices.DeleteFunc(n.held, func(h held) bool { return h.from == node })
	t := n.now
	if t == nil {
		return
	}
	if t.Initiator == n.Self && t.Change.Link == Connects && t.Change.Target == node {
		t.result.worse(Retry) // its yes does not hold for the next connection
	}
	if t.parents &^= nodes.Of(node); t.parents == 0 && t.Initiator != n.Self {
		n.drop(Retry) // nobody is left who would tell us how it ends
	} else if t.waits.Has(node) {
		n.answer(node, Message{Kind: Retry, ID: t.ID})
	} else if n.Awaits(node) {
		n.Decide(Retry) // what our vote waits for is not going to come
	}
	n.goOn(now)
}

// Tick gives up what has taken too long, and tells whether that was the transaction that ran.
func (n *Node) Tick(now int64) (late bool) {
	for len(n.held) > 0 && now >= n.held[0].deadline {
		h := n.held[0]
		n.held = n.held[1:]
		n.send(h.from, Message{Kind: Retry, ID: h.m.ID, Change: h.m.Change})
	}
	if late = n.now != nil && now >= n.now.deadline; late {
		n.drop(Retry)
		n.goOn(now)
	}
	return late
}

// Next is when Tick has something to do, 0: never.
func (n *Node) Next() (at int64) {
	if n.now != nil {
		at = n.now.deadline
	}
	if len(n.held) > 0 && (at == 0 || n.held[0].deadline < at) {
		at = n.held[0].deadline
	}
	return at
}
