package node

import (
	"context"
	"os"
	"testing"

	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/md/mdfile"
	"github.com/urbd/urbd/replication/unit"
	"github.com/urbd/urbd/transport/tcp/tcptest"
)

func TestSpareRoomIsKeptBeyondAPartialGrowth(t *testing.T) {
	t.Parallel()
	const mib = unit.Sector(1 << 20 / unit.SectorSize)
	n, ctx := newTestNode(t, 0), context.Background()
	f, err := os.OpenFile(n.file, os.O_RDWR, 0)
	noError(t, err)
	m, err := mdfile.Open(mdfile.Location{Device: f, Placement: md.Internal, Capacity: testSize})
	noError(t, err)
	m.Super.RoomLimit, m.Super.HasSpareRoom = 8*mib, true
	noError(t, m.Store(), f.Close())
	n.up(tcptest.Addr(t), tcptest.Addr(t))
	must(t, "primary", n.Primary(ctx, "r", true))
	must(t, "secondary", n.Secondary(ctx, "r", false))

	must(t, "resize", n.resizeAsTool(genl.ResizeParms{Size: uint64(12 * mib), KeepData: true, Force: true}))
	must(t, "detach", n.Detach(ctx, 100, genl.DetachParms{}))
	must(t, "attach", n.attachAgain())
	expectFilled(8*mib, 22*mib, 0xa0, n)
}
