package replication

import (
	"testing"

	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/transport/wire"
)

func (r *rig) called(name string) (n int) {
	for _, h := range r.handlers {
		if h.Name == name {
			n++
		}
	}
	return n
}

// unfence-peer is run when a peer is UpToDate again, once, and only where fencing
// is configured.
func TestUnfencePeer(t *testing.T) {
	for _, x := range []struct {
		policy Fencing
		want   int
	}{{FPDontCare, 0}, {FPResource, 1}, {FPStonith, 1}} {
		r := newRig(t)
		r.net.Fencing = x.policy
		r.pair()
		r.promote()
		if got := r.called("unfence-peer"); got != x.want {
			t.Errorf("policy %d: run %d times, want %d", x.policy, got, x.want)
		}
	}
}

// pri-on-incon-degr is run when a Primary loses the last good data, once.
func TestPrimaryDegraded(t *testing.T) {
	r := newRig(t)
	r.pair()
	r.promote()
	r.disk.OnIOError = EPDetach
	r.command(Command{Kind: CmdDetach, Force: true})
	if n := r.called("pri-on-incon-degr"); n != 0 {
		t.Errorf("run %d times with the peer there", n)
	}
	r.step(Event{Kind: EvConnDown, Down: DownNetwork, Why: "test"})
	r.step(Event{Kind: EvTick})
	if n := r.called("pri-on-incon-degr"); n != 1 {
		t.Errorf("run %d times, want 1", n)
	}
}

// Each exit code of fence-peer has its effect under each fencing policy.
func TestFencePeer(t *testing.T) {
	for _, x := range []struct {
		exit int32
		peer state.Disk
		mine state.Disk
		goes bool // frozen I/O goes on
	}{
		{fenceInconsistent, state.Inconsistent, state.UpToDate, true},
		{fenceOutdated, state.Outdated, state.UpToDate, true},
		{fenceDown, state.Outdated, state.UpToDate, true},
		{fencePrimary, state.DUnknown, state.Outdated, false},
		{fenceFencing, state.Outdated, state.UpToDate, true},
		{0, state.DUnknown, state.UpToDate, false},
		{1, state.DUnknown, state.UpToDate, false},
		{127, state.DUnknown, state.UpToDate, false},
	} {
		r := newRig(t)
		r.net.Fencing = FPStonith
		r.pair()
		r.promote()
		r.request(OpWrite, 0, 0, 4096)
		r.step(Event{Kind: EvConnDown, Down: DownNetwork, Why: "test"})
		if r.called("fence-peer") != 1 || r.completed(0) {
			t.Fatalf("exit %d: run %d times, completed %v", x.exit, r.called("fence-peer"), r.completed(0))
		}
		for _, h := range r.handlers {
			if h.Name == "fence-peer" {
				r.step(Event{Kind: EvHandlerDone, ID: h.ID, Errno: x.exit})
			}
		}
		if r.completed(0) != x.goes || r.p().disk != x.peer || r.d().disk != x.mine {
			t.Errorf("exit %d: completed %v, disks %v and %v", x.exit, r.completed(0), r.d().disk, r.p().disk)
		}
		if x.goes && (r.errnoOf(0) != 0 || r.gen().Bitmap == 0) {
			t.Errorf("exit %d: no new generation", x.exit)
		}
		if !x.goes && r.gen().Bitmap != 0 {
			t.Errorf("exit %d: a generation that nobody decided on", x.exit)
		}
	}
}

// A node that crashed as a Primary without its peer is made Primary again: fencing
// raises its disk, and it still knows which generation the peer has.
func TestPromotionAfterFencing(t *testing.T) {
	const peers = 0xFEEDFACECAFEBEE0
	for _, x := range []struct {
		force bool
		keeps bool
	}{{false, true}, {true, false}} {
		r := newRig(t)
		r.net.Fencing = FPResource
		r.super = func(sb *md.Superblock) {
			sb.Flags |= md.PrimaryInd | md.CrashedPrimary
			sb.Peers[rigPeer].BitmapUUID = peers
		}
		r.start(ResOpts{})
		r.attach()
		if r.d().disk != state.Consistent {
			t.Fatalf("disk %v", r.d().disk)
		}
		id := r.command(Command{Kind: CmdPrimary, Force: x.force})
		for _, h := range r.handlers {
			r.step(Event{Kind: EvHandlerDone, ID: h.ID, Errno: fenceDown})
		}
		if !r.replies[id].OK() || r.c.role != state.Primary || r.d().disk != state.UpToDate {
			t.Fatalf("force %v: %v, role %v, disk %v", x.force, r.replies[id], r.c.role, r.d().disk)
		}
		if got := r.gen().Bitmap == peers; got != x.keeps {
			t.Errorf("force %v: bitmap UUID %X", x.force, r.gen().Bitmap)
		}
	}
}

// disconnected is run once for each connection that was up, and told how it ended.
func TestDisconnected(t *testing.T) {
	r := newRig(t)
	r.pair()
	r.step(Event{Kind: EvConnDown, Down: DownEOF, Why: "test"})
	r.step(Event{Kind: EvConnDown, Down: DownNetwork, Why: "nobody there"})
	if r.called("disconnected") != 1 {
		t.Fatalf("run %d times, want 1", r.called("disconnected"))
	}
	if h := r.handlers[len(r.handlers)-1]; h.State != state.BrokenPipe || h.Vol != -1 || h.Conn != 0 {
		t.Errorf("%+v", h)
	}
	r.up(wire.UUIDs{Current: rigUUID}, rigSectors, peerState(state.Secondary, state.UpToDate, 8))
	r.command(Command{Kind: CmdDisconnect, Peer: rigPeer, Force: true})
	if h := r.handlers[len(r.handlers)-1]; r.called("disconnected") != 2 || h.State != state.Disconnecting {
		t.Errorf("run %d times, %+v", r.called("disconnected"), h)
	}
}
