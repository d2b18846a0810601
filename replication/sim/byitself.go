package sim

import (
	"slices"
	"strings"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/state"
)

// This file checks the second half of promise 3: a cluster with a record becomes whole by itself. The operator of a
// repair may take back its own commands, but must not hide a Primary or a connection that waits for help.

// givesWayByItself reports whether the daemon would demote a Primary that its core calls replaced. As in DRBD, it does
// that only while requests wait. A Primary that fails its requests is left to its applications.
func (s *saga) givesWayByItself(n *Node) bool {
	now := n.Core.Status()
	return s.Conf.Res.ForceSecondary && (now.SuspQuorum || now.SuspNoData || now.FailIO || s.resuming[n] && !n.Core.Primary())
}

func (n *Node) saysReplaced() bool { return slices.ContainsFunc(n.Core.Status().Devices, isReplaced) }

// mayDemoteByForce reports whether the operator may give "secondary --force" during a repair. Under a record that is
// only for a Primary that is not configured to give way by itself. It must also say that it was replaced, unless
// that knowledge was lost with a majority of the votes.
func (s *saga) mayDemoteByForce(n *Node) bool {
	return !s.promised || (n.saysReplaced() || s.isReplacedByLostVoter(n)) && !s.givesWayByItself(n)
}

// judgeGivingWay fails the life if a Primary under a record gives way by itself, and nobody has replaced it.
func (s *saga) judgeGivingWay(n *Node) {
	if s.promised && (n.Core.Primary() || s.resuming[n]) && !n.Core.Status().FailIO && !n.saysReplaced() && !s.mustGiveWay(n) {
		s.failf("node %d gives way, although it has not been replaced\n%s", n.ID, s.Dump())
	}
}

// judgeGivenUp fails the life if a node under a record gives up a connection, and nobody has asked for that. Only
// "on-suspended-primary-outdated disconnect" does so, beside a Primary that has been replaced.
func (s *saga) judgeGivenUp(n *Node, t *replication.Transition) {
	if t.Kind != replication.StConn || state.Conn(t.To) != state.StandAlone || !s.promised || s.garble != nil {
		return
	}
	isAskedFor := t.Why == "disconnect" || strings.Contains(t.Why, "handler returned")
	followsPeer := t.Why == "the peer has given up the connection" // The peer's own reason is judged there.
	if isAskedFor || followsPeer || s.mayBeRefusedForSize(t.Why) {
		return
	}
	if s.Conf.Res.ForceSecondary || s.now > s.refusalsExcusedUntil {
		s.failf("node %d gives up a connection without need: %s\n%s", n.ID, t.Why, s.Dump())
	}
}

// refusalTakes is the longest time from the vote against a connection to its end.
const refusalTakes = 10 * Second

// noteRival notes the time while the cluster has a Primary that must give way.
func (s *saga) noteRival(t *replication.Transition) {
	if t.Kind != replication.StConn || !s.promised || s.Conf.Res.ForceSecondary {
		return
	}
	if all := s.inUse(); len(all) > 1 || len(all) == 1 && (all[0].saysReplaced() || s.mustGiveWay(all[0])) {
		s.refusalsExcusedUntil = s.now + refusalTakes
	}
}
