package health

import (
	"slices"
	"strings"
)

// This file reduces the findings of "urbdadm health" to their root causes. Every check reports all that it sees, and
// names the findings that would explain its own. A finding that has such a cause is not shown by itself, but is folded
// into the cause. For example, a lack of quorum is folded into the finding about the peers that are not connected.
//
// A finding has two texts on what is at stake. Risk is shown with the finding itself, and effect is added to the Risk
// of its cause when the finding is folded.

// A cause is a predicate that matches the findings which would explain another finding.
type cause func(*Finding) bool

func ofKind(kinds ...Kind) cause {
	return func(f *Finding) bool { return slices.Contains(kinds, f.Kind) }
}

// about narrows a cause to the findings about one of some peers.
func (c cause) about(peers ...string) cause {
	return func(f *Finding) bool {
		return c(f) && slices.ContainsFunc(f.AllPeers(), func(p string) bool { return slices.Contains(peers, p) })
	}
}

// here narrows a cause to the findings that are about no peer.
func (c cause) here() cause { return func(f *Finding) bool { return c(f) && f.Peer == "" } }

// of narrows a cause to the findings about a volume, or about the whole resource.
func (c cause) of(v *volume) cause {
	return func(f *Finding) bool { return c(f) && (f.Volume == nil || *f.Volume == v.Volume) }
}

var (
	// absence are the findings of a peer that is not connected.
	absence = ofKind(SplitBrain, NoBitmapSlot, NoPrimary, NotConnected)
	// replacement is the finding of a Primary in whose place another node has been promoted.
	replacement = ofKind(ReplacedPrimary).here()
)

// causeOf returns the index of the finding that explains all[i] directly, or -1.
func causeOf(all []Finding, i int) int {
	for _, explains := range all[i].causes {
		for k := range all {
			if k != i && explains(&all[k]) {
				return k
			}
		}
	}
	return -1
}

// rootOf returns the index of the root cause of all[i]. Findings that explain each other are both kept.
func rootOf(all []Finding, i int) int {
	root := i
	for range all {
		next := causeOf(all, root)
		if next < 0 {
			return root
		}
		root = next
	}
	return i
}

// onlyCauses returns the findings that no other one explains.
func onlyCauses(all []Finding) (causes []Finding) {
	consequences := make([][]Finding, len(all))
	isConsequence := make([]bool, len(all))
	for i := range all {
		if root := rootOf(all, i); root != i {
			consequences[root], isConsequence[i] = append(consequences[root], all[i]), true
		}
	}
	for i, f := range all {
		if !isConsequence[i] {
			f.absorb(consequences[i])
			causes = append(causes, f)
		}
	}
	return causes
}

// absorb merges the consequences of a cause into it, and raises its level to the worst of theirs. Their effect texts go
// before the cause's Risk, unless the cause was critical by itself, because its Risk then says enough.
func (f *Finding) absorb(consequences []Finding) {
	saysEnough := f.Level == Critical
	var effects, lastResorts []string
	for _, c := range consequences {
		if c.Kind != f.Kind && !slices.Contains(f.Consequences, c.Kind) {
			f.Consequences = append(f.Consequences, c.Kind)
		}
		if c.effect != "" && !saysEnough && !slices.Contains(effects, c.effect) {
			effects = append(effects, c.effect)
		}
		if c.lastResort != "" && !slices.Contains(lastResorts, c.lastResort) {
			lastResorts = append(lastResorts, c.lastResort)
			f.Next = strings.TrimSuffix(f.Next, ".") + ". " + c.lastResort
		}
		if c.Level > f.Level {
			f.Level, f.Risk = c.Level, c.Risk
		}
	}
	f.Risk = strings.Join(append(effects, f.Risk), " ")
}
