package sim

import (
	"slices"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/uuid"
)

// This file is what full lives have that allow two Primaries: applications write on both
// nodes, much of it to the same few blocks.

// twoPrimaries makes a tenth of the lives such ones.
func (c *PairConfig) twoPrimaries(r *Rand) {
	if !r.Chance(0.15) || c.Net.Protocol != replication.ProtocolC {
		return
	}
	c.Net.TwoPrimaries = true
	if c.Net.Fencing == replication.FPResource {
		c.Net.Fencing = replication.FPStonith // the other cannot fence a Primary
	}
	if c.Disk.OnIOError == replication.EPPassOn {
		c.Disk.OnIOError = replication.EPDetach // nobody could take all data anew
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

// bothPrimary tells whether both nodes are.
func (s *Story) bothPrimary() bool {
	for _, n := range s.Nodes {
		if n.Core == nil || !n.Core.Primary() {
			return false
		}
	}
	return true
}

// eitherPrimary picks a node for a request: any of two Primaries.
func (s *Story) eitherPrimary(p *Node) *Node {
	if s.truths == nil || !s.bothPrimary() {
		return p
	}
	return s.Nodes[s.dice.Intn(2)]
}

// secondPrimary promotes the second node, too, now and then.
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

// rivals tells whether a node may have data of its own, which are not to be given up on the
// way. They may also be on a disk that is detached.
func (s *Story) rivals(n *Node) bool {
	wasPrimaryApart := func(v *Volume) bool { x := s.truths.vols[v.num]; return x.apart() && x.ruled[n.ID] }
	return s.truths != nil && (n.vols[0].truth() != s.Other(n).vols[0].truth() || slices.ContainsFunc(n.vols, wasPrimaryApart))
}

// oneYields has a Primary become Secondary, one of both if both are, where the nodes do not
// find together: policies may want it to be the target.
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
