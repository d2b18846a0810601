package backup

import (
	"errors"
	"io"
	"slices"
	"testing"

	"github.com/urbd/urbd/internal/backup/model"
	"github.com/urbd/urbd/internal/view"
)

// A node was forced on an older disk. It may have begun a generation of its own since.
func TestBackupContinuesAfterOneThatIsAhead(t *testing.T) {
	onlyNewest := keep(Retention{Last: 1})
	for _, forced := range []view.Generations{{Current: 8}, {Current: 12, Ancestors: []uint64{8}}} {
		for _, holder := range []string{model.GivenUp, model.UserPin} {
			nearAndFar(t, func(t *testing.T, p Destination) {
				lost, last := newNode(mib), newNode(mib)
				lost.generations, last.generations = view.Generations{Current: 10, Ancestors: []uint64{8}}, forced
				lost.write(0, 0, 9)
				ahead, stored := lost.backUp(t, p), lost.snapshot()
				last.crash() // Its views have other marks.
				last.now = lost.now
				last.write(0, 20, 3)
				if holder == model.GivenUp {
					_, err := p.Pin(t.Context(), ahead.Name, holder, io.Discard)
					must(t, err)
				} else if r := last.backUp(t, p, func(o *Options) { o.Force = true }); r.Pinned != ahead.Name {
					t.Errorf("--force has pinned %q", r.Pinned)
				}
				for range 2 {
					// The removed node is refused also before the first new backup, and where it follows that by its generation.
					lost.now = last.now
					if holder == model.GivenUp {
						if _, err := lost.try(p); !errors.Is(err, ErrForeign) {
							t.Errorf("the removed node gets %v", err)
						}
					}
					last.backUp(t, p, onlyNewest)
				}
				expectBackup(t, p, "", last.snapshot())
				expectBackup(t, p, ahead.Name, stored)
				l, err := p.List(t.Context(), io.Discard)
				must(t, err)
				if len(l.Backups) != 2 || !slices.Equal(l.Backups[0].Pins, []string{holder}) {
					t.Errorf("the folder has %+v", l.Backups)
				}
			})
		}
	}
}
