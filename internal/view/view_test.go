package view

import (
	"bytes"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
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
	s.release(border)
	if room.used() > before-int64(grain) {
		t.Errorf("the files take %d bytes after a release, and took %d", room.used(), before)
	}
}

func TestPauseFollowsTheLoad(t *testing.T) {
	for _, c := range []struct {
		what                     string
		keepsUp                  bool
		busy, reading, cpu, want time.Duration // In a turn of 20 ms.
	}{
		{"an idle volume", false, 0, 20, 20, 0},
		{"a slow disk that is always busy", false, 500, 20, 1, 20 * diskPause},
		{"the same for a reader that keeps up", true, 500, 20, 1, 20},
		{"a fast disk that is always busy", true, 500, 5, 20, 20 * cpuPause},
		{"a fifth of the full load", false, 1, 4, 10, 2 * cpuPause},
		{"a reader that waits for its link", false, 20, 1, 1, cpuPause},
	} {
		const ms = time.Millisecond
		pace := throttle{keepsUp: c.keepsUp, began: time.Unix(1, 0), busy: c.busy * ms, reading: c.reading * ms}
		pace.cpuTime = func() time.Duration { return c.cpu * ms }
		if got := pace.endSlice(pace.began.Add(20 * ms)); got != c.want*ms {
			t.Errorf("%s: a pause of %v, want %v", c.what, got, c.want*ms)
		}
	}
}

// besideWrites has 16 readers and one writer share a disk that takes 20 ms for a request, one at a time, for a minute.
func besideWrites(t *testing.T, keepsUp bool, think time.Duration) (reads, writes int64) {
	synctest.Test(t, func(t *testing.T) {
		var read, busy atomic.Int64
		var all sync.WaitGroup
		c, disk, end := &throttle{keepsUp: keepsUp, cpuTime: func() time.Duration { return 0 }}, make(chan struct{}, 1), time.Now().Add(time.Minute)
		request := func() error {
			disk <- struct{}{}
			time.Sleep(20 * time.Millisecond)
			<-disk
			return nil
		}
		c.begin()
		for range 16 {
			all.Go(func() {
				for time.Now().Before(end) {
					_ = c.read(read.Add(1), nil, func() (int, error) { return 1, request() })
					c.noteBusy(time.Duration(busy.Load()))
				}
			})
		}
		for ; time.Now().Before(end); writes++ {
			began := time.Now()
			_ = request()
			busy.Add(int64(time.Since(began)))
			time.Sleep(think)
		}
		reads = read.Load()
		all.Wait()
	})
	return reads, writes
}

func TestReadersShareASlowDisk(t *testing.T) {
	for _, think := range []time.Duration{0, 5, 20, 100} {
		alone := int64(time.Minute / ((20 + think) * time.Millisecond))
		reads, writes := besideWrites(t, false, think*time.Millisecond)
		t.Logf("pauses of %d ms: %d of %d writes, %d reads", think, writes, alone, reads)
		if writes < alone*8/10 || reads < 250 {
			t.Error("the writer or a first backup gets too little")
		}
	}
	if reads, writes := besideWrites(t, true, 100*time.Millisecond); reads < 2*writes {
		t.Errorf("an incremental backup makes %d reads beside %d writes", reads, writes)
	}
}

func TestUrgentReaderHasHalfOfTheTime(t *testing.T) {
	const worked = 20 * time.Millisecond
	for keepsUp, want := range map[bool]time.Duration{true: worked, false: cpuPause * worked} {
		pace := throttle{keepsUp: keepsUp, isUrgent: true, began: time.Unix(1, 0), busy: time.Second, cpuTime: func() time.Duration { return worked }}
		if got := pace.endSlice(pace.began.Add(worked)); got != want {
			t.Errorf("a reader with keepsUp=%v pauses for %v, want %v", keepsUp, got, want)
		}
	}
}

func TestNeighboursShareARequest(t *testing.T) {
	ranges := []Range{{0, 4096}, {64 << 10, 8192}, {512 << 10, 4096}, {1 << 20, 4096}}
	for gap, want := range map[int64][2]int64{0: {1, 4096}, 100 << 10: {2, 12288}, 2 << 20: {3, 16384}} {
		if count, length := neighbours(ranges, gap); int64(count) != want[0] || length != want[1] {
			t.Errorf("with gaps of %d: %d ranges of %d bytes, want %v", gap, count, length, want)
		}
	}
}

// A disk that seeks, or seems to under load, must not cost a round trip to the daemon for each range.
func TestRangesWithoutNeighboursShareARow(t *testing.T) {
	ranges := []Range{{0, 4096}, {4 << 20, 4096}, {8 << 20, 4096}, {8<<20 + 64<<10, 4096}, {16 << 20, 512}}
	for gap, want := range map[int64]int{0: 4, 8 << 10: 4, 100 << 10: 2, 4 << 20: 0} {
		if count := scattered(ranges, gap); count != want {
			t.Errorf("with gaps of %d: a row of %d ranges, want %d", gap, count, want)
		}
	}
}

func TestRelation(t *testing.T) {
	stored := Generations{Current: 30, Ancestors: []uint64{20, 10}, Disk: 1}
	for _, c := range []struct {
		Generations
		want Relation
	}{
		{Generations{Current: 30}, Follows},
		{Generations{Current: 40, Ancestors: []uint64{30}}, Follows},
		{Generations{Current: 90, Ancestors: []uint64{80}, Disk: 1}, Follows},
		{Generations{Current: 20, Ancestors: []uint64{10}, Disk: 1}, Precedes},
		{Generations{Current: 50, Ancestors: []uint64{20}, Disk: 2}, Diverges},
		{Generations{Current: 90, Ancestors: []uint64{80}, Disk: 2}, Unrelated},
	} {
		if got := c.To(stored); got != c.want {
			t.Errorf("%v: %v, want %v", c.Generations, got, c.want)
		}
	}
}
