package record

import (
	"testing"

	"github.com/urbd/urbd/replication/internal/nodes"
)

// This file adds counters to the explorer's world, and the snapshot of a machine's system disk (rule VoteCounter).

// snapshot is a copy of a node's folder of votes. A case takes it in its beginning.
type snapshot struct {
	of       nodes.Set
	vote     Vote
	counters Counters
}

func (w *world) snapshotSteps(i int, try func(step, func(*world))) {
	do := func(when bool, what string, f func(*world, *machine)) {
		if when {
			try(step{what, int8(i), -1}, func(w *world) { f(w, &w.nodes[i]) })
		}
	}
	m := &w.nodes[i]
	do(w.left.ticks > 0, "%c counts up its vote", func(w *world, m *machine) {
		w.left.ticks--
		m.counters = m.rules.Counters(true)
		m.rules.CounterStored(m.counters.Own)
	})
	do(m.rules.Counters(false) != m.counters, "%c stores what it has seen", func(_ *world, m *machine) { m.counters = m.rules.Counters(false) })
	do(w.left.restores > 0 && w.snapshot.of.Has(i), "%c is set back to its snapshot", func(w *world, m *machine) {
		w.left.restores--
		m.stored, m.counters = w.snapshot.vote, w.snapshot.counters
		w.restart(i, false)
	})
}

// In this beginning b has stored a counter of c that the snapshot of c lacks. No rule could help otherwise.
const countedAfterSnapshot = "c has a snapshot taken; c counts up its vote; settle abc; a stores what it has seen; b stores what it has seen; " +
	"b loses power; a notices that b has gone; c notices that b has gone; settle ac"

var snapshotSearches = []search{
	{name: "2+1: the tie-breaker is set back after a write", disks: twoAndOne,
		begin:  story(countedAfterSnapshot + "; " + writtenByA + "; " + cutAC + "; c is set back to its snapshot"),
		bounds: budget{promotions: 1, joins: 1}, needs: []rule{ruleVoteCounter}},
	{large: true, name: "2+1: the tie-breaker is set back at any time", disks: twoAndOne, begin: story(countedAfterSnapshot),
		bounds: budget{restores: 1, promotions: 1, writes: 1, joins: 1}},
	{large: true, name: "3: a vote is set back at any time", disks: three, begin: story(countedAfterSnapshot),
		bounds: budget{restores: 1, promotions: 1, writes: 1, joins: 1}},
	{large: true, name: "2+1: the tie-breaker is found out, and set back again", disks: twoAndOne,
		begin:  story(countedAfterSnapshot + "; " + writtenByA + "; " + cutAC + "; c is set back to its snapshot; b and c connect"),
		bounds: budget{ticks: 1, restores: 1, crashes: 1, promotions: 1, joins: 1}},
}

// The simulator plays this situation in snapshot_test.go, and not from a story.
func TestRuleOnCountersIsNeeded(t *testing.T) {
	s := snapshotSearches[0]
	if _, found := s.explore(ruleVoteCounter); found == nil {
		t.Errorf("%s: nothing goes wrong without rule %v", s.name, ruleVoteCounter)
	}
}
