package sim

import (
	"testing"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/transport/wire"
)

func redundant(s *stage) {
	majority(s)
	s.Conf.Res.Quorum.Redundancy = replication.QuorumMajority
}

// A minimum redundancy does not stop the Primary while its peers get the new space. It does stop the Primary
// when their data are thrown away afterwards.
func TestGrowthKeepsRedundancy(t *testing.T) {
	for _, primary := range []int{nA, nD} {
		for _, asked := range []int{nA, nB} {
			play(t, 4, func(s *stage) {
				s.primary(primary)
				s.write(primary, 0, 2)
				s.resize(asked, 2*allSectors, false)
				s.write(primary, 2, 2)
				s.are(state.UpToDate, nA, nB, nC)
				s.Run(Second)
				s.never("handler quorum-lost")

				for _, n := range []int{nB, nC} {
					for _, source := range []int{nA, nB + nC - n} {
						s.do(n, command{Kind: replication.CmdPauseSync, Peer: uint8(source)})
					}
					s.do(n, command{Kind: replication.CmdInvalidate, Peer: nA})
				}
				s.Run(Second)
				s.expect(!s.hasQuorum(primary), "the Primary has quorum with one good disk of three")
				for _, n := range []int{nB, nC} {
					for _, source := range []int{nA, nB + nC - n} {
						s.do(n, command{Kind: replication.CmdResumeSync, Peer: uint8(source)})
					}
				}
			}, redundant, roomy, clients(nD))
		}
	}
}

// A disk refuses the reads of a client that reach it just after it has begun to wait for the new space. It still
// has every write, so it goes on counting as a copy.
func TestRefusedReadKeepsRedundancy(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.primary(nC)
		s.write(nC, 0, 2)
		var reads []*operation
		s.received = func(to *Node, p *wire.Packet) {
			if to.ID == nB && p.Code == wire.PTwoPCCommit && reads == nil {
				reads = []*operation{s.submit(nC, replication.OpRead, 0), s.submit(nC, replication.OpRead, 1)}
			}
		}
		s.resize(nA, 2*allSectors, false)
		for _, read := range reads {
			s.ends(read, 0)
		}
		s.expect(reads != nil, "the commit has not come")
		s.never("handler quorum-lost")
	}, redundant, roomy, clients(nC))
}

// A disk that arrives does not cost the Primary its quorum while it waits for its resync. A minimum redundancy
// that the operator raises meanwhile does.
func TestArrivalKeepsQuorum(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.primary(nA)
		s.write(nA, 0, 2)
		s.kill(nB)
		s.write(nA, 2, 2)
		s.do(nA, command{Kind: replication.CmdPauseSync, Peer: nB})
		s.start(nB)
		s.shows(nA, nB, state.PausedSyncS)
		s.write(nA, 4, 2)
		s.never("handler quorum-lost")

		raised := s.Conf.Res
		raised.Quorum.Redundancy = 2
		s.do(nA, command{Kind: replication.CmdResOpts, Res: &raised})
		s.expect(!s.hasQuorum(nA), "the Primary has quorum with one good disk, and is to have two")
		s.do(nA, command{Kind: replication.CmdResumeSync, Peer: nB})
	}, redundant, clients(nC))
}

// A disk that leaves in order is Outdated a moment before it has gone. That moment does not cost the Primary
// its minimum redundancy.
func TestOrderlyLeaveKeepsRedundancy(t *testing.T) {
	for _, primary := range []int{nA, nC} {
		for _, asksToLeave := range [][2]int{{primary, nB}, {nB, primary}} {
			play(t, 3, func(s *stage) {
				s.primary(primary)
				s.write(primary, 0, 2)
				s.leave(asksToLeave[0], asksToLeave[1])
				s.write(primary, 2, 2)
				s.never("handler quorum-lost")
			}, redundant, clients(nC))
		}
	}
}
