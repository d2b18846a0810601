package servicefile

import (
	"slices"
	"strings"
	"testing"

	"github.com/urbd/urbd/internal/stored/storedtest"
)

func TestHistoriesMergeInAnyOrder(t *testing.T) {
	onAlpha, onBeta := Tenure{Node: "alpha", Began: 100}, Tenure{Node: "beta", Began: 50} // The clock of beta is behind.
	start := History{}.Append(onAlpha)
	alphas := start.End(onAlpha, 130, "it has lost quorum", false)
	betas := start.End(onAlpha, 50, "it was lost", true).Append(onBeta)
	one, other := alphas.Merge(betas...), betas.Merge(alphas...)
	if !slices.Equal(one, other) || len(one) != 2 || one[0].Why != "it has lost quorum" || one.Last().Node != "beta" || one.Last().Moves != 1 {
		t.Errorf("%+v, and the other way round %+v", one, other)
	}
	if start[0].Ended != 0 {
		t.Errorf("a history that is shared was changed: %+v", start)
	}
}

func TestMovesAreCountedBeyondTheLengthOfTheHistory(t *testing.T) {
	var h History
	for i := range 3 * maxTenures {
		h = h.Append(Tenure{Node: []string{"alpha", "beta", "beta"}[i%3], Began: int64(i)})
	}
	if len(h) != maxTenures || h.Last().Moves != 2*maxTenures-1 {
		t.Errorf("%d stays, and the last is %+v", len(h), h.Last())
	}
}

func TestANoteFitsItsLimit(t *testing.T) {
	var h History
	for i := range 10 {
		s := Tenure{Node: "alpha", Began: int64(i)}
		h = h.Append(s).End(s, 1, strings.Repeat("<", 5000), false)
	}
	text := Note{WhyNotReady: strings.Repeat("ä", 9000), Tenures: h}.Encode(3800)
	if n := ParseNote(text); len(text) > 3800 || n.WhyNotReady == "" || History(n.Tenures).Last() != h.Last() {
		t.Errorf("%d bytes: %s", len(text), text)
	}
}

func TestDamagedHistory(t *testing.T) {
	defer func(dir string) { HistoryDir = dir }(HistoryDir)
	HistoryDir = t.TempDir()
	if err := WriteHistory("db", History{}.Append(Tenure{Node: "alpha", Began: 1})); err != nil {
		t.Fatal(err)
	}
	storedtest.Damage(t, historyPath("db"), func() (History, error) { return ReadHistory("db") })
}
