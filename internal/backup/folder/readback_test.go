package folder

import (
	"bytes"
	"errors"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/urbd/urbd/internal/backup/block"
	"github.com/urbd/urbd/internal/backup/confined"
	"github.com/urbd/urbd/internal/backup/model"
	"github.com/urbd/urbd/internal/backup/qcow2"
)

// Nobody asks for a check here. The backup after the damage finds it, and the next one is whole.
func TestDamageIsFoundAndHealed(t *testing.T) {
	for name, c := range map[string]struct {
		damage func(*lab)
		found  []int64
		blocks int64 // So many blocks does the healing store.
	}{
		"a block of the base":         {func(l *lab) { l.corruption(1, 3) }, []int64{-1, -2, -3}, 1},
		"a block of the second layer": {func(l *lab) { l.corruption(2, 50) }, []int64{1, -2, -3}, 1},
		"a block that is hidden":      {func(l *lab) { l.corruption(1, 9) }, []int64{-1, 2, 3}, 0},
		"a hash": {func(l *lab) {
			in, at := l.offsetOf(2, 50)
			l.flip(hashesPath(in.Hashes), hashOffset(at), 1)
		}, []int64{1, -2, -3}, 51},
		"a table": {func(l *lab) {
			in, _ := l.offsetOf(2, 50)
			l.flip(imagePath(in.Name), 67*qcow2.ClusterSize+16+15, 1)
		}, []int64{1, -2, -3}, 51},
	} {
		t.Run(name, func(t *testing.T) {
			l := newLab(t, model.Retention{Last: 9})
			l.backUp(1, 0, 10)
			l.backUp(2, 9, 42)
			c.damage(l)
			l.hide()
			l.backUp(3, 0, 1)
			l.expect(c.found...)
			l.backUp(3, 0, 1)
			l.expect(append(c.found, 4)...)
			if whole := l.do(model.Operation{}).LastVerified(); whole.Number != 4 || whole.Changed != c.blocks*block.Size {
				t.Errorf("the last whole state is %+v", whole)
			}
			l.must(qemuCompares(l.path+"/"+l.nameOf(4)+"/volume0.qcow2", l.volume))
			l.keep = model.Retention{Last: 1}
			l.backUp(4, 1, 1)
			l.expect(5)
			if len(l.catalog().Layers) != 1 {
				t.Errorf("these layers are left: %v", l.catalog().Layers)
			}
		})
	}
}

// The pass has not come to the block, and the backup is due to go.
func TestLastWholeBackupOutlivesTheRetention(t *testing.T) {
	l := newLab(t, model.Retention{Last: 2})
	l.backUp(1, 0, 4)
	l.backUp(2, 4, 4)
	l.corruption(2, 5)
	l.do(model.Operation{Task: model.Maintain, Maintenance: model.Maintenance{Retention: &model.Retention{Last: 1}}})
	l.expect(1, -2)
	if whole := l.do(model.Operation{}).LastVerified(); whole.Number != 1 || l.catalog().Format != guardedFormat {
		t.Errorf("the last whole state is %+v, and 0.4 must not prune it", whole)
	}
	l.keep = model.Retention{Last: 1}
	l.backUp(3, 0, 1)
	l.expect(3)
}

func TestFailedCheckLeavesItsMark(t *testing.T) {
	l := newLab(t, model.Retention{Last: 9})
	l.backUp(1, 0, 4)
	l.backUp(2, 4, 4)
	l.corruption(1, 1)
	w := l.writer()
	if listing := l.do(model.Operation{Task: model.MarkSuspect, Backup: "1"}); listing.LastVerified() != nil {
		t.Errorf("a state counts as whole: %+v", listing)
	}
	l.must(w.Close())
	l.backUp(3, 9, 1)
	l.expect(-1, -2, 3)

	l.do(model.Operation{Task: model.MarkSuspect}) // This check has failed for a reason that has passed.
	l.backUp(4, 9, 1)
	l.expect(-1, -2, 3, 4)
}

// Merges and new backups do not set the pass back, and each step reads little.
func TestReadBackIsBounded(t *testing.T) {
	l := newLab(t, model.Retention{Last: 1})
	for i := range int64(4) {
		l.volume = l.volume.with(1, i*4096, 2)
	}
	l.backUp(1, 0, 1)
	l.corruption(1, 3*4096)
	for step := range 4 {
		l.do(model.Operation{Task: model.Maintain, Maintenance: model.Maintenance{ReadBack: 1}})
		if at := l.catalog().ReadBack.Block; step < 3 && at != int64(step+1)*4096 {
			t.Fatalf("step %d has come to block %d", step, at)
		}
	}
	l.expect(-1)
}

// as04 takes from a folder all that 0.4 does not write.
func (l *lab) as04() {
	c := l.catalog()
	c.ReadBack, c.IsTrusted = readBack{}, false
	for i := range c.Backups {
		c.Backups[i] = model.Backup{Number: c.Backups[i].Number, Source: c.Backups[i].Source, Changed: c.Backups[i].Changed}
		l.must(l.dir.Remove(c.Backups[i].Name() + "/" + recordFile))
	}
	text, err := catalogKind.Encode(c)
	l.must(err)
	_, text, _ = bytes.Cut(text, []byte(","))
	l.must(os.WriteFile(l.path+"/"+catalogFile, append([]byte("{"), text...), 0o600))
}

// copy returns a lab with a copy of the folder, made by replaying what was written.
func (l *lab) copy(disk *inode) *lab {
	other := newLab(l.T, l.keep)
	other.dir.Close()
	l.must(errors.Join(os.Remove(other.path), disk.build(other.path, nil)))
	other.dir, other.volume, other.now, other.made = openDir(other.path), l.volume, l.now, l.made
	other.hide()
	return other
}

// One byte of one file changes. No backup gives wrong data, none is lost that was still intact, and the backups go on.
func TestOneChangedByte(t *testing.T) {
	origin, disk := newLab(t, model.Retention{Last: 9}), newDir()
	origin.dir.Observe = func(c confined.Change) {
		c.Data = bytes.Clone(c.Data)
		disk.apply(c)
	}
	origin.backUp(1, 0, 3)
	origin.backUp(2, 2, 2)
	origin.backUp(0, 1, 1)
	var files []string
	origin.must(filepath.WalkDir(origin.path, func(path string, entry fs.DirEntry, err error) error {
		if info, _ := entry.Info(); info.Mode().IsRegular() && info.Size() > 0 {
			files = append(files, strings.TrimPrefix(path, origin.path+"/"))
		}
		return err
	}))
	luck := rand.New(rand.NewPCG(*seed, 0))
	t.Logf("again: go test ./internal/backup/folder -run OneChangedByte -seed %d -bytes %d", *seed, *changedBytes)
	for _, name := range files {
		var offsets []int64 // Nearly all of an image is zeroes that nobody reads.
		for _, c := range disk.find(name).changes {
			for i, b := range c.data {
				if b != 0 || i%16 == 15 && i < 512 {
					offsets = append(offsets, c.offset+int64(i))
				}
			}
		}
		tries := *changedBytes
		if name == catalogFile {
			tries *= 10
		}
		for try := 0; try < tries && len(offsets) > 0; try++ {
			l, at, bits := origin.copy(disk), offsets[luck.IntN(len(offsets))], byte(1)<<luck.IntN(8)
			if name == catalogFile {
				if try%2 == 1 {
					l.as04()
				}
				info, err := l.dir.Stat(name)
				l.must(err)
				at %= info.Size()
			}
			t.Logf("%s, try %d: byte %d changes by %#x", name, try, at, bits)
			backups := l.do(model.Operation{}).Backups
			l.flip(name, at, bits)
			if name != catalogFile && luck.IntN(2) == 0 {
				l.hide()
			}
			l.survives(backups, name == catalogFile)
			l.must(os.RemoveAll(l.path))
		}
	}
}

func (l *lab) survives(backups []model.Backup, isCatalog bool) {
	var whole []model.Backup
	for _, s := range backups {
		if l.restore(s) == nil || isCatalog {
			whole = append(whole, s)
		}
	}
	err := l.try(5, 7, 1)
	if isCatalog && err != nil {
		for _, s := range backups {
			if got, err := readVisible(l.dir, s.Name()); err != nil || len(got.blocks) != len(l.made[s.Time].blocks) {
				l.Fatalf("%s is lost: %v", s.Name(), err)
			}
		}
		// What a catalog of 0.4 says may also be wrong in a way that only refuses the volume.
		if _, err := Do(l.Context(), "", l.path, model.Operation{Task: model.Repair, Resource: "r0"}, noProgress); err != nil {
			return
		}
	}
	l.backUp(6, 8, 1)
	listing := l.do(model.Operation{})
	if last := listing.LastVerified(); last == nil || !last.Time.Equal(l.now) {
		l.Fatalf("the backup has not become whole: %+v", listing)
	}
	for _, s := range listing.Backups {
		if s.Damage == "" {
			l.must(l.restore(s))
		}
	}
	for _, s := range whole {
		if got, err := readVisible(l.dir, s.Name()); err != nil || len(got.blocks) != len(l.made[s.Time].blocks) {
			l.Fatalf("%s is lost: %v", s.Name(), err)
		}
	}
}

// A rollback reads no hashes beyond those of the differences. Any other block is given out only after a check of all hashes.
func TestDifferencesAreReadWithoutTheRest(t *testing.T) {
	l := newLab(t, model.Retention{Last: 2})
	l.backUp(1, 0, 1000)
	l.backUp(2, 10, 5)
	read := func(run block.Run) error {
		r, err := NewReader(l.dir, "1")
		l.must(err)
		defer r.Close()
		if err := r.DifferencesTo(t.Context(), 0, "2", func(block.Run) error { return nil }); err != nil {
			return err
		}
		return r.ReadRuns(t.Context(), 0, []block.Run{run}, nil)
	}
	in, at := l.offsetOf(1, 900)
	l.flip(hashesPath(in.Hashes), hashOffset(at), 1)
	l.must(read(block.Run{First: 10, Count: 5}))
	for _, run := range []block.Run{{First: 9, Count: 2}, {First: 14, Count: 2}, {First: 20, Count: 1}} {
		if err := read(run); !errors.Is(err, model.ErrDamaged) {
			t.Errorf("%v gives %v", run, err)
		}
	}
	l.corruption(1, 12)
	if err := read(block.Run{First: 10, Count: 5}); !errors.Is(err, model.ErrDamaged) {
		t.Errorf("a corrupt block gives %v", err)
	}
}
