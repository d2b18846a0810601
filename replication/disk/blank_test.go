package disk

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"
)

func sparseFile(t *testing.T, size int64, dataAt ...int64) *os.File {
	t.Helper()
	f, err := os.Create(filepath.Join(t.TempDir(), "disk"))
	if err == nil {
		t.Cleanup(func() { f.Close() })
		err = f.Truncate(size)
	}
	for _, at := range dataAt {
		if err == nil {
			_, err = f.WriteAt([]byte("old data"), at)
		}
	}
	if err != nil {
		t.Fatal(err)
	}
	return f
}

func expectZeroAndThin(t *testing.T, f *os.File, places ...int64) {
	t.Helper()
	for _, at := range places {
		got := make([]byte, 8)
		if _, err := f.ReadAt(got, at); err != nil || !bytes.Equal(got, make([]byte, 8)) {
			t.Errorf("byte %d on has %q, %v", at, got, err)
		}
	}
	var st unix.Stat_t
	if err := unix.Fstat(int(f.Fd()), &st); err != nil || st.Blocks*sectorSize > int64(len(places)+1)*blankingChunk {
		t.Errorf("the file takes %d sectors, %v", st.Blocks, err)
	}
}

func TestBlankerUnmapsALargeFile(t *testing.T) {
	const size = 1 << 40
	places := []int64{0, minPiece - 4, size / 3, size - 8}
	f := sparseFile(t, size, places...)
	b := NewBlanker(f, 0, size)
	for left := uint64(size); left > 0; {
		before, err := left, error(nil)
		if left, err = b.Step(); err != nil || left >= before {
			t.Fatalf("%d bytes are left of %d: %v", left, before, err)
		}
	}
	expectZeroAndThin(t, f, places...)
	if !b.IsFast() {
		t.Error("a file does not count as prompt")
	}
}

// A thin volume of the device mapper cannot be asked for zeroes, and would fill up if they were written.
func TestBlankerWritesOnlyOverData(t *testing.T) {
	const size = 16<<20 + 4096
	places := []int64{0, 5 << 20, size - 8}
	f := sparseFile(t, size, places...)
	if err := NewBlanker(f, 0, size).zeroOverData(0, size); err != nil {
		t.Fatal(err)
	}
	expectZeroAndThin(t, f, places...)
}

// The file in memory lies on tmpfs, which cannot zero a range.
func TestBlankerZeroesOnlyItsRange(t *testing.T) {
	const from, end, size = 1<<20 + 4096, 3<<20 + 8192, 4 << 20
	memory, err := unix.MemfdCreate("disk", unix.MFD_CLOEXEC)
	if err != nil {
		t.Fatal(err)
	}
	inMemory := os.NewFile(uintptr(memory), "disk")
	defer inMemory.Close()
	for _, f := range []*os.File{sparseFile(t, 0), inMemory} {
		want := bytes.Repeat([]byte{'Z'}, size)
		if _, err := f.WriteAt(want, 0); err != nil {
			t.Fatal(err)
		}
		if left, err := NewBlanker(f, from, end).Step(); left != 0 || err != nil {
			t.Fatalf("%s: %d bytes are left: %v", f.Name(), left, err)
		}
		clear(want[from:end])
		got := make([]byte, size)
		if _, err := f.ReadAt(got, 0); err != nil || !bytes.Equal(got, want) {
			t.Errorf("%s has %d zeroes, want %d: %v", f.Name(), bytes.Count(got, []byte{0}), end-from, err)
		}
	}
}
