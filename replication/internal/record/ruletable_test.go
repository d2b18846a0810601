package record

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/urbd/urbd/replication/internal/nodes"
)

// This file has a row for what each rule of docs/internals/protocol.md says. The explorer shows that a promise breaks
// without a safety rule. These rows show what the rule itself does, in the shortest story that has it act.

// ruleRow is one statement of a rule. All nodes are connected at first, and one is Primary.
type ruleRow struct {
	rule    rule
	says    string
	disks   nodes.Set // Two disks and a tie-breaker, if it is empty.
	primary int
	steps   string
	holds   func(a, b, c *Node) bool
}

const (
	claimedByB = "; b is to be promoted; b stores its vote"
	drawnByA   = "; a draws a generation"
	cReturns   = "; a notices that c has gone; b notices that c has gone; a and c connect; b and c connect"
)

// forbidding has what the safety rules forbid. Each row must fail when its rule is taken out.
var forbidding = []ruleRow{
	{rule: ruleMajorityCommit, says: "a record that only its owner has stored does not count", steps: cutAB + drawnByA + "; a stores its vote",
		holds: func(a, _, _ *Node) bool { return a.Newest().Next != 0 && a.Successor(firstGen) == 0 }},
	{rule: ruleTermPromise, says: "a voter accepts no record of a lower term than it has promised",
		steps: alone + drawnByA + claimedByB + "; b reports to c; a and c connect",
		holds: func(_, _, c *Node) bool { return c.Newest().Next != 0 && c.vote.Record.Next == 0 }},
	{rule: ruleTermPromise, says: "an owner that hears of a higher term gives up its own", steps: alone + claimedByB + "; b reports to c; a and c connect",
		holds: func(a, _, _ *Node) bool { return !a.Elected() }},
	{rule: ruleElection, says: "a candidate proposes nothing before a majority has promised", steps: alone + claimedByB,
		holds: func(_, b, _ *Node) bool { return b.owner.claim != 0 && b.Newest().Primary == 0 }},
	{rule: ruleOneAtATime, says: "the next record waits until the last one counts", disks: three, steps: "a wants to drop its peers",
		holds: func(a, _, _ *Node) bool { return count(a.Newest().Voters) == 2 }},
	{rule: ruleAgreeFirst, says: "a later owner begins the generation that it finds as Next",
		steps: cutAB + drawnByA + "; settle ac; " + cutAC + "; b is to be promoted; settle bc; b becomes Primary on the disk of b; b draws a generation; settle bc",
		holds: func(_, b, _ *Node) bool { return b.Successor(firstGen) == firstGen+1 }},
	{rule: ruleConfirmedWrites, says: "no write is answered while the record has a Next", steps: cutAB + drawnByA + "; settle ac",
		holds: func(a, _, _ *Node) bool { return a.Elected() && !a.Confirms(firstGen) && !a.Confirms(firstGen+1) }},
	{rule: ruleCurrentData, says: "a disk that was left behind is not current", steps: cutAB + "; " + writtenByA + "; settle abc",
		holds: func(_, b, _ *Node) bool { return !b.IsCurrent(firstGen, false) }},
	{rule: ruleLoyalty, says: "a voter that is connected to its Primary elects nobody else", steps: cutAB + "; c reports to b; b is to be promoted; settle bc",
		holds: func(a, b, _ *Node) bool { return a.Elected() && !b.Elected() }},
	{rule: ruleOneVoterChange, says: "a record drops one voter at most", disks: three, steps: "a wants to drop its peers",
		holds: func(a, _, _ *Node) bool { return count(a.Newest().Voters) == 2 }},
	{rule: ruleVoterIdentity, says: "a node that has lost its vote does not count as the old voter", steps: cutAB + "; c loses its vote" + cReturns,
		holds: func(a, _, _ *Node) bool { return !a.HasMajority(nodes.Of(2)) }},
	{rule: ruleReadLease, says: "a voter that has granted a lease elects nobody else", steps: leased + "; c loses a; b is to be promoted; settle bc",
		holds: func(a, b, _ *Node) bool { return a.MayRead(0) && !b.Elected() }},
	{rule: ruleRestartDelay, says: "a voter that has just started elects nobody else",
		steps: leased + "; c loses power; b notices that c has gone; b and c connect; b is to be promoted; settle bc",
		holds: func(a, b, _ *Node) bool { return a.MayRead(0) && !b.Elected() }},
	{rule: ruleReplacedPrimary, says: "a replaced Primary takes no new term", steps: failedOver + "; " + cutBC + "; a and c connect; settle ac",
		holds: func(a, _, _ *Node) bool { return !a.Elected() }},
	{rule: ruleSecondPrimary, says: "the second Primary acts only on a record that counts", disks: three,
		steps: bothAB3 + "; c loses b; b notices that c has gone; b draws a generation; b reports to a; a reports to b",
		holds: func(_, b, _ *Node) bool { return b.Newest().Next != 0 && b.Successor(b.Newest().Gen) == 0 }},
	{rule: ruleSeparation, says: "an owner that loses the second Primary stops at once", steps: bothAB + "; a loses b",
		holds: func(a, _, _ *Node) bool { return !a.Elected() }},
	{rule: ruleSecondLoyalty, says: "a voter that is connected to the second Primary takes part in no later term", primary: 2, steps: bothCA + "; c loses a; settle bc",
		holds: func(_, _, c *Node) bool { return !c.Elected() }},
	{rule: ruleSecondLease, says: "nobody is elected during the lease of the second Primary",
		steps: bothAB + "; b asks for a lease; settle abc; a loses b; c loses b; settle ac",
		holds: func(a, b, _ *Node) bool { return b.MayRead(0) && !a.Elected() }},
	{rule: ruleConsent, says: "Next waits until it is stable on the followers of both Primaries",
		steps: bothAC + "; a loses b" + drawnByA + "; settle ac; a begins the next generation; the generation of a reaches the disk of a; settle ac",
		holds: func(a, _, _ *Node) bool { return a.Newest().Next != 0 }},
}

// allowing has what the rules bring about. The explorer does not judge that, because it checks only safety.
var allowing = []ruleRow{
	{rule: ruleMajorityCommit, says: "a record counts when a majority has stored it", steps: cutAB + drawnByA + "; settle ac",
		holds: func(a, _, _ *Node) bool { return a.Successor(firstGen) == firstGen+1 }},
	{rule: ruleMajorityCommit, says: "a node passes on the highest record", steps: cutAB + drawnByA + "; a reports to c; c reports to b",
		holds: func(a, b, _ *Node) bool { return b.Newest().Next != 0 && *b.Newest() == *a.Newest() }},
	{rule: ruleElection, says: "a majority elects", steps: alone + "; b is to be promoted; settle bc",
		holds: func(_, b, _ *Node) bool { return b.Elected() && b.Newest().Gen == firstGen }},
	{rule: ruleConfirmedWrites, says: "writes are answered in a generation that is stable on all followers", steps: cutAB + "; " + writtenByA,
		holds: func(a, _, _ *Node) bool { return a.Confirms(firstGen + 1) }},
	{rule: ruleOneVoterChange, says: "the last node votes alone", steps: "a wants to drop its peers; settle abc",
		holds: func(a, _, _ *Node) bool { return a.Newest().Voters == nodes.Of(0) && a.HasMajority(0) }},
	{rule: ruleVoterIdentity, says: "a lost vote is replaced", steps: "c loses its vote" + cReturns + "; settle abc",
		holds: func(a, _, _ *Node) bool { return a.Present(three) == three }},
	{rule: ruleReadLease, says: "a lease is granted", steps: leased,
		holds: func(a, _, _ *Node) bool { return a.MayRead(0) }},
	{rule: ruleReadLease, says: "a lease ends", steps: leased + "; c loses a; b is to be promoted; a lease goes by; settle bc",
		holds: func(a, b, _ *Node) bool { return !a.MayRead(0) && b.Elected() }},
	{rule: ruleReplacedPrimary, says: "a Primary resumes if nobody was promoted",
		steps: cutAB + "; the daemon of a is replaced; c notices that a has gone; a and c connect; settle ac",
		holds: func(a, _, _ *Node) bool { return a.Elected() }},
	{rule: ruleFirstRecord, says: "a first record waits for all nodes", steps: cutAC + "; " + cutBC + "; b ends the record; settle abc",
		holds: func(a, b, _ *Node) bool { return !a.InForce() && !b.InForce() }},
	{rule: ruleFirstRecord, says: "a first record is made when all nodes are there", steps: "b ends the record; settle abc",
		holds: func(a, _, c *Node) bool { return a.Elected() && c.InForce() && c.vote.Ended != 0 }},
	{rule: ruleEndOfRecord, says: "a node that hears of the end does the same", steps: "b ends the record; b reports to c",
		holds: func(a, _, c *Node) bool { return !c.InForce() && c.vote.Ended == a.Newest().Incarnation }},
	{rule: rulePreVote, says: "a candidate that cannot win claims no term", steps: cutAB + "; b is to be promoted; settle abc",
		holds: func(a, b, _ *Node) bool { return b.highest == a.owner.claim }},
	{rule: ruleMaintenance, says: "a Secondary replaces a lost vote",
		steps: "a loses power; b notices that a has gone; c notices that a has gone; a and b connect; " +
			"c loses its vote; b notices that c has gone; a and c connect; b and c connect; a looks after the voters; settle abc",
		holds: func(a, _, _ *Node) bool { return a.Present(three) == three }},
	{rule: ruleWithdrawal, says: "a Primary goes on after a promotion that has failed",
		steps: alone + "; b is to be promoted; settle bc; the promotion of b fails; settle bc; a and c connect; settle abc",
		holds: func(a, _, _ *Node) bool { return a.Elected() }},
	{rule: ruleSecondPrimary, says: "both Primaries work in one term", steps: bothAB,
		holds: func(a, b, _ *Node) bool { return a.Elected() && b.Elected() && a.term() == b.term() }},
}

// holdsWithout plays the row with one rule taken out, or with none if that is 0.
func (r *ruleRow) holdsWithout(without rule) bool {
	w := newWorld(max(r.disks, twoAndOne), r.primary, without)
	for _, line := range story(r.steps) {
		if name, ends := strings.CutSuffix(line, " ends the record"); ends {
			i := int(name[0] - 'a')
			w.nodes[i].rules.End()
			w.settle(i)
			continue
		}
		w.play(line)
	}
	return r.holds(&w.nodes[0].rules, &w.nodes[1].rules, &w.nodes[2].rules)
}

func (r *ruleRow) name() string { return fmt.Sprintf("rule %v: %s", r.rule, r.says) }

func TestWhatEachRuleForbids(t *testing.T) {
	for _, r := range forbidding {
		t.Run(r.name(), func(t *testing.T) {
			if !r.holdsWithout(0) {
				t.Errorf("this is not so after %q", r.steps)
			}
			if r.holdsWithout(r.rule) {
				t.Error("this is so without the rule too, so the row does not test it")
			}
		})
	}
}

func TestWhatEachRuleAllows(t *testing.T) {
	for _, r := range allowing {
		t.Run(r.name(), func(t *testing.T) {
			if !r.holdsWithout(0) {
				t.Errorf("this is not so after %q", r.steps)
			}
		})
	}
}

// The numbers between ruleWithdrawal and ruleSecondPrimary are not used. The rules from FirstRecord to Withdrawal are
// not for safety. end_test.go has the reasons of the rule EndOfRecord.
func TestEachRuleHasARow(t *testing.T) {
	for number := ruleMajorityCommit; number <= ruleConsent; number++ {
		rows := forbidding
		switch {
		case number > ruleWithdrawal && number < ruleSecondPrimary:
			continue
		case number > ruleReplacedPrimary && number <= ruleWithdrawal:
			rows = allowing
		}
		if !slices.ContainsFunc(rows, func(r ruleRow) bool { return r.rule == number }) {
			t.Errorf("rule %v has no row", number)
		}
	}
}

// These rules are not needed for safety, so the explorer never takes one out.
const (
	ruleFirstRecord = ruleReplacedPrimary + 1 + iota
	ruleEndOfRecord
	rulePreVote
	ruleMaintenance
	ruleWithdrawal
)

// String returns the name that the rule has in docs/internals/protocol.md.
func (r rule) String() string {
	return map[rule]string{
		ruleMajorityCommit:  "MajorityCommit",
		ruleTermPromise:     "TermPromise",
		ruleElection:        "Election",
		ruleOneAtATime:      "OneAtATime",
		ruleAgreeFirst:      "AgreeFirst",
		ruleConfirmedWrites: "ConfirmedWrites",
		ruleCurrentData:     "CurrentData",
		ruleLoyalty:         "Loyalty",
		ruleOneVoterChange:  "OneVoterChange",
		ruleVoterIdentity:   "VoterIdentity",
		ruleReadLease:       "ReadLease",
		ruleRestartDelay:    "RestartDelay",
		ruleReplacedPrimary: "ReplacedPrimary",
		ruleFirstRecord:     "FirstRecord",
		ruleEndOfRecord:     "EndOfRecord",
		rulePreVote:         "PreVote",
		ruleMaintenance:     "Maintenance",
		ruleWithdrawal:      "Withdrawal",
		ruleSecondPrimary:   "SecondPrimary",
		ruleSeparation:      "Separation",
		ruleSecondLoyalty:   "SecondLoyalty",
		ruleSecondLease:     "SecondLease",
		ruleConsent:         "Consent",
		ruleOldVote:         "OldVote",
		ruleStandIn:         "StandIn",
		ruleVoteCounter:     "VoteCounter",
	}[r]
}
