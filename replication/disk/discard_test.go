package disk

import (
	"bytes"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"testing"

	"github.com/urbd/urbd/ublk/uring"
	"golang.org/x/sys/unix"
)

// moody is a block device, played by a file, that discards as it likes.
type moody struct {
	t       *testing.T
	f       *File
	r       *rand.Rand
	after   int // what it returns afterwards
	refuses bool
	trims   int
}

const (
	zeroes  = iota
	partial // zeroes in whole granules, the old data else
	ignored // the old data, now and then
	noise
	afters
)

// change makes it another device, with the data of before.
func (m *moody) change(r *rand.Rand) {
	m.r, m.after, m.refuses = r, r.IntN(afters), r.IntN(6) == 0
	l, f := &m.f.limits, m.f
	l.Discard = r.IntN(4) > 0
	l.DiscardGranularity = 4096 << r.IntN(9)
	l.DiscardAlignment = l.DiscardGranularity / 8 * uint32(r.IntN(8)) &^ 511
	l.VolatileCache = r.IntN(2) == 0
	l.MaxIO = 16384 << r.IntN(7)
	l.unmapsZeroes = r.IntN(4) == 0
	f.block = true
	f.noDiscard.Store(false)
	f.noPunch.Store(r.IntN(2) == 0)
	f.noZeroRange.Store(r.IntN(2) == 0)
}

// trim is a discard by this device.
func (m *moody) trim(s *uring.SQE, fd int, off, n uint64) {
	m.trims++
	if m.refuses {
		s.Fsync(-1, true) // EBADF
		return
	}
	s.Nop()
	at := span{off, off + n}
	if got := m.f.limits.granules(at); got != at {
		m.t.Errorf("discard of %v, whole granules are %v", at, got)
	}
	data := make([]byte, n)
	switch m.after {
	case ignored:
		if m.r.IntN(2) == 0 {
			return
		}
	case noise:
		fill(data, m.r.Uint64())
	}
	if _, err := unix.Pwrite(fd, data, int64(off)); err != nil {
		m.t.Error(err)
	}
}

// TestDiscard_DisksStayEqual gives two disks of random abilities the same writes,
// discards and zeroings.
func TestDiscard_DisksStayEqual(t *testing.T) {
	const size, most = 4 << 20, 2 << 20
	ring, dir := newRing(t), quickDir(t)
	var disks [2]*bench
	var moods [2]*moody
	for i := range disks {
		f := openFile(t, newPath(t, filepath.Join(dir, strconv.Itoa(i)), size))
		f.block, f.limits.Discard = true, true
		moods[i] = &moody{t: t, f: f}
		disks[i] = benchOn(t, ring, f, f, Options{Lanes: 3 + i})
		disks[i].dev.trim = moods[i].trim
	}
	model := make([]byte, size)
	for seed := range uint64(60) {
		r := rand.New(rand.NewPCG(seed, 7))
		for i, m := range moods {
			m.change(rand.New(rand.NewPCG(seed, uint64(i))))
			m.f.isMirror = m.r.IntN(4) == 0
		}
		for range 3 {
			for half := range 2 { // two at a time, of ranges that do not touch
				off := half*most + 512*r.IntN(most/512)
				n := 512 * (1 + r.IntN((half+1)*most/512-off/512))
				what, content := r.IntN(4), r.Uint64()
				for _, b := range disks {
					switch what {
					case 0, 1:
						b.dev.Discard(uint64(half), uint64(off), uint64(n), r.IntN(8) == 0)
					case 2:
						b.dev.WriteZeroes(uint64(half), uint64(off), uint64(n), r.IntN(2) == 0, false)
					default:
						b.dev.Write(uint64(half), uint64(off), fill(b.mem.Bytes()[half*most:][:n], content), false)
					}
				}
				clear(model[off : off+n])
				if what == 3 {
					fill(model[off:off+n], content)
				}
			}
			for _, b := range disks {
				b.ok()
			}
		}
		for i, b := range disks {
			got := b.mem.Bytes()[:size]
			b.dev.Read(1, 0, got)
			b.ok()
			if !bytes.Equal(got, model) {
				t.Fatalf("seed %d: disk %d is not what was written: %+v", seed, i, b.dev.data.limits)
			}
		}
	}
	if n := moods[0].trims + moods[1].trims; n < 40 {
		t.Errorf("%d discards reached a disk", n)
	}
}

// A device that zeroes by unmapping gets one request for a discard, and is not read.
func TestDiscard_ByUnmapping(t *testing.T) {
	const size = 128 << 20
	f := newFile(t, quickDir(t), size)
	f.block, f.limits.unmapsZeroes = true, true
	b := newBench(t, f, f, Options{})
	last := b.mem.Bytes()[:4096]
	b.dev.Write(1, size-4096, fill(last, 1), false)
	b.ok()
	had := b.dev.Stats().Parts
	b.dev.Discard(2, 0, size, false)
	b.ok()
	parts := b.dev.Stats().Parts - had
	b.dev.Read(3, size-4096, last)
	b.ok()
	if parts != 1 || !bytes.Equal(last, make([]byte, 4096)) {
		t.Errorf("the discard took %d requests, and left %x", parts, last[:4])
	}
}

// quickDir is a folder in memory, where there is one.
func quickDir(t *testing.T) string {
	dir, err := os.MkdirTemp("/dev/shm", "disk")
	if err != nil {
		dir = t.TempDir()
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	for i := range 2 {
		if err := os.Mkdir(filepath.Join(dir, strconv.Itoa(i)), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

func TestGranules(t *testing.T) {
	l := Limits{LogicalBlock: 512, DiscardGranularity: 65536, DiscardAlignment: 4096}
	for _, x := range []struct{ in, want span }{
		{span{0, 4096}, span{}},
		{span{0, 69632}, span{4096, 69632}},
		{span{4096, 69631}, span{}},
		{span{4097, 1 << 20}, span{69632, 15*65536 + 4096}},
		{span{69632, 135168}, span{69632, 135168}},
	} {
		got := l.granules(x.in)
		if got.from == got.end {
			got = span{}
		}
		if got != x.want {
			t.Errorf("%v: %v, want %v", x.in, got, x.want)
		}
	}
}

// dm-thin refuses io_uring's discard command. All discards that are under way then go by the ioctl, and none
// of them makes us write zeroes in place of later ones.
func TestDiscard_SeveralAreRefusedAtOnce(t *testing.T) {
	f := &File{}
	d, first, second := &Device{}, &op{file: f, code: opDiscard}, &op{file: f, code: opDiscard}
	if !d.fallBack(first) || !d.fallBack(second) || !f.noTrimCmd.Load() {
		t.Error("a refused discard is not tried by the ioctl")
	}
	second.byIoctl = true
	if d.fallBack(second) {
		t.Error("a discard that the ioctl has refused is tried again")
	}
}

// watcher counts what a Device tells beside the ends of its operations.
type watcher struct {
	*bench
	parts int
}

func (w *watcher) DiskProgress(uint64) { w.parts++ }

func (w *watcher) ReadFailed(_, _, _ uint64) {}

func TestLongOperationsShowTheirProgress(t *testing.T) {
	const size = 4 * zeroingPart
	for name, c := range map[string]struct {
		discards bool
		do       func(*Device)
		least    int
	}{
		"a discard that is read back":    {true, func(d *Device) { d.Discard(1, 0, size, false) }, size / scratchSize},
		"a discard on a disk without":    {false, func(d *Device) { d.Discard(1, 0, size, false) }, 3},
		"two such discards":              {false, func(d *Device) { d.Discard(4, 0, size/2, true); d.Discard(1, size/2, size/2, false) }, 2},
		"a zeroing that keeps its space": {true, func(d *Device) { d.WriteZeroes(1, 0, size, false, false) }, 3},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFile(t, quickDir(t), size)
			f.block, f.limits.Discard = true, c.discards
			w := &watcher{bench: newBench(t, f, f, Options{})}
			w.dev.events, w.dev.trim = w, (&moody{t: t, f: f}).trim
			last := w.mem.Bytes()[:4096]
			w.dev.Write(2, size-4096, fill(last, 1), false)
			w.run()
			c.do(w.dev)
			w.run()
			w.dev.Read(3, size-4096, last)
			w.run()
			if w.done[1] != 0 || w.parts < c.least || !bytes.Equal(last, make([]byte, 4096)) {
				t.Errorf("it ended with %d after %d signs of progress, and left %x", w.done[1], w.parts, last[:4])
			}
		})
	}
}
