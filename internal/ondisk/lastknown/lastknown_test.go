package lastknown

import (
	"os"
	"path/filepath"
	"testing"
)

// An unchanged note is not written again, and so costs no flush.
func TestOnlyAChangedNoteIsWritten(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "lib", "urbd")
	write := func(size uint64) os.FileInfo {
		err := Note{Size: size, Device: "disk"}.Write(dir, 7)
		info, missing := os.Stat(File(dir, 7))
		if n, _ := Read(7, dir); err != nil || missing != nil || n.Size != size {
			t.Fatalf("size %d: read %+v: %v, %v", size, n, err, missing)
		}
		return info
	}
	first := write(1)
	if !os.SameFile(first, write(1)) {
		t.Error("an unchanged note was replaced")
	}
	if os.SameFile(first, write(2)) {
		t.Error("a changed note was written in place")
	}
}
