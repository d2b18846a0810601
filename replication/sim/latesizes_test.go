package sim

import (
	"testing"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/unit"
	"github.com/urbd/urbd/transport/wire"
)

// hearsSizes gives a node a P_SIZES of a peer whose volume has the given size. Nodes send that packet at each attach.
func (s *stage) hearsSizes(n, peer int, size unit.Sector) {
	conn, _ := s.Nodes[n].Core.ConnOf(uint8(peer))
	sizes := &wire.Sizes{DSize: s.vol(peer).room(), USize: size, CSize: size, MaxBioSize: wire.MaxBioSize}
	s.Nodes[n].step(&replication.Event{Kind: replication.EvPacket, Conn: conn, Stream: wire.Data,
		Packet: &wire.Packet{Code: wire.PSizes, Sizes: sizes}})
}

// resizesPastSizes has A resize the volume while an earlier P_SIZES of B is held up.
func (s *stage) resizesPastSizes(from, to unit.Sector) {
	s.stall(s.Nodes[nB], s.Nodes[nA], wire.Data, 3*Second)
	s.resize(nA, to, false)
	s.hearsSizes(nA, nB, from)
	s.hasSizeOn(nA, to)
	s.Run(5 * Second)
	s.hasSize(to)
}

func TestLateSizesDoNotUndoAGrowth(t *testing.T) {
	story := func(s *stage) {
		s.primary(nA)
		s.write(nA, 0, 1)
		s.resizesPastSizes(allSectors, 2*allSectors)
	}
	play(t, 2, story, roomy)
	play(t, 3, story, roomy, majority)
}

// This needs status reports, which a pair without quorum does not send. Such a pair goes back to its larger size.
func TestLateSizesDoNotUndoAShrink(t *testing.T) {
	play(t, 2, func(s *stage) {
		s.use(nA, 0, 1)
		s.resizesPastSizes(allSectors, allSectors/2)
	}, roomy, majority)
}

// The Primary C has no disk, and would give up a peer that is too small.
func TestLateSizesDoNotPartAClientFromItsDisk(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.primary(nC)
		s.write(nC, 0, 1)
		s.stall(s.Nodes[nB], s.Nodes[nC], wire.Data, 3*Second)
		s.resize(nA, 2*allSectors, false)
		s.hearsSizes(nC, nB, allSectors)
		s.Run(5 * Second)
		s.expect(s.Nodes[nC].replicates(s.Nodes[nB]), "the client has left B")
	}, roomy, clients(nC))
}

// A peer that has missed a growth tells its old size after the Primary has answered a write to the new space.
func TestPeerDoesNotShrinkAPrimary(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.primary(nA)
		s.resize(nA, 2*allSectors, false)
		s.write(nA, 2*allBlocks-1, 1)
		s.Run(5 * Second)
		s.hearsSizes(nA, nB, allSectors)
		s.hasSizeOn(nA, 2*allSectors)
	}, roomy, majority)
}

// A disk that is too small is still refused when the peer attaches it long after a growth.
func TestSmallDiskIsRefusedAfterAGrowth(t *testing.T) {
	story := func(s *stage) {
		s.primary(nA)
		s.resize(nA, 2*allSectors, false)
		s.are(state.UpToDate, nB)
		s.do(nB, detaching)
		s.Run(Second)
		s.hearsSizes(nA, nB, allSectors)
		s.expect(!s.Nodes[nA].replicates(s.Nodes[nB]), "A goes on with a disk that is too small")
		s.hasSizeOn(nA, 2*allSectors)
		s.Run(5 * Second)
	}
	play(t, 2, story, roomy)
	play(t, 3, story, roomy, majority)
}
