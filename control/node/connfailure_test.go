package node

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"github.com/urbd/urbd/control/controltest"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/transport/tcp/tcptest"
)

// awaitWhy waits until the node says why its peer is not connected, with text in it.
func (n *testNode) awaitWhy(text string) {
	n.t.Helper()
	var why string
	for end := time.Now().Add(timeout); time.Now().Before(end); time.Sleep(10 * time.Millisecond) {
		if why = n.Snapshot()[0].Connections[0].Stats.Why; strings.Contains(why, text) {
			return
		}
	}
	n.t.Fatalf("node %d: the connection is down because of %q, want %q", n.id, why, text)
}

// Two nodes have a split brain. Both say why they are not connected, and what to do.
func TestWhy(t *testing.T) {
	t.Parallel()
	a, b := newTestNode(t, 0), newTestNode(t, 1)
	pa, pb := tcptest.Addr(t), tcptest.Addr(t)
	a.up(pa, pb)
	a.awaitWhy("connection refused. Nobody listens there")
	b.up(pb, pa)
	a.await("connection", established)
	b.await("connection", established)
	ctx := context.Background()
	must(t, "new-current-uuid", a.NewCurrentUUID(ctx, 100, genl.NewCUUIDParms{ClearBitmap: true}))
	b.await("UpToDate", upToDate)
	if why := a.Snapshot()[0].Connections[0].Stats.Why; why != "" {
		t.Errorf("a connection that is up is down because of %q", why)
	}
	must(t, "disconnect", a.Disconnect(ctx, a.peer(), false))
	b.await("loss of the peer", disconnected)
	for _, n := range []*testNode{a, b} {
		must(t, "primary", n.Primary(ctx, "r", true))
		if err := n.live(int(100+n.id)).queue.Write(0, make([]byte, 4096), false); err != nil {
			t.Fatal(err)
		}
		must(t, "secondary", n.Secondary(ctx, "r", false))
	}
	must(t, "connect", a.Connect(ctx, a.peer(), genl.ConnectParms{}))
	for _, n := range []*testNode{a, b} {
		n.await("StandAlone", func(_ genl.DeviceInfo, c genl.ConnectionInfo, _ genl.PeerDeviceInfo) bool {
			return c.State == genl.StandAlone
		})
		n.awaitWhy("Split-Brain")
	}
	a.awaitWhy("--discard-my-data")
	leftOverRetry(t, a.find("r"), 1)

	for i, n := range []*testNode{a, b} { // Now they are refused for another reason, which replaces the old one.
		conf := controltest.NewNetConf()
		conf.CRAMHMACAlg, conf.SharedSecret = "sha256", []string{"one", "another"}[i]
		must(t, "net-options", n.NetOpts(ctx, n.peer(), conf))
		must(t, "connect", n.Connect(ctx, n.peer(), genl.ConnectParms{}))
	}
	for _, n := range []*testNode{a, b} {
		n.awaitWhy("Make shared-secret")
		n.await("StandAlone", standAlone)
		n.awaitWhy("Make shared-secret")
	}
}

// The brief connection in which a split brain is found does not change the time since which the nodes
// count as apart.
func TestApartSince(t *testing.T) {
	type connection struct {
		begins, ends int64
		to           state.Conn
		cause        state.Cause
	}
	long, finds := connection{100, 1000, state.NetworkFailure, state.CauseTimeout}, connection{9000, 9001, state.Disconnecting, state.CauseSplitBrain}
	for name, c := range map[string]struct {
		history []connection
		want    uint64
	}{
		"no split brain":          {[]connection{long, {2000, 2001, state.BrokenPipe, state.CausePeerCloses}}, 2001},
		"a split brain":           {[]connection{long, finds}, 1000},
		"it is found twice":       {[]connection{long, finds, {9500, 9500, state.Disconnecting, state.CauseSplitBrain}}, 1000},
		"the peer found it first": {[]connection{long, {8000, 8001, state.BrokenPipe, state.CausePeerCloses}, finds}, 1000},
		"together in between":     {[]connection{long, {2000, 3000, state.BrokenPipe, state.CausePeerCloses}, finds}, 3000},
		"two Primaries meet":      {[]connection{long, {8000, 8000, state.Disconnecting, state.CauseTwoPrimaries}}, 1000},
		"two Primaries met first": {[]connection{long, {8000, 8000, state.Disconnecting, state.CauseTwoPrimaries}, finds}, 1000},
		"before this daemon":      {[]connection{finds}, 0},
	} {
		var failure connFailure
		for _, k := range c.history {
			failure.note(state.Connecting, state.Connected, state.CauseNone, "connected", time.Unix(k.begins, 0))
			failure.note(state.Connected, k.to, k.cause, "any words", time.Unix(k.ends, 0))
		}
		if failure.disconnectedSince != c.want {
			t.Errorf("%s: apart since %d, want %d", name, failure.disconnectedSince, c.want)
		}
	}
}

// A connection counts as broken only if something has failed, whatever the text says.
func TestBreaksGoByCause(t *testing.T) {
	for cause, want := range map[state.Cause]uint32{
		state.CauseTimeout: 1, state.CauseNetwork: 1, state.CauseNoRouteToHost: 1,
		state.CauseReconnect: 0, state.CausePeerCloses: 0, state.CauseTwoPrimaries: 0,
	} {
		for _, why := range []string{"any words", "connecting anew", "connection reset by peer"} {
			var failure connFailure
			failure.note(state.Connected, state.NetworkFailure, cause, why, time.Now())
			if failure.breaks.count != want {
				t.Errorf("cause %d with the text %q: %d breaks, want %d", cause, why, failure.breaks.count, want)
			}
		}
	}
}

// leftOverRetry lets the retry after a refusal come due when the peer has been let in since. The retry
// must leave the connection alone, or "Nobody listens there" would replace the reason.
func leftOverRetry(t *testing.T, r *resource, peer uint8) {
	t.Helper()
	withAdminLock := func(do func()) {
		if err := r.lockAdmin(r.lifetime); err != nil {
			t.Fatal(err)
		}
		defer r.unlockAdmin()
		do()
	}
	withAdminLock(func() {
		r.mu.Lock()
		r.peerRetries.backoff.First = 0
		r.mu.Unlock()
		r.retryRefusedPeer(peer)
		r.mu.Lock()
		r.peerRetries.backoff, r.peerRetries.count[peer] = refusedBackoff, 0
		r.mu.Unlock()
	})
	for due := true; due; time.Sleep(time.Millisecond) {
		withAdminLock(func() {
			r.mu.Lock()
			defer r.mu.Unlock()
			due = r.peerRetries.scheduled[peer]
		})
	}
	if !r.standsAlone(peer) {
		t.Fatal("a retry that was left over has connected after a split brain")
	}
}

func TestDamagedPacketsAreToldToHealth(t *testing.T) {
	var said strings.Builder
	r := &resource{log: zerolog.New(&said), lastStatus: &replication.Status{Conns: []replication.ConnStatus{{Peer: 1}}}}
	for _, weight := range []string{"note", "note", "finding"} {
		said.Reset()
		r.noteConnection(replication.Transition{From: uint8(state.Connected), To: uint8(state.ProtocolError), Cause: state.CauseDamagedPacket})
		if !strings.Contains(said.String(), "packets from node-id 1 arrive damaged") || !strings.Contains(said.String(), `"weight":"`+weight) {
			t.Errorf("a %s is due, and the log has %s", weight, &said)
		}
	}
}
