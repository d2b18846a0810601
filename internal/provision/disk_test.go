package provision

import (
	"os"
	"path/filepath"
	"testing"
)

// One byte keeps a sparse file from being blank, wherever it lies, and whether or not it has reached the disk.
func TestHolesHideNoData(t *testing.T) {
	const size = 32 << 20
	for _, at := range []int64{-1, 0, 4<<20 - 1, 4 << 20, 17<<20 + 4097, size - 1} {
		f, err := os.Create(filepath.Join(t.TempDir(), "disk"))
		if err == nil {
			defer f.Close()
			err = f.Truncate(size)
		}
		if err == nil && at >= 0 {
			_, err = f.WriteAt([]byte{1}, at)
		}
		if err != nil {
			t.Fatal(err)
		}
		if isBlank, err := looksBlank(&blockDevice{File: f, size: size}, 0, size); err != nil || isBlank != (at < 0) {
			t.Errorf("with a byte at %d: blank is %v, %v", at, isBlank, err)
		}
	}
}
