package servicefile

import (
	"slices"
	"strings"
	"testing"

	"github.com/urbd/urbd/internal/stored/storedtest"
)

func TestHistoriesMergeInAnyOrder(t *testing.T) {
	onAlpha, onBeta := Stay{Node: "alpha", Began: 100}, Stay{Node: "beta", Began: 50} // The clock of beta is behind.
	start := History{}.Follow(onAlpha)
	alphas := start.End(onAlpha, 130, "it has lost quorum", false)
	betas := start.End(onAlpha, 50, "it was lost", true).Follow(onBeta)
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
	for i := range 3 * maxStays {
		h = h.Follow(Stay{Node: []string{"alpha", "beta", "beta"}[i%3], Began: int64(i)})
	}
	if len(h) != maxStays || h.Last().Moves != 2*maxStays-1 {
		t.Errorf("%d stays, and the last is %+v", len(h), h.Last())
	}
}

func TestANoteFitsItsLimit(t *testing.T) {
	var h History
	for i := range 10 {
		s := Stay{Node: "alpha", Began: int64(i)}
		h = h.Follow(s).End(s, 1, strings.Repeat("<", 5000), false)
	}
	text := Note{Objection: strings.Repeat("ä", 9000), Stays: h}.Encode(3800)
	if n := ParseNote(text); len(text) > 3800 || n.Objection == "" || History(n.Stays).Last() != h.Last() {
		t.Errorf("%d bytes: %s", len(text), text)
	}
}

func TestDamagedHistory(t *testing.T) {
	defer func(dir string) { HistoryDir = dir }(HistoryDir)
	HistoryDir = t.TempDir()
	if err := WriteHistory("db", History{}.Follow(Stay{Node: "alpha", Began: 1})); err != nil {
		t.Fatal(err)
	}
	storedtest.Damage(t, historyPath("db"), func() (History, error) { return ReadHistory("db") })
}
