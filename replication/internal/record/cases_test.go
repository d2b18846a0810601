package record

import (
	"strings"

	"github.com/urbd/urbd/replication/internal/nodes"
)

// This file has the cases of the explorer. In each, all nodes are connected at first, and one is Primary.

// search is one case: a layout, a beginning, and bounds.
type search struct {
	name    string
	disks   nodes.Set
	primary int
	begin   []string // These steps are played before the search: see world.play.
	bounds  budget
	needs   []rule // Without any one of these rules the case breaks a promise.
	large   bool

	withAdmin bool // The case has the steps of worldadmin_test.go.
}

var (
	twoAndOne = nodes.Of(0, 1)
	three     = nodes.Of(0, 1, 2)
)

// story splits a beginning into its steps.
func story(steps string) []string { return strings.Split(steps, "; ") }

const (
	cutAB = "a loses b; b notices that a has gone; settle abc"
	cutAC = "a loses c; c notices that a has gone; settle abc"
	cutBC = "b loses c; c notices that b has gone; settle abc"

	alone      = cutAB + "; " + cutAC
	leased     = cutAB + "; a asks for a lease; settle ac"
	failedOver = alone + "; b is to be promoted; settle bc; b becomes Primary on the disk of b; settle bc"
	writtenByA = "a draws a generation; settle ac; a begins the next generation; the generation of a reaches the disk of a; settle ac; " +
		"a starts a write; the write of a reaches the disk of a; a answers the write"

	// In these the second Primary has begun its first generation, so both may write.
	bothAB = "b is to be promoted beside a Primary; settle abc; b becomes Primary beside a; b draws a generation; settle abc; " +
		"b begins the next generation; a follows the generation of b; the generation of b reaches the disk of a; the generation of b reaches the disk of b; settle abc"
	bothAB3 = bothAB + "; the generation of b reaches the disk of c; settle abc"
	bothAC  = "c is to be promoted beside a Primary; settle abc; c becomes Primary beside a; c draws a generation; settle abc; " +
		"c begins the next generation; a follows the generation of c; the generation of c reaches the disk of a; the generation of c reaches the disk of b; settle abc"
	bothCA = "a is to be promoted beside a Primary; settle abc; a becomes Primary beside c; a draws a generation; settle abc; " +
		"a begins the next generation; c follows the generation of a; the generation of a reaches the disk of a; the generation of a reaches the disk of b; settle abc"
)

var searches = []search{
	{name: "2+1: a writes without b, and b is to take over", disks: twoAndOne, begin: story(cutAB),
		bounds: budget{promotions: 1, writes: 1, losses: 1}, needs: []rule{ruleMajorityCommit, ruleAgreeFirst, ruleConfirmedWrites, ruleCurrentData}},
	{name: "2+1: a has a lease", disks: twoAndOne, begin: story(leased), bounds: budget{promotions: 1, losses: 1}, needs: []rule{ruleReadLease}},
	{name: "2+1: the voter of a lease is restarted", disks: twoAndOne,
		begin:  story(leased + "; c loses power; b notices that c has gone; b and c connect"),
		bounds: budget{promotions: 1}, needs: []rule{ruleRestartDelay}},
	{name: "2+1: a returns after b has taken over", disks: twoAndOne, begin: story(failedOver + "; " + cutBC),
		bounds: budget{writes: 1, joins: 1}, needs: []rule{ruleReplacedPrimary}},
	{name: "2+1: a returns while b is elected", disks: twoAndOne,
		begin: story("a starts a write; the write of a reaches the disk of a; " + alone +
			"; b is to be promoted; b stores its vote; b reports to c; c stores its vote; c reports to b; b stores its vote"),
		bounds: budget{joins: 1, losses: 1}, needs: []rule{ruleTermPromise}},
	{name: "2+1: b has not heard of a's write", disks: twoAndOne,
		begin:  story(alone + "; a and c connect; settle ac; " + writtenByA + "; c loses a"),
		bounds: budget{promotions: 1}, needs: []rule{ruleElection}},
	{name: "2+1: the tie-breaker has lost its vote", disks: twoAndOne,
		begin:  story(cutAB + "; " + cutBC + "; " + writtenByA + "; c loses its vote"),
		bounds: budget{promotions: 1, joins: 1}, needs: []rule{ruleVoterIdentity}},
	{name: "2+1: the client is to be promoted on a's follower", disks: twoAndOne, begin: story(cutAC),
		bounds: budget{promotions: 1, writes: 1}, needs: []rule{ruleLoyalty}},
	{name: "3: a drops voters that have gone on", disks: three,
		begin:  story(cutAC + "; b loses a; b is to be promoted; settle bc; b becomes Primary on the disk of b"),
		bounds: budget{writes: 1, leaves: 2}, needs: []rule{ruleOneAtATime}},
	{name: "3: a drops both peers", disks: three,
		begin:  story(alone + "; a wants to drop its peers"),
		bounds: budget{promotions: 1, writes: 1}, needs: []rule{ruleOneVoterChange}},
	{name: "2+1: the client drops the disk for which nobody stands in", disks: twoAndOne, primary: 2,
		begin: story("c wants to drop the voter b; c wants to drop the voter a; c stores its vote; c reports to a; a stores its vote; a reports to c; " +
			"c stores its vote; c asks for a lease; a loses c; b loses c"),
		bounds: budget{promotions: 1, reads: 1}, needs: []rule{ruleStandIn}},

	{name: "3: the second Primary has heard of a record that is lost", disks: three,
		begin: story(bothAB3 + "; c loses b; b notices that c has gone; b draws a generation; b reports to a; a reports to b; " +
			"a loses power; c notices that a has gone; a and c connect; c is to be promoted; a lease goes by; settle ac; " +
			"c becomes Primary on the disk of c; c draws a generation; settle ac; c begins the next generation; the generation of c reaches the disk of c; settle ac"),
		needs: []rule{ruleSecondPrimary}},
	{name: "2+1: two Primaries part, and the second has a lease", disks: twoAndOne, begin: story(bothAB + "; b asks for a lease; settle abc; a loses b"),
		bounds: budget{losses: 1}, needs: []rule{ruleSeparation, ruleSecondLease}},
	{name: "2+1: the client loses the second Primary", disks: twoAndOne, primary: 2, begin: story(bothCA + "; c loses a; settle bc"),
		bounds: budget{writes: 1}, needs: []rule{ruleSecondLoyalty}},
	{name: "2+1: one of two Primaries loses a disk", disks: twoAndOne, begin: story(bothAC + "; a loses b; a draws a generation; settle ac; " +
		"a begins the next generation; the generation of a reaches the disk of a; settle ac"),
		bounds: budget{writes: 1}, needs: []rule{ruleConsent}},

	{large: true, name: "2+1: b is promoted beside a", disks: twoAndOne, begin: story(cutBC + "; b is to be promoted beside a Primary"), bounds: budget{losses: 1, writes: 1}},
	{large: true, name: "2+1: two Primaries write", disks: twoAndOne, begin: story(bothAB), bounds: budget{writes: 2}},
	{large: true, name: "2+1: two Primaries part, and a packet is lost", disks: twoAndOne, begin: story(bothAB + "; a loses b"), bounds: budget{writes: 1, losses: 1}},
	{large: true, name: "2+1: two Primaries and a power loss", disks: twoAndOne, begin: story(bothAB), bounds: budget{writes: 1, crashes: 1}},
	{large: true, name: "2+1: two leases and a power loss", disks: twoAndOne,
		begin: story(bothAB + "; a asks for a lease; b asks for a lease; settle abc; a loses b"), bounds: budget{crashes: 1, joins: 1}},
	{large: true, name: "2+1: the voter of the second Primary's lease is restarted", disks: twoAndOne,
		begin: story(bothAB + "; a loses b; b asks for a lease; settle bc; c loses power; a notices that c has gone"), bounds: budget{joins: 1}},
	{large: true, name: "2+1: one of two Primaries is demoted", disks: twoAndOne, begin: story(bothAB), bounds: budget{writes: 1, demotions: 1}},
	{large: true, name: "2+1: a second promotion fails", disks: twoAndOne, begin: story(cutBC), bounds: budget{seconds: 2, withdrawals: 1}},
	{large: true, name: "2+1: the daemon of one of two Primaries is replaced", disks: twoAndOne,
		begin: story(bothAB + "; the daemon of a is replaced; b notices that a has gone; c notices that a has gone; settle bc"), bounds: budget{joins: 2}},
	{large: true, name: "3: a third node takes over from two Primaries", disks: three,
		begin: story(bothAB3 + "; " + cutAC + "; b loses a"), bounds: budget{promotions: 1, writes: 1}},
	{large: true, name: "3: the voters change beside a second Primary", disks: three, begin: story(bothAB3 + "; b asks for a lease; settle abc"),
		bounds: budget{leaves: 2, losses: 1}},

	{large: true, name: "2+1: competing promotions", disks: twoAndOne, begin: story(alone), bounds: budget{promotions: 2, writes: 1}},
	{large: true, name: "2+1: a returns at any time", disks: twoAndOne, begin: story(alone), bounds: budget{promotions: 1, writes: 1, joins: 1}},
	{large: true, name: "2+1: a promotion fails", disks: twoAndOne, begin: story(alone), bounds: budget{promotions: 1, withdrawals: 1, writes: 1, joins: 1}},
	{large: true, name: "2+1: a power loss at any time", disks: twoAndOne, begin: story(cutAB), bounds: budget{promotions: 1, writes: 1, crashes: 1}},
	{large: true, name: "2+1: a lease and a power loss", disks: twoAndOne, begin: story(cutAB), bounds: budget{promotions: 1, reads: 1, crashes: 1, joins: 1}},
	{large: true, name: "2+1: a vote is lost at any time", disks: twoAndOne, begin: story(cutAB + "; " + cutBC),
		bounds: budget{promotions: 1, writes: 1, joins: 1, lostVotes: 1}},
	{large: true, name: "2+1: the Primary's daemon is replaced", disks: twoAndOne, begin: story(cutAB + "; the daemon of a is replaced; c notices that a has gone"),
		bounds: budget{promotions: 1, writes: 1, joins: 1}},
	{large: true, name: "2+1: the client is Primary", disks: twoAndOne, primary: 2, begin: story("c loses a; a notices that c has gone; settle abc"),
		bounds: budget{promotions: 1, writes: 1, losses: 1}},
	{large: true, name: "2+1: a disk is dropped, and a power loss", disks: twoAndOne, begin: story(cutBC + "; a wants to drop the voter b"),
		bounds: budget{promotions: 1, losses: 1, crashes: 1}},
	{large: true, name: "3: competing promotions", disks: three, begin: story(alone), bounds: budget{promotions: 2, writes: 1}},
	{large: true, name: "3: a power loss at any time", disks: three, begin: story(cutAB), bounds: budget{promotions: 1, writes: 1, crashes: 1}},
	{large: true, name: "3: a vote is lost at any time", disks: three, begin: story(cutAB + "; " + cutBC),
		bounds: budget{promotions: 1, writes: 1, joins: 1, lostVotes: 1}},
	{large: true, name: "3: two writes", disks: three, begin: story(cutAB), bounds: budget{promotions: 1, writes: 2, losses: 1}},
	{large: true, name: "3: voters change", disks: three, begin: story(cutAB), bounds: budget{promotions: 1, writes: 1, leaves: 1, losses: 1}},
	{large: true, name: "3: a Secondary looks after the voters", disks: three, begin: story(cutAB + "; c loses its vote; b notices that c has gone; b and c connect"),
		bounds: budget{promotions: 1, writes: 1, maintains: 1, joins: 1}},
}

// play makes one step that the explorer prints like this. "settle ab" has the nodes a and b report to each
// other and store their votes until nothing changes.
func (w *world) play(line string) {
	if names, ok := strings.CutPrefix(line, "settle "); ok {
		var set nodes.Set
		for _, name := range names {
			set |= nodes.Of(int(name - 'a'))
		}
		w.quiesce(set)
		return
	}
	if line == "a wants to drop its peers" {
		w.nodes[0].spare = nodes.Of(1, 2)
		w.settle(0)
		return
	}
	act := w.stepNamed(line)
	if act == nil {
		panic("this cannot happen now: " + line)
	}
	act(w)
}

// stepNamed returns the step that is printed as line, or nil if it cannot happen now. It lifts the world's bounds.
func (w *world) stepNamed(line string) (found func(*world)) {
	w.left = budget{1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1}
	w.successors(func(s step, do func(*world)) {
		if s.String() == line {
			found = do
		}
	})
	return found
}

// quiesce delivers all reports among some nodes and stores their votes, until nothing changes any more.
func (w *world) quiesce(among nodes.Set) {
	for before, rounds := (world{}), 0; before != *w; rounds++ {
		if rounds == 100 {
			panic(violation("the nodes never come to rest"))
		}
		before = *w
		among.Each(func(i int) {
			if w.nodes[i].rules.Storing() {
				w.store(i)
			}
			among.Each(func(j int) {
				if i != j && w.connected(i, j) {
					w.hear(i, j)
				}
			})
		})
	}
}
