package sim

import (
	"slices"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/state"
)

// This file has promoters that never pause. As in drbd-reactor, each node tries to be promoted again and again while
// it is connected to no Primary. Such attempts must not keep a cluster from becoming whole.

// promotersTimeout is how long a cluster may take to become whole while the promoters keep trying.
const promotersTimeout = 60 * Second

// seesPrimary reports whether a node is connected to a peer that it takes for Primary.
func (n *Node) seesPrimary() bool {
	return slices.ContainsFunc(n.Core.Status().Conns, func(c replication.ConnStatus) bool { return c.Role == state.Primary })
}

// runEagerPromoters calls promote several times a second for each node that could try a promotion. It returns true as
// soon as done holds, and false after promotersTimeout.
func (c *Cluster) runEagerPromoters(dice *Rand, promote func(*Node), done func() bool) bool {
	for end := c.now + promotersTimeout; c.now < end; {
		n := c.Nodes[dice.Intn(len(c.Nodes))]
		if n.Core != nil && !n.Core.Primary() && !n.rising() && !c.resuming[n] && !n.seesPrimary() {
			promote(n)
		}
		if dice.Chance(0.05) {
			c.resumeAll()
		}
		c.Run(dice.Between(0, 50e6))
		if done() {
			return true
		}
	}
	return false
}

// healBesidePromoters ends the faults of an aimed run while the promoters keep trying. The run fails if the cluster
// becomes whole only after the promoters have stopped. If the cluster needs an operator, repair checks that later.
func (s *clusterRun) healBesidePromoters() {
	if s.aim == nil || s.aim.calm || !s.eager {
		return
	}
	s.tracef("the faults end, and the promoters go on")
	s.endFaults()
	s.attachAll()
	hasPrimary := func() bool { return slices.ContainsFunc(s.Nodes, (*Node).open) }
	if s.runEagerPromoters(s.aim.dice, s.promote, func() bool { return hasPrimary() && s.InSync() }) {
		s.Cover["the cluster became whole beside promoters"]++
		return
	}
	before := s.Dump()
	if s.within(30*Second, s.InSync) && !s.needsForce() && (hasPrimary() || s.within(11*Second, s.idle) && !slices.ContainsFunc(s.Nodes, s.awaitsForcedDemotion)) {
		s.failf("the cluster became whole only when the promoters had stopped\n%s", before)
	}
}

// awaitsForcedDemotion reports whether n is to resume as Primary, but has been replaced. Without force-secondary it
// waits for an operator, whether promoters run or not.
func (s *clusterRun) awaitsForcedDemotion(n *Node) bool {
	if !s.resuming[n] || s.Conf.Res.ForceSecondary {
		return false
	}
	isRefused := !s.Try(n, replication.Command{Kind: replication.CmdPrimary}).Code.OK()
	isReplaced := func(d replication.DeviceStatus) bool { return d.Replaced }
	return isRefused && n.Core != nil && slices.ContainsFunc(n.Core.Status().Devices, isReplaced)
}
