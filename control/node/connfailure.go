package node

import (
	"strings"
	"time"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/internal/health"
	"github.com/urbd/urbd/internal/health/logbook"
	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/state"
)

// briefConnection is the longest time that a connection lasts if the peer ends it because it has found a
// split brain.
const briefConnection = 5 * time.Second

// connFailure is what the daemon remembers of a connection that is down, in order to tell the administrator. All but
// replicatedUntil and breaks is forgotten when the connection is up again.
type connFailure struct {
	cause             state.Cause // Why the connection is not up.
	why               string      // The cause as a text for people.
	disconnectedSince uint64      // When the connection ended, in seconds since 1970; 0 if this daemon did not see it end.
	splitSince        uint64      // When a split brain was first found. This is kept if why changes later.

	// replicatedUntil is when the nodes last replicated to each other, in seconds since 1970. They have to
	// connect in order to find a split brain, and such a connection does not count.
	replicatedUntil uint64
	connectedAt     time.Time

	breaks breaks

	stalled map[int]bool // By volume number: the daemon has logged that the volume's resync stands still.
}

// breaks counts how often a connection has ended with a time-out or an error, with no long gap in between. A peer
// that leaves or whose daemon ends closes the connection, and that does not count.
type breaks struct {
	count uint32
	last  time.Time
	why   string
}

func isBreak(to state.Conn, cause state.Cause) bool {
	return (to == state.Timeout || to == state.NetworkFailure || to == state.ProtocolError) && cause.IsFault()
}

func (b breaks) lately(now time.Time) breaks {
	if now.Sub(b.last) >= logbook.ErrorWindow {
		return breaks{}
	}
	return b
}

// noteConnection stores why a connection went down. The reason is kept until the connection is up again.
func (r *resource) noteConnection(t replication.Transition) {
	peer, ok := r.nodeOf(t.Conn)
	if !ok {
		return
	}
	r.serviceNotes.follow(uint32(peer), state.Conn(t.From), state.Conn(t.To), time.Now())
	r.mu.Lock()
	failure := &r.connFailures[peer%maxNodes]
	failure.note(state.Conn(t.From), state.Conn(t.To), t.Cause, t.Why, time.Now())
	breaks := failure.breaks.count
	r.mu.Unlock()
	if t.Cause == state.CauseDamagedPacket && state.Conn(t.From) == state.Connected {
		r.logDamagedPacket(uint32(peer), breaks)
	}
}

// logDamagedPacket tells health of a packet that has broken the connection. It is a note until breaks have become frequent.
func (r *resource) logDamagedPacket(peer, breaks uint32) {
	const often = 3
	mark, who := logbook.Note, r.peerFields(peer)
	if breaks >= often {
		mark = logbook.Finding
	}
	r.log.Warn().EmbedObject(mark.Then(health.AdviceOnDamagedPackets)).EmbedObject(who).
		Msgf("packets from %s arrive damaged. None was written, and each has broken the connection", r.peerName(peer))
}

// note records one change of the connection's state.
func (failure *connFailure) note(from, to state.Conn, cause state.Cause, why string, at time.Time) {
	now, split := uint64(at.Unix()), cause == state.CauseSplitBrain
	twoPrimaries := cause == state.CauseTwoPrimaries
	if from == state.Connected {
		failure.disconnectedSince = now
		if isBreak(to, cause) {
			failure.breaks = breaks{failure.breaks.lately(at).count + 1, at, why}
		}
		peerMayHaveRefused := failure.replicatedUntil != 0 && to.Lost() && at.Sub(failure.connectedAt) < briefConnection
		if !split && !twoPrimaries && !peerMayHaveRefused {
			failure.replicatedUntil = now
		}
	}
	switch {
	case to == state.Connected:
		*failure = connFailure{replicatedUntil: failure.replicatedUntil, connectedAt: at, breaks: failure.breaks}
	case from == state.Disconnecting: // The transition before this one had the reason.
	case why != "" && (to.Lost() || to == state.Disconnecting || to == state.StandAlone):
		failure.cause, failure.why = cause, why
		if failure.splitSince == 0 && split {
			failure.splitSince = now
		}
	}
	if failure.splitSince != 0 || twoPrimaries {
		failure.disconnectedSince = failure.replicatedUntil
	}
}

// noteWhyNotConnected stores why an attempt to connect to a peer has failed.
func (r *resource) noteWhyNotConnected(peer uint8, cause state.Cause, why string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	failure := &r.connFailures[peer%maxNodes]
	failure.cause, failure.why = cause, why
}

// addConnFailure adds to a snapshot why the connection is not up, and what to do. r.mu is held.
func (r *resource) addConnFailure(c *control.Connection) {
	failure := &r.connFailures[c.PeerNodeID%maxNodes]
	c.Facts = genl.ConnectionFacts{Cause: failure.cause, Reason: fitNetlink(failure.why), DisconnectedSince: failure.disconnectedSince, SplitBrainSince: failure.splitSince}
	broken := failure.breaks.lately(time.Now())
	c.Facts.Breaks, c.Facts.LastBreak = broken.count, fitNetlink(broken.why)
	c.Stats.Why = c.Facts.Reason
	if next := health.NextStepFor(r.name(), c); next != "" {
		c.Stats.Why = fitNetlink(strings.TrimRight(failure.why, "!. ") + ". " + next)
	}
}

// logStalls logs once when a resync or a verify has come to a standstill. r.mu is held.
func (r *resource) logStalls(c *replication.ConnStatus) {
	failure := &r.connFailures[c.Peer%maxNodes]
	for i := range c.Devices {
		p := &c.Devices[i]
		switch still := time.Duration(p.StandsStill); {
		case still < health.ResyncStallAfter:
			delete(failure.stalled, p.Vol)
		case !failure.stalled[p.Vol]:
			if failure.stalled == nil {
				failure.stalled = map[int]bool{}
			}
			failure.stalled[p.Vol] = true
			r.log.Warn().EmbedObject(logbook.Shown).Int("volume", p.Vol).EmbedObject(r.peerFields(uint32(c.Peer))).
				Stringer("state", p.Repl).Stringer("for", still.Round(time.Second)).
				Msg("the resync or verify makes no progress: 'urbdadm health' says what it waits for")
		}
	}
}
