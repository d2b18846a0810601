package uring

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"
)

// fixture writes to a file from memory of a ring and reads what is there.
type fixture struct {
	t    *testing.T
	ring *Ring
	h    *recorder
	file *os.File
}

// write writes b at the start of the file, by a registered buffer if there is one,
// which it tells.
func (f *fixture) write(b []byte) (fixed bool) {
	f.t.Helper()
	i, fixed := f.ring.Fixed(b)
	s := f.ring.SQE()
	if fixed {
		s.WriteFixed(int(f.file.Fd()), b, 0, 0, i)
	} else {
		s.Write(int(f.file.Fd()), b, 0, 0)
	}
	s.SetToken(f.h.token(1, 0))
	if c := await(f.t, f.ring, f.h, 1); int(c[0].res) != len(b) { // one wait may end by a signal
		f.t.Fatalf("a write of %d bytes ended with %d", len(b), c[0].res)
	}
	f.h.got = nil
	got := make([]byte, len(b))
	if _, err := f.file.ReadAt(got, 0); err != nil || !bytes.Equal(got, b) {
		f.t.Fatalf("the file has other bytes than were written, fixed %v: %v", fixed, err)
	}
	return fixed
}

// Memory is registered when it is used again, as far as it is used, and let go of
// before its pages go back: what is written is always what is in memory.
func TestFix(t *testing.T) {
	r, h := newRing(t, Options{Entries: 8})
	file, err := os.Create(filepath.Join(t.TempDir(), "f"))
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	f := &fixture{t, r, h, file}
	const stride = 64 << 10
	m := newMem(t, 4*stride, MemOptions{})
	r.Fix(m, stride)
	page := unix.Getpagesize()
	a := m.Bytes()[stride : stride+page]
	steps := []struct {
		what string
		b    []byte
		want bool
	}{
		{"first use", a, false}, {"again", a, true}, {"a part", a[512:1024], true},
		{"more of it", m.Bytes()[stride : stride+3*page], false}, {"and again", m.Bytes()[stride : stride+3*page], true},
		{"rounded up", m.Bytes()[stride+3*page : stride+4*page], true}, {"another", m.Bytes()[:page], false},
		{"across two", m.Bytes()[stride-page : stride+page], false}, {"from elsewhere", make([]byte, page), false},
	}
	for i, x := range steps {
		for k := range x.b {
			x.b[k] = byte(i + k>>8 + 1)
		}
		if got := f.write(x.b); got != x.want {
			t.Errorf("%s: fixed %v", x.what, got)
		}
	}
	for round := range byte(3) {
		if err := m.GiveBack(0, len(m.Bytes())); err != nil {
			t.Fatal(err)
		}
		for use := range 3 {
			copy(a, bytes.Repeat([]byte{round + 100}, page))
			if got := f.write(a); got != (use > 0) {
				t.Errorf("use %d after pages went back: fixed %v", use, got)
			}
		}
	}
}

// Slots of memory that is closed are used again.
func TestFix_Slots(t *testing.T) {
	r, _ := newRing(t, Options{Entries: 8})
	const n = fixedSlots / 2
	make1 := func() *Mem {
		m, err := NewMem(n*4096, MemOptions{})
		if err != nil {
			t.Fatal(err)
		}
		r.Fix(m, 4096)
		return m
	}
	a, b, c := make1(), make1(), make1()
	if a.fixed == nil || b.fixed == nil || c.fixed != nil {
		t.Fatalf("%v %v %v", a.fixed != nil, b.fixed != nil, c.fixed != nil)
	}
	if err := a.Close(); err != nil {
		t.Fatal(err)
	}
	d := make1()
	if d.fixed == nil || d.fixed.slot != 0 {
		t.Error("slots of closed memory are lost")
	}
	for _, m := range []*Mem{b, c, d} {
		if err := m.Close(); err != nil {
			t.Error(err)
		}
	}
	if len(r.regions) != 0 {
		t.Errorf("%d regions left", len(r.regions))
	}
}
