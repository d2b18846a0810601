package replication

import (
	"fmt"
	"math/bits"
	"slices"

	"github.com/urbd/urbd/replication/internal/nodes"
	"github.com/urbd/urbd/replication/internal/twopc"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/transport/wire"
)

// This file runs our own transactions, and sends and receives the packets of all transactions. From protocol level 110
// on, a cluster agrees on a state change by a two-phase commit (package twopc): every node says whether it would make
// the change, and then either all nodes make it or none does.
//
// The node that begins a transaction is its initiator. A vote also names the Primaries that the voter knows, and the
// weak nodes: DRBD's term for those that do not get a Primary's writes. So each commit tells all nodes who is Primary.
// state_transaction_vote.go has our part in the transactions of other nodes, and size_resize9.go has resizes.

// transactions returns our twopc.Node, after updating its neighbours and its timeout.
func (c *Core) transactions() *twopc.Node {
	t := &c.drbd9.twoPC
	t.Self, t.Neighbours, t.Timeout = int(c.cfg.NodeID), c.connectedNodes(), int64(c.cfg.Options.TwoPCTimeout)*1e8
	return t
}

// ask9 begins a transaction for the requested change as soon as no other transaction is running.
func (a *agreement) ask9() {
	c, n := a.n.c, a.n
	c.when(func() bool { return n.pendingChange != a || c.drbd9.free() }, func() {
		if n.pendingChange != a || !n.usable() {
			return // The connection was lost, which has ended the request.
		}
		if a.w.OutdatesSelf && a.peerRole == state.Primary && n.role == state.Secondary {
			n.answered(state.SSInTransientState) // The Primary that we offer to be Outdated for has been demoted since.
			return
		}
		ch := a.w.Change(int(n.peer))
		if a.p != nil && a.w.Want != twopc.WantPrimary && a.w.Want != twopc.WantSecondary {
			ch.Volume = a.p.dev.vol
		}
		vote := twopc.Yes
		outdatesFirst := a.w.OutdatesSelf && c.isCluster()
		if a.w.Want == twopc.WantSecondary || outdatesFirst {
			vote = twopc.Later
		}
		c.beginTransaction(a, nil, ch, vote)
		if outdatesFirst {
			n.persistOutdated(c.drbd9.twoPC.Votes().ID)
		}
	})
}

// beginTransaction begins a transaction with our own vote. a is the request that it serves, and meets is the connection
// that it makes. One of the two is nil.
func (c *Core) beginTransaction(a *agreement, meets *Connection, ch twopc.Change, vote twopc.Kind) {
	c.drbd9.ownRequest, c.drbd9.connecting = a, meets
	own := twopc.Vote{Kind: vote}
	primary := c.inUse() || c.electing > 0 // This is our role after the change.
	if a != nil && (a.w.Want == twopc.WantPrimary || a.w.Want == twopc.WantSecondary) {
		primary = a.w.Want == twopc.WantPrimary
	}
	if primary {
		own.Primaries = nodes.Of(int(c.cfg.NodeID))
		own.Weak = c.weakNodesWith(max(ch.Target, 0))
	}
	c.transactions().Begin(c.now, uint32(c.random())|1, ch, own)
	c.mayProceed = true
}

// leaveTransactions resets the DRBD 9 state of a connection that broke, and tells the running transaction of the loss.
func (c *Core) leaveTransactions(conn ConnIndex) {
	n := c.conns[conn]
	if n == nil || !n.usesTransactions() {
		return
	}
	n.link = link9{met: n.link.met}
	n.eachPeerDevice(func(p *PeerDevice) { p.exchanged = nil })
	c.transactions().Lost(c.now, int(n.peer))
	c.voteOnOwnDemotion()
	c.mayProceed = true
}

// weakNodesWith returns the nodes that will miss our writes as Primary once the given node is connected too. In
// a cluster it returns the empty set if no volume has data to write to.
func (c *Core) weakNodesWith(node int) nodes.Set {
	if c.isCluster() && !slices.ContainsFunc(c.vols, (*Device).hasData) {
		return 0
	}
	return ^(c.connectedNodes() | c.self() | nodes.Of(node))
}

// mayCommit makes the final check of our own transaction after all nodes have agreed to it. The result says whether
// the transaction is committed, refused or tried again.
func (c *Core) mayCommit(ch *twopc.Change, v twopc.Vote) twopc.Kind {
	n := c.connOf(uint8(ch.Target))
	switch a := c.drbd9.ownRequest; {
	case a != nil && !a.mayBegin().OK():
		return twopc.No // The peer would begin a resync or a verify that we cannot join any more.
	case ch.Link != twopc.Connects && n != nil && n.isJoining():
		return twopc.No // The change concerns a peer that has not been asked.
	case ch.Link == twopc.Disconnects && n != nil && n.indispensable():
		return twopc.No // Our other server has gone since the command was given.
	case c.allowsPrimaries(ch, v):
		return twopc.Yes
	case ch.Link == twopc.Connects && n != nil && c.rivalGivesWay():
		return twopc.Retry // A No would give the connection up for good.
	}
	return twopc.No
}

// rivalGivesWay reports whether the record decides which of two Primaries that meet has to give way. Their meeting is
// then no reason to give up a connection, because the conflict ends with that node's demotion (rule KeepConnecting).
func (c *Core) rivalGivesWay() bool { return c.mayBeUnderRecord() }

// leaveRival ends the connection to a peer that has turned out to be Primary too. The peer may have been promoted while
// the two nodes were connecting. The connection is given up only if neither of them will give way (rule
// KeepConnecting).
func (n *Connection) leaveRival() {
	if n.c.rivalGivesWay() {
		n.connectAnew("the peer is Primary too: connecting anew")
		return
	}
	n.giveUp(state.CauseTwoPrimaries, "Multiple primaries not allowed by config")
}

// certainPrimaries returns the nodes that either end of a new connection knows to be Primary, and not merely asking
// for a promotion. These are the two ends themselves if they are in use, and the Primaries that write to them.
func (n *Connection) certainPrimaries() (all nodes.Set) {
	if n.c.inUse() {
		all = n.c.self()
	}
	n.eachPeerDevice(func(p *PeerDevice) {
		all |= p.dev.cluster.writers | p.peerReport().Writers
		if state.Role(p.exchange().connectState.Role()) == state.Primary {
			all |= n.node()
		}
	})
	return all
}

// indispensable reports whether the peer has the only good copy of data that applications use here.
func (n *Connection) indispensable() bool {
	return n.c.states().MayDisconnect(int(n.idx)) == state.SSNoUpToDateDisk
}

// allowsPrimaries reports whether a transaction to which all nodes have agreed leaves no more Primaries than are
// allowed.
func (c *Core) allowsPrimaries(ch *twopc.Change, v twopc.Vote) bool {
	mask, value := wire.StateWord(ch.Mask), wire.StateWord(ch.Value)
	rises := ch.Link == twopc.Connects || mask&wire.StateRole != 0 && state.Role(value.Role()) == state.Primary
	if !rises || bits.OnesCount64(uint64(v.Primaries)) < 2 {
		return true
	}
	if ch.Link != twopc.Connects && c.anyUnreachable(v.Primaries) {
		return false // Neither Primary would get the other's writes.
	}
	if ch.Link == twopc.Connects {
		return c.optionsAllowTwoPrimaries() && c.recordsName(v.Primaries)
	}
	return c.optionsAllowTwoPrimaries() && c.recordsAdmitUsBeside(v.Primaries&^c.self())
}

// runTransactionOutput sends the messages and applies the results that package twopc has queued.
func (c *Core) runTransactionOutput() {
	t := &c.drbd9.twoPC
	for len(t.Out) > 0 {
		c.mayProceed = true // A request may be waiting to begin the next transaction.
		o := t.Out[0]
		t.Out = t.Out[1:]
		if o.To == twopc.NoNode && o.Kind == twopc.Commit && !o.Change.Resize.Is {
			c.noteCommit(&o.Message)
		}
		switch {
		case o.To != twopc.NoNode:
			c.sendTransactionMessage(o.To, &o.Message)
			c.repeatVote(o.To, o.Message)
		case o.Change.Resize.Is:
			c.resizeEnded(&o)
		case o.Initiator == t.Self:
			c.ownTransactionEnded(&o)
		case o.Kind == twopc.Commit:
			c.applyCommittedChange(&o.Message)
		default:
			c.peerTransactionAborted(&o)
		}
	}
}

// repeatVote sends our yes again after a second, if it went to a kernel that only forwarded the prepare. A
// kernel overlooks an answer that arrives before it has gone through all its connections, and would then wait
// for twopc-timeout.
func (c *Core) repeatVote(to int, m twopc.Message) {
	if n := c.connOf(uint8(to)); m.Kind != twopc.Yes || to == m.Initiator || n == nil || !n.overlooksEarlyVotes() {
		return
	}
	over := func() bool { return c.drbd9.twoPC.Votes().ID != m.ID }
	c.whenOrAt(c.now+1e9, over, func() {
		if !over() {
			c.sendTransactionMessage(to, &m)
		}
	})
}

// sendTransactionMessage sends a message of a transaction to a neighbour, if that node is still connected.
func (c *Core) sendTransactionMessage(to int, m *twopc.Message) {
	n := c.connOf(uint8(to))
	if n == nil || !n.usable() {
		return
	}
	stream, k := m.Packet()
	n.send(stream).Packet = k
	if m.Kind != twopc.Prepare || m.Change.Resize.Is {
		return
	}
	if c.isCluster() {
		n.checkAlive() // All nodes wait for this peer's vote, so we must find out soon if it is dead.
	}
	if n == c.drbd9.connecting {
		n.introduce9()
	}
}

// onTwoPC handles a packet of a transaction.
func (c *Core) onTwoPC(n *Connection, _ *PeerDevice, ev *Event) error {
	m := twopc.MessageOf(ev.Packet, n.has(wire.FF2PCV2))
	if m.Kind == twopc.Prepare && (m.Initiator < 0 || m.Initiator > MaxPeers) {
		return fmt.Errorf("its initiator has node-id %d", m.Initiator)
	}
	if n.net.Witness {
		if passes, err := n.screenWitnessMessage(&m); !passes {
			return err
		}
	}
	if m.Kind == twopc.Prepare && m.Change.Target == int(c.cfg.NodeID) && m.Change.Link == twopc.Connects {
		n.link.joined = false // The peer starts the connect transaction again.
		n.eachPeerDevice(func(p *PeerDevice) { p.exchange().connectState = 0 })
	}
	for _, o := range c.connections() {
		if m.Kind == twopc.Prepare && o != nil && o != n && o.role == state.Primary {
			o.checkAlive() // The initiator may be waiting for this Primary, which may be dead.
		}
	}
	if m.Kind == twopc.Abort && m.Initiator == int(n.peer) {
		n.abortPrepared(m.ID)
	}
	t := c.transactions()
	t.Try = c.tryChange
	t.Receive(c.now, int(n.peer), m)
	c.voteOnOwnDemotion()
	c.runTransactionOutput() // The next packet may depend on the result.
	return nil
}

// ownTransactionEnded handles the commit or abort of our own transaction.
func (c *Core) ownTransactionEnded(o *twopc.Out) {
	a, meets := c.drbd9.ownRequest, c.drbd9.connecting
	c.drbd9.ownRequest, c.drbd9.connecting = nil, nil
	if o.Kind == twopc.Commit {
		c.drbd9.tries = 0
	} else if a != nil {
		a.n.abortPrepared(o.ID)
	}
	switch {
	case meets != nil && !meets.usable(), a != nil && a.n.pendingChange != a:
		// The connection or the request has gone in the meantime.
	case o.Kind == twopc.Commit && meets != nil:
		meets.joined()
	case o.Kind == twopc.Commit:
		if a.p != nil {
			a.p.expectFullSync9(a.w.Want == twopc.WantFullSyncTarget)
		}
		left := a.w.Want == twopc.WantDisconnect && a.n.noteOrderlyDisconnect()
		a.n.answered(state.SSSuccess)
		a.n.leftPrimary(left)
	case o.Why == twopc.Retry:
		c.retryTransactionLater(a, meets)
	case meets != nil:
		meets.refuse9()
	default:
		a.n.answered(state.SSCWFailedByPeer)
	}
}

// retryTransactionLater retries a transaction that collided with another one, after a random delay that grows with each
// try.
func (c *Core) retryTransactionLater(a *agreement, meets *Connection) {
	c.drbd9.tries = min(c.drbd9.tries+1, 5)
	wait := int64(c.random()%(1e8*uint64(max(c.cfg.Options.TwoPCRetry, 1)))) << c.drbd9.tries
	c.whenOrAt(c.now+wait, func() bool { return false }, func() {
		switch {
		case meets != nil:
			meets.beginConnectTransaction()
		case a.n.pendingChange == a:
			a.ask9()
		}
	})
}

// transactionTimer aborts a transaction that has taken too long. It returns the time of the next deadline, or 0.
func (c *Core) transactionTimer() int64 {
	t := &c.drbd9.twoPC
	if at := t.Next(); at != 0 && c.now >= at {
		initiator := c.connOf(uint8(t.Votes().Initiator))
		isOurs := t.Votes().Initiator == t.Self
		if c.transactions().Tick(c.now) {
			if !isOurs && c.isCluster() {
				c.cluster.losses++ // We may have missed a commit. Asking who is Primary also completes a resize.
				c.markRulesDue()
			}
			if initiator != nil && initiator.usable() && !c.isCluster() { // The peer may still make the change without us.
				initiator.fail(state.Timeout, state.CauseReconnect, "the peer did not tell how its change has ended: connecting anew")
			}
			c.out.Trace = append(c.out.Trace, Transition{Kind: StTimedOut, Vol: -1, Conn: -1, Why: "twopc-timeout"})
		}
		c.mayProceed = true
	}
	return t.Next()
}

// This part has the cluster agree on a change of our role. One transaction covers all nodes, so the peers are
// not asked one by one.

// agreeOnRole9 asks all nodes to accept our promotion. It is called once for each peer, but only the first
// call begins a transaction. Every caller gets the result of that transaction.
func (c *Core) agreeOnRole9(n *Connection, p *PeerDevice, w twopc.Request, then func(state.RV)) {
	c.promotionWaiters = append(c.promotionWaiters, then)
	if len(c.promotionWaiters) == 1 {
		c.askCluster(n, p, w)
	}
}

// askCluster runs the transaction for our promotion through the connection n. If that connection is lost
// meanwhile, it asks again through another one.
func (c *Core) askCluster(n *Connection, p *PeerDevice, w twopc.Request) {
	c.askPeer(n, p, w, func(rv state.RV) {
		if rv == state.SSUnknownError {
			for _, q := range p.dev.peerDevices() {
				if q != nil && q != p && q.established() && q.conn.usable() {
					c.askCluster(q.conn, q, w)
					return
				}
			}
		}
		all := c.promotionWaiters
		c.promotionWaiters = nil
		for _, then := range all {
			then(rv)
		}
	})
}

// agreeOnDemotion9 tells all nodes that we are about to become Secondary, and calls then when the transaction
// has ended. Only we can refuse a demotion, and we vote last.
func (c *Core) agreeOnDemotion9(then func()) {
	for _, n := range c.connections() {
		if n != nil && n.usesTransactions() && n.link.joined && n.usable() {
			c.askPeer(n, nil, twopc.Request{Want: twopc.WantSecondary}, func(rv state.RV) {
				if rv == state.SSUnknownError { // The peer was lost, and the transaction with it.
					c.agreeOnDemotion9(then)
					return
				}
				then()
			})
			return
		}
	}
	then()
}

// voteOnOwnDemotion casts our own vote on our demotion once all other nodes have voted. The vote is no if requests
// have arrived in the meantime.
func (c *Core) voteOnOwnDemotion() {
	if a := c.drbd9.ownRequest; a == nil || a.w.Want != twopc.WantSecondary || !c.drbd9.twoPC.LeftToUs() {
		return
	}
	vote := twopc.Yes
	if c.busy() {
		vote = twopc.No
	}
	c.transactions().Decide(vote)
}
