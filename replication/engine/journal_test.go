package engine

import (
	"errors"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/urbd/urbd/replication"
)

func openRequestJournal(t *testing.T, path string) *RequestJournal {
	t.Helper()
	return openRequestJournalOf(t, path, true)
}

func openRequestJournalOf(t *testing.T, path string, crashed bool) *RequestJournal {
	t.Helper()
	n, err := OpenRequestJournal(path, 2, 4, crashed)
	if err != nil {
		t.Fatal(err)
	}
	return n
}

// The next engine finds the last note on each volume's cache.
func TestRequestJournalCaches(t *testing.T) {
	path := filepath.Join(t.TempDir(), "requests")
	for i, life := range []struct {
		notes         []replication.CacheNote
		suspectCaches []int
	}{
		{nil, nil},
		{[]replication.CacheNote{{Vol: 0}, {Vol: 65534}, {Vol: 0}}, []int{0, 65534}},
		{nil, []int{0, 65534}},
		{[]replication.CacheNote{{Vol: 0, Trusted: true}, {Vol: 7}, {Vol: 8, Trusted: true}}, []int{7, 65534}},
	} {
		n := openRequestJournal(t, path)
		for _, x := range life.notes {
			n.noteCache(x)
		}
		if err := n.Close(); err != nil {
			t.Fatal(err)
		}
		n = openRequestJournal(t, path)
		if got := n.SuspectCaches(); !slices.Equal(got, life.suspectCaches) {
			t.Errorf("after engine %d the caches of %v are suspect, want %v", i, got, life.suspectCaches)
		}
		if err := n.Close(); err != nil {
			t.Fatal(err)
		}
	}
}

// TestRequestJournalShown: what an engine showed is there for the next one, until it
// shows something else or nothing.
func TestRequestJournalShown(t *testing.T) {
	path := filepath.Join(t.TempDir(), "requests")
	lives := []struct {
		does func(n *RequestJournal)
		left map[int]replication.Shown
	}{
		{func(n *RequestJournal) {
			n.noteShown(0, 3, replication.Shown{UUID: 10})
			n.noteShown(1, 4, replication.Shown{UUID: 11, Unstable: 1 << 31, WritesLost: true, Added: true})
		},
			map[int]replication.Shown{3: {UUID: 10}, 4: {UUID: 11, Unstable: 1 << 31, WritesLost: true, Added: true}}},
		{func(n *RequestJournal) { n.noteShown(1, 4, replication.Shown{UUID: 11, Unseen: 9, WroteAlone: true}) },
			map[int]replication.Shown{3: {UUID: 10}, 4: {UUID: 11, Unseen: 9, WroteAlone: true}}},
		{func(*RequestJournal) {}, map[int]replication.Shown{3: {UUID: 10}, 4: {UUID: 11, Unseen: 9, WroteAlone: true}}},
		{func(n *RequestJournal) {
			n.noteShown(0, 3, replication.Shown{UUID: 12, DiskLacksWrites: true})
			n.clearShownFrom(1)
		},
			map[int]replication.Shown{3: {UUID: 12, DiskLacksWrites: true}}},
		{func(n *RequestJournal) { n.noteShown(0, 1, replication.Shown{UUID: 14}) }, // The engine dies while it notes a new volume.
			map[int]replication.Shown{1: {UUID: 14}, 3: {UUID: 12, DiskLacksWrites: true}}},
		{(*RequestJournal).noteDemotion, map[int]replication.Shown{1: {UUID: 14}, 3: {UUID: 12, DiskLacksWrites: true}}},
		{func(n *RequestJournal) { n.noteShown(2, 5, replication.Shown{UUID: 13}); n.clearShownFrom(0) }, map[int]replication.Shown{}},
	}
	for i, l := range lives {
		n := openRequestJournal(t, path)
		l.does(n)
		if err := n.Close(); err != nil {
			t.Fatal(err)
		}
		n = openRequestJournal(t, path)
		if got := n.Shown(); !maps.Equal(got, l.left) {
			t.Errorf("life %d left %v, expected %v", i, got, l.left)
		}
		if err := n.Close(); err != nil {
			t.Fatal(err)
		}
	}
}

// TestRequestJournal lets engines die with a request in their hands.
func TestRequestJournal(t *testing.T) {
	path := filepath.Join(t.TempDir(), "requests")
	killer := &Request{Tag: 1, Op: replication.OpWrite, Sector: 80, Bytes: 4096}
	other := &Request{Tag: 2, Op: replication.OpWrite, Sector: 160, Bytes: 4096}
	for life := range 5 {
		n := openRequestJournal(t, path)
		place := n.slotOf(7)
		if !n.begin(place, 7, other) {
			t.Errorf("life %d: a request that was completed is refused", life)
		}
		n.end(place, other.Tag)
		killer.Tag = uint16(life % 4) // another tag each time
		may := n.begin(place, 7, killer)
		if want := life < 2 || life > 2; may != want {
			t.Errorf("life %d: may be tried: %v", life, may)
		}
		if !may {
			n.end(place, killer.Tag) // failed, so it won't come again
		}
		if err := n.Close(); err != nil {
			t.Fatal(err)
		}
	}
}

// TestRequestJournalCarries does not forget a request that takes longer to come back
// than the next engine lives.
func TestRequestJournalCarries(t *testing.T) {
	path := filepath.Join(t.TempDir(), "requests")
	r := &Request{Tag: 3, Op: replication.OpRead, Sector: 8, Bytes: 512}
	for _, comes := range []bool{true, false, true, false, false} {
		n := openRequestJournal(t, path)
		if comes && !n.begin(n.slotOf(0), 0, r) {
			t.Error("refused too early")
		}
		if err := n.Close(); err != nil {
			t.Fatal(err)
		}
	}
	n := openRequestJournal(t, path)
	if n.begin(n.slotOf(0), 0, r) {
		t.Error("tried a third time")
	}
	if n.slotOf(1) < 0 || n.slotOf(2) >= 0 || n.slotOf(1) != 4 {
		t.Error("places for two volumes expected")
	}
	if !n.begin(-1, 2, r) || !n.begin(0, 0, &Request{Tag: 9}) {
		t.Error("what has no place is not tried")
	}
	if err := n.Close(); err != nil {
		t.Fatal(err)
	}
}

// TestRequestJournalLeaves: an engine that ended as planned was not killed by what waited
// in its hands, and forgets nothing of what engines before it died with.
func TestRequestJournalLeaves(t *testing.T) {
	path := filepath.Join(t.TempDir(), "requests")
	waits := &Request{Tag: 1, Op: replication.OpWrite, Sector: 80, Bytes: 4096}
	kills := &Request{Tag: 2, Op: replication.OpWrite, Sector: 160, Bytes: 4096}
	for life, planned := range []bool{true, false, true, true, false, true} {
		n := openRequestJournal(t, path)
		place := n.slotOf(7)
		if !n.begin(place, 7, waits) && life < 5 {
			t.Errorf("life %d: a request that waited is refused", life)
		}
		if may := n.begin(place, 7, kills); may != (life < 5) { // lives 1 and 4 died with it
			t.Errorf("life %d: may be tried: %v", life, may)
		}
		if planned {
			n.clearLive()
		}
		if err := n.Close(); err != nil {
			t.Fatal(err)
		}
	}
}

// TestRequestJournalKilled: what an engine had in its hands is not to blame if somebody killed it.
func TestRequestJournalKilled(t *testing.T) {
	path := filepath.Join(t.TempDir(), "requests")
	r := &Request{Tag: 1, Op: replication.OpWrite, Sector: 80, Bytes: 4096}
	for life, crashed := range []bool{false, false, false, true, false, true, false} { // before it
		n := openRequestJournalOf(t, path, crashed)
		if may := n.begin(n.slotOf(7), 7, r); may != (life < 5) {
			t.Errorf("life %d: may be tried: %v", life, may)
		}
		if err := n.Close(); err != nil {
			t.Fatal(err)
		}
	}
}

// TestRequestJournalBystander: a request that is under way while another kills the engine is not failed.
func TestRequestJournalBystander(t *testing.T) {
	path := filepath.Join(t.TempDir(), "requests")
	waits := &Request{Tag: 1, Op: replication.OpWrite, Sector: 80, Bytes: 4096}
	kills := &Request{Tag: 2, Op: replication.OpWrite, Sector: 160, Bytes: 4096}
	for life := range 3 {
		n := openRequestJournal(t, path)
		if !n.begin(n.slotOf(7), 7, waits) {
			t.Errorf("life %d: the bystander is refused", life)
		}
		n.taken()
		if may := n.begin(n.slotOf(7), 7, kills); may != (life < 2) {
			t.Errorf("life %d: may be tried: %v", life, may)
		}
		n.blameOnlyTaken()
		if err := n.Close(); err != nil {
			t.Fatal(err)
		}
	}
}

// No changed byte alters what the next engine learns of the volumes, and notes without a whole copy are not believed.
func TestRequestJournalDamaged(t *testing.T) {
	path := filepath.Join(t.TempDir(), "requests")
	want := map[int]replication.Shown{3: {UUID: 10, Unseen: 9, Unstable: 2, WroteAlone: true}}
	n := openRequestJournal(t, path)
	n.noteShown(0, 3, want[3])
	n.noteCache(replication.CacheNote{Vol: 3})
	whole, copies := slices.Clone(n.mem), len(n.copies.both)
	open := func(text []byte) {
		t.Helper()
		if err := errors.Join(n.Close(), os.WriteFile(path, text, 0o600)); err != nil {
			t.Fatal(err)
		}
		n = openRequestJournal(t, path)
	}
	isRight := func() bool {
		return maps.Equal(n.Shown(), want) && slices.Equal(n.SuspectCaches(), []int{3}) && n.WasPrimary() && !n.WasDamaged()
	}
	for at := range whole {
		text := slices.Clone(whole)
		text[at] ^= 1 << (at % 8)
		open(text)
		if !isRight() {
			t.Fatalf("byte %d: the notes are %v and %v", at, n.Shown(), n.SuspectCaches())
		}
	}
	open(whole[:len(whole)-copies])
	if !isRight() {
		t.Errorf("the notes of 0.4 are %v and %v", n.Shown(), n.SuspectCaches())
	}
	whole[len(whole)-1]++
	whole[len(whole)-1-copies/2]++
	open(whole)
	if !n.WasDamaged() || n.WasPrimary() {
		t.Errorf("damaged notes are believed: %v", n.Shown())
	}
	if err := n.Close(); err != nil {
		t.Fatal(err)
	}
}
