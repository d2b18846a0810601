package cluster

import (
	"testing"

	"github.com/urbd/urbd/replication/internal/uuid9"
)

// Rule CurrentVoters says what a current voter knows of a generation.
func TestCurrentVoter(t *testing.T) {
	const parent, unknown = 0x1000, 0x2000
	newest, sibling := uuid9.Child(parent, 0, 1<<40), uuid9.Child(parent, 31, 2<<40)
	w := CurrentVoter{Newest: (&uuid9.Ancestry{Current: parent}).Then(newest)}
	for _, c := range []struct {
		name                                         string
		gen                                          uint64
		isNewest, isSuperseded, isSibling, continues bool
	}{
		{"the newest generation", newest, true, false, false, true},
		{"its parent", parent, false, true, false, false},
		{"another child of that parent", sibling, false, false, true, false},
		{"an unknown generation", unknown, false, false, false, false},
		{"no generation", 0, false, false, false, false},
	} {
		got := [...]bool{w.IsNewest(c.gen), w.IsSuperseded(c.gen), w.IsSibling(c.gen), w.ContinuesIn(&uuid9.Ancestry{Current: c.gen})}
		if want := [...]bool{c.isNewest, c.isSuperseded, c.isSibling, c.continues}; got != want {
			t.Errorf("%s: %v, want %v", c.name, got, want)
		}
	}
	if away := (CurrentVoter{Newest: &uuid9.Ancestry{Current: newest, Bitmaps: [uuid9.Nodes]uint64{2: parent}}}); !away.IsSibling(sibling) {
		t.Error("the current voter overlooks a parent that is only the bitmap UUID toward an absent node")
	}
	if !w.ContinuesIn(w.Newest.Then(unknown)) {
		t.Error("the current voter does not accept a descendant")
	}
	w.Forget(parent)
	if !w.IsSuperseded(parent) {
		t.Error("the current voter has forgotten more than it was told to")
	}
	w.Forget(newest)
	if w.IsSuperseded(parent) || !w.ContinuesIn(&uuid9.Ancestry{Current: unknown}) {
		t.Error("the current voter still goes by a generation that was given up")
	}
}

// Node 0 has begun the child after the newest generation. By chance, its check value also fits node 7 and an ancestor.
func TestChildIsNoSiblingByChance(t *testing.T) {
	const ancestor, newest, child = 0xC88C7706893C58B2, 0x5349B5F08B2B3CF8, 0xFF0BBA0110771D96
	if !uuid9.IsChild(child, newest, 0) || !uuid9.IsChild(child, ancestor, 7) {
		t.Fatal("the check value does not fit both generations")
	}
	w := CurrentVoter{Newest: (&uuid9.Ancestry{Current: ancestor}).Then(newest)}
	if w.IsSibling(child) {
		t.Error("the current voter takes the child for a dead end")
	}
}
