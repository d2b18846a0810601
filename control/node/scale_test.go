package node

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/controltest"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/control/node/bind"
	"github.com/urbd/urbd/control/node/bind/bindtest"
	"github.com/urbd/urbd/control/node/internal/frontend"
	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/actlog"
	"github.com/urbd/urbd/replication/engine/enginetest"
	"github.com/urbd/urbd/replication/md"
)

// resident returns the resident memory of this process, in bytes.
func resident(t testing.TB) uint64 {
	debug.FreeOSMemory()
	text, err := os.ReadFile("/proc/self/status")
	if err != nil {
		t.Fatal(err)
	}
	var kib uint64
	for line := range strings.Lines(string(text)) {
		if after, ok := strings.CutPrefix(line, "VmRSS:"); ok {
			fmt.Sscan(after, &kib)
		}
	}
	return kib << 10
}

// farm is a node with many resources, each of which has a disk.
type farm struct {
	t    testing.TB
	node *Node
	dir  string
	n    int
	ublk *fakeUblk
}

func newFarm(t testing.TB) *farm {
	f := &farm{t: t, dir: t.TempDir(), ublk: newFakeUblk()}
	u := f.ublk
	var err error
	f.node, err = New(Config{RunDir: filepath.Join(f.dir, "run"), Self: os.Args[0], Grace: time.Millisecond, Log: zerolog.Nop(),
		testDriver: func(context.Context) (frontend.Driver, error) { return u, nil }})
	if err != nil {
		t.Fatal(err)
	}
	return f
}

// useTmpfs moves the disks to a tmpfs, which takes files of any size.
func (f *farm) useTmpfs() {
	dir, err := os.MkdirTemp("/dev/shm", "urbd-growth-")
	if err != nil {
		f.t.Fatal(err)
	}
	f.dir = dir
	f.t.Cleanup(func() {
		if err := os.RemoveAll(dir); err != nil {
			f.t.Error(err)
		}
	})
}

// startWriting writes one block of 4 KiB after the other to a resource, until stop is set.
func (f *farm) startWriting(i int, stop *atomic.Bool, writes *atomic.Int64, left *sync.WaitGroup) {
	q := f.ublk.device(i).queue
	c := &enginetest.Call{Op: replication.OpWrite, Data: make([]byte, 4096)}
	c.Done = func(errno int32) {
		if errno != 0 {
			f.t.Errorf("write on r%d: errno %d", i, errno)
		}
		writes.Add(1)
		if errno != 0 || stop.Load() {
			left.Done()
			return
		}
		c.Sector = (c.Sector + 8) % 8192
		q.Go(c)
	}
	left.Add(1)
	q.Go(c)
}

func (f *farm) must(what string, r control.Result) {
	f.t.Helper()
	if !r.Succeeded() {
		f.t.Fatalf("%s: %v %v", what, r.Code, r.Info)
	}
}

// addResource makes one more resource on a sparse file and returns how long its attach took.
func (f *farm) addResource(size int64) time.Duration {
	f.t.Helper()
	i, ctx := f.n, context.Background()
	f.n++
	file := filepath.Join(f.dir, fmt.Sprintf("disk%d", i))
	if err := os.WriteFile(file, nil, 0o600); err != nil {
		f.t.Fatal(err)
	}
	if err := os.Truncate(file, size); err != nil {
		f.t.Fatal(err)
	}
	if err := bindtest.Create(bind.Location{Data: file, Placement: md.Internal}, md.V09, md.Shape{MaxPeers: 1, Ring: actlog.DefaultRing, BytesPerBit: 4096}); err != nil {
		f.t.Fatal(err)
	}
	name, minor := fmt.Sprintf("r%d", i), uint32(i)
	p := control.Peer{Resource: name, NodeID: 1}
	f.must("new-resource", f.node.NewResource(ctx, name, controltest.NewResourceOpts()))
	f.must("new-minor", f.node.NewMinor(ctx, name, minor, 0, controltest.NewDeviceConf()))
	f.must("new-peer", f.node.NewPeer(ctx, p, controltest.NewNetConf()))
	c := controltest.NewDiskConf()
	c.BackingDev, c.MetaDev, c.MetaDevIdx = file, file, genl.MetaInternal
	start := time.Now()
	f.must("attach", f.node.Attach(ctx, minor, c))
	return time.Since(start)
}

func (f *farm) close() {
	if err := f.node.Close(); err != nil {
		f.t.Error(err)
	}
}

// BenchmarkIdle measures what many idle resources of 24 MiB cost. One operation is the snapshot that
// "urbdsetup status" asks for.
func BenchmarkIdle(b *testing.B) {
	for _, n := range []int{1, 10, 100, 500} {
		b.Run(fmt.Sprintf("%d", n), func(b *testing.B) {
			f := newFarm(b)
			defer f.close()
			before := resident(b)
			var attach time.Duration
			for range n {
				attach += f.addResource(24 << 20)
			}
			grown := float64(int64(resident(b)) - int64(before))
			for b.Loop() {
				if got := len(f.node.Snapshot()); got != n {
					b.Fatalf("%d of %d resources", got, n)
				}
			}
			b.ReportMetric(grown/float64(n)/(1<<20), "MiB/resource")
			b.ReportMetric(attach.Seconds()*1e3/float64(n), "ms/attach")
		})
	}
}

// BenchmarkBusy measures the same while all resources are written to without a pause. It uses as many
// processors as the daemon does.
func BenchmarkBusy(b *testing.B) {
	procs := runtime.GOMAXPROCS(0)
	runtime.GOMAXPROCS(procs + 5)
	defer runtime.GOMAXPROCS(procs)
	for _, n := range []int{1, 10, 100, 500} {
		b.Run(fmt.Sprintf("%d", n), func(b *testing.B) {
			f := newFarm(b)
			defer f.close()
			var stop atomic.Bool
			var writes atomic.Int64
			var left sync.WaitGroup
			for i := range n {
				f.addResource(24 << 20)
				f.must("primary", f.node.Primary(context.Background(), fmt.Sprintf("r%d", i), true))
			}
			for i := range n {
				f.startWriting(i, &stop, &writes, &left)
			}
			before, start := writes.Load(), time.Now()
			for b.Loop() {
				if got := len(f.node.Snapshot()); got != n {
					b.Fatalf("%d of %d resources", got, n)
				}
			}
			b.ReportMetric(float64(writes.Load()-before)/time.Since(start).Seconds(), "writes/s")
			stop.Store(true)
			left.Wait()
			for i := range n {
				f.must("secondary", f.node.Secondary(context.Background(), fmt.Sprintf("r%d", i), false))
			}
		})
	}
}

// BenchmarkSize measures one resource on sparse disks of several sizes: the time of its attach, its
// memory, and the time of its status.
func BenchmarkSize(b *testing.B) {
	for _, x := range []struct {
		name string
		size int64
	}{{"1GiB", 1 << 30}, {"1TiB", 1 << 40}, {"16TiB", 16 << 40}} {
		b.Run(x.name, func(b *testing.B) {
			f := newFarm(b)
			if x.size > 1<<43 { // ext4 allows no file of this size.
				f.useTmpfs()
			}
			defer f.close()
			before := resident(b)
			attach := f.addResource(x.size)
			grown := float64(int64(resident(b)) - int64(before))
			for b.Loop() {
				f.node.Snapshot()
			}
			b.ReportMetric(grown/(1<<20), "MiB")
			b.ReportMetric(attach.Seconds()*1e3, "ms/attach")
		})
	}
}

// An idle resource takes less than 6 MiB, and a snapshot has all resources.
func TestIdleMemory(t *testing.T) {
	f := newFarm(t)
	defer f.close()
	f.addResource(24 << 20)
	before := resident(t)
	const more = 20
	for range more {
		f.addResource(24 << 20)
	}
	each := (int64(resident(t)) - int64(before)) / more
	if each > 6<<20 && !cgoBuild { // The race detector's memory would be counted too.
		t.Errorf("an idle resource has %d KiB resident", each>>10)
	}
	if got := len(f.node.Snapshot()); got != more+1 {
		t.Errorf("%d resources in the snapshot", got)
	}
}
