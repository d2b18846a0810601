package backup

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/urbd/urbd/internal/backup/block"
	"github.com/urbd/urbd/internal/view"
)

func named(name string) func(*Options) { return func(o *Options) { o.Snapshot = name } }

func TestSnapshotOutlastsTheRetention(t *testing.T) {
	nearAndFar(t, func(t *testing.T, p Destination) {
		n := newNode(4 * mib)
		n.write(0, 0, 300)
		want := n.snapshot()
		n.meanwhile = func() { t.Error("a snapshot has given up its instant") }
		n.backUp(t, p, named("first"), keep(Retention{Last: 1}))
		n.meanwhile = nil
		for range 3 {
			n.write(0, 100, 300)
			n.backUp(t, p)
		}
		for name, said := range map[string]string{"first": "has the name first already", "1": "begin with a letter", "a/b": "begin with a letter"} {
			if r, err := n.try(p, named(name)); err == nil || r.IsNew || !strings.Contains(err.Error(), said) {
				t.Errorf("the name %q gives %+v, %v", name, r, err)
			}
		}
		if r := n.backUp(t, p); r.Kept != 2 {
			t.Errorf("%d states are left", r.Kept)
		}
		expectBackup(t, p, "first", want)
	})
}

// A presentVolume stands for the volume that is restored. A read of the block unreadable fails.
type presentVolume struct {
	content
	unreadable int64
}

func (v presentVolume) ReadAt(p []byte, offset int64) (int, error) {
	for at := 0; at < len(p); at += block.Size {
		number := (offset + int64(at)) / block.Size
		if number == v.unreadable {
			return at, view.ErrCorrupt
		}
		copy(p[at:], v.block(number))
	}
	return len(p), nil
}

func differencesOf(t *testing.T, p Destination, backup, base string, present presentVolume) (blocks []int64, err error) {
	t.Helper()
	r, err := p.Open(t.Context(), backup, nil)
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	err = r.Differences(t.Context(), 0, present, base, func(run block.Run) {
		for number := run.First; number < run.End(); number++ {
			blocks = append(blocks, number)
		}
	}, func(_, _ int64) {})
	slices.Sort(blocks)
	return blocks, err
}

// Both ways find just the blocks that differ, between any two backups, while layers are merged and the volume grows.
func TestDifferencesAreExact(t *testing.T) {
	nearAndFar(t, func(t *testing.T, p Destination) {
		n, dice, backups := newNode(3*mib+512), rand.New(rand.NewPCG(1, 2)), map[string]content{}
		for round := range 12 {
			for _, change := range []func(int, int64, int64){n.write, n.zero, n.discard, n.write} {
				change(0, dice.Int64N(800), dice.Int64N(80))
			}
			for i := int64(0); round == 4 && i < 700; i += 2 { // These are more runs than one frame has.
				n.write(0, i, 1)
			}
			if round == 7 {
				n.resize(0, 5*mib)
				n.write(0, 768, 300)
			}
			if name := fmt.Sprint("s", round); round%3 == 0 {
				n.backUp(t, p, named(name), keep(Retention{Last: 1}))
				backups[name] = n.snapshot()[0]
			} else {
				n.backUp(t, p)
			}
		}
		for _, name := range slices.Sorted(maps.Keys(backups)) {
			for base, present := range backups {
				backup := backups[name]
				if present.size < backup.size {
					continue
				}
				for _, way := range []string{base, ""} {
					var want []int64
					if way == "" { // Nothing is read behind the backup's end.
						present.size = backup.size
					} else {
						present = backups[base]
					}
					for number := range block.Count(backup.size) {
						if !bytes.Equal(backup.block(number), present.block(number)) {
							want = append(want, number)
						}
					}
					if got, err := differencesOf(t, p, name, way, presentVolume{present, -1}); err != nil || !slices.Equal(got, want) {
						t.Fatalf("%s and %s, by %q: %v, %v; want %v", name, base, way, got, err, want)
					}
				}
			}
		}
		if got, err := differencesOf(t, p, "s0", "", presentVolume{backups["s0"], 300}); err != nil || !slices.Contains(got, 300) || len(got) > block.PerBatch {
			t.Errorf("an unreadable block gives %v, %v", got, err)
		}
	})
}

// A layer that has lost its tables must not pass for one without changes.
func TestDifferencesNoticeALostTable(t *testing.T) {
	n, p := newNode(mib), Destination{Path: t.TempDir()}
	n.write(0, 0, 50)
	n.backUp(t, p)
	n.write(0, 10, 5)
	n.backUp(t, p)
	layer, err := os.OpenFile(p.Path+"/layers/2-0.qcow2", os.O_WRONLY, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer layer.Close()
	if _, err := layer.WriteAt(make([]byte, 4*128<<10), 128<<10); err != nil {
		t.Fatal(err)
	}
	if got, err := differencesOf(t, p, "1", "2", presentVolume{}); !errors.Is(err, ErrDamaged) {
		t.Errorf("got %v, %v", got, err)
	}
}
