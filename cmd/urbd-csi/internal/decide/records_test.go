package decide

import (
	"math"
	"testing"

	"github.com/urbd/urbd/cmd/urbd-csi/internal/volume"
)

// forge gives a node a record that no controller has made.
func (s *scene) forge(node string, change func(*volume.Volume)) {
	r := s.v.Next()
	change(r)
	if s.copy(node) == nil {
		s.w[node].Report.Copies[s.v.ID] = &volume.Copy{}
	}
	s.copy(node).Record = r
}

func TestOneNodeCannotMakeARecordCount(t *testing.T) {
	deleted := func(r *volume.Volume) { r.Phase = volume.Deleting }
	onD := func(r *volume.Volume) { r.Members[1].Node, r.Members[1].Host = "d", "d" }
	for name, c := range map[string]struct {
		change func(*scene)
		want   string
	}{
		"a stranger deletes":         {func(s *scene) { s.forge("d", deleted) }, "nothing"},
		"a stranger joins":           {func(s *scene) { s.forge("d", onD) }, "nothing"},
		"a stranger is alone":        {func(s *scene) { s.forge("d", func(r *volume.Volume) { onD(r); r.Members = r.Members[1:2] }) }, "nothing"},
		"while all members are down": {func(s *scene) { s.forge("d", onD); s.w["a"].Report, s.w["b"].Report, s.w["c"].Report = nil, nil, nil }, "nothing"},
		"two strangers agree": {func(s *scene) {
			both := func(r *volume.Volume) { onD(r); r.Members[0].Node = "e" }
			s.forge("d", both)
			s.forge("e", both)
		}, "nothing"},
		"another number stops nothing": {func(s *scene) { s.forge("d", func(r *volume.Volume) { r.Number++ }); s.v.Changing = true }, "apply"},
		"a member deletes":             {func(s *scene) { s.forge("c", deleted) }, "store ready A B c"},
		"a member names a stranger":    {func(s *scene) { s.forge("c", onD) }, "store ready A B c"},
		"which is silent":              {func(s *scene) { s.forge("c", onD); s.w["d"].Report = nil }, "nothing"},
		"the last generation":          {func(s *scene) { s.forge("c", func(r *volume.Volume) { r.Generation = math.MaxUint64 }) }, "nothing"},
		"the others have lost only their records": {func(s *scene) {
			s.forge("c", onD)
			s.copy("a").Record, s.copy("b").Record = nil, nil
		}, "store ready A B c"},
		"their Nodes are new, and have no agents yet": {func(s *scene) {
			s.forge("c", onD)
			s.w["a"].Report, s.w["a"].Topology, s.w["b"].Report, s.w["b"].Topology = nil, "", nil, ""
		}, "nothing"},
		"an old Secret does not overwrite the latest record": {func(s *scene) {
			old := s.v
			clear(s.w["b"].Report.Copies)
			clear(s.w["c"].Report.Copies)
			s.settle("A D e")
			s.copy("a").Record, s.v = s.v.Next(), old
		}, "nothing"},
		"the last node is believed": {func(s *scene) {
			s.forge("a", onD)
			clear(s.w["b"].Report.Copies)
			delete(s.w, "c")
		}, "store ready A D c d@98"},
	} {
		s := newScene("d e")
		c.change(s)
		if s.nextAfter(0) != c.want {
			t.Errorf("%s: %q, want %q", name, s.nextAfter(0), c.want)
		}
	}

	s := newScene("d")
	s.forge("d", onD)
	if s.w.Recorded(s.v.ID) != s.v {
		t.Errorf("a lost Secret would be written from %+v", s.w.Recorded(s.v.ID))
	}
	s.w["a"].Report, s.w["b"].Report, s.w["c"].Report = nil, nil, nil
	if s.w.Recorded(s.v.ID) != nil {
		t.Error("a stranger is believed while the members are silent")
	}
}
