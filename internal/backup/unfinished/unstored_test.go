package unfinished

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/internal/gossip"
	"github.com/urbd/urbd/internal/statefile"
)

// breakFolder makes each write of the node's record fail, also for root, until repair is called.
func (n *node) breakFolder() (repair func()) {
	folder := filepath.Dir(statefile.Restore.Path(n.dir, n.view.Name))
	if err := os.WriteFile(folder, nil, 0o644); err != nil {
		n.t.Fatal(err)
	}
	return func() {
		if err := os.Remove(folder); err != nil {
			n.t.Fatal(err)
		}
	}
}

func isConfirmed(f control.RestoreFacts) bool { return f.IsStored && len(f.Awaited) == 0 }

func TestManager_ConfirmsOnlyWhatItHasStored(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b := newNode(t, 0, gossip.Stamps{0: 1}), newNode(t, 1, gossip.Stamps{0: 2})
		connect(a, b, true)
		repair := b.breakFolder()
		a.set(0)
		settle(a, b)
		if f := a.Facts(a.view); isConfirmed(f) || f.PeerErrors["peer"] == "" {
			t.Fatalf("the peer cannot store the record, and the facts are %+v", f)
		}

		a.set(0)
		settle(a)
		if f := a.Facts(a.view); isConfirmed(f) || len(f.PeerErrors) > 0 {
			t.Fatalf("the peer has not tried to store the next version, and the facts are %+v", f)
		}
		settle(a, b)

		repair()
		time.Sleep(time.Minute)
		settle(a, b)
		if f := a.Facts(a.view); !isConfirmed(f) || len(f.PeerErrors) > 0 {
			t.Fatalf("the peer's folder works again, and the facts are %+v", f)
		}
		b.boot()
		b.expect(true, "after a power cut")
	})
}

func TestManager_WaitsForAPeerWhoseFolderHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newNode(t, 0, gossip.Stamps{0: 1})
		a.view.Peers = []Peer{{Node: 1, Name: "hanging"}, {Node: 2, Name: "kernel", IsUnsupported: true}}
		a.set(0)
		if f := a.Facts(a.view); !slices.Equal(f.Awaited, []string{"hanging"}) || !slices.Equal(f.Silent, []string{"kernel"}) {
			t.Fatalf("no peer has spoken, and the facts are %+v", f)
		}
	})
}

func TestManager_StoresAnotherVersionOfTheSameTurn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b := newNode(t, 0, gossip.Stamps{0: 1}), newNode(t, 1, gossip.Stamps{0: 2})
		a.set(0)
		b.set() // The clocks show the same second.
		settle(a, b)
		connect(a, b, false)
		b.boot()
		b.expect(true, "after a power cut")
	})
}
