package sim

import (
	"slices"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/uuid"
)

// This file has the parts of a full run that are special to two Primaries. Applications write on both nodes, often to
// the same few blocks.

// twoPrimaries allows two Primaries in 15 percent of the runs that use protocol C.
func (c *PairConfig) twoPrimaries(r *Rand) {
	if !r.Chance(0.15) || c.Net.Protocol != replication.ProtocolC {
		return
	}
	c.Net.TwoPrimaries = true
	if c.Net.Fencing == replication.FPResource {
		c.Net.Fencing = replication.FPStonith // The policy resource-only cannot fence a Primary.
	}
	if c.Disk.OnIOError == replication.EPPassOn {
		c.Disk.OnIOError = replication.EPDetach // Neither Primary could become the target of a full resync.
	}
	if r.Chance(0.5) {
		return
	}
	pick := func(p ...uuid.Policy) uint32 { return uint32(p[r.Intn(len(p))]) }
	c.Net.AfterSB0P = pick(uuid.ASBDiscardYounger, uuid.ASBDiscardOlder, uuid.ASBDiscardZero, uuid.ASBDiscardLeast)
	c.Net.AfterSB1P = pick(uuid.ASBDisconnect, uuid.ASBConsensus, uuid.ASBDiscardSecond, uuid.ASBViolently)
	c.Net.AfterSB2P = pick(uuid.ASBDisconnect, uuid.ASBViolently)
	c.Net.RRConflict = pick(uuid.ASBDisconnect, uuid.ASBViolently)
}

// bothPrimary reports whether both nodes are running and Primary.
func (s *Story) bothPrimary() bool {
	for _, n := range s.Nodes {
		if n.Core == nil || !n.Core.Primary() {
			return false
		}
	}
	return true
}

// eitherPrimary picks the node for a request: a random node if both are Primary, and otherwise p.
func (s *Story) eitherPrimary(p *Node) *Node {
	if s.truths == nil || !s.bothPrimary() {
		return p
	}
	return s.Nodes[s.dice.Intn(2)]
}

// secondPrimary sometimes promotes the other node too, if two Primaries are allowed and the pair is in sync. It first
// calls withoutDisk, which acts only in runs with late disks.
func (s *Story) secondPrimary() {
	s.withoutDisk()
	if !s.Conf.Net.TwoPrimaries || !s.dice.Chance(0.3) || s.Primary() == nil || s.bothPrimary() || !s.InSync() {
		return
	}
	n := s.Other(s.Primary())
	r := n.Command(replication.Command{Kind: replication.CmdPrimary})
	r.then = append(r.then, func(r *Pending) {
		if r.OK() && s.bothPrimary() {
			s.Cover["two Primaries"]++
		}
	})
}

// rivals reports whether node n may have data that the other node lacks, perhaps on a detached disk. The story must
// then not give up those data with a command such as invalidate.
func (s *Story) rivals(n *Node) bool {
	wasPrimaryApart := func(v *Volume) bool { x := s.truths.vols[v.num]; return x.apart() && x.ruled[n.ID] }
	return s.truths != nil && (n.vols[0].truth() != s.Other(n).vols[0].truth() || slices.ContainsFunc(n.vols, wasPrimaryApart))
}

// oneYields demotes one Primary if the nodes are not in sync. A split-brain policy may want that node to be the target
// of the resync, and the nodes may be unable to connect while it is Primary.
func (s *Story) oneYields() {
	if s.truths == nil || s.InSync() {
		return
	}
	n := s.Nodes[s.dice.Intn(2)]
	if o := s.Other(n); n.Core == nil || !n.Core.Primary() || s.bothPrimary() && slices.ContainsFunc(o.vols, (*Volume).bad) {
		n = o
	}
	s.Cover["a Primary gave in"]++
	n.Command(replication.Command{Kind: replication.CmdSecondary})
}

func (v *Volume) bad() bool { return v.Disk() != state.UpToDate }
