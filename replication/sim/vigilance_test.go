package sim

import (
	"testing"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/state"
)

// These tests are of how soon a dead peer is noticed, and of the peers that must not be taken for dead.

// vanish takes a node's power. Its peers get no reset, and have to find out by its silence.
func (s *stage) vanish(n int) {
	s.isolate(s.Nodes[n])
	s.Nodes[n].Kill(true)
}

// takes returns the simulated time that something takes.
func (s *stage) takes(do func()) int64 {
	began := s.now
	do()
	return s.now - began
}

// stallOfAWrite returns how long a write waits after the second of three nodes has lost its power.
func (s *stage) stallOfAWrite() int64 {
	s.primary(nA)
	s.write(nA, 0, 1)
	s.vanish(nB)
	return s.timeOf(nA, replication.OpWrite)
}

var layoutsOfThree = []setup{clients(), clients(nC)}

func TestDeadSecondaryStallsAWriteForTwoSeconds(t *testing.T) {
	for _, layout := range layoutsOfThree {
		play(t, 3, func(s *stage) {
			took := s.stallOfAWrite()
			s.expect(took < 2*Second, "the write took %d ms", took/1e6)
		}, majority, layout)
	}
}

// The second node is promoted as soon as it sees no Primary, as a cluster manager would do it.
func TestDeadPrimaryIsReplacedInThreeSeconds(t *testing.T) {
	for _, layout := range layoutsOfThree {
		for _, op := range []replication.Op{replication.OpWrite, replication.OpRead} {
			play(t, 3, func(s *stage) {
				s.primary(nA)
				s.write(nA, 0, 1)
				s.Run(60 * Second)
				s.ends(s.submit(nA, op, 0), 0)
				s.vanish(nA)
				took := s.takes(func() {
					s.Wait(30*Second, "the loss of the Primary", func() bool { return s.conn(nB, nA).State != state.Connected })
					for !s.Try(s.Nodes[nB], promotion).OK() {
						s.Run(Second / 20)
					}
					s.ends(s.submit(nB, replication.OpWrite, 1), 0)
				})
				s.expect(took < 3*Second, "the fail-over after a %v took %d ms", op, took/1e6)
			}, majority, layout)
		}
	}
}

func TestChosenTimeoutsHold(t *testing.T) {
	play(t, 3, func(s *stage) {
		took := s.stallOfAWrite()
		s.expect(took > 8*Second, "the write took %d ms, although ping-int is 9", took/1e6)
	}, majority, chosenTimeouts)
}

// A peer that stands still is waited for if it answers within a second, or if there is no quorum without it.
func TestPausedPeerStays(t *testing.T) {
	for nodes, pause := range map[int]int64{3: Second, 2: 5 * Second} {
		for _, paused := range []int{nA, nB} {
			play(t, nodes, func(s *stage) {
				s.primary(nA)
				s.write(nA, 0, 1)
				op := s.submit(nA, replication.OpWrite, 1)
				s.Nodes[paused].Pause(pause)
				s.ends(op, 0)
				s.Run(2 * pause)
				s.never("NetworkFailure")
			}, majority)
		}
	}
}

// Once its applications have stopped, a cluster pings as seldom as DRBD does.
func TestIdleClusterIsNotWatched(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.primary(nA)
		s.write(nA, 0, 1)
		s.Run(30 * Second)
		clear(s.Cover)
		s.Run(100 * Second)
		s.expect(s.Cover["sent P_PING"] <= 3*11, "three connections had %d pings in 100 s", s.Cover["sent P_PING"])
	}, majority)
}

// A Primary that reads pings its peers whenever it waits for a lease. Those pings must not put off the
// timeout of the first one. No request waits for a client, so nothing else finds out that it is dead.
func TestRepeatedPingsDoNotKeepADeadClient(t *testing.T) {
	patient := func(s *stage) { s.Conf.Net.PingInt, s.Conf.Net.PingTimeo = 1, 30 }
	play(t, 4, func(s *stage) {
		s.primary(nA)
		s.write(nA, 0, 1)
		s.vanish(nD)
		for range 10 {
			s.Run(Second)
			s.ends(s.submit(nA, replication.OpRead, 0), 0)
		}
		s.expect(s.conn(nA, nD).State != state.Connected, "the client has been dead for ten seconds, and is still connected")
	}, majority, clients(nD), patient)
}
