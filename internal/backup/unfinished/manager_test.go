package unfinished

import (
	"context"
	"os"
	"testing"
	"testing/synctest"

	"github.com/rs/zerolog"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/internal/gossip"
	"github.com/urbd/urbd/internal/statefile"
	"github.com/urbd/urbd/internal/stored/storedtest"
)

// node is a manager whose steps the test takes.
type node struct {
	*Manager
	t     *testing.T
	id    uint8
	dir   string
	view  View
	peers map[uint8]*node
	steps chan struct{} // A step waits for it before it sees the view.
	home  *statefile.Home
	stop  func()
}

func newNode(t *testing.T, id uint8, stamps gossip.Stamps) *node {
	n := &node{t: t, id: id, dir: t.TempDir(), view: View{Name: "r0", Stamps: stamps}}
	n.boot()
	t.Cleanup(func() { n.stop() })
	return n
}

func (n *node) boot() {
	if n.stop != nil {
		n.stop()
	}
	n.home = statefile.NewHome(statefile.Roots{statefile.VarLib: n.dir}, n.view.Name)
	n.Manager, n.peers, n.view.Peers, n.view.IsPrimary = NewManager(n, n.home, zerolog.Nop()), map[uint8]*node{}, nil, false
	ctx, cancel := context.WithCancel(context.Background())
	n.steps, n.stop = make(chan struct{}), func() {
		cancel()
		close(n.steps)
		synctest.Wait()
	}
	go n.Run(ctx)
	n.Wake()
	synctest.Wait()
}

func (n *node) View() View {
	<-n.steps
	return n.view
}

func (n *node) Send(_ context.Context, to uint8, note Note) error {
	n.peers[to].Take(n.id, note)
	return nil
}

func (*node) Withhold(context.Context, []int, bool) {}

func connect(a, b *node, vouches bool) {
	for _, pair := range [][2]*node{{a, b}, {b, a}} {
		n, peer := pair[0], pair[1]
		n.peers[peer.id], n.view.Peers = peer, []Peer{{Node: peer.id, Name: "peer", Vouches: vouches}}
		n.Regreet()
	}
	settle(a, b)
}

func cut(nodes ...*node) {
	for _, n := range nodes {
		n.view.Peers = nil
		n.Regreet()
	}
	settle(nodes...)
}

// settle takes steps until no manager has work.
func settle(nodes ...*node) {
	for rounds, isBusy := 0, true; isBusy; rounds++ {
		isBusy = false
		if rounds > 20 {
			nodes[0].t.Fatal("the keepers do not stop talking")
		}
		for _, n := range nodes {
			synctest.Wait()
			select {
			case n.steps <- struct{}{}:
				synctest.Wait()
				isBusy = true
			default:
			}
		}
	}
}

func (n *node) set(volumes ...int) {
	n.t.Helper()
	n.view.IsPrimary = true
	if err := n.Set(n.view, control.Restore{Version: n.Current(n.view.Stamps).Version, Volumes: volumes, Backup: "s"}); err != nil {
		n.t.Fatal(err)
	}
}

func (n *node) expect(isUnfinished bool, when string) {
	n.t.Helper()
	if got := n.Current(n.view.Stamps); got.IsUnfinished() != isUnfinished {
		n.t.Fatalf("%s, node %d has %+v", when, n.id, got)
	}
}

func restoringPair(t *testing.T) (a, b *node) {
	a, b = newNode(t, 0, gossip.Stamps{0: 1}), newNode(t, 1, gossip.Stamps{0: 2})
	connect(a, b, true)
	a.set(0)
	settle(a)
	if f := a.Facts(a.view); !f.IsStored || len(f.Awaited) != 1 {
		t.Fatalf("before the peer has stored the beginning, the facts are %+v", f)
	}
	settle(a, b)
	if f := a.Facts(a.view); !f.IsStored || len(f.Awaited)+len(f.Silent) > 0 {
		t.Fatalf("after the peer's answer, the facts are %+v", f)
	}
	return a, b
}

func TestManager_ANodeThatWasCutOffHasToCatchUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b := restoringPair(t)
		cut(a, b)
		a.set()
		settle(a)
		b.boot()
		b.expect(true, "after a crash")
		connect(a, b, false)
		a.expect(false, "beside a node with the old record")
		b.expect(true, "before the resync")
		connect(a, b, true)
		b.boot()
		b.expect(false, "after the resync and a crash")
	})
}

func TestManager_TheRecordBelongsToTheData(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b := restoringPair(t)
		cut(a, b)
		b.view.Stamps = gossip.Stamps{0: 3}
		b.boot()
		b.expect(false, "with new meta data")
		connect(a, b, false)
		b.boot()
		b.expect(true, "with a copy of the half")

		if err := b.home.Rename("r1", func(takeName func()) error { takeName(); return nil }); err != nil {
			t.Fatal(err)
		}
		b.view.Name = "r1"
		settle(b)
		b.boot()
		b.expect(true, "under a new name")

		client := newNode(t, 2, nil)
		connect(a, client, true)
		client.expect(true, "without a disk")
		cut(a, client)
		client.expect(false, "with neither a disk nor a peer")
	})
}

func TestManager_ADamagedFileCountsAsUnfinished(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b := restoringPair(t)
		a.set()
		settle(a, b)
		cut(a, b)
		path := statefile.Restore.Path(b.dir, "r0")
		if err := os.WriteFile(path, []byte("{"), 0o644); err != nil {
			t.Fatal(err)
		}
		b.boot()
		settle(b)
		b.expect(true, "with a damaged file")
		connect(a, b, true)
		a.expect(false, "beside a node that cannot read its record")
		b.boot()
		b.expect(false, "after the peer has told")
	})
}

func TestTheFileIsNotTrustedBlindly(t *testing.T) {
	path := statefile.Restore.Path(t.TempDir(), "r0")
	if err := recordFile.Write(path, record{gossip.Stamps{0: 2}, control.Restore{Version: 1800000000, Backup: "s"}}); err != nil {
		t.Fatal(err)
	}
	storedtest.Damage(t, path, func() (r record, err error) {
		err = recordFile.Read(path, &r)
		return r, err
	})
}

func TestPath_IsNotTrustedBlindly(t *testing.T) {
	dir := t.TempDir()
	if err := (Path{"/dev/sdz", control.Restore{Volumes: []int{0}, Backup: "s"}}).Write(dir); err != nil {
		t.Fatal(err)
	}
	storedtest.Damage(t, pathOf(dir, "/dev/sdz"), func() (control.Restore, error) { return ReadPath(dir, "/dev/sdz") })
}
