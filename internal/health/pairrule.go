package health

import (
	"cmp"
	"fmt"
	"slices"
)

// This file explains to the user how a resource without quorum fails over. The "rule for pairs" is how such a resource
// decides whether a node may become Primary.

// pairRule notes that such a resource does not fail over by itself, and why a resource with more than two nodes has no
// quorum.
func (j *checker) pairRule() {
	lacksDisks := func(v *volume) bool { return v.copies() < 2 }
	if !j.r.ObeysPairRule() || len(j.r.Connections) == 0 || j.allVolumes(lacksDisks) {
		return
	}
	if i := slices.IndexFunc(j.volumes, func(v *volume) bool { return v.Stats.NoRecord != "" }); i >= 0 {
		j.note("%s has neither quorum nor the promise, and goes by the rule of a pair, because %s.", j.r.Name, j.volumes[i].Stats.NoRecord)
	}
	if !j.r.Fences() && j.allVolumes((*volume).good) {
		j.note("%s will not fail over by itself, because it has no quorum and no fence handler. If the Primary dies, make sure that it is off, "+
			"and run 'urbdadm primary --force %[1]s' on a node with an UpToDate disk.", j.r.Name)
	}
}

// adviseForcedTakeOver completes the finding of a lost Primary that only --force can replace. It reports whether that is so.
func (j *checker) adviseForcedTakeOver(f *Finding, lost string) bool {
	if !j.r.ObeysPairRule() || j.r.Facts.MayPromote || !j.allVolumes((*volume).good) {
		return false
	}
	f.Reason += " No node in reach is Primary now, and this one cannot know whether " + lost + " goes on alone."
	f.Next = fmt.Sprintf("Taking over is not safe while %[1]s may still write. Only when you know that it is off, run 'urbdadm primary --force %s' on %s.%s To find out: %s",
		lost, j.r.Name, j.Node, j.backupBeforeForce(), cmp.Or(f.Next, "look at "+lost+"."))
	f.Kind = NoPrimary
	j.symptom(NotConnected, Warning)
	return true
}
