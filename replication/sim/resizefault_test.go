package sim

import (
	"fmt"
	"testing"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/unit"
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
	s.mend()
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
