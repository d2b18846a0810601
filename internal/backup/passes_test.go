package backup

import (
	"errors"
	"testing"

	"github.com/urbd/urbd/internal/backup/block"
	"github.com/urbd/urbd/internal/view"
)

// Whatever happens during the first pass, the backup is the volume at the instant of the second view.
func TestSecondPass(t *testing.T) {
	for name, c := range map[string]struct {
		meanwhile     func(*node)
		read, changed int64 // They are in blocks, and 0 if they are not checked.
	}{
		"nothing":            {func(*node) {}, 100, 100},
		"writes":             {func(n *node) { n.write(0, 95, 10) }, 110, 105},
		"a discard":          {func(n *node) { n.discard(0, 0, 50) }, 0, 0},
		"a loss of notes":    {func(n *node) { n.write(0, 95, 10); n.crash() }, 205, 105},
		"a volume that grew": {func(n *node) { n.resize(0, 2*mib); n.write(0, 500, 1) }, 0, 0},
		"one more volume":    {func(n *node) { n.volumes[1] = &content{mib, map[int64]uint64{3: 1 << 20}} }, 0, 0},
	} {
		t.Run(name, func(t *testing.T) {
			nearAndFar(t, func(t *testing.T, p Destination) {
				n := newNode(mib)
				n.write(0, 0, 100)
				n.meanwhile = func() { c.meanwhile(n) }
				r := n.backUp(t, p)
				if c.read != 0 && (r.Read != c.read*block.Size || r.Changed != c.changed*block.Size) {
					t.Errorf("%+v", r)
				}
				expectBackup(t, p, "", n.snapshot())
				n.meanwhile = func() { t.Error("the next backup has thawed its view") }
				n.write(0, 7, 1)
				n.backUp(t, p)
				expectBackup(t, p, "", n.snapshot())
			})
		})
	}
}

func TestFirstPassAloneIsNoBackup(t *testing.T) {
	nearAndFar(t, func(t *testing.T, p Destination) {
		n := newNode(mib)
		n.write(0, 0, 100)
		for stored := range 2 {
			n.crash()
			n.meanwhile = func() { n.write(0, 5, 1); n.hasQuorum = false }
			if _, err := n.try(p); !errors.Is(err, ErrNotFit) {
				t.Fatalf("a node that loses quorum during the first pass gives %v", err)
			}
			if l, err := p.List(t.Context(), nil); err != nil || len(l.Backups) != stored {
				t.Fatalf("the folder has the states %v (%v)", l.Backups, err)
			}
			n.meanwhile, n.hasQuorum = func() { n.write(0, 6, 1) }, true
			n.backUp(t, p)
			expectBackup(t, p, "", n.snapshot())
		}
	})
}

// The first pass has taken a block of which a scrub finds, before the second, that it may be wrong.
func TestDisputeDuringTheFirstPass(t *testing.T) {
	n, p := newNode(mib), Destination{Path: t.TempDir()}
	n.write(0, 0, 9)
	n.backUp(t, p)
	stored := n.snapshot()
	n.crash()
	n.volumes[0].seeds[3] = 1 << 20
	var disputed map[int][]view.Range
	n.meanwhile = func() { disputed = map[int][]view.Range{0: {{Offset: 3 * block.Size, Length: block.Size}}} }
	_, err := n.try(p, func(o *Options) {
		o.OpenView = func(options view.Options) (view.Source, error) {
			v, err := n.open(options)
			v.(*fakeView).info.Disputed = disputed
			return v, err
		}
	})
	if !errors.Is(err, ErrNotFit) {
		t.Errorf("the backup gives %v", err)
	}
	expectBackup(t, p, "", stored)
}

// The other disk is corrupt where this one and the folder have a hole.
func TestDisputedHoleIsNoDifference(t *testing.T) {
	n, p := newNode(mib), Destination{Path: t.TempDir()}
	n.write(0, 200, 9)
	n.backUp(t, p)
	n.crash()
	n.backUp(t, p, func(o *Options) {
		o.OpenView = func(options view.Options) (view.Source, error) {
			v, err := n.open(options)
			v.(*fakeView).info.Disputed = map[int][]view.Range{0: {{Offset: 50 * block.Size, Length: block.Size}}}
			return v, err
		}
	})
	expectBackup(t, p, "", n.snapshot())
}
