package replication

import (
	"errors"

	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/transport/wire"
)

// This file keeps idle connections alive, as DRBD's ack receiver does when nothing arrives.
//
// One ping and its answer show both ends that the other is there, so only one end needs to ping. That end
// leads: as soon as it has the answer to one ping it hands the next to the shell, which sends it at the right
// time by itself. The other end follows: it waits a little longer than ping-int for the leader's ping. So
// each end wakes once per ping interval, when a packet arrives. An end that gets a ping follows. An end that
// gets an answer, and nothing else since its ping, leads.

func (c *Core) onPing(n *Connection, _ *PeerDevice, _ *Event) error {
	n.follows = true
	n.send(wire.Control).Packet.Code = wire.PPingAck
	return nil
}

// onPingAck handles the answer to a ping, and calls those who waited for the round trip.
func (c *Core) onPingAck(n *Connection, _ *PeerDevice, _ *Event) error {
	if n.pingAcks == n.pings {
		return errors.New("nothing was asked")
	}
	n.pingAcks++
	if n.pingOwed {
		n.sendPing()
	}
	c.mayProceed = c.mayProceed || c.readersAwaitingPing > 0
	for len(n.pingWait) > 0 && n.pingWait[0].ping <= n.pingAcks {
		w := n.pingWait[0]
		n.pingWait = n.pingWait[1:]
		w.then()
	}
	if n.usable() && !n.mergesPings() && n.pingAcks == n.pings && n.heard == 1 && c.now >= n.pingDue-n.pingTimeout() {
		n.follows = false
		n.sendPingAt(n.lastRecv + n.pingInterval())
	}
	return nil
}

// ping asks the peer for a sign of life now, unless an unanswered ping has already gone out.
func (n *Connection) ping() {
	if n.usable() && (n.pingSent == 0 || n.pingSent > n.c.now) {
		n.sendPing()
	}
}

func (n *Connection) pingInterval() int64 { return int64(n.net.PingInt) * 1e9 }

func (n *Connection) pingTimeout() int64 { return int64(n.net.PingTimeo) * 1e8 }

// pingDeadline returns when a silent peer is dropped that was sent a ping at the given time.
func (n *Connection) pingDeadline(sent int64) int64 {
	last := max(n.lastRecv, n.lastData)
	end := max(sent, last) + n.pingTimeout()
	if end < last+silenceOfDeadPeer && n.isVigilant() {
		return last + silenceOfDeadPeer
	}
	return end
}

// pingTimers sends a ping when one is due, and breaks the connection if its answer is late. Packets on the
// data stream also count as a sign of life. It returns the next deadline, or 0.
func (n *Connection) pingTimers() int64 {
	c := n.c
	if !n.usable() {
		return 0
	}
	last := max(n.lastRecv, n.lastData)
	if (n.pingSent == 0 || n.pingSent > c.now) && n.isVigilant() {
		c.wake(n.suspicionTimer(last))
	}
	if n.pingSent != 0 {
		if end := n.pingDeadline(n.pingSent); c.now < end {
			return end
		}
		n.fail(state.NetworkFailure, "PingAck did not arrive in time.")
		return 0
	}
	due := last + n.pingInterval() + n.leeway()
	if c.now < due {
		return due
	}
	n.ping()
	return c.now + n.pingTimeout()
}

// leeway returns how much later than ping-int this end pings if the other end has not. The two ends never
// have the same leeway, because only one has RESOLVE_CONFLICTS. Otherwise they would keep pinging at the same
// moment, and each would wake for both pings.
func (n *Connection) leeway() int64 {
	quarter := max(n.pingTimeout()/4, 1)
	switch {
	case !n.resolve:
		return 2 * quarter
	case n.follows:
		return quarter
	}
	return 0
}

// ackTimer drops a peer that has let requests wait for timeout times ko-count. It returns the next deadline,
// or 0. Mirrors request_timer_fn.
func (n *Connection) ackTimer() int64 {
	if !n.usable() || n.ackWaiters == 0 {
		return 0
	}
	end := n.ackEnd()
	if end == 0 || n.c.now < end {
		return end
	}
	n.fail(state.Timeout, "Remote failed to finish a request in time")
	return 0
}

// This part finds a dead peer in a second and a half, where DRBD's default time-outs take ten seconds.
// It only decides when a ping is sent, and how long its answer may take.
//
// A peer is dropped only for its silence. A peer whose disk is slow still answers pings, and stays connected.

// These times are in nanoseconds.
const (
	// A peer that a request waits for is pinged after this much silence.
	silenceOfAwaitedPeer = 250e6

	// A Primary that is in use is pinged after this much silence.
	silenceOfActivePrimary = 500e6

	// A Primary counts as in use for so long after it has sent data or asked for a lease.
	primaryStaysActive = 10e9

	// No peer is dropped before it has been silent for so long. That leaves it a second or more to answer.
	silenceOfDeadPeer = 1500e6
)

// vigilance is what a connection remembers in order to watch its peer. It is reset for each session.
type vigilance struct {
	leaseAskedAt int64 // When the peer last asked for a lease, which it does while applications read.
	spared       int64 // The start of the last silence in which the peer was indispensable, and so got no early ping.
	peerLeaves   bool  // The peer has announced an upgrade or a restart.
}

// isVigilant reports whether a silent peer is pinged and dropped sooner than DRBD would do it. That is not done
// without the option quorum or with a fencing policy, because losing a connection is costly there. Nor is it done
// if an administrator has chosen the time-outs.
func (n *Connection) isVigilant() bool {
	net := &n.net
	return n.c.countsVotes() && n.answersPingsPromptly() && net.hasDefaultTimeouts() && net.Fencing == FPDontCare && !n.vigilance.peerLeaves
}

func (k *NetConf) hasDefaultTimeouts() bool {
	return k.PingInt == defaultPingInt && k.PingTimeo == defaultPingTimeo && k.Timeout == defaultTimeout && k.KoCount == defaultKoCount
}

// suspicionTimer pings a peer that has been silent since the given time although it is needed. It returns
// when it wants to look again, or 0.
func (n *Connection) suspicionTimer(silentSince int64) int64 {
	var due int64
	switch {
	case n.ackWaiters > 0:
		due = max(silentSince, n.ackSince) + silenceOfAwaitedPeer
	case n.role == state.Primary && n.c.now < max(n.lastData, n.vigilance.leaseAskedAt)+primaryStaysActive:
		due = silentSince + silenceOfActivePrimary
	default:
		return 0
	}
	switch {
	case n.c.now < due:
		return due
	case n.vigilance.spared == silentSince:
	case n.isDispensable():
		n.ping()
	default:
		n.vigilance.spared = silentSince
	}
	return 0
}

// isDispensable reports whether all volumes would keep their quorum without the peer. If they would not,
// nothing is gained by dropping it early.
func (n *Connection) isDispensable() bool {
	for _, d := range n.c.vols {
		if !d.quorateAmong(^n.node()) || d.recorded() && !d.ledger.rules.HasMajority(d.memberSet()&^n.node()) {
			return false
		}
	}
	return true
}
