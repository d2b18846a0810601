package scrub

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/json"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/internal/pause"
	"github.com/urbd/urbd/internal/scrub/repair"
	"github.com/urbd/urbd/internal/statefile"
	"github.com/urbd/urbd/replication/compare"
)

const (
	block = 4096
	mib   = 1 << 20
	nodes = 3
)

// cluster has three nodes with one volume in memory. Each block of a disk is filled with one byte, or is a hole.
type cluster struct {
	t        *testing.T
	managers [nodes]*Manager
	stops    [nodes]func()

	readFile func(string) ([]byte, error) // The next boots read their records with it.

	mu        sync.Mutex
	homes     [nodes]*statefile.Home
	bytes     uint64
	rate      uint64
	disks     [nodes]map[uint64]byte // By offset.
	checksums [nodes]fakeChecksums
	comparers uint32 // The nodes that have looked.
	primaries uint32
	up        uint32
	read      uint64                                       // The bytes of all looks for digests.
	meddle    func(compare.Request) (*compare.Result, int) // It may answer a comparison, or say how many disks stay out of it.

	afterView atomic.Pointer[func()] // It runs once, before the first node gets a view that has been taken.
}

// newCluster returns a cluster whose first node is Primary, and whose first bytes have data.
func newCluster(t *testing.T, size, filled uint64) *cluster {
	c := &cluster{t: t, bytes: size, primaries: 1}
	for i := range c.disks {
		c.disks[i], c.homes[i] = map[uint64]byte{}, statefile.NewHome(statefile.Roots{statefile.VarLib: t.TempDir()}, "r0")
		for at := uint64(0); at < filled; at += block {
			c.disks[i][at] = 7
		}
	}
	for i := range uint8(nodes) {
		c.boot(i)
	}
	t.Cleanup(func() {
		for _, stop := range c.stops {
			stop()
		}
	})
	return c
}

// change changes the cluster, and tells all managers.
func (c *cluster) change(do func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	do()
	for _, k := range c.managers {
		if k != nil {
			k.Regreet()
		}
	}
}

func (c *cluster) boot(i uint8) {
	k := NewManager(member{c, i}, c.homes[i], NewBackfillLock(), zerolog.Nop())
	k.many = 10
	if c.readFile != nil {
		k.ReadBytes = c.readFile
	}
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { k.Run(ctx) })
	c.stops[i] = func() { cancel(); running.Wait() }
	c.change(func() { c.managers[i], c.up = k, c.up|1<<i })
}

func (c *cluster) shutDown(i uint8) {
	c.change(func() { c.up, c.primaries = c.up&^(1<<i), c.primaries&^(1<<i) })
	c.stops[i]()
}

func (c *cluster) begin(i uint8, o control.ScrubOptions) {
	c.t.Helper()
	if err := c.managers[i].Begin(o, false); err != nil {
		c.t.Fatal(err)
	}
}

// await waits until a node knows a scrub or a one-off job in some state.
func (c *cluster) await(i uint8, which slot, state control.ScrubState) *control.Scrub {
	c.t.Helper()
	for limit := time.Now().Add(time.Minute); ; time.Sleep(10 * time.Millisecond) {
		all := c.managers[i].Scrubs()
		if s := *which.in(&all); s != nil && s.State == state {
			return s
		} else if time.Now().After(limit) {
			c.t.Fatalf("node %d knows %+v, which is not %s", i, s, state)
		}
	}
}

// at returns what each disk has at an offset.
func (c *cluster) at(offset uint64) (fills [nodes]byte) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for i, disk := range c.disks {
		fills[i] = disk[offset]
	}
	return fills
}

// member is the Resource of one node.
type member struct {
	c    *cluster
	self uint8
}

func (m member) View() View {
	view := m.takeView()
	if m.self == 0 {
		if do := m.c.afterView.Swap(nil); do != nil {
			(*do)()
		}
	}
	return view
}

func (m member) takeView() View {
	c := m.c
	c.mu.Lock()
	defer c.mu.Unlock()
	self, peers := nodeSet(m.self), c.up&^nodeSet(m.self)
	if c.up&self == 0 {
		peers = 0
	}
	return View{Home: c.homes[m.self], Self: m.self, Primaries: c.primaries & (peers | self), Connected: peers, Capable: peers,
		Volumes: []Volume{{Bytes: c.bytes, Disks: 1<<nodes - 1, Good: peers | self, Stamp: uint64(m.self) + 1, Rate: c.rate, Checksums: c.checksums[m.self].Checksums}}}
}

func (m member) Latencies(context.Context) (Latencies, error) { return Latencies{}, nil }

func (m member) Send(_ context.Context, node uint8, n Note) error {
	m.c.mu.Lock()
	k := m.c.managers[node]
	m.c.mu.Unlock()
	var arrived Note
	err := json.Unmarshal(encode(n), &arrived)
	k.Take(m.self, arrived)
	return err
}

func (m member) Copies(uint32) repair.Volume { return m.comparison }

func (m member) comparison(ctx context.Context, r compare.Request, data []byte) (compare.Result, error) {
	if err := pause.For(ctx, 100*time.Microsecond); err != nil {
		return compare.Result{}, err
	}
	c := m.c
	c.mu.Lock()
	defer c.mu.Unlock()
	answering := nodes
	c.comparers |= nodeSet(m.self)
	if c.meddle != nil {
		seen, absent := c.meddle(r)
		answering -= absent
		if seen != nil {
			return *seen, nil
		}
	}
	seen, from := compare.Result{Disks: nodes, Block: block}, r.Sector.Bytes()
	for i := range uint8(answering) {
		if c.up&nodeSet(i) != 0 && (r.Kind != compare.Data || r.From == i) {
			seen.Copies = append(seen.Copies, c.checksums[i].check(c.copyOf(i, r, data), c.disks[i], r))
		}
	}
	switch {
	case r.Expected == nil:
		if r.Kind == compare.Digests {
			c.read += uint64(r.Bytes)
		}
		return seen, nil
	case c.primaries != nodeSet(m.self):
		return compare.Result{Outcome: compare.NotPrimary}, nil
	case !slices.Equal(seen.Copies, r.Expected):
		return compare.Result{Outcome: compare.Changed}, nil
	}
	for i, disk := range c.disks {
		disk[from] = data[0]
		if c.checksums[i].known != nil {
			c.checksums[i].known[from] = data[0]
		}
	}
	return compare.Result{Outcome: compare.Replaced}, nil
}

func (c *cluster) copyOf(node uint8, r compare.Request, data []byte) compare.Copy {
	disk, from := c.disks[node], r.Sector.Bytes()
	end := from + uint64(r.Bytes)
	if r.Kind == compare.Holes {
		hasData := slices.ContainsFunc(slices.Collect(maps.Keys(disk)), func(at uint64) bool { return at >= from && at < end })
		return compare.Copy{Node: node, IsHole: !hasData}
	}
	var content []byte // One byte stands for each block of a larger range.
	for at := from; at < end; at += block {
		content = append(content, disk[at])
	}
	if r.Bytes == block {
		content = bytes.Repeat(content, block)
	}
	if r.Kind == compare.Data {
		copy(data, content)
	}
	return compare.Copy{Node: node, Digest: sha256.Sum256(content)}
}

func (m member) BlockOnDisk(_ uint32, offset uint64) ([]byte, error) {
	return bytes.Repeat([]byte{m.c.at(offset)[m.self]}, block), nil
}
