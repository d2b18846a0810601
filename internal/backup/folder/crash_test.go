package folder

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/urbd/urbd/internal/backup/block"
	"github.com/urbd/urbd/internal/backup/confined"
	"github.com/urbd/urbd/internal/backup/model"
	"github.com/urbd/urbd/internal/backup/qcow2"
)

var (
	powerCuts    = flag.Int("cuts", 1, "power cuts that are drawn after each step")
	qemuEvery    = flag.Int("qemu", 16, "qemu-img reads each so many of the folders")
	seed         = flag.Uint64("seed", 1, "it chooses the bytes that are changed")
	changedBytes = flag.Int("bytes", 3, "so many bytes of each file are changed")
)

// content is a volume, with the byte of which each block is full.
type content struct {
	size   int64
	blocks map[int64]byte
}

// with returns c with some blocks changed. The byte 0 discards them.
func (c content) with(fill byte, first, count int64) content {
	c.blocks = maps.Clone(c.blocks)
	for i := first; i < first+count; i++ {
		c.blocks[i] = fill
		if fill == 0 {
			delete(c.blocks, i)
		}
	}
	return c
}

func noProgress(_, _ int64) {}

func openDir(path string) *confined.Dir {
	dir, err := confined.OpenDir("", path, true)
	if err != nil {
		panic(err)
	}
	return dir
}

// store adds a backup as a sender does. If stopAt is not 0, the sender goes away before that block.
func store(dir *confined.Dir, c content, at time.Time, keep model.Retention, stopAt int64) (err error) {
	w, err := NewWriter(dir)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, w.Close()) }()
	err = errors.Join(w.Verify(context.Background(), noProgress),
		w.Begin(context.Background(), model.Request{Retention: &keep, Resource: "r0", Time: at, Volumes: []model.Volume{{Size: c.size}}}, noProgress))
	if _, begun := w.BeginVolume(); err != nil || begun != nil {
		return errors.Join(err, begun)
	}
	next := int64(0)
	for _, number := range append(slices.Sorted(maps.Keys(c.blocks)), block.Count(c.size)) {
		if stopAt != 0 && number >= stopAt {
			return nil
		}
		if number > next {
			if err := w.Put(&block.Batch{Runs: []block.Run{{First: next, Count: number - next, IsZero: true}}}); err != nil {
				return err
			}
		}
		next = number + 1
		if c.blocks[number] == 0 {
			break
		}
		b := &block.Batch{Runs: []block.Run{{First: number, Count: 1}}, Data: bytes.Repeat([]byte{c.blocks[number]}, block.Size)}
		b.Hash()
		theirs, err := w.Compare(b.Runs, block.Digest(b.Hashes))
		if theirs != nil {
			err = w.Put(b)
		}
		if err != nil {
			return err
		}
	}
	if _, err = w.Commit(); err == nil {
		_, err = w.Prune(context.Background(), noProgress)
	}
	return err
}

// readVisible reads a backup by its head alone, as another program would.
func readVisible(dir *confined.Dir, name string) (c content, _ error) {
	head, err := dir.Open(name + "/volume0.qcow2")
	if err != nil {
		return c, err
	}
	defer head.Close()
	image, err := qcow2.Open(head)
	if err != nil {
		return c, err
	}
	layers, err := openChain(dir, strings.TrimSuffix(filepath.Base(image.Backing), ".qcow2"))
	if err != nil {
		return c, err
	}
	defer layers.close()
	c = content{image.Size, map[int64]byte{}}
	g := &gatherer{hashQueue: hashQueue{room: make([]byte, block.PerBatch*block.Size)}, take: func(b *block.Batch) error {
		return b.Each(func(r block.Run, data []byte, _ []block.Hash) error {
			for i := range r.Count {
				c.blocks[r.First+i] = data[i*block.Size]
			}
			return nil
		})
	}}
	return c, errors.Join(layers.walk(0, block.Count(c.size), g.add), g.flush())
}

func qemu(args ...string) error {
	if out, err := exec.Command("qemu-img", args...).CombinedOutput(); err != nil {
		return fmt.Errorf("qemu-img %v: %v\n%s", args, err, out)
	}
	return nil
}

func qemuCompares(head string, c content) error {
	raw := filepath.Dir(filepath.Dir(head)) + ".raw"
	changes := []change{{offset: c.size, truncate: true}}
	for number, fill := range c.blocks {
		changes = append(changes, change{offset: number * block.Size, data: bytes.Repeat([]byte{fill}, block.Size)})
	}
	return errors.Join(buildFile(raw, changes), qemu("compare", "-F", "raw", head, raw))
}

// checkWhole demands that each visible backup has what was stored at its time, and that the catalog lists only such backups.
// The newest one must not be older than promised.
func checkWhole(path string, made map[time.Time]content, promised time.Time, withQEMU bool) error {
	dir := openDir(path)
	defer dir.Close()
	names, err := dir.List(".")
	for _, name := range slices.DeleteFunc(names, func(name string) bool { return !backupName().MatchString(name) }) {
		at, _ := time.Parse("2006-01-02T150405Z", name[:18])
		got, err := readVisible(dir, name)
		if err != nil || got.size != made[at].size || !maps.Equal(got.blocks, made[at].blocks) {
			return fmt.Errorf("%s has %v in place of %v (%v)", name, got, made[at], err)
		}
		if withQEMU {
			if err := qemuCompares(path+"/"+name+"/volume0.qcow2", got); err != nil {
				return err
			}
		}
	}
	if err != nil || promised.IsZero() && dir.Lacks(catalogFile) {
		return err
	}
	l, err := List(dir)
	if err != nil {
		return err
	}
	if !promised.IsZero() && (len(l.Backups) == 0 || l.Backups[len(l.Backups)-1].Time.Before(promised)) {
		return fmt.Errorf("the state of %v is lost", promised)
	}
	for _, s := range l.Backups {
		r, err := NewReader(dir, s.Name())
		if err != nil {
			return err
		}
		if err := errors.Join(r.Check(context.Background(), noProgress), r.Close()); err != nil {
			return err
		}
	}
	return nil
}

// checkGoesOn demands that the next backup succeeds and leaves nothing over.
func checkGoesOn(path string, made map[time.Time]content, at time.Time, withQEMU bool) error {
	dir := openDir(path)
	defer dir.Close()
	if err := store(dir, made[at], at, model.Retention{Last: 1}, 0); err != nil {
		return fmt.Errorf("the next backup: %w", err)
	}
	files, _ := filepath.Glob(path + "/*/*")
	if len(files) != 4 {
		return fmt.Errorf("one state has these files: %v", files)
	}
	if layers, _ := filepath.Glob(path + "/layers/*.qcow2"); withQEMU {
		if err := qemu("check", layers[0]); err != nil {
			return err
		}
	}
	return checkWhole(path, made, at, withQEMU)
}

// memoryDir returns a folder in which a sync costs nothing, if there is one.
func memoryDir(t *testing.T) string {
	dir, err := os.MkdirTemp("/dev/shm", "urbd-test-")
	if err != nil {
		return t.TempDir()
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	return dir
}

func TestPowerCutAtEveryStep(t *testing.T) {
	const table = 1 << 30 / block.Size // An L2 table maps so many blocks.
	defer func(before time.Duration) { checkpointEvery = before }(checkpointEvery)
	first := content{2 << 30, map[int64]byte{}}.with(1, 30, 4).with(1, table+5, 2)
	grown := first.with(4, 33, 1).with(4, 2*table+1, 2)
	grown.size = 3 << 30
	shrunk := first.with(5, 300, 1).with(0, table, 10)
	shrunk.size = 1 << 30
	life := []struct {
		content content
		keep    model.Retention
		stopAt  int64
	}{
		{first, model.Retention{Last: 9}, 33},
		{first.with(2, 31, 1), model.Retention{Last: 9}, 0},                // The first backup goes on, and a part of it has changed.
		{first.with(3, 63, 2).with(0, 30, 1), model.Retention{Last: 9}, 0}, // This backup is merged into the base.
		{grown, model.Retention{Last: 2}, 0},
		{shrunk, model.Retention{Last: 1}, 0},
	}
	work, start := memoryDir(t), time.Date(2027, 1, 4, 0, 0, 0, 0, time.UTC)
	dir := openDir(work + "/life")
	defer dir.Close()
	type step struct {
		confined.Change
		promised time.Time
	}
	var steps []step
	var promised time.Time
	dir.Observe = func(c confined.Change) {
		c.Data = bytes.Clone(c.Data)
		// No backup depends on a lease, and a folder that was just synced has nothing to lose.
		isRepeated := len(steps) > 0 && c.Op == confined.Sync && steps[len(steps)-1].Op == c.Op && steps[len(steps)-1].Name == c.Name
		if !isRepeated && !leaseName().MatchString(c.Name) {
			steps = append(steps, step{c, promised})
		}
	}
	last := start.Add(time.Hour)
	made := map[time.Time]content{last: first.with(6, 32, 1).with(0, 33, 1).with(6, 700, 1)}
	for i, round := range life {
		at := start.Add(time.Duration(i) * time.Minute)
		made[at], checkpointEvery = round.content, 0
		if err := store(dir, round.content, at, round.keep, round.stopAt); err != nil {
			t.Fatal(err)
		}
		if round.stopAt == 0 {
			promised = at
		}
	}
	checkpointEvery = time.Hour
	steps = append(steps, step{confined.Change{Op: confined.Sync, Name: "nothing"}, promised})

	disk, folders := newDir(), 0
	for i, s := range steps {
		for cut := range 1 + *powerCuts {
			var luck *rand.Rand
			if cut > 0 {
				luck = rand.New(rand.NewPCG(uint64(i), uint64(cut)))
			}
			folders++
			path, withQEMU := work+"/left", folders%*qemuEvery == 0
			err := errors.Join(os.RemoveAll(path), disk.build(path, luck))
			if err == nil {
				err = checkWhole(path, made, s.promised, withQEMU)
			}
			if err == nil {
				err = checkGoesOn(path, made, last, withQEMU)
			}
			if err != nil {
				t.Fatalf("before step %d (%d on %s), after cut %d, of which 0 is a kill: %v", i, s.Op, s.Name, cut, err)
			}
		}
		if i < len(steps)-1 {
			disk.apply(s.Change)
		}
	}
	t.Logf("%d steps have left %d folders", len(steps), folders)
}

// A far copy makes backups for years, and must keep a bounded number that reach back as far as the retention policy says.
func TestKeep(t *testing.T) {
	keep := model.Retention{Last: 2, Hourly: 2, Daily: 3, Weekly: 2, Monthly: 2}
	var backups []model.Backup
	end := time.Date(2027, 3, 10, 12, 10, 0, 0, time.UTC) // It is a Wednesday.
	for at, number := end.AddDate(0, -2, 0), int64(1); !at.After(end); at, number = at.Add(5*time.Minute), number+1 {
		backups = append(backups, model.Backup{Number: number, Time: at})
		kept := keep.Kept(backups)
		backups = slices.DeleteFunc(backups, func(s model.Backup) bool { return !kept[s.Number] })
	}
	var got []string
	for _, s := range backups {
		got = append(got, s.Time.Format("01-02 15:04"))
	}
	if want := []string{"02-28 23:55", "03-07 23:55", "03-08 23:55", "03-09 23:55", "03-10 11:55", "03-10 12:05", "03-10 12:10"}; !slices.Equal(got, want) {
		t.Errorf("these states are kept: %v, want %v", got, want)
	}
	if kept := (model.Retention{}).Kept(backups); len(kept) != 1 || !kept[backups[len(backups)-1].Number] {
		t.Errorf("a rule of zeroes keeps %v", kept)
	}
}

// QEMU opens each image of a chain, and has to cope with the longest one that a folder can have.
func TestLongestChain(t *testing.T) {
	path := memoryDir(t) + "/r0"
	dir := openDir(path)
	defer dir.Close()
	c, at := content{1 << 20, map[int64]byte{}}, time.Unix(1e9, 0)
	if err := dir.Mkdir(layersDir); err != nil {
		t.Fatal(err)
	}
	top := ""
	for i := range int64(model.MaxBackups) {
		c.blocks[i%256] = byte(i%255 + 1)
		l, err := createLayer(dir, fmt.Sprintf("%d-0", i), top, c.size)
		if err != nil {
			t.Fatal(err)
		}
		err = errors.Join(l.write(i%256, bytes.Repeat([]byte{c.blocks[i%256]}, block.Size), make([]block.Hash, 1)), l.sync())
		l.close()
		if err != nil {
			t.Fatal(err)
		}
		top = l.Name
	}
	s := &model.Backup{Time: at, Volumes: []model.Volume{{Size: c.size, Layer: top}}}
	if err := errors.Join(new(catalog).publish(dir, s, nil), qemuCompares(path+"/"+s.Name()+"/volume0.qcow2", c)); err != nil {
		t.Error(err)
	}
}
