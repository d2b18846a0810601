package restic

import (
	"encoding/base64"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/urbd/urbd/internal/backup/model"
)

// A shelf is the list of a repository's snapshots. Each has a name for its ID.
type shelf struct {
	all      []snapshot
	sequence int64
	now      time.Time
}

func (s *shelf) data(key string) {
	s.now = s.now.Add(time.Hour)
	s.all = append(s.all, snapshot{ID: "data-" + key, Time: s.now, Tree: "tree-" + key, Tags: []string{ownTag, dataTag + key}})
}

func (s *shelf) note(id string, n note) {
	s.sequence++
	n.Sequence = s.sequence
	text, _ := noteKind.Encode(n)
	s.all = append(s.all, snapshot{ID: id, Tags: []string{ownTag, noteTag + base64.RawURLEncoding.EncodeToString(text)}})
}

func (s *shelf) backup(number int64, holds ...string) {
	key := fmt.Sprint(len(s.all))
	s.data(key)
	source := model.Source{Time: s.now, Volumes: []model.Volume{{Size: 512}}}
	s.note("note-"+key, note{Data: key, Tree: "tree-" + key, Backup: &model.Backup{Number: number, Source: source, VerifiedAt: s.now, Pins: holds}})
}

func numbersOf(c *catalog) (numbers []int64) {
	for _, s := range c.backups {
		numbers = append(numbers, s.Number)
	}
	return numbers
}

// A forget may be interrupted after any part of its snapshots.
func TestForgetsOnlyWhatNobodyNeeds(t *testing.T) {
	s := &shelf{now: time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC)}
	s.all = append(s.all, snapshot{ID: "foreign", Tags: []string{dataTag + "x"}})
	s.note("old-rule", note{Settings: &settings{ID: "R", Retention: model.DefaultRetention}})
	s.data("old-orphan")
	s.backup(1, "snapshot.a") // Its key is 3.
	s.backup(2, "snapshot.b") // Its key is 5.
	s.note("deleted", note{Data: "5", Unpin: []string{"snapshot.b"}})
	s.note("damage", note{Data: "3", Damage: "corrupt"})
	s.note("repaired", note{IsRepaired: true})
	s.note("rule", note{Settings: &settings{ID: "R", Retention: model.Retention{Last: 1}}})
	s.now = s.now.Add(orphanAge)
	s.data("young-orphan")
	s.backup(3)
	s.backup(3) // Two senders were at work.
	slices.Reverse(s.all)

	c, err := catalogOf(s.all)
	if err != nil {
		t.Fatal(err)
	}
	unneeded := slices.Sorted(slices.Values(c.unneeded()))
	if want := []string{"damage", "data-5", "data-old-orphan", "deleted", "note-5", "old-rule"}; !slices.Equal(unneeded, want) {
		t.Fatalf("it forgets %q, want %q", unneeded, want)
	}
	for gone := range 1 << len(unneeded) {
		left := slices.DeleteFunc(slices.Clone(s.all), func(s snapshot) bool {
			i := slices.Index(unneeded, s.ID)
			return i >= 0 && gone>>i&1 != 0
		})
		c, err := catalogOf(left)
		if err != nil {
			t.Fatal(err)
		}
		numbers := slices.DeleteFunc(numbersOf(c), func(n int64) bool { return n == 2 })
		if !slices.Equal(numbers, []int64{1, 3, 3}) || c.damage != "" || c.Retention.Last != 1 || c.backups[0].Snapshots()[0] != "a" {
			t.Fatalf("after the part %b: %+v", gone, c.listing())
		}
	}
}

func TestDataAreABackupOnlyAsTheyWereNoted(t *testing.T) {
	s := &shelf{now: time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC)}
	s.backup(1)
	s.backup(2)
	s.data("incomplete")
	s.all[0].Tree = "rewritten"
	s.note("repaired", note{IsRepaired: true})
	c, err := catalogOf(s.all)
	if err != nil || !slices.Equal(numbersOf(c), []int64{1, 2}) || !slices.Equal(c.unneeded(), []string{"repaired"}) {
		t.Fatalf("%+v, %v", c, err)
	}
	if l := c.listing(); l.NeedsRepair || l.Backups[0].Damage == "" || !l.Backups[0].VerifiedAt.IsZero() || l.Backups[1].VerifiedAt.IsZero() {
		t.Errorf("only the state with rewritten data is damaged, and it gives %+v", l)
	}
	c.Retention = (model.Retention{Last: 1})
	if !slices.Contains(c.unneeded(), "data-0") {
		t.Errorf("the rule forgets only %q", c.unneeded())
	}
	original := snapshot{ID: "original", Tree: "tree-0", Tags: s.all[0].Tags}
	if c, err := catalogOf(append(slices.Clone(s.all), original)); err != nil || c.backups[0].Damage != "" || c.backups[0].data.ID != original.ID {
		t.Errorf("beside the original data it gives %+v, %v", c, err)
	}
	s.all[1].Tags[1] = s.all[1].Tags[1][:100]
	if _, err := catalogOf(s.all); !errors.Is(err, model.ErrDamaged) {
		t.Errorf("a note that is cut short gives %v", err)
	}
}

func TestEachPieceOfALargeVolumeHasItsPath(t *testing.T) {
	p := &pieces{Number: 65535, Size: 1<<40 + 512, PieceSize: pieceSizeFor(1<<40 + 512)}
	p.entries = make([]entry, p.count())
	all := &tree{table: &table{Volumes: []*pieces{{Size: 512, PieceSize: mib}, p}}}
	for _, index := range []int64{0, 255, 256, p.count() - 1} {
		p.entries[index].version = 1
		n := all.node(1)
		for name := range strings.SplitSeq(p.path(index), "/") {
			child, exists, _ := all.child(n, all.positionOf(n, name))
			if n = all.node(child.number()); !exists || n.name() != name {
				t.Fatalf("%s is not found at %s", p.path(index), name)
			}
		}
		if _, length := p.byteRange(index); n != (node{pieceFile, p, index}) || n.attributes().Size != uint64(length) {
			t.Errorf("%s is %+v", p.path(index), n)
		}
	}
}

// Two senders that begin in one second give their backups one name. That stands for the one which lacks no write of the other.
func TestOneNameForTwoBackups(t *testing.T) {
	s := &shelf{}
	second := time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC)
	for _, fraction := range []time.Duration{2, 3, 1} {
		s.now = second.Add(fraction - time.Hour)
		s.backup(1, fmt.Sprintf("snapshot.at%d", fraction))
	}
	c, err := catalogOf(s.all)
	if err != nil {
		t.Fatal(err)
	}
	for word, want := range map[string]int{"": 3, "1": 3, c.backups[0].Name(): 3, "at1": 1, "at2": 2} {
		if got, err := c.choose(word); err != nil || got.Time.Nanosecond() != want {
			t.Errorf("%q stands for %+v (%v), want that of nanosecond %d", word, got, err, want)
		}
	}
}

func TestWhenAPruningMayHaveRun(t *testing.T) {
	c := &catalog{}
	c.apply(note{Sequence: 1, Settings: &settings{}})
	now := checkpointOf(c)
	c.apply(note{Sequence: 2, Pin: "pin"})
	if c.mayBePrunedSince(now) {
		t.Error("a hold counts as a pruning")
	}
	for _, then := range []time.Time{now.time.Add(-lockLifetime), now.time.Round(0).Add(-lockLifetime), now.time.Round(0).Add(lockLifetime)} {
		if !c.mayBePrunedSince(checkpoint{then, now.sequence}) {
			t.Errorf("a lock of %v counts as fresh", then)
		}
	}
	c.apply(note{Sequence: 3, Settings: &settings{}})
	if !c.mayBePrunedSince(now) {
		t.Error("new settings are missed")
	}
}
