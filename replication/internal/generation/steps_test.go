package generation

import "testing"

// Rule NewGeneration takes a Primary through the beginning of a generation.
func TestNextStep(t *testing.T) {
	type g = Cluster
	for _, c := range []struct {
		name   string
		stage  Stage
		change func(*g) // It is applied to a Primary that nothing holds up.
		want   Step
	}{
		{"nothing is wanted", Idle, func(*g) {}, Wait},
		{"the peers are asked first", Wanted, func(*g) {}, Ask},
		{"all nodes are back", Asking, func(f *g) { f.AnyLacks = false }, Cancel},
		{"a second Primary has come", Asking, func(f *g) { f.MustPropose = true }, Ask},
		{"the record needs a generation", Asking, func(f *g) { f.AwaitsRecord, f.AwaitsAnswers = true, true }, Draw},
		{"the record does not count yet", Asking, func(f *g) { f.AwaitsRecord, f.HasDrawn = true, true }, Wait},
		{"a peer is silent", Asking, func(f *g) { f.AwaitsAnswers, f.MayGoOn = true, false }, Wait},
		{"quorum went with that peer", Asking, func(f *g) { f.MayGoOn = false }, GiveUp},
		{"the data went with that peer", Asking, func(f *g) { f.Leads = false }, GiveUp},
		{"all have answered", Asking, func(*g) {}, Begin},
		{"a follower lags", Storing, func(f *g) { f.Stable = false }, Wait},
		{"a generation that has begun is not cancelled", Storing, func(f *g) { f.AnyLacks = false }, Finish},
		{"the last disk is lost", Storing, func(f *g) { f.OnGoodDisk, f.MayGoOn = false, false }, Withdraw},
		{"quorum is lost", Storing, func(f *g) { f.MayGoOn, f.NeedsCurrentVoters = false, true }, Repeat},
		{"a tie-breaker has to know", Storing, func(f *g) { f.NeedsCurrentVoters = true }, AskCurrentVoters},
		{"a current voter is silent", Informing, func(f *g) { f.AwaitsCurrentVoters = true }, Wait},
		{"the current voters that are left are no quorum", Informing, func(f *g) { f.MayGoOn = false }, Repeat},
		{"a lost Primary has left the next generation in the record", Informing, func(f *g) { f.AwaitsCurrentVoters, f.HasSuccessor = true, true }, Repeat},
		{"all are current voters", Informing, func(*g) {}, Finish},
	} {
		l, f := Tracker{stage: c.stage}, g{Leads: true, MayGoOn: true, AnyLacks: true, Stable: true, OnGoodDisk: true}
		c.change(&f)
		if got := l.NextStep(&f); got != c.want {
			t.Errorf("%s: step %d, want %d", c.name, got, c.want)
		}
	}
}
