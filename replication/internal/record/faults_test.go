package record

import (
	"fmt"
	"strings"
	"testing"
)

// This file has the five ways in which clusters without a record have lost data or had two writers. Each
// comes back when one rule is taken out. docs/internals/protocol.md has the same list.

// writesAlone returns the steps by which a Primary begins a generation on one disk, and has a write answered there.
func writesAlone(primary, disk, voters string) string {
	return strings.NewReplacer("P", primary, "D", disk, "V", voters).Replace("P draws a generation; settle V; P begins the next generation; " +
		"the generation of P reaches the disk of D; settle V; P starts a write; the write of P reaches the disk of D; P answers the write")
}

const (
	twoWriters = "a write succeeds that was issued to a replaced Primary"
	lostWrite  = "a node is promoted on a disk that lacks an answered write"
)

var faults = []struct {
	file   string
	breaks violation
	search
}{
	{"fault-1", twoWriters, search{name: "2+1: a disk strikes the others from the voters as it leaves them", disks: twoAndOne,
		begin:  story("a wants to drop its peers; a loses b; b notices that a has gone; a loses c; c notices that a has gone; " + takenOverByB),
		bounds: budget{writes: 1}, needs: []rule{ruleOneVoterChange}}},
	{"fault-2", twoWriters, search{name: "3: a Primary leaves its peers in turn, and the second has not stored that", disks: three,
		begin: story("a wants to drop the voter b; a loses b; b notices that a has gone; a wants to drop the voter c; " +
			"c loses power; a notices that c has gone; b notices that c has gone; b and c connect; a lease goes by; " + takenOverByB),
		bounds: budget{writes: 1}, needs: []rule{ruleOneAtATime}}},
	{"fault-3", lostWrite, search{name: "2+1: a Primary writes with one copy and dies, and nobody asks the tie-breaker", disks: twoAndOne,
		begin:  story(bIsAlone + "; " + writesAlone("a", "a", "ac") + "; a loses power; " + cForgets),
		bounds: budget{promotions: 1}, needs: []rule{ruleCurrentData}}},
	{"fault-4", lostWrite, search{name: "2+1: the stale disk is attached when the good one is detached", disks: twoAndOne, primary: 2,
		begin: story("a detaches its disk; " + writesAlone("c", "b", "abc") + "; c is demoted; settle abc; b detaches its disk; " +
			"a attaches its disk"),
		bounds: budget{promotions: 1}, needs: []rule{ruleCurrentData}}},
	{"fault-5", lostWrite, search{name: "3: a node votes while its disk is detached, and then for a disk that was away", disks: three,
		begin: story("c detaches its disk; b loses power; a notices that b has gone; c notices that b has gone; " + writesAlone("a", "a", "ac") +
			"; a loses power; c loses power; b and c connect; c attaches its disk; a lease goes by"),
		bounds: budget{promotions: 1}, needs: []rule{ruleCurrentData}}},
}

const (
	takenOverByB = "b is to be promoted; settle bc; b becomes Primary on the disk of b; settle bc"

	// A real node is a current voter of the generations that it has heard of. Under a record a restart ends that (rule
	// CurrentVoters).
	cForgets = "c loses power; b and c connect; a lease goes by"

	aLeavesB  = "a loses b; b notices that a has gone"
	aLeavesC  = "a loses c; c notices that a has gone"
	bLeavesC  = "b loses c; c notices that b has gone"
	aBegins   = "a begins the next generation; the generation of a reaches the disk of a"
	aAnswers  = "a starts a write; the write of a reaches the disk of a; a answers the write"
	bIsAlone  = aLeavesB + "; b loses c" // If c noticed that, a real Primary would drop the voter b.
	aIsCutOff = aLeavesB + "; " + aLeavesC
)

// The real core has a layer below the record, which stops most of the shortest stories even without their rule.
// These cases begin with a detour around that layer. Most of these beginnings are possible only without the rule.
var detours = []search{
	{name: "2+1: the tie-breaker has stored nothing of a's write", disks: twoAndOne, needs: []rule{ruleMajorityCommit},
		begin: story(bIsAlone + "; a draws a generation; a stores its vote; " + aBegins + "; a stores its vote; " + aAnswers + "; " + cForgets)},
	{name: "2+1: b has proposed a record without a promise", disks: twoAndOne, needs: []rule{ruleElection},
		begin: story(aIsCutOff + "; settle bc; b is to be promoted; b stores its vote; b stores its vote; " + bLeavesC +
			"; the promotion of b fails; a and c connect; settle ac; " + writesAlone("a", "a", "ac") + "; " + cForgets)},
	{name: "2+1: the tie-breaker has stored only a's proposal", disks: twoAndOne, needs: []rule{ruleConfirmedWrites},
		begin: story(bIsAlone + "; a draws a generation; a stores its vote; a reports to c; c stores its vote; c reports to a; " +
			aBegins + "; " + aAnswers + "; " + cForgets)},
	{name: "2+1: the tie-breaker is restarted after a's write", disks: twoAndOne, needs: []rule{ruleCurrentData},
		begin: story(bIsAlone + "; " + writesAlone("a", "a", "ac") + "; " + cForgets)},
	{name: "3: a returns after b has taken over", disks: three, needs: []rule{ruleReplacedPrimary},
		begin: story(aIsCutOff + "; settle bc; " + takenOverByB + "; " + bLeavesC + "; a and c connect; settle ac"), bounds: budget{writes: 1}},
}

func TestDetours(t *testing.T) {
	for _, s := range detours {
		if s.bounds == (budget{}) {
			s.bounds.promotions = 1
		}
		if _, found := s.explore(s.needs[0]); found == nil {
			t.Errorf("%s: nothing goes wrong without rule %v", s.name, s.needs[0])
		} else {
			found.compareWithFile(t, fmt.Sprintf("rule-%02d-detour", s.needs[0]))
		}
	}
}

// Each fault is out of reach under the rules, and comes back without the rule that stands against it.
func TestFaultsComeBack(t *testing.T) {
	for _, f := range faults {
		f.expectNoFinding(t)
		if _, found := f.explore(f.needs[0]); found == nil || found.breaks != f.breaks {
			t.Errorf("%s: without rule %v the explorer should find that %s. It finds:\n%v", f.name, f.needs[0], f.breaks, found)
		} else {
			found.compareWithFile(t, f.file)
		}
	}
}
