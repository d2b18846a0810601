package record

import (
	"strings"
	"testing"

	"github.com/urbd/urbd/replication/internal/nodes"
)

// These tests check what the explorer does not judge: who votes, how records begin and end, and their bytes.

func played(disks nodes.Set, steps string) *world {
	w := newWorld(disks, 0, 0)
	for _, line := range story(steps) {
		w.play(line)
	}
	return w
}

// Rule OneVoterChange: the disks vote, and one tie-breaker if their number is even.
func TestFirstVoters(t *testing.T) {
	for _, c := range []struct{ disks, tieBreakers, want nodes.Set }{
		{0b11, 0, 0b11}, {0b11, 0b1100, 0b111}, {0b111, 0b1000, 0b111}, {0b11110, 0b100001, 0b11111}, {0b10, 0b1, 0b10},
	} {
		if got := firstVoters(&Facts{Disks: c.disks, TieBreakers: c.tieBreakers}); got != c.want {
			t.Errorf("the disks %b and the tie-breakers %b give the voters %b, want %b", c.disks, c.tieBreakers, got, c.want)
		}
	}
}

// Rules FirstRecord and EndOfRecord: the end of a record reaches all nodes, and a new one needs all of them.
func TestEndAndNewIncarnation(t *testing.T) {
	w := played(three, cutAC+"; "+cutBC)
	old := w.nodes[0].rules.Newest().Incarnation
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
		if r := &w.nodes[i].stored.Record; !r.Exists() || r.Incarnation == old {
			t.Errorf("with all nodes there, node %d has stored %v", i, r)
		}
	}
}

// A vote that is left over from an earlier resource of the same name disturbs nobody, however high its term.
func TestLeftOverVote(t *testing.T) {
	w := played(twoAndOne, cutAC+"; "+cutBC)
	ours := w.nodes[0].rules.Newest().Incarnation
	left := &w.nodes[2].stored
	left.Record.Incarnation, left.Record.Primary = ours+2, 1
	left.Promised = Term(900 << countFrom)
	left.Record.Term = left.Promised
	for _, line := range story("c loses power; a and c connect; b and c connect; settle abc") {
		w.play(line)
	}
	if a := &w.nodes[0].rules; !a.MayWrite(firstGen, nodes.Of(1, 2)) || a.Present(three) != three || w.nodes[2].stored.Record.Incarnation != ours {
		t.Errorf("a says %v", a.ReportTo(2))
	}
}

func TestEncoding(t *testing.T) {
	w := played(twoAndOne, leased)
	report, vote := w.nodes[0].rules.ReportTo(2), w.nodes[2].stored
	report.StartsOver, vote.Disk = true, Disk{Gen: 1 << 60, Among: 1<<31 | 1, Apart: 2}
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
