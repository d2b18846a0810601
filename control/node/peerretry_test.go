package node

import (
	"context"
	"testing"
	"time"

	"github.com/urbd/urbd/control/controltest"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/transport/tcp/tcptest"
)

// Nodes whose secrets differed connect by themselves once the secrets are the same.
func TestRefused(t *testing.T) {
	t.Parallel()
	a, b := newTestNode(t, 0), newTestNode(t, 1)
	pa, pb := tcptest.Addr(t), tcptest.Addr(t)
	a.up(pa, pb)
	b.up(pb, pa)
	for _, n := range []*testNode{a, b} { // Either node may be refused once more while the secret changes.
		r := n.find("r")
		r.mu.Lock()
		r.peerRetries.backoff.First = 20 * time.Millisecond
		r.mu.Unlock()
	}
	a.await("connection", established)
	ctx := context.Background()
	secret := func(n *testNode, text string) {
		t.Helper()
		conf := controltest.NewNetConf()
		conf.CRAMHMACAlg, conf.SharedSecret = "sha256", text
		must(t, "net-options", n.NetOpts(ctx, n.peer(), conf))
	}
	for i, n := range []*testNode{a, b} {
		must(t, "disconnect", n.Disconnect(ctx, n.peer(), false))
		secret(n, []string{"one", "another"}[i])
	}
	must(t, "connect", a.Connect(ctx, a.peer(), genl.ConnectParms{}))
	must(t, "connect", b.Connect(ctx, b.peer(), genl.ConnectParms{}))
	b.await("StandAlone", standAlone)
	a.awaitWhy("Authentication of peer failed: its answer does not fit")

	secret(a, "another")
	must(t, "connect", b.Connect(ctx, b.peer(), genl.ConnectParms{}))
	a.await("connection", established)
	b.await("connection", established)
}
