package sim

import "testing"

// Each of these runs meets something that urbd does not promise beside a kernel, and has to pass all the same.
func TestKernelRunsAreCheckedAgainstDRBDsGuarantees(t *testing.T) {
	for _, c := range []struct {
		seed  uint64
		meets string
	}{
		{498, faultKernelVote.String()},  // The voter has detached its disk.
		{1075, faultKernelVote.String()}, // The voter is a tie-breaker.
		{452, "the operator ends a record by force"},
		{507, "fault disk set back"},
	} {
		l := RunCluster(Options{Seed: c.seed, Kernels: true})
		if l.Fail != nil {
			t.Errorf("seed %d: %s", c.seed, l.Fail.What)
		} else if l.Cover[c.meets] == 0 {
			t.Errorf("seed %d no longer meets %q; choose a run that does", c.seed, c.meets)
		}
	}
}
