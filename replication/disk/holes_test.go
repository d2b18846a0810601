package disk

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"os"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// eachKind runs a test on an empty file and on a loop device. file is where the space is allocated.
func eachKind(t *testing.T, size int64, test func(t *testing.T, f *File, file string)) {
	t.Run("file", func(t *testing.T) {
		f := newFile(t, t.TempDir(), size)
		test(t, f, f.Path())
	})
	t.Run("loop", func(t *testing.T) {
		f := openFile(t, newLoop(t, size))
		test(t, f, provisioningOf(f.fd).loop.path)
	})
}

func allocated(t *testing.T, file string) int64 {
	t.Helper()
	var st unix.Stat_t
	if err := unix.Stat(file, &st); err != nil {
		t.Fatal(err)
	}
	return st.Blocks * sectorSize
}

// FindHole never calls data a hole, also right after a write, and finds the holes where there is a map.
func TestFindHole(t *testing.T) {
	eachKind(t, 64<<20, func(t *testing.T, f *File, _ string) {
		b := newBench(t, f, f, Options{Lanes: 2})
		hasMap, written := provisioningOf(f.fd).hasMap, map[uint64]bool{}
		fill(b.mem.Bytes()[:4096], 1)
		for _, at := range []uint64{5<<20 + 8192, 6<<20 - 4096, 0, 64<<20 - 4096, 20 << 20} {
			b.dev.Write(100, at, b.mem.Bytes()[:4096], false)
			b.run()
			written[at>>20] = true
			for i := range uint64(64) {
				b.dev.FindHole(i, i*37%64<<20, 1<<20)
			}
			b.run()
			for i := range uint64(64) {
				if hole := b.done[i] == 0; hole != (hasMap && !written[i*37%64]) {
					t.Fatalf("after a write at %d: MiB %d is a hole: %v", at, i*37%64, hole)
				}
			}
		}
		if n := b.dev.Stats().Errors; n != 0 {
			t.Errorf("%d errors were counted", n)
		}
	})
}

// What another program has left in the page cache is no hole.
func TestFindHole_BufferedWrite(t *testing.T) {
	eachKind(t, 4<<20, func(t *testing.T, f *File, _ string) {
		other, err := os.OpenFile(f.Path(), os.O_WRONLY, 0)
		if err != nil {
			t.Fatal(err)
		}
		defer other.Close()
		if _, err := other.WriteAt([]byte("data"), 1<<20); err != nil {
			t.Fatal(err)
		}
		b := newBench(t, f, f, Options{})
		b.dev.FindHole(1, 1<<20, 1<<20)
		b.run()
		if b.done[1] != NoHole {
			t.Errorf("FindHole ended with errno %d", b.done[1])
		}
	})
}

// Clear leaves zeroes and touches nothing else. A sparse disk gets its space back, and a full one keeps it.
func TestClear(t *testing.T) {
	const size, from, n = 8 << 20, 1<<20 + 512, 4 << 20
	for name, c := range map[string]struct {
		filled        int
		discard, gone bool
	}{
		"sparse":           {6 << 20, false, true},
		"full":             {size, false, false},
		"full, on request": {size, true, true},
	} {
		t.Run(name, func(t *testing.T) {
			eachKind(t, size, func(t *testing.T, f *File, file string) {
				want, got := make([]byte, size), make([]byte, size)
				fill(want[:c.filled], 7)
				if _, err := f.WriteAt(want[:c.filled], 0); err != nil {
					t.Fatal(err)
				}
				before := allocated(t, file)
				b := newBench(t, f, f, Options{})
				b.dev.Clear(1, from, n, c.discard)
				b.run()
				clear(want[from : from+n])
				if _, err := f.ReadAt(got, 0); err != nil || b.done[1] != 0 || !bytes.Equal(got, want) {
					t.Fatalf("errno %d, read: %v, the data are right: %v", b.done[1], err, bytes.Equal(got, want))
				}
				if freed := before - allocated(t, file); c.gone && freed < n/2 || !c.gone && freed > 0 {
					t.Errorf("%d bytes were given back", freed)
				}
			})
		})
	}
}

// On a thin volume with large chunks, Clear leaves zeroes whatever a discard does, and writes to no chunk
// that had only zeroes. On a device that is not known to keep its zeroes, it does not rely on them.
func TestClear_BlockDevice(t *testing.T) {
	const size, chunk = 4 << 20, 512 << 10
	for seed := range uint64(24) {
		r := rand.New(rand.NewPCG(seed, 0))
		f := newFile(t, t.TempDir(), size)
		b := newBench(t, f, f, Options{Lanes: 3})
		m := &moody{t: t, f: f}
		m.change(r)
		f.limits.DiscardGranularity, f.limits.DiscardAlignment = chunk, 0
		f.noPunch.Store(true) // As on dm-thin, zeroes have to be written.
		f.noZeroRange.Store(true)
		known := seed%4 != 0
		b.dev.trim, b.dev.surveys.known = m.trim, provisioning{zeroesStay: known, sparse: known}
		b.dev.surveys.expires = time.Now().Add(time.Hour)
		want, got := make([]byte, size), make([]byte, size)
		fill(want[chunk:4*chunk], seed)
		if _, err := f.WriteAt(want[chunk:4*chunk], chunk); err != nil {
			t.Fatal(err)
		}
		for i, s := range []span{{4096, chunk + 8192}, {2*chunk - 512, 4*chunk + 4096}, {5*chunk - 4096, 6*chunk - 4096}} {
			b.dev.Clear(uint64(i), s.from, s.end-s.from, false)
			clear(want[s.from:s.end])
		}
		b.run()
		if _, err := f.ReadAt(got, 0); err != nil || b.dev.Stats().Errors != 0 || !bytes.Equal(got, want) {
			t.Fatalf("seed %d: %v, read: %v, the data are right: %v", seed, b.done, err, bytes.Equal(got, want))
		}
		if grown := allocated(t, f.Path()) - 3*chunk; known && grown > 16<<10 || !known && (grown < chunk || m.trims > 0) {
			t.Errorf("seed %d: %d bytes were allocated, and there were %d discards", seed, grown, m.trims)
		}
	}
}

// A device that is given up fails the operations that wait for a survey, and finds no hole.
func TestGiveUp_DuringSurvey(t *testing.T) {
	f := newFile(t, t.TempDir(), 4<<20)
	b := newBench(t, f, f, Options{})
	b.dev.FindHole(1, 0, 4096)
	b.dev.FindHole(2, 4096, 4096)
	b.dev.Clear(3, 8192, 4096, false)
	b.dev.GiveUp(func(uint64, []byte) {})
	b.run()
	for id := uint64(1); id <= 3; id++ {
		if b.done[id] != int32(unix.EIO) {
			t.Errorf("operation %d ended with errno %d", id, b.done[id])
		}
	}
}

func TestThinProvisioning(t *testing.T) {
	for _, c := range []struct {
		volume, pool, status string
		want                 provisioning
	}{
		{"thin 253:2 1", "thin-pool 253:0 253:1 8192 0 0", "thin 16 999", provisioning{zeroesStay: true, isThin: true, sparse: true}},
		{"thin 253:2 1", "thin-pool 253:0 253:1 8192 0 0", "thin 0 -", provisioning{zeroesStay: true, isThin: true, isEmpty: true, sparse: true}},
		{"thin 253:2 1 8:16", "thin-pool 253:0 253:1 8192 0 0", "thin 0 -", provisioning{zeroesStay: true, sparse: true}},
		{"thin 253:2 1", "thin-pool 253:0 253:1 8192 0 0", "thin 1000 999", provisioning{zeroesStay: true, isThin: true, full: true}},
		{"thin 253:2 1", "thin-pool 253:0 253:1 8192 0 0", "thin Fail", provisioning{zeroesStay: true, isThin: true}},
		{"thin 253:2 1", "thin-pool 253:0 253:1 8192 0 1 skip_block_zeroing", "thin 16 999", provisioning{showsOldData: true}},
		{"thin 253:2 1", "", "thin 16 999", provisioning{}},
		{"linear 253:2 0", "thin-pool 253:0 253:1 8192 0 0", "linear", provisioning{}},
	} {
		got := thinProvisioning(1, func(dev uint64, table bool) (mapperTarget, error) {
			line := c.status
			if dev == unix.Mkdev(253, 2) {
				line = c.pool
			} else if table {
				line = c.volume
			}
			if words := strings.Fields(line); len(words) > 0 {
				return mapperTarget{kind: words[0], sectors: 1000, words: words[1:]}, nil
			}
			return mapperTarget{}, errors.New("no such device")
		})
		if got != c.want {
			t.Errorf("%+v: %+v", c, got)
		}
	}
}

// In a pool that does not zero new chunks, a resync writes its zeroes even under rs-discard-granularity.
// An application's discard still gives the space back.
func TestClear_PoolWithoutZeroing(t *testing.T) {
	f := newFile(t, t.TempDir(), 1<<20)
	f.block = true
	b := newBench(t, f, f, Options{})
	m := &moody{t: t, f: f}
	b.dev.trim, b.dev.surveys.expires = m.trim, time.Now().Add(time.Hour)
	b.dev.surveys.known = thinProvisioning(1, func(dev uint64, _ bool) (mapperTarget, error) {
		if dev == 1 {
			return mapperTarget{kind: "thin", words: []string{"253:2", "1"}}, nil
		}
		return mapperTarget{kind: "thin-pool", words: []string{"skip_block_zeroing"}}, nil
	})
	b.dev.Clear(1, 0, 1<<20, true)
	b.ok()
	if got := allocated(t, f.Path()); m.trims != 0 || got < 1<<20 {
		t.Fatalf("Clear made %d discards, and left %d bytes allocated", m.trims, got)
	}
	b.dev.Discard(2, 0, 1<<20, false)
	b.ok()
	if m.trims != 1 {
		t.Errorf("Discard made %d discards", m.trims)
	}
}
