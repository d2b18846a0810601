package sim

import (
	"testing"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/internal/record"
	"github.com/urbd/urbd/replication/state"
)

// These tests are of two Primaries under a record: see "Two Primaries" in docs/internals/protocol.md.

// recordedMigrations are clusters in which the nodes from and to are both Primary, and either has quorum alone.
var recordedMigrations = []struct {
	name     string
	nodes    int
	clients  setup
	from, to int
}{
	{"among three disks", 3, clients(), nB, nA},
	{"beside a tie-breaker", 3, clients(nC), nA, nB},
	{"to a client", 4, clients(nD), nA, nD},
	{"between clients", 5, clients(nD, nE), nE, nD},
}

// eachRecordedMigration plays a story in the middle of each. The record must never end.
func eachRecordedMigration(t *testing.T, story func(s *stage, from, to int)) {
	for _, c := range recordedMigrations {
		t.Run(c.name, func(t *testing.T) {
			play(t, c.nodes, func(s *stage) {
				s.primary(c.from)
				s.write(c.from, 0, 2)
				s.primary(c.to)
				s.write(c.to, 2, 2)
				story(s, c.from, c.to)
				s.never("record 2 -> ")
			}, c.clients, majority, twoPrimaries)
		})
	}
}

// The first Primary is demoted, and no request of the second one fails meanwhile.
func TestRecord_Migration(t *testing.T) {
	eachRecordedMigration(t, func(s *stage, from, to int) {
		s.rewrites(to, 100, Second)
		s.secondary(from)
		s.Run(2 * Second)
		s.write(to, 4, 2)
		s.promises(replication.PromiseRecord, from, to)
		vote, err := record.DecodeVote(s.vol(from).vote.data)
		s.expect(err == nil && vote.Record.Pairing == record.Alone, "the vote still names two Primaries: %v: %v", &vote.Record, err)
	})
}

// The two lose only each other. The first Primary goes on, and the second one stays replaced.
func TestRecord_TwoPrimariesPart(t *testing.T) {
	eachRecordedMigration(t, func(s *stage, from, to int) {
		s.rewrites(from, 100, 2*Second)
		s.cut(from, to)
		s.write(from, 2, 2)
		s.cantWrite(to)
		s.healAll()
		s.Run(15 * Second)
		s.ends(s.submit(to, replication.OpRead, 2), errIO)
		s.write(from, 4, 2)
		s.do(to, deposing)
	})
}

// The first Primary is cut off while its daemon is paused. It does not answer a read with old data afterwards.
func TestRecord_SecondPrimaryTakesOver(t *testing.T) {
	eachRecordedMigration(t, func(s *stage, from, to int) {
		s.write(from, 0, 1)
		s.Nodes[from].Pause(30 * Second)
		s.isolate(s.Nodes[from])
		s.write(to, 0, 1)
		s.expect(s.now < s.Nodes[from].paused, "going on took longer than the pause")
		s.ends(s.submit(from, replication.OpRead, 0), errIO)
		s.do(from, deposing)
	})
}

// The daemons of both are replaced in turn, and both go on.
func TestRecord_OneOfTwoPrimariesIsRestarted(t *testing.T) {
	eachRecordedMigration(t, func(s *stage, from, to int) {
		for _, pair := range [][2]int{{from, to}, {from, to}, {to, from}} {
			restarted, other := s.Nodes[pair[0]], pair[1]
			s.replaceEngine(restarted)
			s.write(other, 4, 2)
			s.await("the next engine is Primary", func() bool { s.resumeAll(); return !s.resuming[restarted] })
			s.write(pair[0], 6, 2)
			if s.client(s.Nodes[other]) && !s.client(restarted) && s.vol(pair[0]).Disk() != state.UpToDate {
				// Only the other Primary can be the source for one of two Primaries, and a client has no data.
				s.secondary(other)
				s.are(state.UpToDate, pair[0])
				s.primary(other)
			}
			s.await("equal disks", s.InSync)
		}
	})
}

// Two nodes are all voters, so neither goes on alone. Both go on when their link is back.
func TestRecord_TwoPrimariesMeetAgain(t *testing.T) {
	play(t, 2, func(s *stage) {
		s.primary(nA)
		s.primary(nB)
		s.write(nA, 0, 1)
		s.write(nB, 1, 1)
		s.cut(nA, nB)
		waiting := []*operation{s.submit(nA, replication.OpWrite, 2), s.submit(nB, replication.OpWrite, 3)}
		s.heal(nA, nB)
		for _, op := range waiting {
			s.ends(op, 0)
		}
		s.never("record 2 -> ")
	}, suspending, twoPrimaries)
}

// The link between two Primaries breaks under a write of each, and is back before either has been replaced.
// Each write succeeds and is on all good disks. Only a client's write may fail, before the two have met again,
// because its servers may cease to follow it meanwhile.
func TestRecord_TwoPrimariesMeetAgainUnderWrites(t *testing.T) {
	eachRecordedMigration(t, func(s *stage, from, to int) {
		s.link(from, to).Cut()
		writes := []*operation{s.submit(from, replication.OpWrite, 4), s.submit(to, replication.OpWrite, 5)}
		s.Run(2e6)
		s.link(from, to).Reset()
		s.link(from, to).Heal()
		s.await("the link is down", func() bool { return !s.Nodes[to].replicates(s.Nodes[from]) })
		s.await("they have met again", func() bool { return s.Nodes[to].replicates(s.Nodes[from]) })
		for _, op := range writes {
			if !op.Done || !s.client(s.Nodes[op.node]) {
				s.ends(op, 0)
			}
		}
		for _, n := range s.Nodes {
			if v := n.vols[0]; v.Disk() == state.UpToDate {
				s.oracle.check(s.World, 0, v.disk.now.data, "an UpToDate disk")
			}
		}
		s.secondary(to)
	})
}

// A client has not counted the writes of the Primary that was demoted beside it. Later one server misses a write of
// that client. The other server must keep its bit, although it has heard a high count from the first one.
func TestRecord_CountDoesNotGoBackAfterAMigration(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.primary(nA)
		s.primary(nC)
		s.write(nC, 0, 1)
		s.write(nA, 1, 20)
		s.secondary(nA)
		s.write(nC, 0, 1)
		s.Run(Second)
		s.vol(nB).vote.broken = true // C loses its quorum, and begins no generation.
		s.link(nC, nA).Cut()
		held := s.submit(nC, replication.OpWrite, 30)
		s.Run(10e6)
		s.do(nC, command{Kind: replication.CmdDisconnect, Peer: nA, Force: true})
		s.Run(100e6)
		s.expect(!held.Done, "a write was answered with one copy")
		s.kill(nC)
		s.cut(nC, nA)
		s.vol(nB).vote.broken = false
	}, suspending, twoPrimaries, clients(nC))
}

// Two Primaries that have been apart keep stamps of different lines. The resync of a third disk has to end all the same,
// and all disks have to become equal whichever Primary is demoted or dies.
func TestRecord_ResyncEndsBesidePrimariesThatWereApart(t *testing.T) {
	for _, demotesFirst := range []bool{true, false} {
		eachRecordedMigration(t, func(s *stage, from, to int) {
			s.link(from, to).Cut()
			s.submit(from, replication.OpWrite, 4)
			s.submit(to, replication.OpWrite, 5)
			s.Run(2e6)
			s.link(from, to).Reset()
			s.link(from, to).Heal()
			s.Run(10 * Second)
			s.kill(nC)
			s.write(from, 6, 1)
			s.write(to, 7, 1)
			s.rewrites(from, 100, Second)
			s.rewrites(to, 200, Second)
			s.start(nC)
			s.Run(2 * Second)
			if !s.client(s.Nodes[nC]) {
				s.are(state.UpToDate, nC)
			}
			if demotesFirst {
				from, to = to, from
			}
			s.write(to, 8, 1)
			if s.rng.Chance(0.5) {
				s.secondary(to)
			} else {
				s.kill(to)
				s.Run(10 * Second)
			}
			s.write(from, 9, 1)
		})
	}
}
