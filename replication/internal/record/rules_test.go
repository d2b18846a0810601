package record

import (
	"strings"
	"testing"

	"github.com/urbd/urbd/replication/internal/nodes"
)

// These tests are of what the explorer does not judge: that things get on, and how records begin and end.

func played(disks nodes.Set, steps string) *world {
	w := newWorld(disks, 0, 0)
	for _, line := range story(steps) {
		w.play(line)
	}
	return w
}

func TestProgress(t *testing.T) {
	elected := func(i int) func(*world) bool { return func(w *world) bool { return w.nodes[i].rules.Elected() } }
	voters := func(want nodes.Set) func(*world) bool {
		return func(w *world) bool {
			rules := &w.nodes[0].rules
			return rules.Newest().Voters == want && rules.Present(three) == want
		}
	}
	lostVote := "c loses its vote; a notices that c has gone; b notices that c has gone; a and c connect; b and c connect"
	for _, c := range []struct {
		name, steps string
		holds       func(*world) bool
	}{
		{"rule 3: a majority elects", alone + "; b is to be promoted; settle bc", elected(1)},
		{"rule 11: a lease is granted", leased, func(w *world) bool { return w.nodes[0].rules.MayRead(0) }},
		{"rule 11: a lease ends", leased + "; c loses a; b is to be promoted; a lease goes by; settle bc", elected(1)},
		{"rule 13: a Primary resumes if nobody was promoted", cutAB + "; the daemon of a is replaced; c notices that a has gone; a and c connect; settle ac", elected(0)},
		{"rule 16: a candidate leaves a working Primary alone", cutAB + "; b is to be promoted; settle abc",
			func(w *world) bool { return w.nodes[1].rules.highest == w.nodes[0].rules.owner.claim }},
		{"rule 18: a Primary goes on after a promotion that has failed",
			alone + "; b is to be promoted; settle bc; the promotion of b fails; settle bc; a and c connect; settle abc", elected(0)},
		{"rules 9 and 10: a lost vote is replaced", lostVote + "; settle abc", voters(three)},
		{"rule 9: the last node votes alone", "a wants to drop its peers; settle abc", voters(nodes.Of(0))},
		{"rule 17: a Secondary replaces a lost vote",
			"a loses power; b notices that a has gone; c notices that a has gone; a and b connect; " +
				"c loses its vote; b notices that c has gone; a and c connect; b and c connect; a looks after the voters; settle abc", voters(three)},
	} {
		if w := played(twoAndOne, c.steps); !c.holds(w) {
			t.Errorf("%s: it does not after %q: %v", c.name, c.steps, w.nodes[0].rules.ReportTo(1))
		}
	}
}

// Rule 9: the disks vote, and one tie-breaker if their number is even.
func TestFirstVoters(t *testing.T) {
	for _, c := range []struct{ disks, tieBreakers, want nodes.Set }{
		{0b11, 0, 0b11}, {0b11, 0b1100, 0b111}, {0b111, 0b1000, 0b111}, {0b11110, 0b100001, 0b11111}, {0b10, 0b1, 0b10},
	} {
		if got := firstVoters(&Facts{Disks: c.disks, TieBreakers: c.tieBreakers}); got != c.want {
			t.Errorf("the disks %b and the tie-breakers %b give the voters %b, want %b", c.disks, c.tieBreakers, got, c.want)
		}
	}
}

// Rules 14 and 15: the end of a record reaches all nodes, and a new one needs all of them.
func TestEndAndNewLineage(t *testing.T) {
	w := played(three, cutAC+"; "+cutBC)
	old := w.nodes[0].rules.Newest().Lineage
	w.nodes[1].rules.End()
	w.settle(1)
	w.quiesce(three)
	if a := &w.nodes[0]; a.rules.InForce() || a.stored.Record.Exists() {
		t.Fatalf("without c, a has %v", a.rules.Newest())
	}
	for _, line := range story("b and c connect; a and c connect; settle abc") {
		w.play(line)
	}
	for i := range w.nodes {
		if r := &w.nodes[i].stored.Record; !r.Exists() || r.Lineage == old {
			t.Errorf("with all nodes there, node %d has stored %v", i, r)
		}
	}
}

// A vote that is left over from an earlier resource of the same name disturbs nobody, however high its term.
func TestLeftOverVote(t *testing.T) {
	w := played(twoAndOne, cutAC+"; "+cutBC)
	ours := w.nodes[0].rules.Newest().Lineage
	left := &w.nodes[2].stored
	left.Record.Lineage, left.Record.Primary = ours+2, 1
	left.Promised = Term(900 << countFrom)
	left.Record.Term = left.Promised
	for _, line := range story("c loses power; a and c connect; b and c connect; settle abc") {
		w.play(line)
	}
	if a := &w.nodes[0].rules; !a.MayWrite(firstGen, nodes.Of(1, 2)) || a.Present(three) != three || w.nodes[2].stored.Record.Lineage != ours {
		t.Errorf("a says %v", a.ReportTo(2))
	}
}

func TestEncoding(t *testing.T) {
	w := played(twoAndOne, leased)
	report, vote := w.nodes[0].rules.ReportTo(2), w.nodes[2].stored
	if got, serial, err := DecodeReport(report.Encode(7)); got != report || serial != 7 || err != nil {
		t.Errorf("the report came back as %v, %d, %v", got, serial, err)
	}
	if got, err := DecodeVote(vote.Encode()); got != vote || err != nil {
		t.Errorf("the vote came back as %v, %v", got, err)
	}
	for want, spoil := range map[string]func(*Vote){
		"has not promised": func(v *Vote) { v.Promised = 0 },
		"identity":         func(v *Vote) { v.Identity = 0 },
		"lacks":            func(v *Vote) { v.Record.Gen = 0 },
		"the voters":       func(v *Vote) { v.Record.Voters = 1 << 40 },
	} {
		bad := vote
		spoil(&bad)
		if got, err := DecodeVote(bad.Encode()); got != (Vote{}) || err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("a vote that is wrong in %q came back as %v, %v", want, got, err)
		}
	}
	if _, _, err := DecodeReport(report.Encode(7)[1:]); err == nil {
		t.Error("a short report is taken")
	}
}
