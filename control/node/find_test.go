package node

import (
	"context"
	"fmt"
	"net/netip"
	"reflect"
	"sync"
	"testing"
	"time"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/genl"
)

// eventLog collects the published events, by resource.
type eventLog struct {
	mu     sync.Mutex
	events map[string][]string
	more   chan struct{}
}

func (h *eventLog) take(batch []control.Event) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, e := range batch {
		h.events[e.ID.ResourceName] = append(h.events[e.ID.ResourceName], fmt.Sprintf("%v %d", e.Type, e.Object))
	}
	select {
	case h.more <- struct{}{}:
	default:
	}
}

// await returns the events of a resource when there are n of them.
func (h *eventLog) await(t *testing.T, name string, n int) []string {
	t.Helper()
	end := time.After(timeout)
	for {
		h.mu.Lock()
		is := h.events[name]
		h.mu.Unlock()
		if len(is) >= n {
			return is
		}
		select {
		case <-h.more:
		case <-end:
			t.Fatalf("%s: %d events, want %d: %v", name, len(is), n, is)
		}
	}
}

// Find, OwnerOf and Listening agree with a snapshot of all resources, and events are published when parts
// of a resource are removed.
func TestFind(t *testing.T) {
	f := newFarm(t)
	defer f.close()
	h := &eventLog{events: map[string][]string{}, more: make(chan struct{}, 1)}
	f.node.Subscribe(h.take)
	ctx := context.Background()
	for range 3 {
		f.addResource(24 << 20)
	}
	here := genl.Addr{AddrPort: netip.MustParseAddrPort("127.0.0.1:7788")}
	path := control.Path{MyAddr: here, PeerAddr: genl.Addr{AddrPort: netip.MustParseAddrPort("127.0.0.2:7788")}}
	p := control.Peer{Resource: "r1", NodeID: 1}
	f.must("new-path", f.node.NewPath(ctx, p, path))
	tree := f.node.Snapshot()
	for i, want := range tree {
		if got := f.node.Find(want.Name); got == nil || !reflect.DeepEqual(*got, want) {
			t.Errorf("Find(%s) = %+v, want %+v", want.Name, got, want)
		}
		name, d := f.node.OwnerOf(uint32(i))
		is := want.Devices[0]
		if name != want.Name || d == nil || d.Volume != is.Volume || d.Minor != is.Minor || *d.Disk != *is.Disk {
			t.Errorf("OwnerOf(%d) = %s, %+v, want %s, %+v", i, name, d, want.Name, is)
		}
	}
	if r := f.node.Find("r3"); r != nil {
		t.Errorf("Find: %+v", r)
	}
	if name, d := f.node.OwnerOf(3); name != "" || d != nil {
		t.Errorf("OwnerOf: %s, %+v", name, d)
	}
	if at := f.node.Listening(here); len(at) != 1 || at[0].Name != "r1" || at[0].Connections[0].PeerNodeID != 1 || at[0].Connections[0].Paths[0].Path != path {
		t.Errorf("Listening: %+v", at)
	}
	if at := f.node.Listening(path.PeerAddr); len(at) != 0 {
		t.Errorf("Listening at the peer's: %+v", at)
	}

	before := len(h.await(t, "r0", 4)) // The events create the resource, connection, device and peer device.
	f.must("del-peer", f.node.DelPeer(ctx, control.Peer{Resource: "r0", NodeID: 1}))
	if got := h.await(t, "r0", before+2)[before:]; !reflect.DeepEqual(got, []string{"destroy 4", "destroy 2"}) {
		t.Errorf("del-peer: events %v", got)
	}
	f.must("detach", f.node.Detach(ctx, 0, genl.DetachParms{}))
	f.must("del-minor", f.node.DelMinor(ctx, 0))
	f.must("del-resource", f.node.DelResource(ctx, "r0"))
	for {
		all := h.await(t, "r0", before+3)
		if all[len(all)-1] == "destroy 1" {
			break
		}
		h.await(t, "r0", len(all)+1)
	}
	if f.node.Find("r0") != nil || len(f.node.Snapshot()) != 2 {
		t.Error("r0 is still there")
	}
}
