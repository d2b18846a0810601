package replication

import (
	"github.com/urbd/urbd/replication/internal/nodes"
	"github.com/urbd/urbd/replication/internal/session"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/transport/wire"
)

// This file sends the pings of a connection, and drops a peer that does not answer in time, as DRBD's ack receiver
// does. Package session decides when. With quorum and default timeouts, a silent peer that is needed is pinged and
// dropped sooner than in DRBD, which is called early failure detection. Other code also uses the round trip of a ping
// to make sure that the peer's earlier packets on the control stream have arrived.

func (c *Core) onPing(n *Connection, _ *PeerDevice, _ *Event) error {
	n.session.Pinged()
	n.send(wire.Control).Packet.Code = wire.PPingAck
	if c.cfg.OnlyVotes {
		c.pingSilentPrimaries(n)
	}
	return nil
}

// pingSilentPrimaries runs on a witness, a node that only votes, when one of the servers has pinged it. It pings the
// other Primaries that have been silent. A witness does not monitor a Primary by itself, because it needs to drop the
// Primary only when a server has done so. That server pings all its peers one ping-timeout before it drops one
// (reviewDeadline). So the Primary's answer is overdue here too by the time the server begins its next transaction.
func (c *Core) pingSilentPrimaries(caller *Connection) {
	for _, n := range c.connections() {
		if n != nil && n != caller && n.role == state.Primary && n.usable() && n.detectsFailureEarly() && n.session.IsSuspect(c.now) {
			n.ping()
		}
	}
}

// onPingAck handles the answer to a ping, and calls those who waited for the round trip.
func (c *Core) onPingAck(n *Connection, _ *PeerDevice, _ *Event) error {
	s := n.session
	pingAgain, err := s.PingAnswered()
	if err != nil {
		return err
	}
	if pingAgain {
		n.sendPing()
	}
	c.mayProceed = c.mayProceed || c.readersAwaitingPing > 0
	for then := s.NextWaiter(); then != nil; then = s.NextWaiter() {
		then()
	}
	if n.mergesPings() {
		return nil
	}
	if at := s.Lead(c.now, n.pace()); at != 0 {
		n.sendPingAt(at)
	}
	return nil
}

// ping asks the peer for a sign of life now, unless an unanswered ping has already gone out.
func (n *Connection) ping() {
	if n.usable() && !n.session.IsPinging(n.c.now) {
		n.sendPing()
	}
}

// checkAlive is like ping, with a shorter deadline. It is for a peer that a transaction or a promotion waits for.
func (n *Connection) checkAlive() {
	n.session.ShortenDeadline()
	n.ping()
}

// sendPing begins a round trip now, or as soon as a peer that merges pings has answered the last one.
func (n *Connection) sendPing() {
	if n.session.Ping(n.c.now, n.mergesPings()) {
		n.sendPingAt(n.c.now)
	}
}

// sendPingAt hands the shell a ping for the given time of Event.Now. The ping goes earlier if another packet is sent on
// the control stream before then.
func (n *Connection) sendPingAt(at int64) {
	o := n.send(wire.Control)
	o.Packet.Code = wire.PPing
	if at > n.c.now {
		o.At = at
	}
}

// afterPing calls f after a round trip on the control stream that begins now. If the connection is lost
// first, f is never called.
func (n *Connection) afterPing(f func()) {
	n.sendPing()
	n.session.Await(f)
}

// roundTrip pings the peer. The result reports whether the answer has come, or the session has ended.
func (n *Connection) roundTrip() (isOver func() bool) {
	s, isAnswered := n.session, false
	n.afterPing(func() { isAnswered, n.c.mayProceed = true, true })
	return func() bool { return isAnswered || s.HasEnded() }
}

// afterRoundTrips calls then when each usable connection has had a round trip, or has ended.
func (c *Core) afterRoundTrips(then func()) {
	var trips []func() bool
	for _, n := range c.connections() {
		if n != nil && n.usable() {
			trips = append(trips, n.roundTrip())
		}
	}
	c.when(allOf(trips), then)
}

func (n *Connection) pingInterval() int64 { return int64(n.net.PingInt) * 1e9 }

func (n *Connection) pingTimeout() int64 { return int64(n.net.PingTimeo) * 1e8 }

func (n *Connection) pace() session.PingOptions {
	return session.PingOptions{Interval: n.pingInterval(), Timeout: n.pingTimeout(), Resolves: n.resolve}
}

// pingDeadline returns when a silent peer is dropped that is sent a ping now.
func (n *Connection) pingDeadline() int64 {
	return n.session.Deadline(n.c.now, n.pace(), n.detectsFailureEarly())
}

// pingTimers sends a ping when one is due, and breaks the connection if its answer is late. It returns the next deadline,
// or 0.
func (n *Connection) pingTimers() int64 {
	c, s := n.c, n.session
	if !n.usable() {
		return n.backoffTimer()
	}
	pace, detectsFailureEarly := n.pace(), n.detectsFailureEarly()
	if detectsFailureEarly && !s.IsPinging(c.now) {
		c.wake(n.suspicionTimer())
	}
	if end := s.AnswerDue(pace, detectsFailureEarly); end != 0 {
		if detectsFailureEarly {
			end = n.reviewDeadline(end, pace)
		}
		if c.now < end {
			return end
		}
		n.fail(state.NetworkFailure, state.CauseTimeout, "PingAck did not arrive in time.")
		return 0
	}
	if due := s.PingDue(pace); c.now < due {
		return due
	}
	n.ping()
	return c.now + pace.Timeout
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
	n.fail(state.Timeout, state.CauseTimeout, "Remote failed to finish a request in time")
	return 0
}

// detectsFailureEarly reports whether a silent peer is pinged and dropped sooner than DRBD would do it. That is not
// done without quorum or with a fencing policy, because losing a connection is costly there. Nor is it done if an
// administrator has chosen the timeouts.
func (n *Connection) detectsFailureEarly() bool {
	net := &n.net
	return n.c.countsVotes() && n.answersPingsPromptly() && net.hasDefaultTimeouts() && net.Fencing == FPDontCare && !n.session.ExpectsAbsence()
}

func (k *NetConf) hasDefaultTimeouts() bool {
	return k.PingInt == defaultPingInt && k.PingTimeo == defaultPingTimeo && k.Timeout == defaultTimeout && k.KoCount == defaultKoCount
}

// suspicionTimer pings a peer that is silent although it is needed. It returns the next deadline, or 0.
func (n *Connection) suspicionTimer() int64 {
	due := n.session.SuspicionDue(n.c.now, n.ackWaiters > 0, n.role == state.Primary && !n.c.cfg.OnlyVotes)
	if due == 0 || n.c.now < due {
		return due
	}
	n.ping()
	return 0
}

// reviewDeadline returns when a silent peer is checked again under early failure detection. A result that is not in the
// future means that the peer is to be dropped. That happens at the early deadline end only if the responsive peers make
// a quorum. An outage may have hit those too, so they are pinged shortly before.
func (n *Connection) reviewDeadline(end int64, pace session.PingOptions) int64 {
	c, s, probeAt := n.c, n.session, end-pace.Timeout
	if c.now < probeAt {
		return probeAt
	}
	silent := n.node()
	for _, o := range c.connections() {
		if o != nil && o != n && o.usable() && !o.session.HasHeardSince(probeAt) {
			silent |= o.node()
			o.ping()
			c.wake(o.pingDeadline() - pace.Timeout)
		}
	}
	switch {
	case c.now < end:
		return end
	case !c.keepsQuorumWithout(silent): // Nothing is gained by dropping the peer sooner than DRBD would.
		s.Spare()
		return max(end, s.PingDue(pace)+pace.Timeout)
	case s.IsSpared(): // The others are back, and this peer may follow in a moment.
		s.RestartTimeout(c.now)
		return s.AnswerDue(pace, true) - pace.Timeout
	}
	return end
}

// keepsQuorumWithout reports whether all volumes would keep their quorum without some peers.
func (c *Core) keepsQuorumWithout(lost nodes.Set) bool {
	return every(c.vols, func(d *Device) bool {
		return d.quorateAmong(^lost) && (!d.recorded() || d.record.rules.HasMajority(d.memberSet()&^lost))
	})
}
