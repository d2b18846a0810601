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
				d.peers[0] = &PeerDevice{conn: c.conn, dev: d, peerLim: c.peer, onConnection: onConnection{peerMax: c.peer.MaxBIO}}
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

// A peer that joined a disk in use and can't take a request is let go of: the
// request ends as any that a peer did not answer, and the range is to be resynced.
func TestWrite_PeerCannotTakeIt(t *testing.T) {
	for name, c := range map[string]struct {
		op       Op
		bytes    uint32
		features uint32
		sent     wire.Code // PPing: none, the connection ends
	}{
		"trim":             {OpDiscard, 32 << 20, wire.Features84, wire.PTrim},
		"wide trim":        {OpDiscard, 32 << 20, wire.FFTrim | wire.FFWZeroes, wire.PPing},
		"trim as data":     {OpDiscard, 1 << 20, wire.FFWSame, wire.PData},
		"no trim":          {OpDiscard, 2 << 20, wire.FFWSame, wire.PPing},
		"zeroes":           {OpWriteZeroes, largestZeroes, wire.Features84, wire.PZeroes},
		"zeroes, no WSAME": {OpWriteZeroes, largestZeroes, wire.FFTrim | wire.FFWZeroes, wire.PZeroes},
		"zeroes as data":   {OpWriteZeroes, 1 << 20, wire.FFTrim | wire.FFWSame, wire.PData},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t)
			r.disk.ALExtents = 67
			r.pair()
			r.promote()
			r.n().features = c.features
			r.sent = nil
			r.request(c.op, 3, 0, c.bytes)
			if c.sent != wire.PPing {
				k := r.last(c.sent)
				if k == nil || len(r.done) != 0 {
					t.Fatalf("sent %v, completed %v", r.sent, r.done)
				}
				if c.sent == wire.PData && (k.DataLen != c.bytes || k.Flags&(wire.DPDiscard|wire.DPZeroes) != 0) {
					t.Errorf("sent %+v", k)
				}
				return
			}
			if r.last(wire.PTrim) != nil || r.last(wire.PZeroes) != nil || r.last(wire.PData) != nil {
				t.Errorf("sent %v", r.sent)
			}
			if len(r.done) != 1 || r.done[0].Errno != 0 || r.n().usable() {
				t.Errorf("completed %v, connection %v", r.done, r.n().state)
			}
			if dirty := r.bm.Weight(0); dirty*4096 != uint64(c.bytes) {
				t.Errorf("%d bits are dirty", dirty)
			}
		})
	}
}
