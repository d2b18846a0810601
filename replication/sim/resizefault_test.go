package sim

import (
	"fmt"
	"testing"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/unit"
	"github.com/urbd/urbd/transport/wire"
)

// A node dies or is cut off at any moment of a resize that nA began, and the Primary uses the space
// that it has. When all have been told the new size, all disks are equal.
func TestFaultInAResize(t *testing.T) {
	faults := map[string]func(s *stage, n int){
		"killed":        (*stage).kill,
		"without power": func(s *stage, n int) { s.Nodes[n].Kill(true) },
		"cut off": func(s *stage, n int) {
			s.link(n, (n+1)%3).Cut()
			s.link(n, (n+2)%3).Cut()
		},
	}
	for kind, c := range map[string]struct {
		primary int
		clients setup
	}{
		"the Primary resizes": {nA, clients()},
		"a Secondary resizes": {nC, clients()},
		"a client is Primary": {nC, clients(nC)},
	} {
		for name, fault := range faults {
			for victim := range 3 {
				t.Run(fmt.Sprintf("%s, node %d %s", kind, victim, name), func(t *testing.T) {
					play(t, 3, func(s *stage) { s.resizeWithFault(c.primary, victim, fault) }, roomy, c.clients)
				})
			}
		}
	}
}

func (s *stage) resizeWithFault(primary, victim int, fault func(s *stage, n int)) {
	const to = 2 * allSectors
	s.soil(nil)
	s.primary(primary)
	s.write(primary, 0, 2)
	s.Nodes[nA].Command(resizeTo(to))
	s.Run(s.rng.Between(0, 2e6))
	fault(s, victim)
	s.Run(40 * Second)
	if victim != primary && s.hasGoodData(primary) {
		d, _ := s.vol(primary).status()
		s.write(primary, int(d.Size/unit.SectorsPerBit)-2, 2)
	}
	s.Conf.Disk.DiskSize = to
	for _, n := range s.Nodes {
		if n.Core != nil && !s.client(n) {
			s.Try(n, resizeTo(to))
		}
	}
	s.endFaults()
	s.resize(nA, to, false)
}

// hasGoodData tells whether a node has, or a peer of it: the target of a resync of new space has none.
func (s *stage) hasGoodData(n int) bool {
	return !s.Nodes[n].eachPeer(func(d replication.DeviceStatus, p replication.PeerDeviceStatus, _ *Node) bool {
		return d.Disk != state.UpToDate && p.Disk != state.UpToDate
	})
}

// The initiator dies when only a Primary without a disk has its commit: the other server follows that.
func TestResizeCommitReachesOnlyAClient(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.primary(nC)
		s.link(nA, nB).Min, s.link(nA, nB).Max = 50e6, 50e6
		s.Nodes[nA].Command(resizeTo(2 * allSectors))
		s.until("n2 size", func() { s.link(nA, nB).Cut() })
		s.Nodes[nA].Kill(true)
		s.Run(40 * Second)
		s.hasSize(2 * allSectors)
		s.write(nC, 2*allBlocks-2, 2)
		s.Conf.Disk.DiskSize = 2 * allSectors
	}, roomy, clients(nC))
}

// A client begins a generation, which the server that stays good gets late, while the others are to
// give up their data. If the client dies when one has, the disks become UpToDate without force; if not,
// both the command and its write succeed.
//
//urbd:long
func TestServerGivesWayInANewGeneration(t *testing.T) {
	for name, c := range map[string]struct {
		node    int
		cmd     command
		clients setup
	}{
		"it resizes":          {nB, resizeTo(2 * allSectors), clients(nC, nD)},
		"the other resizes":   {nA, resizeTo(2 * allSectors), clients(nC, nD)},
		"a third one resizes": {nD, resizeTo(2 * allSectors), clients(nC)},
		"it is invalidated":   {nB, command{Kind: replication.CmdInvalidate}, clients(nC, nD)},
	} {
		for after := int64(-200e6); after <= 150e6; after += 25e6 {
			begin := func(s *stage) (write *operation) {
				s.primary(nC)
				s.Run(Second)
				s.link(nA, nC).Min, s.link(nA, nC).Max = 50e6, 50e6
				s.link(nA, nB).Min, s.link(nA, nB).Max = 80e6, 80e6
				s.after(200e6+after, func() { s.Nodes[c.node].Command(c.cmd) })
				s.Run(200e6)
				return s.submit(nC, replication.OpWrite, 0)
			}
			t.Run(fmt.Sprintf("%s after %d ms", name, after/1e6), func(t *testing.T) {
				play(t, 4, func(s *stage) {
					s.ends(begin(s), 0)
					s.Run(20 * Second)
					if c.cmd.Size != 0 {
						s.Conf.Disk.DiskSize = c.cmd.Size
						s.hasSize(c.cmd.Size)
					}
				}, roomy, c.clients)
				play(t, 4, func(s *stage) {
					s.cues["n1 disk v0 c-1: UpToDate -> Inconsistent"] = func() {
						s.link(nA, nC).Cut()
						s.after(0, func() { s.Nodes[nC].Kill(true) })
					}
					begin(s)
					s.Run(60 * Second)
					s.are(state.UpToDate, nA, nB)
					s.endFaults()
					s.resize(nA, 2*allSectors, false)
				}, roomy, c.clients)
			})
		}
	}
}

// The volume grows while a node's disk is detached: the size that it was attached with binds nobody.
func TestResizeWhileDetached(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.primary(nC)
		s.do(nC, detaching)
		s.resize(nA, 2*allSectors, true)
		s.cut(nC, nA)
		s.heal(nC, nA)
		s.write(nC, 2*allBlocks-2, 2)
	}, roomy)
}

// Two Secondaries that both got more room while they were apart grow on their first connection, and keep it.
func TestPairGrowsOnItsFirstConnection(t *testing.T) {
	for seed := uint64(1); seed <= 12; seed++ {
		p := featurePair(seed, func(c *PairConfig) {
			c.Level, c.Disk.DiskSize = 124, 4096
			c.Features |= wire.FF2PCV2
		})
		run(t, p.World, func() {
			p.bringUp()
			p.await(p.A.Command(demotion))
			p.await(p.A.Command(command{Kind: replication.CmdDisconnect, Peer: uint8(p.B.ID)}))
			p.Run(Second)
			if seed%2 == 0 { // One of them has grown part of the way already.
				p.await(p.Nodes[seed/2%2].Command(command{Kind: replication.CmdResize, Size: 6144, Force: true, NoResync: true}))
			}
			p.sizes[0] = p.Conf.Sectors
			p.A.vols[0].disk.now.data[p.Conf.Sectors-1]++
			for _, n := range p.Nodes {
				p.await(n.Command(resizeTo(p.Conf.Sectors)))
			}
			clear(p.Cover)
			p.await(p.A.Command(command{Kind: replication.CmdConnect, Peer: uint8(p.B.ID)}))
			p.Run(10 * Second)
			p.endsEqual()
			p.wantEqual()
			if d, _ := p.A.vols[0].status(); d.Size != p.Conf.Sectors || p.Cover["conn Connecting -> Connected"] != 2 {
				p.failf("seed %d: the volume has %d sectors after %v", seed, d.Size, p.Cover)
			}
		})
	}
}

// A client tells no room of its own. The disk must not fall back on the size in its superblock, which is still the old one.
func TestClientConnectsBeforeTheNewSizeIsStored(t *testing.T) {
	play(t, 3, func(s *stage) {
		const to = 2 * allSectors
		s.primary(nA)
		s.write(nA, 0, 2)
		s.Run(Second)
		s.vol(nA).disk.stick(5 * Second)
		s.Nodes[nB].Command(resizeTo(to))
		s.Run(Second / 10)
		s.Conf.Disk.DiskSize = to
		s.hasSizeOn(nA, to)
		s.kill(nB)
		s.link(nA, nC).Reset()
		s.Run(30 * Second)
		s.expect(s.conn(nA, nC).State == state.Connected, "the client is refused")
		s.hasSizeOn(nA, to)
	}, roomy, clients(nC))
}

// B's new meta data have never met C. The record knows that disk, which the volume could outgrow.
func TestReplacedDiskDoesNotGrowWithoutAnAbsentVoter(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.use(nA, 0, 3)
		s.kill(nC)
		s.kill(nB)
		s.Nodes[nB].provision(0)
		s.start(nB)
		s.are(state.UpToDate, nB)
		s.Try(s.Nodes[nB], resizeTo(2*allSectors))
		s.Run(10 * Second)
		s.hasSizeOn(nA, allSectors)
	}, roomy, majority)
}

// The Primary gives a resize up before its commit arrives. The other disks have grown, and wait for its new space.
func TestCommitOfAResizeComesAfterTheTimeout(t *testing.T) {
	play(t, 3, func(s *stage) {
		const to = 2 * allSectors
		s.primary(nA)
		s.write(nA, 0, 2)
		s.Run(5 * Second)
		s.cues["n1 -> n0 P_TWOPC_COMMIT"] = func() { s.Nodes[nA].deaf = true }
		s.Nodes[nB].Command(resizeTo(to))
		s.Conf.Disk.DiskSize = to
		s.Run(7 * Second)
		s.Nodes[nA].listen()
		s.Run(60 * Second)
		s.hasSize(to)
		s.are(state.UpToDate, nA, nB, nC)
	}, majority, roomy, func(s *stage) { s.Conf.Res.TwoPCTimeout = 50 })
}

// growsWithoutA grows the volume below the client Primary C. A has the only good disk then, and loses power before it has
// stored the new size. It comes back with a link to C only.
func (s *stage) growsWithoutA() {
	s.primary(nC)
	s.write(nC, 0, 2)
	s.Run(Second)
	s.vol(nA).meta.stick(5 * Second)
	s.Conf.Disk.DiskSize = 2 * allSectors
	s.Nodes[nA].Command(resizeTo(2 * allSectors))
	s.Run(Second / 10)
	s.hasSizeOn(nC, 2*allSectors)
	s.Nodes[nA].Kill(true)
	s.cut(nA, nB)
	s.Run(5 * Second)
	s.start(nA)
}

// A client Primary cannot use a disk that has missed a growth. It must go on trying, because that disk grows as soon
// as it meets another one.
func TestClientWaitsForADiskThatHasMissedAGrowth(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.growsWithoutA()
		clear(s.Cover)
		held := s.hangs(nC)
		s.hasSizeOn(nA, allSectors)
		s.expect(s.Cover["sent P_PROTOCOL"] < 150, "%d handshakes began within a minute", s.Cover["sent P_PROTOCOL"])
		s.link(nA, nB).Heal()
		s.ends(held, 0)
		s.write(nC, 2*allBlocks-2, 2)
		s.never("-> StandAlone")
	}, roomy, suspending, clients(nC))
}

// The same holds if the disk is attached while its node is connected to the client already.
func TestClientWaitsForASmallDiskThatIsAttached(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.growsWithoutA()
		s.Run(Second)
		s.do(nA, command{Kind: replication.CmdDetach, Force: true})
		s.await("a connection", func() bool { return s.peer(nC, nA).Repl == state.Established })
		s.vol(nA).Attach(s.Conf.Disk)
		held := s.hangs(nC)
		s.link(nA, nB).Heal()
		s.ends(held, 0)
		s.are(state.UpToDate, nA, nB)
		s.never("-> StandAlone")
	}, roomy, suspending, clients(nC))
}

// If the small disk cannot reach the other one, the administrator grows it by force.
func TestClientUsesADiskThatIsGrownByHand(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.growsWithoutA()
		held := s.hangs(nC)
		s.do(nA, command{Kind: replication.CmdResize, Size: 2 * allSectors, Force: true})
		s.ends(held, 0)
		s.write(nC, 2*allBlocks-2, 2)
	}, roomy, suspending, clients(nC))
}
