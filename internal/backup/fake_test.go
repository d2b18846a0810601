package backup

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"iter"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/urbd/urbd/internal/backup/block"
	"github.com/urbd/urbd/internal/backup/link"
	"github.com/urbd/urbd/internal/view"
)

const (
	mib = 1 << 20
	gib = 1 << 30
)

// content is a volume. A block is made from its seed, and one without a seed is a hole.
type content struct {
	size  int64
	seeds map[int64]uint64
}

// zeroSeed stands for a block of zeroes that is no hole.
const zeroSeed = 0

func (c content) block(number int64) []byte {
	b := make([]byte, block.Size)
	if seed := c.seeds[number]; seed != zeroSeed {
		rand.NewChaCha8([32]byte{byte(seed), byte(seed >> 8), byte(seed >> 16), byte(seed >> 24)}).Read(b)
	}
	clear(b[min(c.size-number*block.Size, block.Size):])
	return b
}

// A node stands for a daemon with one resource. It knows the changes since its last view.
type node struct {
	volumes     map[int]*content
	changed     map[int]map[int64]bool
	generations view.Generations
	now         time.Time
	views       int
	seed        uint64
	hasQuorum   bool
	breakAt     int64 // If it is not 0, reads from this offset on fail.

	meanwhile func() // If it is not nil, it changes the node when a view is thawed, and again when that view is closed.
}

func newNode(sizes ...int64) *node {
	n := &node{volumes: map[int]*content{}, changed: map[int]map[int64]bool{}, generations: view.Generations{Current: 10},
		now: time.Date(2027, 1, 4, 12, 0, 0, 0, time.UTC), hasQuorum: true}
	for i, size := range sizes {
		n.volumes[i] = &content{size, map[int64]uint64{}}
	}
	return n
}

func (n *node) each(volume int, first, count int64, do func(seeds map[int64]uint64, number int64)) {
	if n.changed[volume] == nil {
		n.changed[volume] = map[int64]bool{}
	}
	for i := first; i < min(first+count, block.Count(n.volumes[volume].size)); i++ {
		do(n.volumes[volume].seeds, i)
		n.changed[volume][i] = true
	}
}

func (n *node) write(volume int, first, count int64) {
	n.each(volume, first, count, func(seeds map[int64]uint64, i int64) {
		n.seed++
		seeds[i] = n.seed
	})
}

func (n *node) zero(volume int, first, count int64) {
	n.each(volume, first, count, func(seeds map[int64]uint64, i int64) { seeds[i] = zeroSeed })
}

func (n *node) discard(volume int, first, count int64) {
	n.each(volume, first, count, func(seeds map[int64]uint64, i int64) { delete(seeds, i) })
}

func (n *node) resize(volume int, size int64) {
	c := n.volumes[volume]
	c.size = size
	maps.DeleteFunc(c.seeds, func(i int64, _ uint64) bool { return i >= block.Count(size) })
	maps.DeleteFunc(n.changed[volume], func(i int64, _ bool) bool { return i >= block.Count(size) })
}

// crash has the node forget what has changed.
func (n *node) crash() { n.views++ }

func (n *node) snapshot() map[int]content {
	all := map[int]content{}
	for number, c := range n.volumes {
		all[number] = content{c.size, maps.Clone(c.seeds)}
	}
	return all
}

func (n *node) open(o view.Options) (view.Source, error) {
	isKnown := o.Since == fmt.Sprint(o.Follower, n.views)
	n.views++
	v := &fakeView{n: n, info: view.Info{Time: n.now, Mark: fmt.Sprint(o.Follower, n.views), HasQuorum: n.hasQuorum}}
	for _, number := range slices.Sorted(maps.Keys(n.volumes)) {
		c := *n.volumes[number]
		v.volumes = append(v.volumes, &fakeVolume{content: c, n: n, number: number, used: slices.Sorted(maps.Keys(c.seeds)),
			isKnown: isKnown, changed: n.changed[number]})
	}
	n.changed = map[int]map[int64]bool{}
	return v, nil
}

type fakeView struct {
	n        *node
	isThawed bool
	info     view.Info
	volumes  []view.Volume
}

func (v *fakeView) Info() view.Info         { return v.info }
func (v *fakeView) Volumes() []view.Volume  { return v.volumes }
func (v *fakeView) Broken() <-chan struct{} { return nil }
func (v *fakeView) Err() error              { return nil }

func (v *fakeView) Thaw() {
	v.isThawed = true
	if v.n.meanwhile != nil {
		v.n.meanwhile()
	}
}

func (v *fakeView) Close() error {
	if v.isThawed && v.n.meanwhile != nil {
		v.n.meanwhile()
	}
	return nil
}

func (v *fakeView) Gather(number int, p []byte, ranges []view.Range) error {
	volume := v.volumes[slices.IndexFunc(v.volumes, func(v view.Volume) bool { return v.Number() == number })]
	for _, r := range ranges {
		if _, err := volume.ReadAt(p[:r.Length], r.Offset); err != nil {
			return err
		}
		p = p[r.Length:]
	}
	return nil
}

// A fakeVolume checks that its reader obeys view.Options.Once.
type fakeVolume struct {
	content
	n        *node
	number   int
	used     []int64
	isKnown  bool
	changed  map[int64]bool
	released atomic.Int64
}

func (v *fakeVolume) Number() int                   { return v.number }
func (v *fakeVolume) Size() int64                   { return v.size }
func (v *fakeVolume) Generations() view.Generations { return v.n.generations }
func (v *fakeVolume) Release(offset int64)          { v.released.Store(offset) }

func (v *fakeVolume) ReadAt(p []byte, offset int64) (int, error) {
	if v.n.breakAt != 0 && offset >= v.n.breakAt {
		return 0, view.ErrBroken
	}
	for at := 0; at < len(p); at += block.Size {
		number := (offset + int64(at)) / block.Size
		if offset < v.released.Load() || offset+int64(len(p)) > v.size || v.isKnown && !v.changed[number] {
			return 0, fmt.Errorf("block %d may not be read", number)
		}
		copy(p[at:], v.block(number))
	}
	return len(p), nil
}

func (v *fakeVolume) Extent(offset, limit int64) (int64, bool, error) {
	i, isData := slices.BinarySearch(v.used, offset/block.Size)
	end := v.size
	if isData {
		for i+1 < len(v.used) && v.used[i+1] == v.used[i]+1 {
			i++
		}
		end = (v.used[i] + 1) * block.Size
	} else if i < len(v.used) {
		end = v.used[i] * block.Size
	}
	return min(end-offset, limit), !isData, nil
}

func (v *fakeVolume) Changes() (iter.Seq[view.Range], bool) {
	if !v.isKnown {
		return slices.Values([]view.Range{{Length: v.size}}), false
	}
	var runs []block.Run
	for _, number := range slices.Sorted(maps.Keys(v.changed)) {
		runs = block.Append(runs, block.Run{First: number, Count: 1})
	}
	var ranges []view.Range
	for _, r := range runs {
		ranges = append(ranges, view.Range{Offset: r.First * block.Size, Length: min(r.Count*block.Size, v.size-r.First*block.Size)})
	}
	return slices.Values(ranges), true
}

// farHost is served by a goroutine behind pipes.
const farHost = "vault"

// wire carries the client's output to the server. Tests that want a slow one replace it.
var wire = func(to io.Writer, from io.Reader) { io.Copy(to, from) }

func init() {
	pipe := func() (r, w *os.File) {
		r, w, err := os.Pipe()
		if err != nil {
			panic(err)
		}
		return r, w
	}
	dial = func(ctx context.Context, _ string, _ io.Writer) (*link.Client, error) {
		wireIn, clientOut := pipe()
		serverIn, wireOut := pipe()
		clientIn, serverOut := pipe()
		ended, carry := make(chan struct{}), wire
		go func() {
			carry(wireOut, wireIn)
			wireIn.Close()
			wireOut.Close()
		}()
		go func() {
			defer close(ended)
			link.Serve(serverIn, serverOut, "", link.Timeout)
			serverIn.Close()
			serverOut.Close()
		}()
		return link.NewClient(ctx, clientIn, clientOut, link.Timeout, func(bool) error { <-ended; return nil }), nil
	}
}

// nearAndFar runs a test with a new folder on this machine, and with one behind a link.
func nearAndFar(t *testing.T, test func(*testing.T, Destination)) {
	t.Run("near", func(t *testing.T) { test(t, Destination{Path: t.TempDir() + "/r0"}) })
	t.Run("far", func(t *testing.T) { test(t, Destination{Host: farHost, Path: t.TempDir() + "/r0"}) })
}

// failer is what testing.T and rapid.T have in common.
type failer interface {
	Helper()
	Fatalf(string, ...any)
}

// try makes a backup a minute after the last one.
func (n *node) try(p Destination, changes ...func(*Options)) (Result, error) {
	n.now = n.now.Add(time.Minute)
	o := Options{Resource: "r0", Node: "alpha", Destination: p, OpenView: n.open}
	for _, change := range changes {
		change(&o)
	}
	return Run(context.Background(), o)
}

func (n *node) backUp(t failer, p Destination, changes ...func(*Options)) Result {
	t.Helper()
	r, err := n.try(p, changes...)
	if err != nil {
		t.Fatalf("the backup has failed: %v", err)
	}
	return r
}

func keep(k Retention) func(*Options) { return func(o *Options) { o.Retention = &k } }

// expectBackup compares a backup with what it was made from.
func expectBackup(t failer, p Destination, name string, want map[int]content) {
	t.Helper()
	r, err := p.Open(context.Background(), name, nil)
	if err != nil {
		t.Fatalf("%v", err)
	}
	defer r.Close()
	if len(r.Backup().Volumes) != len(want) {
		t.Fatalf("%s has %d volumes in place of %d", name, len(r.Backup().Volumes), len(want))
	}
	for _, v := range r.Backup().Volumes {
		c := want[v.Number]
		missing := maps.Clone(c.seeds)
		maps.DeleteFunc(missing, func(_ int64, seed uint64) bool { return seed == zeroSeed })
		err := r.Read(context.Background(), v.Number, func(b *block.Batch) error {
			return b.Each(func(run block.Run, data []byte, _ []block.Hash) error {
				for number := run.First; number < run.End(); number, data = number+1, data[block.Size:] {
					delete(missing, number)
					if !bytes.Equal(data[:block.Size], c.block(number)) {
						return fmt.Errorf("block %d differs", number)
					}
				}
				return nil
			})
		})
		if err != nil || len(missing) > 0 || v.Size != c.size {
			t.Fatalf("%s, volume %d: %d bytes in place of %d, %d blocks are missing: %v", name, v.Number, v.Size, c.size, len(missing), err)
		}
	}
}
