package node

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"testing"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/internal/statefile"
	"github.com/urbd/urbd/ublk/uapi"
)

// plannedNode has resources without engines. Each has a port of its own and internal meta data.
func plannedNode(count int) *Node {
	n := &Node{resources: map[string]*resource{}}
	for i := range count {
		at := netip.AddrPortFrom(netip.AddrFrom4([4]byte{127, 0, 0, 1}), uint16(7000+i))
		r := &resource{volumes: []*volume{{disk: &control.DiskConf{}}, {}}}
		r.volumes[0].disk.MetaDevIdx = genl.MetaInternal
		for range 2 { // Its peers share that port.
			r.conns = append(r.conns, &connection{wanted: true, paths: []control.Path{{MyAddr: genl.Addr{AddrPort: at}}}})
		}
		r.home = statefile.NewHome(statefile.Roots{}, fmt.Sprintf("r%04d", i))
		n.resources[r.name()] = r
	}
	return n
}

func TestBatchesAreSmallAndFew(t *testing.T) {
	for count, want := range map[int]struct{ batches, last int }{0: {0, 0}, 8: {0, 8}, 9: {1, 8}, 100: {12, 8}, 1000: {31, 32}} {
		batches := plannedNode(count).PlanBatches()
		if last := count - len(slices.Concat(batches...)); len(batches) != want.batches || last != want.last {
			t.Errorf("%d resources: %d turns leave %d to the last, want %+v", count, len(batches), last, want)
		}
	}
}

// The next daemon could not listen at a port, or open a meta disk, that this one still has for another resource.
func TestResourcesThatShareGoTogether(t *testing.T) {
	n := plannedNode(30)
	n.resources["r0001"].conns[1].paths[0].MyAddr.AddrPort = netip.AddrPortFrom(netip.IPv4Unspecified(), 7020)
	n.resources["r0002"].volumes[0].disk.MetaDevIdx = 0
	n.resources["r0015"].volumes[0].disk.MetaDevIdx = 1
	early := slices.Concat(n.PlanBatches()...)
	for _, name := range []string{"r0001", "r0020", "r0002", "r0015"} {
		if slices.Contains(early, name) {
			t.Errorf("%s goes before the last turn", name)
		}
	}
	if len(early) != 22 {
		t.Errorf("only these go in turns: %v", early)
	}
}

// The next daemon serves the block device of a batch while this one lives, and neither Close nor Recover disturbs it.
func TestBlockDeviceGoesInABatch(t *testing.T) {
	n := loneNode(t)
	ctx, cancel := context.WithTimeout(context.Background(), 2*timeout)
	defer cancel()
	must(t, "primary", n.Primary(ctx, "r", false))
	n.live(100)
	old := n.Node
	old.ExpectSuccessor()
	noError(t, old.HandOverBatch([]string{"r"}))
	if d := n.ublk.device(100); d.info.State != uapi.DevQuiesced {
		t.Fatalf("the device is in state %d", d.info.State)
	}
	n.start()
	noError(t, n.RecoverBatch(ctx, []string{"r"}), n.AwaitRecovery(ctx))
	taken, q := n.find("r"), n.live(100).queue
	noError(t, q.Write(0, make([]byte, 4096), false), old.Close(), n.Recover(ctx), q.Write(0, make([]byte, 4096), false))
	if n.find("r") != taken || !n.exists("minors", "100") || !n.exists("notes", "r") {
		t.Error("the end of the upgrade has rebuilt the resource again, or removed its files")
	}
}
