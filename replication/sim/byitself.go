package sim

import (
	"slices"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/state"
)

// This file checks the second half of guarantee Convergence: a cluster with a record becomes whole by itself. During a
// repair the simulated operator may take back its own commands. The operator must not help a Primary or a connection
// that should recover by itself, because that would hide a defect.
//
// The operator only attaches disks, takes back its own commands, repeats a resize that has not reached all nodes, and
// repeats a verify that could not read a block. It demotes a Primary in four cases:
//
//   - The Primary says that it was replaced. Under force-secondary the operator demotes only one that fails its
//     requests and is not suspended. A candidate that has died or lost quorum may count as a replacement (rule
//     Withdrawal), and the run does not check that it got as far as its first record.
//   - It is one of two that have been apart, and marks stay between UpToDate disks (rule DualPrimaryData).
//   - It is one of two, its disk lacks data, and the other one has no disk, so that its resync waits
//     (docs/internals/cluster.md).
//   - Its successor has lost a vote that the majority needed, which guarantee Convergence does not cover.
//
// The checker lets a node drop a connection when a handler refuses it, and while a resize has not reached all nodes. Without
// force-secondary it also allows that beside a replaced Primary, a second Primary or a candidate. It goes on allowing it
// for ten seconds after the resize has ended or the other Primary has gone.

// givesWayByItself reports whether the daemon would demote the Primary n once the core says that n was replaced. As in
// DRBD, the daemon does so only under force-secondary and while requests are suspended. A Primary that fails its
// requests instead is left to its applications, unless its forced demotion has already begun.
func (s *clusterRun) givesWayByItself(n *Node) bool {
	now := n.Core.Status()
	return s.Conf.Res.ForceSecondary && (now.SuspQuorum || now.SuspNoData || now.FailIO || s.resuming[n] && !n.Core.Primary())
}

func (n *Node) saysReplaced() bool { return slices.ContainsFunc(n.Core.Status().Devices, isReplaced) }

// mayDemoteByForce reports whether the operator may run "secondary --force" on n during a repair. Under a record the
// command is allowed only for a Primary that would not give way by itself. The Primary must also say that it was
// replaced, unless its successor has lost a vote that the majority needed.
func (s *clusterRun) mayDemoteByForce(n *Node) bool {
	return !s.promised || (n.saysReplaced() || s.isReplacedByLostVoter(n)) && !s.givesWayByItself(n)
}

// checkGivingWay fails the run if a Primary under a record gives way by itself, and nobody has replaced it.
func (s *clusterRun) checkGivingWay(n *Node) {
	if s.promised && (n.Core.Primary() || s.resuming[n]) && !n.Core.Status().FailIO && !n.saysReplaced() && !s.mustGiveWay(n) {
		s.failf("node %d gives way, although it has not been replaced\n%s", n.ID, s.Dump())
	}
}

// checkGivenUp fails the run if a node under a record goes StandAlone although no operator or handler asked for it. A
// refusal for differing sizes is tolerated. Runs with garbled packets are not checked.
func (s *clusterRun) checkGivenUp(n *Node, t *replication.Transition) {
	if t.Kind != replication.StConn || state.Conn(t.To) != state.StandAlone || !s.promised || s.garble != nil {
		return
	}
	isAskedFor := t.Cause == state.CauseDisconnect || t.Cause == state.CauseHandler
	followsPeer := t.Cause == state.CausePeerGivesUp // The peer's reason is checked on the peer.
	if isAskedFor || followsPeer || s.mayBeRefusedForSize(t.Cause) {
		return
	}
	s.failf("node %d gives up a connection without need: %s\n%s", n.ID, t.Why, s.Dump())
}

// refusalTakes is the longest time from a node's refusal of a connection to the end of that connection.
const refusalTakes = 10 * Second
