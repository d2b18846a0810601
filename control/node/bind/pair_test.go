package bind_test

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/urbd/urbd/control/node/bind"
	"github.com/urbd/urbd/control/node/bind/bindtest"
	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/actlog"
	"github.com/urbd/urbd/replication/engine"
	"github.com/urbd/urbd/replication/engine/enginetest"
	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/unit"
)

// node is one node of a pair. It has an engine, the real core, and a real disk on a file.
type node struct {
	t       testing.TB
	id      uint8
	e       *engine.Engine
	queue   *enginetest.Queue
	place   bind.Location
	backing *bind.Backing
	null    bool              // The disk does nothing.
	stall   *enginetest.Stall // If it is set, the disk can be made to hang.
	conf    replication.DiskConf

	mu      sync.Mutex
	changed chan struct{} // It is closed at the next change of state.
	log     []string
}

const lowerSize = 16 << 20

func newNode(t testing.TB, id uint8, peers engine.Peers) *node {
	n := &node{t: t, id: id, changed: make(chan struct{}), conf: replication.DefaultDiskConf()}
	n.newDisk()
	n.start(peers)
	t.Cleanup(n.stop)
	return n
}

// newDisk makes an empty disk for the next attach.
func (n *node) newDisk() {
	n.t.Helper()
	path := filepath.Join(n.t.TempDir(), fmt.Sprintf("lower%d", n.id))
	n.check(os.WriteFile(path, nil, 0o600))
	n.check(os.Truncate(path, lowerSize))
	n.place = bind.Location{Data: path, Placement: md.Internal, Node: int(n.id), Unlocked: os.Geteuid() != 0}
	n.check(bindtest.Create(n.place, md.V09, md.Shape{MaxPeers: 1, Ring: actlog.DefaultRing, BytesPerBit: 4096}))
}

func (n *node) check(err error) {
	n.t.Helper()
	if err != nil {
		n.t.Fatal(err)
	}
}

func (n *node) ctx() context.Context {
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
	n.t.Cleanup(cancel)
	return ctx
}

// start runs an engine with a volume and a connection.
func (n *node) start(peers engine.Peers) {
	n.t.Helper()
	core := replication.New(replication.Config{Name: "r0", NodeID: n.id, Seed: uint64(n.id) + 1, Depth: 64})
	var err error
	n.e, err = engine.Start(engine.Config{Name: "r0", Core: core, Peers: peers, Unlocked: os.Geteuid() != 0, Tracer: n.trace, Digest: bind.Digest,
		Died: func(err error) { panic(err) }})
	n.check(err)
	n.command(replication.Command{Kind: replication.CmdNewVolume})
	net := replication.DefaultNetConf()
	n.command(replication.Command{Kind: replication.CmdNewPeer, Peer: 1 - n.id, Net: &net})
}

// attach gives the volume its backing device.
func (n *node) attach() {
	n.t.Helper()
	var err error
	n.backing, err = bind.OpenBacking(n.place, n.conf)
	n.check(err)
	open := n.backing.Disk()
	if n.null {
		open = (&enginetest.Disk{}).Open
	}
	if n.stall != nil {
		*n.stall = enginetest.Stall{Lower: open}
		open = n.stall.Open
	}
	n.check(n.e.AttachDisk(n.ctx(), 0, open))
	n.command(replication.Command{Kind: replication.CmdAttach, Attach: n.backing.Attach})
}

// show gives the volume its block device.
func (n *node) show() {
	n.t.Helper()
	var err error
	n.queue, err = enginetest.NewQueue(64)
	n.check(err)
	n.check(n.e.AttachQueue(n.ctx(), 0, n.queue.Open))
}

// hide takes the block device away.
func (n *node) hide() {
	n.t.Helper()
	n.queue.StopDev()
	n.check(n.e.DetachQueue(n.ctx(), 0))
	n.queue = nil
}

// stop takes the resource down, and ends the engine.
func (n *node) stop() {
	if n.t.Failed() {
		s, err := n.e.Status(n.ctx())
		n.t.Logf("node %d: %+v, %v", n.id, s, err)
		n.mu.Lock()
		for _, l := range n.log {
			n.t.Logf("node %d: %s", n.id, l)
		}
		n.mu.Unlock()
	}
	if n.queue != nil {
		n.hide()
	}
	n.command(replication.Command{Kind: replication.CmdSecondary})
	n.command(replication.Command{Kind: replication.CmdDisconnect, Peer: 1 - n.id})
	n.command(replication.Command{Kind: replication.CmdDetach})
	n.check(n.e.DetachDisk(n.ctx(), 0))
	n.check(n.e.Stop())
	if n.backing != nil {
		n.check(n.backing.Close())
	}
}

func (n *node) command(cmd replication.Command) {
	n.t.Helper()
	r, err := n.e.Command(n.ctx(), &cmd)
	n.check(err)
	if r.Code < 1 {
		n.t.Fatalf("node %d: command %d: %d %s", n.id, cmd.Kind, r.Code, r.Text)
	}
}

// trace notes changes of state.
func (n *node) trace(tr []replication.Transition, _ uint64) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, t := range tr {
		from, to := t.Names()
		n.log = append(n.log, fmt.Sprintf("%v vol %d conn %d: %s -> %s (%s)", t.Kind, t.Vol, t.Conn, from, to, t.Why))
	}
	close(n.changed)
	n.changed = make(chan struct{})
}

// until waits for a state.
func (n *node) until(what string, is func(s *replication.Status) bool) {
	n.t.Helper()
	ctx := n.ctx()
	for {
		n.mu.Lock()
		changed := n.changed
		n.mu.Unlock()
		s, err := n.e.Status(ctx)
		n.check(err)
		if is(s) {
			return
		}
		select {
		case <-changed:
		case <-ctx.Done():
			n.t.Fatalf("node %d: never %s: %+v", n.id, what, s)
		}
	}
}

func (n *node) untilInSync() {
	n.t.Helper()
	n.until("in sync", func(s *replication.Status) bool {
		c := &s.Conns[0]
		return s.Devices[0].Disk == state.UpToDate && c.State == state.Connected && len(c.Devices) == 1 &&
			c.Devices[0].Repl == state.Established && c.Devices[0].Disk == state.UpToDate && c.Devices[0].OutOfSync == 0
	})
}

// pair makes two nodes, connected and in sync, the first one Primary.
func pair(t testing.TB, peers func(id uint8) engine.Peers, null bool) (a, b *node) {
	t.Helper()
	a, b = newNode(t, 0, peers(0)), newNode(t, 1, peers(1))
	a.null, b.null = null, null
	join(a, b)
	return a, b
}

// join connects two nodes and makes the first one Primary.
func join(a, b *node) {
	a.t.Helper()
	for _, n := range []*node{a, b} {
		n.attach()
		n.command(replication.Command{Kind: replication.CmdConnect, Peer: 1 - n.id})
	}
	for _, n := range []*node{a, b} {
		n.until("connected", func(s *replication.Status) bool {
			return s.Conns[0].State == state.Connected && s.Conns[0].Devices[0].Repl >= state.Established
		})
	}
	a.command(replication.Command{Kind: replication.CmdPrimary, Force: true})
	a.untilInSync()
	b.untilInSync()
	a.show()
}

// compare fails the test unless the data area of each node's disk equals model.
func compare(t testing.TB, model []byte, nodes ...*node) {
	t.Helper()
	for _, n := range nodes {
		got := make([]byte, len(model))
		if _, err := n.backing.Data.ReadAt(got, 0); err != nil {
			t.Fatal(err)
		}
		for i := range got {
			if got[i] != model[i] {
				t.Fatalf("node %d differs from byte %d on", n.id, i)
			}
		}
	}
}

// load issues random requests from many goroutines, each within its own part of the volume, and keeps
// model up to date.
func load(t testing.TB, q *enginetest.Queue, model []byte, workers, rounds int) {
	var wg sync.WaitGroup
	for w := range workers {
		wg.Go(func() {
			part := len(model) / workers &^ 4095
			r := rand.New(rand.NewPCG(uint64(w), 7))
			for range rounds {
				n := 4096 * (1 + r.IntN(8))
				off := w*part + 4096*r.IntN((part-n)/4096)
				p := model[off : off+n]
				at := unit.SectorsOf(uint64(off))
				var err error
				switch r.IntN(12) {
				case 0:
					clear(p)
					err = q.Do(&enginetest.Call{Op: replication.OpWriteZeroes, Sector: at, Bytes: uint32(n), MayUnmap: r.IntN(2) == 0})
				case 1:
					err = q.Flush()
				case 2:
					got := make([]byte, n)
					if err = q.Read(at, got); err == nil && !bytes.Equal(got, p) {
						err = fmt.Errorf("read of %d bytes at %d differs", n, off)
					}
				default:
					for i := 0; i < n; i += 8 {
						p[i] = byte(r.Uint32())
					}
					err = q.Write(at, p, r.IntN(5) == 0)
				}
				if err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	wg.Wait()
}

func TestPair(t *testing.T) {
	net := enginetest.NewNet()
	a, b := pair(t, net.Node, false)
	model := make([]byte, 8<<20)
	load(t, a.queue, model, 16, 100)
	compare(t, model, a, b)
}

// TestPairTCP is TestPair over real sockets, with digests.
func TestPairTCP(t *testing.T) {
	a, b := pair(t, loopback(t), false)
	model := make([]byte, 8<<20)
	load(t, a.queue, model, 16, 100)
	compare(t, model, a, b)
}

// TestIdle: an idle engine enters the kernel for its pings and for nothing else.
func TestIdle(t *testing.T) {
	a, b := pair(t, loopback(t), false)
	load(t, a.queue, make([]byte, 1<<20), 4, 10)
	for _, n := range []*node{a, b} {
		n.untilInSync()
	}
	var before [2]engine.Stats
	for i, n := range []*node{a, b} {
		var err error
		before[i], err = n.e.Stats(n.ctx())
		n.check(err)
	}
	const quiet = 2 * time.Second // ping-int is 10 s, so nothing should happen in this time.
	time.Sleep(quiet)
	for i, n := range []*node{a, b} {
		after, err := n.e.Stats(n.ctx())
		n.check(err)
		if enters := after.Enters - before[i].Enters; enters > 8 {
			t.Errorf("node %d: %d enters in %v of idleness", n.id, enters, quiet)
		}
	}
}

// The connection is cut twice under load. Each time the resync of what was written meanwhile makes both
// disks equal.
func TestCut(t *testing.T) {
	net := enginetest.NewNet()
	a, b := pair(t, net.Node, false)
	model := make([]byte, 8<<20)
	for range 2 {
		done := make(chan struct{})
		go func() {
			defer close(done)
			load(t, a.queue, model, 8, 150)
		}()
		net.Cut()
		a.until("alone", func(s *replication.Status) bool { return s.Conns[0].State != state.Connected })
		net.Heal()
		<-done
		a.untilInSync()
		b.untilInSync()
		compare(t, model, a, b)
	}
}

// TestDisklessPrimary takes the disk of the Primary away under load: reads and
// writes go to the peer.
func TestDisklessPrimary(t *testing.T) {
	a, b := pair(t, enginetest.NewNet().Node, false)
	model := make([]byte, 8<<20)
	load(t, a.queue, model, 8, 30)
	done := make(chan struct{})
	go func() {
		defer close(done)
		load(t, a.queue, model, 8, 150)
	}()
	a.command(replication.Command{Kind: replication.CmdDetach})
	a.check(a.e.DetachDisk(a.ctx(), 0))
	a.check(a.backing.Close())
	<-done
	load(t, a.queue, model, 8, 50)
	compare(t, model, b)
	a.attach()
	a.untilInSync()
	b.untilInSync()
	compare(t, model, a, b)
}

// TestSecondaryRestarts ends the Secondary's engine under load, as kill -9
// does, and starts it again.
func TestSecondaryRestarts(t *testing.T) {
	net := enginetest.NewNet()
	a, b := pair(t, net.Node, false)
	model := make([]byte, 8<<20)
	done := make(chan struct{})
	go func() {
		defer close(done)
		load(t, a.queue, model, 8, 150)
	}()
	b.check(b.e.Stop())
	b.check(b.backing.Close())
	a.until("alone", func(s *replication.Status) bool { return s.Conns[0].State != state.Connected })
	b.start(net.Node(1))
	b.attach()
	b.command(replication.Command{Kind: replication.CmdConnect, Peer: 0})
	<-done
	a.untilInSync()
	b.untilInSync()
	compare(t, model, a, b)
}
