package sim

import (
	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/state"
)

// This file has the parts of a full run in which a Primary runs without its disk. Disks open late after a boot, and
// other faults follow a detach within milliseconds. A node may be promoted on its peer's data while its own disk has
// newer data, so each node has an oracle of its own while the two are apart.

// lateDisks draws whether the disks of a run may open late, and if so turns fencing off. It picks 15 percent of the
// runs with protocol C and a single Primary, which is about a tenth of all runs.
func (c *PairConfig) lateDisks(r *Rand) bool {
	if !r.Chance(0.15) || c.Net.Protocol != replication.ProtocolC || c.Net.TwoPrimaries {
		return false
	}
	c.Net.Fencing = replication.FPDontCare // Fencing would keep the older data from being used.
	return true
}

// boot brings a node up as "urbdadm up" does. In a run with late disks, half of the boots connect first, and attach
// the disks up to a minute later.
func (s *Story) boot(n *Node) {
	if !s.late || !s.dice.Chance(0.5) {
		s.Up(n)
		return
	}
	s.Cover["a disk opened late"]++
	s.Configure(n)
	s.Connect(n)
	incarnation := n.incarnation
	s.later(60e9, func() {
		if n.incarnation == incarnation {
			s.attachMissing(n)
		}
	})
}

func (s *Story) attachMissing(n *Node) {
	for _, v := range n.vols {
		if n.Core != nil && !v.attached {
			v.Attach(s.diskConf(v))
		}
	}
}

// withoutDisk acts now and then in a run with late disks. It detaches a disk of the Primary and breaks the network
// just afterwards. If there is no Primary, it tries to promote a node, which may have no disk.
func (s *Story) withoutDisk() {
	if !s.late || !s.dice.Chance(0.3) {
		return
	}
	p := s.Primary()
	if p == nil {
		s.promoteByPeer()
		return
	}
	if !s.InSync() || s.Link.dead() {
		return
	}
	s.endDiskErrors()
	v, o := p.vols[s.dice.Intn(len(p.vols))], s.Other(p)
	v.Detach(false)
	s.after(s.dice.Between(0, 60e6), func() { s.Link.CutTo(p) })
	if s.dice.Chance(0.5) {
		s.Cover["a detach, a broken network, a dead peer"]++
		s.after(s.dice.Between(20e6, 300e6), func() { s.killWith(o, false) })
		s.after(s.dice.Between(1e9, 3e9), func() { s.restart(o) })
	} else {
		s.Cover["a detach, a broken network, an attach"]++
		s.after(s.dice.Between(1e6, 20e9), func() { s.attachMissing(p) })
	}
	s.after(s.dice.Between(3e9, 30e9), s.Link.Heal)
	for range 10 {
		s.applications()
		s.Run(s.dice.Between(0, 10e6))
	}
}

// promoteByPeer promotes a node that has good data within reach, its own or its peer's.
func (s *Story) promoteByPeer() {
	n := s.Nodes[s.dice.Intn(2)]
	if n.Core == nil || s.Other(n).Core == nil || n.exposed != nil || !s.sane(n, replication.CmdPrimary) {
		return
	}
	for _, v := range n.vols {
		if v.Repl() < state.Established {
			return
		}
		if v.Disk() < state.Inconsistent {
			s.Cover["promoted without a disk"]++
		}
	}
	n.Command(replication.Command{Kind: replication.CmdPrimary})
}

// attachApart disconnects each Secondary that is connected and has a detached disk. An operator does this when an
// attach is refused because of the peer's data. The disk can then be attached, and the next connection finds the split
// brain.
func (s *Story) attachApart() {
	for _, n := range s.Nodes {
		if n.Core == nil || n.Core.Primary() || n.exposed != nil || s.Other(n).Core == nil {
			continue
		}
		for _, v := range n.vols {
			if !v.attached && v.Repl() >= state.Established {
				s.Cover["a disk attached apart"]++
				s.Disconnect(n)
				break
			}
		}
	}
}
