package replication

import (
	"testing"

	"github.com/urbd/urbd/internal/release"
	"github.com/urbd/urbd/transport/wire"
)

// noClient says that all three nodes have a disk.
const noClient = -1

// newRecordedPrimary connects three cores with "quorum majority", and promotes the first. The node with the id client
// has no disk.
func newRecordedPrimary(t *testing.T, client int, cache bool) *twin {
	all := [3]*twin{{now: 1e9}, {now: 1e9}, {now: 1e9}}
	peersOf := [3][]int{{1, 2}, {0, 2}, {0, 1}}
	settle := func() {
		for range 50 {
			run(all[0], all[1])
			for _, x := range all {
				x.now += 1e8
				x.add(Event{Kind: EvTick}, wire.Packet{})
			}
		}
	}
	for id, x := range all {
		x.peer, x.third = all[peersOf[id][0]], all[peersOf[id][1]]
		x.c = New(Config{Name: "r0", NodeID: uint8(id), Seed: uint64(id + 1), Depth: 128, Report: true, KeepsVotes: true})
		x.command(Command{Kind: CmdNewVolume, Client: id == client})
		x.command(Command{Kind: CmdResOpts, Res: &ResOpts{Quorum: QuorumOpts{Nodes: QuorumMajority}}})
		for _, peer := range peersOf[id] {
			net, conf := DefaultNetConf(), DefaultPeerDeviceConf()
			conf.Client = peer == client
			x.command(Command{Kind: CmdNewPeer, Peer: uint8(peer), Net: &net})
			x.command(Command{Kind: CmdPeerDeviceOpts, Peer: uint8(peer), PeerDev: &conf})
		}
		for _, peer := range peersOf[id] {
			x.command(Command{Kind: CmdConnect, Peer: uint8(peer)})
		}
		if id != client {
			x.attach(t, cache, peersOf[id]...)
		}
	}
	settle()
	for id, x := range all {
		for conn, peer := range peersOf[id] {
			x.add(Event{Kind: EvConnUp, Conn: ConnIndex(conn), Version: 124, Features: wire.FeaturesOfUrbd, Release: release.Current, Resolve: id < peer}, wire.Packet{})
		}
	}
	settle()
	all[0].command(Command{Kind: CmdPrimary, ID: 1})
	settle()
	if c := all[0].c; !c.Primary() || c.vols[0].promise() != PromiseRecord {
		t.Fatalf("The first node is no Primary under a record:\n%s", c.DumpState())
	}
	return all[0]
}

// Under a record a write costs no allocation on any node, once everything has been in use.
func TestWriteUnderARecordAllocatesNothing(t *testing.T) {
	for layout, client := range map[string]int{"three disks": noClient, "a tie-breaker": 2, "a Primary without a disk": 0} {
		for _, cache := range []bool{false, true} {
			primary := newRecordedPrimary(t, client, cache)
			primary.load(20000, 32, OpWrite, 4096)
			for _, x := range []*twin{primary, primary.peer, primary.third} {
				x.c.vols[0].highWater.tickAt = x.now + 3600e9 // A tick sends reports, however many writes there are.
			}
			before := primary.peer.c.Status().Devices[0].Written
			if n := testing.AllocsPerRun(10, func() { primary.load(1000, 32, OpWrite, 4096) }); n >= 1 {
				t.Errorf("%s, cache %v: %v allocations for 1000 writes", layout, cache, n)
			}
			if written := primary.peer.c.Status().Devices[0].Written - before; written < 10*1000*8 {
				t.Errorf("%s, cache %v: the peer has written only %d sectors", layout, cache, written)
			}
		}
	}
}
