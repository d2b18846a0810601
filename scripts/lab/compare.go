package lab

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"

	"golang.org/x/sys/unix"
)

// SameData compares the first n bytes of what a and b hold, and ends the test at the
// first difference.
func SameData(t TB, a, b *Disk, n int64) {
	t.Helper()
	fa, errA := a.Store()
	fb, errB := b.Store()
	defer fa.Close()
	defer fb.Close()
	at, err := int64(0), errors.Join(errA, errB)
	if err == nil {
		at, err = FirstDifference(fa, fb, n)
	}
	if err != nil {
		t.Fatalf("lab: compare %s with %s: %v", a.Path, b.Path, err)
	}
	if at >= 0 {
		t.Fatalf("%s and %s differ at byte %d (sector %d)", a.Path, b.Path, at, at>>9)
	}
}

// Store opens what holds the data: a loop device's file, which may have holes, or else the device, without its cached
// pages.
func (d *Disk) Store() (*os.File, error) {
	if d.bad != nil {
		return os.Open(d.bad.Store())
	}
	if file := backing(d.Raw); file != "" {
		return os.Open(file)
	}
	f, err := os.Open(d.Raw)
	if err != nil {
		return nil, err
	}
	return f, unix.IoctlSetInt(int(f.Fd()), unix.BLKFLSBUF, 0)
}

// FirstDifference returns the offset of the first byte in which a and b differ among
// their first n, -1 if there is none. Both have to be n bytes long. What is a hole in
// both is not read.
func FirstDifference(a, b io.ReaderAt, n int64) (int64, error) {
	bufA, bufB := make([]byte, 1<<20), make([]byte, 1<<20)
	for at := int64(0); at < n; {
		if at = min(nextData(a, at, n), nextData(b, at, n)); at == n {
			break
		}
		size := min(int64(len(bufA)), n-at)
		if k, err := a.ReadAt(bufA[:size], at); int64(k) < size {
			return 0, fmt.Errorf("first at byte %d: %w", at, err)
		}
		if k, err := b.ReadAt(bufB[:size], at); int64(k) < size {
			return 0, fmt.Errorf("second at byte %d: %w", at, err)
		}
		if !bytes.Equal(bufA[:size], bufB[:size]) {
			for i := range bufA[:size] {
				if bufA[i] != bufB[i] {
					return at + int64(i), nil
				}
			}
		}
		at += size
	}
	return -1, nil
}

// nextData is where the first data from at on are, at most end. Only a file knows of holes,
// and a hole at its end is as long as the file.
func nextData(r io.ReaderAt, at, end int64) int64 {
	f, ok := r.(*os.File)
	if !ok {
		return at
	}
	next, err := f.Seek(at, unix.SEEK_DATA)
	if errors.Is(err, unix.ENXIO) {
		next, err = f.Seek(0, io.SeekEnd)
	}
	if err != nil || next < at {
		return at
	}
	return min(next, end)
}
