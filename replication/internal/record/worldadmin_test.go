package record

import (
	"slices"
	"testing"

	"github.com/urbd/urbd/replication/internal/nodes"
)

// This file adds an administrator to the explorer's world, who ends the record, and replaces, sets back and takes away
// disks (rules EndOfRecord and OldVote). A vote that remembers its disk makes many more states, so only these cases
// have one.

// newMetaData is the generation of a disk that has been replaced. All such disks have the same one, as those of day 0 do.
const newMetaData = 7

type admin struct {
	isThere    bool
	hadDisks   nodes.Set // The nodes that have a disk, or had one that may still be needed.
	setBack    nodes.Set // Their disks were replaced, or have lost a generation.
	ended      uint64    // This incarnation has ended, and no later one has a Primary yet. No promise holds meanwhile.
	copiedVote Vote
}

func (w *world) admitAdmin() {
	w.admin = admin{isThere: true, hadDisks: w.disks}
	for i := range w.nodes {
		w.settle(i)
	}
	w.quiesce(three)
}

// reached returns a node and its connected peers.
func (w *world) reached(i int) (set nodes.Set) {
	for j := range size {
		set = with(set, j, w.reaches(i, j))
	}
	return set
}

func (w *world) addDiskFacts(i int, f *Facts) {
	m := &w.nodes[i]
	if !w.admin.isThere || m.gen == 0 {
		return
	}
	f.Disk = DiskFacts{Gen: m.gen, IsNew: w.parent[m.gen] == 0,
		DescendsFromRecord: w.descends(m.gen, m.rules.Newest().Gen), DescendsFromVote: w.descends(m.gen, m.rules.Remembered().Gen)}
	w.reached(i).Each(func(j int) { f.Disk.Alike = with(f.Disk.Alike, j, w.nodes[j].gen == m.gen) })
	if m.wish == Maintain && !m.rules.InForce() && w.disks&^f.Disk.Alike == 0 {
		f.Shown = m.gen
	}
}

// noteNewIncarnation has the promise hold again when a later incarnation counts, from the data that its owner has chosen.
func (w *world) noteNewIncarnation(i int) {
	m := &w.nodes[i]
	r := m.rules.Newest()
	if w.admin.ended == 0 || !r.Exists() || r.Incarnation == w.admin.ended || !m.rules.owner.counted.is {
		return
	}
	w.admin.ended, w.rightful, w.begun = 0, with(0, i, m.wish == StayPrimary), 0
	for j := range w.nodes {
		if w.isCurrent(i, w.nodes[j].gen) {
			w.answered &= w.nodes[j].data
		}
	}
}

// repair has node i apply rule EndOfRecord. It asks its peers first, as the core does.
func (w *world) repair(i int) {
	m := &w.nodes[i]
	(w.reached(i) &^ nodes.Of(i)).Each(func(j int) { w.hear(j, i) })
	s := Surroundings{CountsMajority: true, InUse: m.wish == StayPrimary, Replaced: m.wish == StayPrimary && m.rules.Replaced(),
		Members: m.linked, Disks: w.disks, AllDisks: w.disks&^w.reached(i) == 0, AnotherMayWrite: m.rules.PeerServes()}
	w.reached(i).Each(func(j int) { s.CurrentDisk = s.CurrentDisk || w.isCurrent(i, w.nodes[j].gen) })
	if why, _ := new(Ending).Evaluate(&m.rules, &s); why != RolledBack {
		return
	}
	if w.admin.hadDisks&^(w.admin.setBack&w.disks) != 0 {
		w.breaks("the record ends, although one of its disks was not set back, or is missing")
	}
	w.disks.Each(func(j int) {
		if w.nodes[j].gen != m.gen && m.gen != 0 {
			w.breaks("the record ends, although its disks were not set back alike")
		}
	})
	w.end(i)
}

func (w *world) end(i int) {
	w.admin.ended = w.nodes[i].rules.Newest().Incarnation
	w.nodes[i].rules.End()
	w.settle(i)
}

// changeDisk restarts a node with a disk of the given generation, or without a disk if that is 0. Its peers notice
// the restart first, as they do before the node can connect again.
func (w *world) changeDisk(i int, gen uint64) {
	for j := range size {
		if w.nodes[j].linked.Has(i) {
			w.lose(j, i)
		}
	}
	m := &w.nodes[i]
	w.admin.setBack = with(w.admin.setBack, i, w.admin.setBack.Has(i) || gen != m.gen)
	(w.disks &^ w.admin.setBack).Each(func(j int) {
		if gen == 0 && w.answered&^w.nodes[j].data == 0 {
			w.admin.hadDisks &^= nodes.Of(i) // The disk was a spare copy.
		}
	})
	m.gen, m.data, w.disks = gen, 0, with(w.disks, i, gen != 0)
	w.restart(i, false)
	for j := range size {
		w.settle(j)
	}
}

func (w *world) adminSteps(i int, try func(step, func(*world))) {
	m := &w.nodes[i]
	do := func(when bool, what string, f func(*world)) {
		if when && w.admin.isThere {
			try(step{what, int8(i), -1}, f)
		}
	}
	hasDisk := w.disks.Has(i)
	do(w.left.ends > 0 && m.rules.InForce(), "%c ends the record", func(w *world) { w.left.ends--; w.end(i) })
	do(m.rules.InForce() && w.admin.setBack != 0, "%c looks for a repair", func(w *world) { w.repair(i) })
	do(w.left.setBacks > 0 && hasDisk, "the disk of %c is replaced", func(w *world) { w.left.setBacks--; w.changeDisk(i, newMetaData) })
	do(w.left.setBacks > 0 && hasDisk && w.descends(m.gen, firstGen), "the disk of %c is set back", func(w *world) {
		w.left.setBacks--
		w.changeDisk(i, firstGen)
	})
	do(w.left.removals > 0 && hasDisk, "the disk of %c is taken away", func(w *world) { w.left.removals--; w.changeDisk(i, 0) })
}

const (
	aIsDemoted     = "; a is demoted; settle abc"
	onlyAIsCurrent = cutAB + "; " + writtenByA + aIsDemoted
	writtenByBoth  = "b loses power; a notices that b has gone; c notices that b has gone; a and b connect; b and c connect; settle abc; " +
		"a synchronises b; a draws a generation; settle abc; a begins the next generation; the generation of a reaches the disk of a; " +
		"the generation of a reaches the disk of b; settle abc; a starts a write; the write of a reaches the disk of a; " +
		"the write of a reaches the disk of b; a answers the write"

	// In this beginning a finds the vote from its time as the only voter, after it has followed b into a later generation.
	oldVoteOfA = "a wants to drop its peers; settle abc; a has its vote copied; a wants its voters back; settle abc" + aIsDemoted +
		"; b is to be promoted; settle abc; b becomes Primary on the disk of b; b synchronises a; b draws a generation; settle abc; " +
		"b begins the next generation; the generation of b reaches the disk of a; the generation of b reaches the disk of b; settle abc; " +
		"a finds the copy of its vote; b notices that a has gone; c notices that a has gone; settle bc"
)

var adminSearches = []search{
	{name: "2+1: a's vote is older than its disk", disks: twoAndOne, withAdmin: true, begin: story(oldVoteOfA),
		bounds: budget{promotions: 1, writes: 1}, needs: []rule{ruleOldVote}},
	{large: true, name: "2+1: a node with an old vote comes back", disks: twoAndOne, withAdmin: true, begin: story(oldVoteOfA),
		bounds: budget{promotions: 1, writes: 1, joins: 1}},
	{large: true, name: "2+1: the only current disk is taken away", disks: twoAndOne, withAdmin: true, begin: story(onlyAIsCurrent),
		bounds: budget{removals: 1, joins: 2, promotions: 1}},
	{large: true, name: "2+1: the only current disk is replaced or set back", disks: twoAndOne, withAdmin: true, begin: story(onlyAIsCurrent),
		bounds: budget{setBacks: 1, joins: 2, promotions: 1}},
	{name: "2+1: of a current and an old disk, one is set back and one is taken away", disks: twoAndOne, withAdmin: true, begin: story(onlyAIsCurrent),
		bounds: budget{setBacks: 1, removals: 1, joins: 2}},
	{large: true, name: "2+1: both disks are replaced or set back", disks: twoAndOne, withAdmin: true, begin: story(writtenByBoth + aIsDemoted),
		bounds: budget{setBacks: 2, joins: 3, maintains: 1}},
	{large: true, name: "2+1: one disk is set back, and one is taken away", disks: twoAndOne, withAdmin: true, begin: story(writtenByBoth + aIsDemoted),
		bounds: budget{setBacks: 1, removals: 1, joins: 3}},
	{large: true, name: "2+1: the record is ended, and a new one is made", disks: twoAndOne, withAdmin: true,
		bounds: budget{ends: 1, crashes: 1}},
	{large: true, name: "2+1: a new record meets a fail-over", disks: twoAndOne, withAdmin: true, begin: story("c ends the record; c reports to a; c reports to b"),
		bounds: budget{losses: 1, promotions: 1}},
}

// The simulator plays this situation in oldvote_test.go, and not from a story.
func TestRuleOnOldVotesIsNeeded(t *testing.T) {
	s := adminSearches[slices.IndexFunc(adminSearches, func(s search) bool { return slices.Contains(s.needs, ruleOldVote) })]
	if _, found := s.explore(ruleOldVote); found == nil {
		t.Errorf("%s: nothing goes wrong without rule %v", s.name, ruleOldVote)
	}
}

// The searches would also pass if no record ever began anew.
func TestRecordBeginsAnewOnlyIfAllDisksWereSetBackAlike(t *testing.T) {
	const meetAgain = "; a and b connect; a and c connect; b and c connect; settle abc; c looks for a repair; settle abc; a looks after the voters; settle abc"
	for changes, beginsAnew := range map[string]bool{
		"the disk of a is set back; the disk of b is set back":   true,
		"the disk of a is replaced; the disk of b is replaced":   true,
		"the disk of a is replaced; the disk of b is set back":   false,
		"the disk of a is set back; the disk of b is taken away": false,
	} {
		s := search{disks: twoAndOne, withAdmin: true, begin: story(writtenByBoth + aIsDemoted)}
		w := s.firstWorld(0)
		old := w.nodes[2].stored.Record.Incarnation
		for _, line := range story(changes + meetAgain) {
			w.play(line)
		}
		if r := &w.nodes[2].stored.Record; !r.Exists() || (r.Incarnation != old) != beginsAnew {
			t.Errorf("%s: c has %v, and its incarnation is new: %v", changes, r, r.Incarnation != old)
		}
	}
}
