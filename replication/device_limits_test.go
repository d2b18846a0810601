package replication

import (
	"testing"

	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/transport/wire"
)

func TestShownLimits(t *testing.T) {
	const mib = 1 << 20
	able := QueueLimits{LogicalBlock: 512, PhysicalBlock: 4096, IOMin: 4096, MaxBIO: mib, Discard: true, MaxDiscard: 1 << 30, MaxZeroes: 1 << 30,
		DiscardGranularity: 64 << 10, DiscardAlignment: 4096}
	small, plain, none := able, able, able
	small.MaxDiscard, small.MaxZeroes = 2*mib, 3*mib
	plain.MaxZeroes = 0
	none.Discard, none.MaxDiscard, none.DiscardGranularity, none.DiscardAlignment = false, 0, 0, 0
	peer := QueueLimits{LogicalBlock: 4096, PhysicalBlock: 8192, IOMin: 16384, IOOpt: mib, MaxBIO: mib, Discard: true}
	heard := func(features uint32) *Connection { return &Connection{version: 101, features: features} }
	signed := heard(wire.Features84)
	signed.net.IntegrityAlg = "crc32c"
	for name, c := range map[string]struct {
		own             QueueLimits
		disk            state.Disk
		conn            *Connection
		peer            QueueLimits
		discard, zeroes uint32
		gran            uint32
	}{
		"no peer":                {own: able, disk: state.UpToDate, discard: 128 * mib, zeroes: mib, gran: 64 << 10},
		"no peer, small disk":    {own: small, disk: state.UpToDate, discard: 2 * mib, zeroes: mib, gran: 64 << 10},
		"disk writes zeroes":     {own: plain, disk: state.UpToDate, discard: 128 * mib, zeroes: mib, gran: 64 << 10},
		"disk without discard":   {own: none, disk: state.UpToDate, zeroes: mib, gran: 512},
		"peer not heard of":      {own: able, disk: state.UpToDate, conn: &Connection{}, discard: 4 * mib, zeroes: mib, gran: 64 << 10},
		"peer can all":           {own: able, disk: state.UpToDate, conn: heard(wire.Features84), discard: 128 * mib, zeroes: mib, gran: 64 << 10},
		"peer can, disk less":    {own: small, disk: state.UpToDate, conn: heard(wire.Features84), discard: 2 * mib, zeroes: mib, gran: 64 << 10},
		"without WSAME":          {own: able, disk: state.UpToDate, conn: heard(wire.FFTrim | wire.FFWZeroes), discard: 4 * mib, zeroes: mib, gran: 64 << 10},
		"without WZEROES":        {own: able, disk: state.UpToDate, conn: heard(wire.FFTrim | wire.FFWSame), discard: 128 * mib, zeroes: mib, gran: 64 << 10},
		"without TRIM":           {own: able, disk: state.UpToDate, conn: heard(wire.FFWSame | wire.FFWZeroes), zeroes: mib, gran: 64 << 10},
		"integrity":              {own: able, disk: state.UpToDate, conn: signed, discard: 128 * mib, zeroes: mib, gran: 64 << 10},
		"diskless, as the peer":  {own: peer, disk: state.Diskless, conn: heard(wire.Features84), peer: peer, discard: 128 * mib, zeroes: mib, gran: 4096},
		"larger blocks of peer":  {own: able, disk: state.UpToDate, conn: heard(wire.Features84), peer: peer, discard: 128 * mib, zeroes: mib, gran: 64 << 10},
		"granules below a block": {own: none, disk: state.UpToDate, conn: heard(wire.Features84), peer: peer, zeroes: mib, gran: 4096},
	} {
		t.Run(name, func(t *testing.T) {
			core := New(Config{Name: "r0", NodeID: 0, Seed: 7, Depth: 8})
			d := &Device{c: core, limits: c.own, disk: c.disk}
			if c.conn != nil {
				core.conns[0], core.nconn = c.conn, 1
				d.peers[0] = &PeerDevice{conn: c.conn, dev: d, peerLim: c.peer, peerMax: c.peer.MaxBIO}
			}
			l := d.shownLimits()
			if l.MaxDiscard != c.discard || l.Discard != (c.discard > 0) || l.MaxZeroes != c.zeroes || l.DiscardGranularity != c.gran {
				t.Errorf("discards of %d (%v), granules of %d, zeroes of %d", l.MaxDiscard, l.Discard, l.DiscardGranularity, l.MaxZeroes)
			}
			if c.peer.LogicalBlock != 0 && (l.LogicalBlock != 4096 || l.PhysicalBlock != 8192 || l.IOMin != 16384 || l.IOOpt != mib) {
				t.Errorf("blocks of %+v", l)
			}
		})
	}
}

// A range is split into pieces that suit a peer which has joined a device in use.
func TestWrite_RangeIsCutForPeer(t *testing.T) {
	const mib = 1 << 20
	for name, c := range map[string]struct {
		op       Op
		features uint32
		sent     wire.Code
		most     uint32
	}{
		"trim":             {OpDiscard, wire.Features84, wire.PTrim, 16 * mib},
		"narrow trim":      {OpDiscard, wire.FFTrim | wire.FFWZeroes, wire.PTrim, 4 * mib},
		"trim as data":     {OpDiscard, wire.FFWSame, wire.PData, mib},
		"zeroes":           {OpWriteZeroes, wire.Features84, wire.PZeroes, 16 * mib},
		"zeroes, no WSAME": {OpWriteZeroes, wire.FFTrim | wire.FFWZeroes, wire.PZeroes, 4 * mib},
		"zeroes as data":   {OpWriteZeroes, wire.FFTrim | wire.FFWSame, wire.PData, mib},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t)
			r.disk.ALExtents = 67
			r.pair()
			r.promote()
			r.n().features = c.features
			r.request(c.op, 3, 0, 32*mib)
			var at, most uint32
			for len(r.done) == 0 {
				k := r.last(c.sent)
				if k == nil || k.Sector.Bytes() != uint64(at) || c.sent == wire.PData && k.Flags&(wire.DPDiscard|wire.DPZeroes) != 0 {
					t.Fatalf("after %d bytes it has sent %+v", at, k)
				}
				bytes := max(k.Size, k.DataLen)
				at, most = at+bytes, max(most, bytes)
				r.control(wire.Packet{Code: wire.PWriteAck, Sector: k.Sector, Size: bytes, BlockID: k.BlockID})
			}
			if at != 32*mib || most != c.most || r.done[0].Errno != 0 || !r.n().usable() {
				t.Errorf("completed %v after %d bytes in pieces of up to %d, connection %v", r.done, at, most, r.n().state)
			}
		})
	}
}

// A peer that joins while a range waits for the activity log may be unable to take it, and is dropped.
func TestWrite_PeerCannotTakeIt(t *testing.T) {
	n := &Connection{version: 101, features: wire.FFWSame}
	for bytes, want := range map[uint32]bool{1 << 20: true, 2 << 20: false} {
		if _, ok := n.takes(&Request{op: OpDiscard, bytes: bytes}); ok != want {
			t.Errorf("a peer without P_TRIM takes %d bytes: %v", bytes, ok)
		}
	}
}
