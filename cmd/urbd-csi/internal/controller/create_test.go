package controller

import (
	"testing"
	"time"

	"github.com/urbd/urbd/cmd/urbd-csi/internal/decide"
	"github.com/urbd/urbd/cmd/urbd-csi/internal/volume"
)

func TestACreationStartsOverOnlyForANodeThatIsGone(t *testing.T) {
	v := &volume.Volume{ID: "pvc-1", Phase: volume.Creating, Members: []volume.Member{{Node: "a"}, {Node: "b"}, {Node: "c"}}}
	for name, k := range map[string]struct {
		third      *decide.Node
		startsOver bool
	}{
		"one report is missed":  {&decide.Node{Name: "c", Topology: "c", SilentFor: reportLimit}, false},
		"its agent is replaced": {&decide.Node{Name: "c", Topology: "c", SilentFor: time.Hour, Refuses: true}, false},
		"it stays silent":       {&decide.Node{Name: "c", Topology: "c", SilentFor: silenceLimit + time.Second}, true},
		"it has no agent":       {&decide.Node{Name: "c"}, true},
		"it is deleted":         {nil, true},
	} {
		w := decide.World{"a": {Name: "a", Topology: "a", Report: &volume.Report{}}, "b": {Name: "b", Topology: "b", Report: &volume.Report{}}}
		if k.third != nil {
			w["c"] = k.third
		}
		if got := needsOtherMembers(v, w); got != k.startsOver {
			t.Errorf("%s: the creation starts over: %v", name, got)
		}
	}
}
