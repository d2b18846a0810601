package lastknown

import (
	"fmt"
	"path/filepath"
	"slices"
	"testing"
)

// A new note is synced before it replaces the old note, and its folder afterwards. An unchanged note costs no sync.
func TestWriteIsDurable(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "lib", "urbd")
	for _, c := range []struct {
		size uint64
		want []string // Each entry names what was synced, and the size that a reader found at that time.
	}{
		{1, []string{"drbd-minor-7.lkbd.new 0", "urbd 1", "lib 1"}},
		{1, nil},
		{2, []string{"drbd-minor-7.lkbd.new 1", "urbd 2"}},
	} {
		var got []string
		err := Note{Size: c.size, Device: "disk"}.write(dir, 7, func(path string) error {
			n, _ := Read(7, dir)
			got = append(got, fmt.Sprint(filepath.Base(path), " ", n.Size))
			return nil
		})
		if err != nil || !slices.Equal(got, c.want) {
			t.Errorf("size %d: synced %q, want %q: %v", c.size, got, c.want, err)
		}
	}
}
