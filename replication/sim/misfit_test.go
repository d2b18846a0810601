package sim

import (
	"testing"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/state"
)

// These tests are of a client that is connected to a disk which has missed a growth.

// interruptsResyncOfB leaves B's disk Inconsistent, and B connected to the client C alone.
func (s *stage) interruptsResyncOfB() {
	s.cut(nB, nA, nC)
	s.use(nA, 0, 100)
	s.heal(nB, nA, nC)
	s.syncs(nA, nB)
	s.cut(nB, nA)
	s.are(state.Inconsistent, nB)
}

// growsAByForce grows the volume on A, which does not reach B.
func (s *stage) growsAByForce() {
	s.Conf.Disk.DiskSize = 2 * allSectors
	s.do(nA, command{Kind: replication.CmdResize, Size: 2 * allSectors, Force: true})
}

// usesNewSpaceWithoutB has C write on both sides of the end of B's disk. B must stay connected, because C may need its
// vote. B is then given the new size, and catches up while C goes on writing.
func (s *stage) usesNewSpaceWithoutB() {
	s.hasSizeOn(nC, 2*allSectors)
	s.hasSizeOn(nB, allSectors)
	clear(s.Cover)
	s.write(nC, allBlocks-2, 4)
	s.Run(5 * Second)
	s.never("-> ProtocolError")
	s.expect(s.peer(nC, nB).Repl == state.Established, "the client has lost the node with the small disk")
	s.do(nB, command{Kind: replication.CmdResize, Size: 2 * allSectors, Force: true})
	s.heal(nB, nA)
	s.busy(nC, func() bool { return s.vol(nB).Disk() == state.UpToDate })
}

// The client is still Secondary when it meets the two sizes, so its handshakes refuse neither disk.
func TestClientIsPromotedBesideASmallDisk(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.interruptsResyncOfB()
		s.cut(nA, nC)
		s.growsAByForce()
		s.heal(nA, nC)
		s.Run(Second)
		s.primary(nC)
		s.usesNewSpaceWithoutB()
	}, roomy, slowly, suspending, clients(nC))
}

// The client is Primary already, and grows when it meets its server again.
func TestClientGrowsBesideASmallDisk(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.interruptsResyncOfB()
		s.primary(nC)
		s.cut(nA, nC)
		s.growsAByForce()
		s.heal(nA, nC)
		s.Run(Second)
		s.usesNewSpaceWithoutB()
	}, roomy, slowly, suspending, clients(nC))
}
