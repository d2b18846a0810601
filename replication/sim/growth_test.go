package sim

import (
	"testing"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/unit"
	"github.com/urbd/urbd/transport/wire"
)

// These tests are of nodes whose sizes differ, because a disk is new or a resize has not reached all of them.

// withSmallDisk gives the volume no option size, and backing devices that are twice as large as it is. Only that of
// the given node has no more room than the volume.
func withSmallDisk(small int) setup {
	return func(s *stage) {
		roomy(s)
		s.Conf.Meta.External = true
		s.prepare = func() { s.Conf.Disk.DiskSize, s.vol(small).unmade = 0, allSectors }
	}
}

func (s *stage) hasSizeOn(n int, want unit.Sector) {
	d, _ := s.vol(n).status()
	s.expect(d.Size == want, "node %d has %d sectors, want %d", n, d.Size, want)
}

// A new disk has the size of its backing device. If its source took that size, the small disk could not come back.
func TestNewDiskMakesNobodyGrow(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.use(nA, 0, 3)
		s.kill(nC)
		s.kill(nB)
		s.Nodes[nB].provision(0)
		s.start(nB)
		s.are(state.UpToDate, nB)
		s.hasSizeOn(nA, allSectors)
		s.hasSizeOn(nB, allSectors)
	}, withSmallDisk(nC))
}

// The new disk reaches only the client, and has no reason to shrink.
func TestClientHasTheSizeOfItsServers(t *testing.T) {
	for _, isPrimary := range []bool{false, true} {
		play(t, 3, func(s *stage) {
			s.use(nA, 0, 3)
			if isPrimary {
				s.primary(nC)
			}
			s.kill(nB)
			s.cut(nA, nB)
			s.Nodes[nB].provision(0)
			s.start(nB)
			s.heal(nB, nC)
			s.Run(Second)
			s.hasSizeOn(nC, allSectors)
		}, withSmallDisk(nA), clients(nC))
	}
}

// The Primary's servers have room for the size of its new disk, but have not grown because a small disk is away.
func TestPrimaryAttachesALargerDisk(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.primary(nA)
		s.kill(nC)
		s.write(nA, 0, 3)
		s.do(nA, detaching)
		s.Nodes[nA].provision(0)
		s.vol(nA).Attach(s.Conf.Disk)
		s.are(state.UpToDate, nA)
		s.hasSizeOn(nA, allSectors)
		s.hasSizeOn(nB, allSectors)
	}, withSmallDisk(nC))
}

// A has grown alone by force. The new disk B shrinks to the size of C at each stage of its slow handshake with A.
// A must not go on with the size that it was told at the start of that handshake.
func TestNewDiskShrinksDuringAnotherHandshake(t *testing.T) {
	for delay := int64(100e6); delay < Second; delay += 100e6 {
		play(t, 4, func(s *stage) {
			s.use(nA, 0, 3)
			s.kill(nD)
			s.cut(nA, nB, nC)
			s.kill(nB)
			s.do(nA, command{Kind: replication.CmdResize, Force: true})
			s.Nodes[nB].provision(0)
			s.start(nB)
			s.until("n1 peer-role", func() { s.stall(s.Nodes[nC], s.Nodes[nB], wire.Data, delay) })
			s.link(nA, nB).Heal()
			s.link(nA, nB).Min, s.link(nA, nB).Max = 100e6, 110e6
			s.Run(10 * Second)
			s.never("conn Connected -> ProtocolError")
			s.are(state.UpToDate, nB)
			s.hasSizeOn(nB, 2*allSectors)
			s.vol(nD).unmade = 0 // The small disk is enlarged, so that it can come back.
		}, withSmallDisk(nD))
	}
}

// The Primary gets the commit of a resize long before C does, and writes to the new space at once.
func TestWriteOvertakesTheCommitOfAResize(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.primary(nB)
		s.write(nB, 0, 1)
		s.link(nA, nC).Min, s.link(nA, nC).Max = 100e6, 110e6
		s.Conf.Disk.DiskSize = 2 * allSectors
		s.Nodes[nA].Command(command{Kind: replication.CmdResize, Size: 2 * allSectors})
		s.until("n1 size", func() {})
		s.write(nB, allBlocks, 1)
		s.never("conn Connected -> ProtocolError")
	}, roomy, majority)
}

// The initiator is lost when only the Primary has got its commit. The other disk gives the transaction up, and then gets a
// write to the new space.
func TestWriteFollowsALostCommitOfAResize(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.primary(nB)
		s.write(nB, 0, 1)
		s.link(nA, nC).Min, s.link(nA, nC).Max = 100e6, 110e6
		s.Conf.Disk.DiskSize = 2 * allSectors
		s.Nodes[nA].Command(command{Kind: replication.CmdResize, Size: 2 * allSectors})
		s.until("n1 size", func() {})
		s.link(nB, nC).Min, s.link(nB, nC).Max = 20e6, 21e6
		s.link(nA, nC).Cut()
		s.link(nA, nC).Reset()
		s.write(nB, allBlocks, 1)
		s.never("conn Connected -> ProtocolError")
	}, roomy, majority)
}

// C connects to B during a resize, and still has the old option size. B hears that after the commit, when its disk waits
// for the new space, and before the Primary has told it of the new size.
func TestJoiningNodeDoesNotUndoAResize(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.primary(nA)
		s.leave(nC, nA, nB)
		s.link(nA, nB).Min, s.link(nA, nB).Max = 200e6, 210e6
		s.Nodes[nB].Command(command{Kind: replication.CmdResize, Size: 2 * allSectors, Force: true})
		s.Nodes[nB].Command(command{Kind: replication.CmdConnect, Peer: nC})
		s.Nodes[nC].Command(command{Kind: replication.CmdConnect, Peer: nB})
		s.until("n1 size", func() {})
		s.Run(100e6)
		s.hasSizeOn(nB, 2*allSectors)
		s.leave(nC, nB)
		s.Conf.Disk.DiskSize = 2 * allSectors
		s.do(nC, command{Kind: replication.CmdResize, Size: 2 * allSectors})
	}, roomy)
}

// B is Inconsistent and reaches no good disk. It must still keep the size of the client that writes to it.
func TestJoiningNodeDoesNotShrinkTheDiskOfAClient(t *testing.T) {
	play(t, 4, func(s *stage) {
		s.primary(nD)
		s.leave(nC, nA, nB, nD)
		s.do(nB, command{Kind: replication.CmdInvalidate})
		s.syncs(nA, nB)
		s.cut(nA, nB)
		s.Nodes[nA].Command(command{Kind: replication.CmdResize, Size: 2 * allSectors, Force: true})
		s.Run(Second)
		s.Nodes[nC].Command(command{Kind: replication.CmdConnect, Peer: nB})
		s.Run(5 * Second)
		s.hasSizeOn(nB, 2*allSectors)
		s.Conf.Disk.DiskSize = 2 * allSectors
		s.do(nC, command{Kind: replication.CmdResize, Size: 2 * allSectors})
	}, roomy, slowly, clients(nD))
}

// The small disk is detached, and the resize reaches its node only through the client.
func TestResizeWaitsForADetachedDiskBehindAnotherNode(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.use(nA, 0, 3)
		s.do(nB, detaching)
		s.cut(nA, nB)
		s.do(nA, command{Kind: replication.CmdResize})
		s.Run(Second)
		s.hasSizeOn(nA, allSectors)
	}, withSmallDisk(nB), clients(nC))
}

// The node with the small disk has removed the volume, so it knows no size. The resize reaches that node only through C.
func TestResizeWaitsForARemovedVolumeBehindAnotherNode(t *testing.T) {
	for name, relay := range map[string]setup{"through a disk": func(*stage) {}, "through a client": clients(nC)} {
		t.Run(name, func(t *testing.T) {
			play(t, 3, func(s *stage) {
				s.use(nA, 0, 3)
				s.do(nB, detaching)
				s.cut(nA, nB)
				s.do(nB, command{Kind: replication.CmdDelVolume})
				s.do(nA, command{Kind: replication.CmdResize})
				s.Run(Second)
				s.hasSizeOn(nA, allSectors)
				s.do(nB, command{Kind: replication.CmdNewVolume, Vote: s.vol(nB).vote.data})
			}, withSmallDisk(nB), relay, majority)
		})
	}
}

// C has grown alone by force, and then meets only B. A and D follow B, although they have not heard of each other's room
// since an earlier resize.
func TestGrowthSpreadsAfterAnEarlierResize(t *testing.T) {
	play(t, 4, func(s *stage) {
		s.resize(nA, allSectors*3/2, false)
		s.endFaults()
		s.cut(nC, nA, nB, nD)
		s.Conf.Disk.DiskSize = 2 * allSectors
		for _, n := range []int{nA, nB, nC, nD} {
			s.do(n, command{Kind: replication.CmdResize, Size: 2 * allSectors, Force: n == nC})
			s.Run(Second)
		}
		s.cut(nB, nA, nD)
		s.heal(nB, nA, nD)
		s.heal(nB, nC)
		s.Run(Second)
		s.hasSize(2 * allSectors)
	}, roomy)
}

// B's disk is still of day 0 when the volume grows. It hears the commit before C tells its new size.
func TestNewDiskDoesNotUndoAGrowth(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.primary(nA)
		s.leave(nB, nA)
		s.write(nA, 0, 1)
		s.resize(nC, 2*allSectors, false)
		s.hasSizeOn(nB, 2*allSectors)
	}, provisioned(nA, nB, nC), roomy)
}
