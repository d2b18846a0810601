package view

import (
	"bytes"
	"testing"
	"time"

	"github.com/urbd/urbd/replication/engine/grains"
)

func TestScratchSpansItsFiles(t *testing.T) {
	room, err := newRoom(t.TempDir(), 0)
	if err != nil {
		t.Fatal(err)
	}
	s := &scratch{room: room, kept: grains.New(20 * segmentSize)}
	defer s.close()
	grain := int(s.kept.Grain())
	fill := func(with byte, grains int) []byte { return bytes.Repeat([]byte{with}, grains*grain) }
	const border = 17 * segmentSize
	if err := s.keep(border-int64(grain), fill(1, 2)); err != nil {
		t.Fatal(err)
	}
	s.keepZeroes(border+2*int64(grain), int64(grain))
	got := fill(9, 6)
	if err := s.overlay(got, border-2*int64(grain)); err != nil {
		t.Fatal(err)
	}
	if !bytes.Equal(got, bytes.Join([][]byte{fill(9, 1), fill(1, 2), fill(9, 1), fill(0, 1), fill(9, 1)}, nil)) {
		t.Error("the kept blocks are not where they belong")
	}
	before := room.used()
	if s.release(border); room.used() > before-int64(grain) {
		t.Errorf("the files take %d bytes after a release, and took %d", room.used(), before)
	}
}

func TestPauseFollowsTheLoad(t *testing.T) {
	for _, c := range []struct {
		what                     string
		busy, reading, cpu, want time.Duration // In a turn of 20 ms.
	}{
		{"an idle volume", 0, 20, 20, 0},
		{"a disk that is always busy", 500, 20, 5, 20 * mostPause},
		{"a fifth of the full load", 1, 4, 10, 2 * mostPause},
		{"a reader that waits for its link", 20, 1, 1, mostPause},
	} {
		const ms = time.Millisecond
		pace := courtesy{began: time.Unix(1, 0), busy: c.busy * ms, reading: c.reading * ms}
		if got := pace.endTurn(pace.began.Add(20*ms), func() time.Duration { return c.cpu * ms }); got != c.want*ms {
			t.Errorf("%s: a pause of %v, want %v", c.what, got, c.want*ms)
		}
	}
}

func TestKinship(t *testing.T) {
	stored := Lineage{Current: 30, Ancestors: []uint64{20, 10}, Disk: 1}
	for _, c := range []struct {
		Lineage
		want Kinship
	}{
		{Lineage{Current: 30}, Follows},
		{Lineage{Current: 40, Ancestors: []uint64{30}}, Follows},
		{Lineage{Current: 90, Ancestors: []uint64{80}, Disk: 1}, Follows},
		{Lineage{Current: 20, Ancestors: []uint64{10}, Disk: 1}, Precedes},
		{Lineage{Current: 50, Ancestors: []uint64{20}, Disk: 2}, Diverges},
		{Lineage{Current: 90, Ancestors: []uint64{80}, Disk: 2}, Unrelated},
	} {
		if got := c.To(stored); got != c.want {
			t.Errorf("%v: %v, want %v", c.Lineage, got, c.want)
		}
	}
}
