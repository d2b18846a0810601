package folder

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/urbd/urbd/internal/backup/block"
	"github.com/urbd/urbd/internal/backup/confined"
	"github.com/urbd/urbd/internal/backup/model"
)

// A lab is a folder with the volume that is backed up into it.
type lab struct {
	*testing.T
	path   string
	dir    *confined.Dir
	volume content
	keep   model.Retention
	now    time.Time
	made   map[time.Time]content
}

func newLab(t *testing.T, keep model.Retention) *lab {
	l := &lab{T: t, path: memoryDir(t) + "/r0", volume: content{64 << 20, map[int64]byte{}}, keep: keep,
		now: time.Date(2027, 1, 4, 0, 0, 0, 0, time.UTC), made: map[time.Time]content{}}
	l.dir = openDir(l.path)
	t.Cleanup(func() { l.dir.Close() })
	return l
}

func (l *lab) must(err error) {
	l.Helper()
	if err != nil {
		l.Fatal(err)
	}
}

// try changes some blocks, and backs up.
func (l *lab) try(fill byte, first, count int64) error {
	l.volume, l.now = l.volume.with(fill, first, count), l.now.Add(time.Second)
	l.made[l.now] = l.volume
	return store(l.dir, l.volume, l.now, l.keep, 0)
}

func (l *lab) backUp(fill byte, first, count int64) {
	l.Helper()
	l.must(l.try(fill, first, count))
}

func (l *lab) do(o model.Operation) model.Listing {
	l.Helper()
	out, err := Do(l.Context(), "", l.path, o, noProgress)
	l.must(err)
	return out.Listing
}

func (l *lab) nameOf(number int) string {
	l.Helper()
	s, err := chooseIn(l.dir, fmt.Sprint(number))
	l.must(err)
	return s.Name()
}

// restore compares a backup with what it was made from. Wrong data end the test.
func (l *lab) restore(s model.Backup) error {
	l.Helper()
	r, err := NewReader(l.dir, s.Name())
	if err != nil {
		return err
	}
	defer r.Close()
	got := map[int64]byte{}
	err = r.Read(l.Context(), 0, func(b *block.Batch) error {
		return b.Each(func(r block.Run, data []byte, _ []block.Hash) error {
			for i := range r.Count {
				got[r.First+i] = data[i*block.Size]
				if bytes.Count(data[i*block.Size:][:block.Size], data[i*block.Size:][:1]) != block.Size {
					l.Fatalf("%s gives a corrupt block", s.Name())
				}
			}
			return nil
		})
	})
	if err == nil && !maps.Equal(got, l.made[s.Time].blocks) {
		l.Fatalf("%s gives wrong data", s.Name())
	}
	return err
}

// expect demands the numbers of the listed backups. Those that are damaged are negative, and all others have to restore.
func (l *lab) expect(want ...int64) {
	l.Helper()
	var got []int64
	for _, s := range l.do(model.Operation{}).Backups {
		if s.Damage != "" {
			got = append(got, -s.Number)
			continue
		}
		got = append(got, s.Number)
		l.must(l.restore(s))
	}
	if !slices.Equal(got, want) {
		l.Fatalf("the folder has the states %v, want %v", got, want)
	}
}

func (l *lab) catalog() *catalog {
	l.Helper()
	c, err := readCatalog(l.dir)
	l.must(err)
	return c
}

// flip changes one byte of a file.
func (l *lab) flip(name string, at int64, bits byte) {
	l.Helper()
	file, err := os.OpenFile(l.path+"/"+name, os.O_RDWR, 0)
	l.must(err)
	b := make([]byte, 1)
	_, err = file.ReadAt(b, at)
	l.must(err)
	_, err = file.WriteAt([]byte{b[0] ^ bits}, at)
	l.must(errors.Join(err, file.Close()))
}

// hide makes it look as if nobody had touched the layers, as after damage below the file system.
func (l *lab) hide() {
	l.Helper()
	c := l.catalog()
	for i := range c.Layers {
		c.Layers[i].Stamp, _ = stampOf(l.dir, &c.Layers[i])
	}
	l.must(c.write(l.dir))
}

// offsetOf returns the layer and the offset at which a backup has a block.
func (l *lab) offsetOf(backup, number int64) (in layer, at int64) {
	l.Helper()
	layers, err := openChain(l.dir, l.catalog().backup(backup).Volumes[0].Layer)
	l.must(err)
	defer layers.close()
	l.must(layers.walk(number, number+1, func(p piece) error {
		in, at = p.layer.layer, p.at
		return nil
	}))
	return in, at
}

func (l *lab) corruption(backup, number int64) {
	l.Helper()
	in, at := l.offsetOf(backup, number)
	l.flip(imagePath(in.Name), at+7, 1)
	l.hide()
}

// room returns how many bytes the layers take.
func (l *lab) room() (sum int64) {
	names, err := l.dir.List(layersDir)
	l.must(err)
	for _, name := range names {
		info, err := l.dir.Stat(layersDir + "/" + name)
		l.must(err)
		sum += info.Sys().(*syscall.Stat_t).Blocks * 512
	}
	return sum
}

// writer takes the folder until the test ends.
func (l *lab) writer() *Writer {
	l.Helper()
	dir := openDir(l.path)
	w, err := NewWriter(dir)
	l.must(err)
	l.Cleanup(func() { w.Close(); dir.Close() })
	return w
}
