package backup

import (
	"slices"
	"testing"

	"github.com/urbd/urbd/internal/backup/block"
)

// Without its holes, a program that copies a stored backup would read all of a thin volume.
func TestBackupTellsItsHoles(t *testing.T) {
	nearAndFar(t, func(t *testing.T, p Destination) {
		const blocks = 1 << 28
		n := newNode(blocks * block.Size)
		n.write(0, 1000, 10)
		n.write(0, 5000, 10)
		n.backUp(t, p)
		n.write(0, 1020, 10)
		n.discard(0, 5000, 10)
		n.write(0, blocks-1, 1)
		n.backUp(t, p)
		r, err := p.Open(t.Context(), "", nil)
		must(t, err)
		defer r.Close()
		var got []block.Run
		for next := int64(0); next < blocks; next = got[len(got)-1].End() {
			part, err := r.Extent(t.Context(), 0, block.Run{First: next, Count: blocks - next})
			must(t, err)
			got = append(got, part)
		}
		want := []block.Run{{Count: 1000, IsZero: true}, {First: 1000, Count: 30}, {First: 1030, Count: blocks - 1031, IsZero: true}, {First: blocks - 1, Count: 1}}
		if !slices.Equal(got, want) {
			t.Errorf("the extents are %v, want %v", got, want)
		}
	})
}
