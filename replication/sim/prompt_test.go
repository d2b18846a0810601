package sim

import (
	"slices"
	"testing"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/transport/wire"
)

// This file checks that routine work on a whole cluster never waits for a timeout. The runs demand only that a
// cluster becomes whole in the end, so they do not notice such a wait.
//
// The test has no power cuts, and no requests are under way on the node that it works on. With two Primaries it demotes one
// if a resync waits for that (docs/internals/cluster.md). "-cluster.seeds 500" runs more than the usual two seeds.

// promptly is longer than a lease and some retries of a transaction, and shorter than the core's timeouts.
const promptly = 8 * Second

// jitters holds up nodes, streams and votes for moments, as a busy machine does, until stop is called.
func (s *stage) jitters() (stop func()) {
	longest, isStopped := []int64{1e6, 5e6, 40e6}[s.rng.Intn(3)], false
	var next func()
	next = func() {
		if isStopped {
			return
		}
		n, other, lasts := s.Nodes[s.rng.Intn(len(s.Nodes))], s.Nodes[s.rng.Intn(len(s.Nodes))], s.rng.Between(0, longest)
		switch s.rng.Intn(4) {
		case 0:
			n.Pause(lasts)
		case 1:
			n.vols[0].vote.stuck = s.now + lasts
		case 2:
			s.stall(n, other, wire.Control, lasts)
		case 3:
			s.stall(n, other, wire.Data, lasts)
		}
		s.after(s.rng.Between(0, longest/3), next)
	}
	next()
	return func() { isStopped = true }
}

// replacesDaemon upgrades or crashes a node's daemon. The next one goes on in the order and with the pauses of the real
// daemon.
func (s *stage) replacesDaemon(node int, isPlanned bool) {
	n := s.Nodes[node]
	if isPlanned {
		s.do(node, command{Kind: replication.CmdHandOver})
	}
	wasPrimary := n.Core.Primary()
	if wasPrimary {
		n.KillEngine()
	} else {
		n.Kill(false)
	}
	s.Run(s.rng.Between(0, []int64{3e6, 100e6, 1500e6}[s.rng.Intn(3)]))
	s.start(node)
	if !wasPrimary {
		return
	}
	n.Reissue()
	begin := s.now
	s.await("the peers", func() bool { return s.Joined(n) || s.now > begin+Second })
	s.Run(s.rng.Between(0, 20e6))
	for pause := Second / 10; !s.Try(n, promotion).OK(); pause *= 2 {
		s.expect(s.now < begin+promptly, "node %d is not Primary again", node)
		s.Run(pause)
	}
}

// primaries returns the nodes that are Primary.
func (s *stage) primaries() (all []int) {
	for i, n := range s.Nodes {
		if n.Core.Primary() {
			all = append(all, i)
		}
	}
	return all
}

// usesPrimaries gives each Primary other than the node spared a read and a write.
func (s *stage) usesPrimaries(spared int) (ops []*operation) {
	for _, n := range s.primaries() {
		if n != spared {
			ops = append(ops, s.submit(n, replication.OpRead, 0), s.submit(n, replication.OpWrite, 1+n))
		}
	}
	return ops
}

// leavesAndReturns has a Secondary leave the cluster in order, by disconnect or by down, and come back.
func (s *stage) leavesAndReturns(node int) {
	for _, peer := range s.peersOf(s.Nodes[node]) {
		s.do(node, command{Kind: replication.CmdDisconnect, Peer: peer.ID})
	}
	if s.rng.Chance(0.5) {
		s.do(node, detaching)
		s.kill(node)
	}
	s.Run(s.rng.Between(0, 20e6))
	s.restartAll()
	s.connectAll(nil)
}

// worksOn does some routine work on a node while the Primaries on other nodes have requests.
func (s *stage) worksOn(node, mostPrimaries int) {
	ops := s.usesPrimaries(node)
	switch isPrimary := s.Nodes[node].Core.Primary(); {
	case isPrimary && s.rng.Chance(0.3):
		s.secondary(node)
	case !isPrimary && len(s.primaries()) < mostPrimaries:
		s.primary(node)
	case !isPrimary && s.rng.Chance(0.4):
		s.leavesAndReturns(node)
	case !isPrimary && !s.client(s.Nodes[node]) && s.rng.Chance(0.4):
		s.do(node, detaching)
		s.Run(s.rng.Between(0, 20e6))
		s.attachAll()
	default:
		s.replacesDaemon(node, s.rng.Chance(0.7))
	}
	s.allSucceed(ops)
}

func (s *stage) allSucceed(ops []*operation) {
	for _, op := range ops {
		s.ends(op, 0)
	}
}

// becomesWholeBy keeps the Primaries in use until the cluster is whole, and fails if that is not so by the deadline.
func (s *stage) becomesWholeBy(deadline int64) {
	for ; ; s.Run(s.rng.Between(0, Second/5)) {
		s.allSucceed(s.usesPrimaries(-1))
		s.expect(s.now < deadline, "the cluster is not whole and in use in time")
		if s.InSync() {
			return
		}
		if s.now > deadline-promptly/2 && s.awaitsDemotion() {
			s.secondary(s.primaries()[s.rng.Intn(2)])
		}
	}
}

// awaitsDemotion reports whether two Primaries have met one of the limits that docs/internals/cluster.md states. Either
// bits are left between good disks, or the disk of one Primary lacks data while the other Primary is a client.
func (s *stage) awaitsDemotion() bool {
	primaries := s.primaries()
	hasClient := slices.ContainsFunc(primaries, func(n int) bool { return s.client(s.Nodes[n]) })
	isRecovering := func(n *Node) bool {
		mayLackData := s.client(n) || hasClient && n.Core.Primary()
		return !s.Joined(n) || !mayLackData && n.vols[0].Disk() != state.UpToDate
	}
	return len(primaries) == 2 && !slices.ContainsFunc(s.Nodes, isRecovering)
}

func TestRoutineWorkIsPrompt(t *testing.T) {
	const recordEnds = "the record has ended"
	for _, c := range []struct {
		name             string
		nodes, primaries int
		setups           []setup
	}{
		{"three disks", 3, 1, []setup{majority}},
		{"a tie-breaker", 3, 1, []setup{majority, clients(nC)}},
		{"four disks", 4, 1, []setup{majority}},
		{"no quorum", 3, 1, nil},
		{"two Primaries, three disks", 3, 2, []setup{majority, twoPrimaries}},
		{"two Primaries, a tie-breaker", 3, 2, []setup{majority, twoPrimaries, clients(nC)}},
		{"two Primaries, two clients", 4, 2, []setup{majority, twoPrimaries, clients(nC, nD)}},
		{"two Primaries, no quorum", 3, 2, []setup{twoPrimaries}},
	} {
		t.Run(c.name, func(t *testing.T) {
			play(t, c.nodes, func(s *stage) {
				defer s.jitters()()
				s.cues[recordEnds] = func() { s.failf(recordEnds) }
				defer delete(s.cues, recordEnds)
				for range 12 {
					deadline := s.now + promptly
					s.worksOn(s.rng.Intn(c.nodes), c.primaries)
					s.becomesWholeBy(deadline)
				}
			}, c.setups...)
		})
	}
}
