package session

import "errors"

// This file keeps an idle connection alive, and lets callers wait for a round trip.
//
// One ping and its answer show both ends that the other is there, so only one end needs to ping. That end leads: as
// soon as it has the answer to one ping, it hands the next to the engine, which sends it at the right time by itself.
// The other end follows: it waits a little longer than ping-int for the leader's ping. So each end wakes once per ping
// interval, when a packet arrives. An end that gets a ping follows. An end that gets an answer, and nothing else since
// its ping, leads.

type pings struct {
	lastControl, lastData int64 // When the last packet came on each stream.

	sent, answered uint64
	isOwed         bool // Another ping is to be sent when the last one is answered.
	waiters        []waiter

	// oldestAt is when the oldest unanswered ping went or goes out. It is 0 if there is none, or if another packet has
	// come on the control stream since.
	oldestAt int64
	newestAt int64 // When the newest ping goes out.
	heard    int   // How many packets have come on the control stream since the engine got that ping.
	follows  bool  // The peer has sent the last ping.
}

type waiter struct {
	ping uint64
	then func()
}

// PingOptions has the options for pings, which an administrator may change during a session.
type PingOptions struct {
	Interval, Timeout int64 // ping-int and ping-timeout.

	Resolves bool // This end has RESOLVE_CONFLICTS. Only one end has, so the two never ping at the same moment.
}

// HeardOnControl notes a packet on the control stream.
func (s *Session) HeardOnControl(now int64) {
	s.mustBeOpen()
	s.pings.lastControl, s.pings.oldestAt = now, 0
	s.pings.heard++
}

// HeardOnData notes a packet on the data stream.
func (s *Session) HeardOnData(now int64) {
	s.mustBeOpen()
	s.pings.lastData = now
}

// LastData returns when the last packet came on the data stream, or when the session began.
func (s *Session) LastData() int64 { return s.pings.lastData }

func (s *Session) silentSince() int64 { return max(s.pings.lastControl, s.pings.lastData) }

// HasHeardSince reports whether a packet has come at that time or later.
func (s *Session) HasHeardSince(t int64) bool { return s.silentSince() >= t }

// Pinged notes a ping of the peer, which leads from now on.
func (s *Session) Pinged() { s.pings.follows = true }

// Ping begins a round trip, and reports whether the caller has to send a P_PING. merges says that the peer may answer
// several pings with one ack. Such a peer gets one ping at a time, and PingAnswered asks for the next.
func (s *Session) Ping(now int64, merges bool) (send bool) {
	p := &s.pings
	p.isOwed = merges && p.answered < p.sent
	if !p.isOwed {
		p.sendAt(now)
	} else if p.oldestAt == 0 {
		p.oldestAt = now
	}
	return !p.isOwed
}

func (p *pings) sendAt(at int64) {
	p.sent++
	if p.oldestAt == 0 || at < p.oldestAt {
		p.oldestAt = at
	}
	p.newestAt, p.heard = at, 0
}

// Await registers the callback then, which NextWaiter returns when the round trip of the last Ping is over. If the
// session ends first, the callback is dropped.
func (s *Session) Await(then func()) {
	p := &s.pings
	ping := p.sent
	if p.isOwed {
		ping++
	}
	if ping <= p.answered {
		panic("session: a caller waits for a ping that has been answered")
	}
	if s.isOpen {
		p.waiters = append(p.waiters, waiter{ping, then})
	}
}

// Waiters returns how many callers wait for a round trip.
func (s *Session) Waiters() int { return len(s.pings.waiters) }

// Unanswered returns how many pings have been sent and not answered.
func (s *Session) Unanswered() int { return int(s.pings.sent - s.pings.answered) }

// PingAnswered takes a P_PING_ACK. If pingAgain is true, the caller has to call Ping. It then runs the waiters, and calls
// Lead.
func (s *Session) PingAnswered() (pingAgain bool, err error) {
	s.mustBeOpen()
	p := &s.pings
	if p.answered == p.sent {
		return false, errors.New("nothing was asked")
	}
	p.answered++
	return p.isOwed, nil
}

// NextWaiter takes out and returns the oldest waiter whose round trip is over, or nil.
func (s *Session) NextWaiter() (then func()) {
	p := &s.pings
	if len(p.waiters) == 0 || p.waiters[0].ping > p.answered {
		return nil
	}
	then, p.waiters = p.waiters[0].then, p.waiters[1:]
	return then
}

// Lead makes this end the leader if the answer to its last ping is all that it has heard since. It returns the time for
// which the caller has to hand the next P_PING to the engine, or 0.
func (s *Session) Lead(now int64, options PingOptions) (pingAt int64) {
	p := &s.pings
	if !s.isOpen || p.answered != p.sent || p.heard != 1 || now < p.newestAt-options.Timeout {
		return 0
	}
	p.follows = false
	p.sendAt(p.lastControl + options.Interval)
	return p.newestAt
}

// IsPinging reports whether a ping has gone out by now, and the peer has said nothing on the control stream since.
func (s *Session) IsPinging(now int64) bool { return s.pings.oldestAt != 0 && s.pings.oldestAt <= now }

// AnswerDue returns when the peer is to be dropped for an unanswered ping, or 0 if there is none.
func (s *Session) AnswerDue(options PingOptions, isVigilant bool) int64 {
	if s.pings.oldestAt == 0 || !s.isOpen {
		return 0
	}
	return s.Deadline(s.pings.oldestAt, options, isVigilant)
}

// Deadline returns when a silent peer is dropped that was sent a ping at the given time. A packet on the data stream
// also counts as a sign of life. isVigilant selects the fast failure detection of watch.go: the node pings early, and
// waits long enough for TCP to retransmit the ping or the peer's next packet.
func (s *Session) Deadline(sent int64, options PingOptions, isVigilant bool) int64 {
	last := s.silentSince()
	switch {
	case !isVigilant:
		return max(sent, last) + options.Timeout
	case s.watch.shortenedSince == last:
		return max(sent+options.Timeout, last+SilenceOfDeadPeer)
	}
	return max(sent-silenceOfAwaitedPeer, last) + SilenceOfDeadPeer
}

// PingDue returns when this end pings an idle peer. It is a little later than ping-int unless this end leads, so that a
// ping of the other end comes first.
func (s *Session) PingDue(options PingOptions) int64 {
	due, quarter := s.silentSince()+options.Interval, max(options.Timeout/4, 1)
	switch {
	case !options.Resolves:
		return due + 2*quarter
	case s.pings.follows:
		return due + quarter
	}
	return due
}
