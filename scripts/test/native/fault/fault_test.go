package fault

import (
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

const blocks = 64

// newTestDisk is the disk behind the file system.
func newTestDisk(t *testing.T) *disk {
	t.Helper()
	f, err := os.Create(filepath.Join(t.TempDir(), "store"))
	if err == nil {
		err = f.Truncate(blocks * cacheBlock)
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { f.Close() })
	return &disk{store: f, changed: make(chan struct{}), cached: map[int64][]byte{}}
}

// fill writes b to every block.
func (d *disk) fill(t *testing.T, b byte) {
	t.Helper()
	if errno := d.write(bytes.Repeat([]byte{b}, blocks*cacheBlock), 0); errno != 0 {
		t.Fatal(errno)
	}
}

// Lost power takes some blocks that were not flushed back to what they held, as a whole,
// and none that were.
func TestCutPower(t *testing.T) {
	d := newTestDisk(t)
	d.fill(t, 1)
	if errno := d.flush(); errno != 0 {
		t.Fatal(errno)
	}
	r := rand.New(rand.NewPCG(1, 1))
	if lost, err := d.cutPower(r); lost != 0 || err != nil {
		t.Errorf("%d flushed blocks were lost, %v", lost, err)
	}
	d.fill(t, 2)
	d.fill(t, 3)
	lost, err := d.cutPower(r)
	if lost == 0 || lost == blocks || err != nil {
		t.Errorf("%d of %d blocks were lost, %v", lost, blocks, err)
	}
	old, data := 0, make([]byte, cacheBlock)
	for i := range blocks {
		if errno := d.read(data, int64(i)*cacheBlock); errno != 0 {
			t.Fatal(errno)
		}
		if n := bytes.Count(data, data[:1]); n != cacheBlock || data[0] != 1 && data[0] != 3 {
			t.Errorf("block %d holds %d, %d times", i, data[0], n)
		}
		if data[0] == 1 {
			old++
		}
	}
	if old != lost {
		t.Errorf("%d blocks are old, %d were lost", old, lost)
	}
}

// A fault is of the bytes that it names; what hangs goes on by the fault after it.
func TestDiskFault(t *testing.T) {
	d := newTestDisk(t)
	data := make([]byte, cacheBlock)
	d.set(DiskFault{Read: unix.EIO, Write: unix.ENOSPC, From: cacheBlock, To: 2 * cacheBlock})
	for i, want := range []unix.Errno{0, unix.EIO, 0} {
		if errno := d.read(data, int64(i)*cacheBlock); errno != want {
			t.Errorf("read block %d: %v, want %v", i, errno, want)
		}
	}
	if errno := d.write(data, cacheBlock); errno != unix.ENOSPC {
		t.Errorf("write: %v", errno)
	}
	d.set(DiskFault{Hang: true})
	done := make(chan unix.Errno)
	go func() { done <- d.flush() }()
	d.set(DiskFault{Flush: unix.EIO})
	if errno := <-done; errno != unix.EIO {
		t.Errorf("the flush that hung: %v", errno)
	}
}

func TestLine(t *testing.T) {
	const packets = 10000
	for _, c := range []struct {
		line             Line
		arrive           int // of packets, within a tenth
		earliest, latest time.Duration
	}{
		{Line{}, packets, 0, 0},
		{Line{Loss: 100}, 0, 0, 0},
		{Line{Loss: 50}, packets / 2, 0, 0},
		{Line{Duplicate: 50}, packets * 3 / 2, 0, 0},
		{Line{Delay: 5 * time.Millisecond, Jitter: time.Millisecond}, packets, 5 * time.Millisecond, 6 * time.Millisecond},
	} {
		d := direction{Line: c.line, rand: rand.New(rand.NewPCG(1, 1))}
		arrived := 0
		for range packets {
			copies, late := d.pass(make([]byte, 1500))
			arrived += copies
			if copies > 0 && (late < c.earliest || late > c.latest) {
				t.Errorf("%+v: %v late", c.line, late)
			}
		}
		if diff := max(arrived-c.arrive, c.arrive-arrived); diff > c.arrive/10 {
			t.Errorf("%+v: %d of %d arrive, want %d", c.line, arrived, packets, c.arrive)
		}
	}
	slow, begin := direction{MBit: 12, rand: rand.New(rand.NewPCG(1, 1))}, time.Now()
	for range 10 {
		slow.pass(make([]byte, 1500))
	}
	if took := slow.free[0].Sub(begin); took < 10*time.Millisecond {
		t.Errorf("10 packets of 1500 bytes take %v at 12 Mbit/s, want 10ms", took)
	}
}

// A link is one way between two ports. The way back and other ports are not touched.
func TestSetLink(t *testing.T) {
	port := func() (*Port, *os.File) {
		r, w, err := os.Pipe()
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { r.Close() })
		return &Port{tap: w, from: direction{rand: rand.New(rand.NewPCG(1, 1))}}, r
	}
	a, atA := port()
	b, atB := port()
	c, atC := port()
	a.SetLink(b, Line{Loss: 100})
	a.carry(b, []byte("lost"))
	a.carry(c, []byte("aside"))
	b.carry(a, []byte("back"))
	a.SetLink(b, Line{})
	a.carry(b, []byte("mended"))
	if err := errors.Join(a.Close(), b.Close(), c.Close()); err != nil {
		t.Fatal(err)
	}
	for want, at := range map[string]*os.File{"back": atA, "mended": atB, "aside": atC} {
		if got, err := io.ReadAll(at); string(got) != want || err != nil {
			t.Errorf("%q has arrived, want %q: %v", got, want, err)
		}
	}
}

// Zeroes over data that were flushed are in the cache like any write, also beside a hole.
func TestZero(t *testing.T) {
	d := newTestDisk(t)
	if errno := d.write(bytes.Repeat([]byte{1}, cacheBlock), 2*cacheBlock); errno != 0 || d.flush() != 0 {
		t.Fatal(errno)
	}
	data := make([]byte, cacheBlock)
	if errno := d.zero(0, 3*cacheBlock); errno != 0 || d.read(data, 2*cacheBlock) != 0 || data[0] != 0 {
		t.Errorf("after zeroes the block holds %d: %v", data[0], errno)
	}
	if old := d.cached[2*cacheBlock]; old == nil || old[0] != 1 {
		t.Error("a loss of power could not bring the data back")
	}
}
