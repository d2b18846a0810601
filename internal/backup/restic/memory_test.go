package restic

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/urbd/urbd/internal/backup/model"
)

func TestWhichBackupsHaveVanished(t *testing.T) {
	// The retention policy keeps the backups 3 and 4, with the keys 5 and 7. Backup 1, with the key 1, is a snapshot.
	fill := func() *shelf {
		s := &shelf{now: time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC)}
		s.note("rule", note{Settings: &settings{ID: "R", Retention: model.Retention{Last: 2}}})
		s.backup(1, "snapshot.a")
		for number := range int64(3) {
			s.backup(2 + number)
		}
		return s
	}
	for name, c := range map[string]struct {
		change   func(*shelf)
		gone     []string
		vanished []string // These are the ends of their names.
	}{
		"the rule removes a state":   {nil, []string{"data-3", "note-3"}, nil},
		"a new state displaces one":  {func(s *shelf) { s.backup(5) }, []string{"data-5", "note-5"}, nil},
		"a new rule removes a state": {func(s *shelf) { s.note("new", note{Settings: &settings{ID: "R"}}) }, []string{"data-5"}, nil},
		"a wider rule comes too late": {func(s *shelf) { s.note("new", note{Settings: &settings{ID: "R", Retention: model.Retention{Last: 9}}}) },
			[]string{"data-3"}, nil},
		"a snapshot is deleted":     {func(s *shelf) { s.note("end", note{Data: "1", Unpin: []string{"snapshot.a"}}) }, []string{"data-1", "note-1"}, nil},
		"a repair accepts the loss": {func(s *shelf) { s.note("repair", note{IsRepaired: true}) }, []string{"data-1"}, nil},
		"another repository":        {func(s *shelf) { s.note("new", note{Settings: &settings{ID: "S"}}) }, []string{"data-1"}, nil},
		"a snapshot loses its note": {nil, []string{"note-1"}, []string{"-1 (snapshot a)"}},
		"the newest loses its data": {nil, []string{"data-7"}, []string{"-4"}},
		"all notes are gone":        {nil, []string{"rule", "note-1", "note-3", "note-5", "note-7"}, []string{"-1 (snapshot a)", "-3", "-4"}},
	} {
		s := fill()
		look := func(old inventory) inventory {
			found, err := catalogOf(s.all)
			if err != nil {
				t.Fatal(err)
			}
			return old.after(found)
		}
		known := look(inventory{})
		if c.change != nil {
			c.change(s)
		}
		s.all = slices.DeleteFunc(s.all, func(s snapshot) bool { return slices.Contains(c.gone, s.ID) })
		if known = look(look(known)); !slices.EqualFunc(known.Vanished, c.vanished, strings.HasSuffix) {
			t.Errorf("%s: it misses %q, want %q", name, known.Vanished, c.vanished)
		}
		s = fill()
		if len(c.vanished) > 0 && len(look(known).Vanished) > 0 {
			t.Errorf("%s: it still misses states that are back", name)
		}
	}
}

func TestRepairOnAnotherMachineEndsKeptDamage(t *testing.T) {
	m, s := Memory{VarLib: t.TempDir(), Destination: "restic:/srv/repo"}, &shelf{now: time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC)}
	s.backup(1)
	s.note("earlier repair", note{IsRepaired: true})
	look := func() *catalog {
		c, err := catalogOf(s.all)
		if err != nil {
			t.Fatal(err)
		}
		m.recallDamage(c)
		return c
	}
	if err := m.keepDamage(look(), note{Damage: "a bad index"}); err != nil {
		t.Fatal(err)
	}
	if l := look().listing(); !l.NeedsRepair || l.LastVerified() != nil {
		t.Errorf("the damage is forgotten: %+v", l)
	}
	s.note("repair", note{IsRepaired: true})
	if l := look().listing(); l.NeedsRepair {
		t.Errorf("the damage outlasts the repair: %+v", l)
	}
}
