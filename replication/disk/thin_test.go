package disk

import (
	"bytes"
	"math/rand/v2"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/ublk/uring"
)

// These tests hold that a discard takes no room. A file in memory plays the disk, so its allocation can be counted.

const thinSize, thinChunk = 8 << 20, 512 << 10

// punchHole is the discard of a thin pool.
func punchHole(s *uring.SQE, fd int, off, n uint64) {
	s.Fallocate(fd, unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, int64(off), int64(n))
}

// thinDisks change a thin LVM volume, which discards whole chunks and cannot be asked for zeroes, into other thin disks.
var thinDisks = map[string]func(d *Device){
	"a thin volume":                        func(*Device) {},
	"a thin volume whose chunks are off":   func(d *Device) { d.data.limits.DiscardAlignment = 12 << 10 },
	"a pool that takes no discards":        func(d *Device) { d.data.limits.Discard, d.data.limits.DiscardGranularity = false, 0 },
	"a pool that ignores discards":         func(d *Device) { d.trim = func(s *uring.SQE, _ int, _, _ uint64) { s.Nop() } },
	"a pool whose discards fail":           func(d *Device) { d.trim = func(s *uring.SQE, _ int, _, _ uint64) { s.Fsync(-1, true) } },
	"a disk that has withdrawn its zeroes": func(d *Device) { d.data.limits.unmapsZeroes = true },
	"a file system without holes to punch": func(d *Device) { d.data.block = false },
}

func TestDiscardTakesNoRoom(t *testing.T) {
	discards := map[string]func(d *Device, id, off, n uint64){
		"an application":         func(d *Device, id, off, n uint64) { d.Discard(id, off, n, id == 0) },
		"rs-discard-granularity": func(d *Device, id, off, n uint64) { d.Clear(id, off, n, true) },
	}
	for kind, change := range thinDisks {
		for who, discard := range discards {
			t.Run(kind+"/"+who, func(t *testing.T) {
				f := newFile(t, quickDir(t), thinSize)
				f.block, f.limits.DiscardGranularity = true, thinChunk
				f.noPunch.Store(true)
				f.noZeroRange.Store(true)
				b := newBench(t, f, f, Options{Lanes: 3})
				b.dev.trim, b.dev.surveys.expires = punchHole, time.Now().Add(time.Hour)
				change(b.dev)
				// A disk that does not discard is known to be thin. Of the others only the option says so.
				b.dev.surveys.known = provisioning{readProves: true, zeroesStay: !f.limits.Discard || !f.block}
				discardAtRandom(t, b, discard)
			})
		}
	}
}

// discardAtRandom writes a few blocks, and discards four ranges at once. It does so many times.
func discardAtRandom(t *testing.T, b *bench, discard func(d *Device, id, off, n uint64)) {
	const quarter = thinSize / 4
	f, r := b.dev.data, rand.New(rand.NewPCG(1, 2))
	want, got := make([]byte, thinSize), make([]byte, thinSize)
	for round := range 12 {
		for range 12 {
			at := 4096 * r.IntN(thinSize/4096-2)
			if _, err := f.WriteAt(fill(want[at:][:4096<<r.IntN(2)], r.Uint64()), int64(at)); err != nil {
				t.Fatal(err)
			}
		}
		hadData := blocksWithRoom(t, f)
		for i := range 4 {
			off := 512 * r.IntN(quarter/512/2)
			n := 512 * (1 + r.IntN((quarter-off)/512)>>(4*(round%3)))
			discard(b.dev, uint64(i), uint64(i*quarter+off), uint64(n))
			clear(want[i*quarter+off:][:n])
		}
		b.ok()
		for block := range blocksWithRoom(t, f) {
			if !hadData[block] {
				t.Fatalf("round %d: the block at byte %d has got room", round, block)
			}
		}
		if _, err := f.ReadAt(got, 0); err != nil || !bytes.Equal(got, want) {
			t.Fatalf("round %d: the disk is not what was written and discarded: %v", round, err)
		}
	}
}

// blocksWithRoom returns the offsets of a file's blocks that are no holes.
func blocksWithRoom(t *testing.T, f *File) map[uint64]bool {
	blocks := map[uint64]bool{}
	for at := nextData(f.fd, 0); at < uint64(f.Size()); at = nextData(f.fd, at+4096) {
		blocks[at] = true
	}
	if len(blocks) == int(f.Size()/4096) {
		t.Fatal("the file has no holes")
	}
	return blocks
}

// A loop device on tmpfs withdraws its write-zeroes when it has been asked for zeroes that keep their room. The discard
// that finds that out gives its room back all the same, and so does the next.
func TestDiscard_WriteZeroesIsWithdrawn(t *testing.T) {
	t.Setenv("TMPDIR", quickDir(t))
	f := openFile(t, newLoop(t, thinSize))
	file := provisioningOf(f.fd).loop.path
	b := newBench(t, f, f, Options{})
	b.dev.WriteZeroes(1, 0, 4096, false, false)
	b.ok()
	for range 2 {
		b.dev.Write(2, 1<<20, fill(b.mem.Bytes()[:1<<20], 1), false)
		b.ok()
		b.dev.Discard(3, 0, thinSize, false)
		b.ok()
		if room := allocated(t, file); room != 0 {
			t.Errorf("the disk takes %d bytes after a discard of all of it", room)
		}
	}
	t.Logf("the kernel has withdrawn the disk's write-zeroes: %v", f.noPunch.Load())
}

// A read of a mirror may go to any member. So what its members have not all discarded is zeroed, whatever a read says.
func TestDiscard_MirrorIsNotBelieved(t *testing.T) {
	for dropsDiscards, want := range map[bool]int64{false: 2 * 4096, true: thinChunk + 2*4096} {
		f := newFile(t, quickDir(t), thinSize)
		f.block, f.isMirror, f.limits.DiscardGranularity = true, true, thinChunk
		f.noPunch.Store(true)
		f.noDiscard.Store(dropsDiscards)
		b := newBench(t, f, f, Options{})
		b.dev.trim = punchHole
		b.dev.Discard(1, thinChunk-4096, thinChunk+2*4096, false)
		b.ok()
		if got := allocated(t, f.Path()); got != want {
			t.Errorf("a member drops discards: %v; %d bytes were zeroed, want %d", dropsDiscards, got, want)
		}
	}
}
