package replication

import (
	"testing"

	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/unit"
	"github.com/urbd/urbd/transport/wire"
)

// nines are two cores that speak DRBD 9's dialect with each other.
type nines struct {
	t    *testing.T
	a, b *twin
}

func newNines(t *testing.T) *nines {
	w := &nines{t: t, a: &twin{now: 1e9}, b: &twin{now: 1e9}}
	w.a.peer, w.b.peer = w.b, w.a
	for i, x := range []*twin{w.a, w.b} {
		net := DefaultNetConf()
		x.c = New(Config{Name: "r0", NodeID: uint8(i), Seed: uint64(i + 1), Depth: 128})
		x.command(Command{Kind: CmdNewVolume})
		x.command(Command{Kind: CmdNewPeer, Peer: uint8(1 - i), Net: &net})
		x.attach(t, false, 1-i)
		x.command(Command{Kind: CmdConnect, Peer: uint8(1 - i)})
	}
	w.run()
	w.link()
	return w
}

// run lets some seconds pass.
func (w *nines) run() {
	for range 50 {
		run(w.a, w.b)
		for _, x := range []*twin{w.a, w.b} {
			x.now += 1e8
			x.add(Event{Kind: EvTick}, wire.Packet{})
		}
	}
	run(w.a, w.b)
}

// link brings both streams up.
func (w *nines) link() {
	for i, x := range []*twin{w.a, w.b} {
		x.add(Event{Kind: EvConnUp, Version: 121, Features: wire.Features84 | wire.FF2PCV2, Resolve: i == 0}, wire.Packet{})
	}
	w.run()
}

// cut breaks both streams.
func (w *nines) cut() {
	for _, x := range []*twin{w.a, w.b} {
		x.add(Event{Kind: EvConnDown, Down: DownEOF}, wire.Packet{})
	}
	w.run()
}

func (w *nines) are(what string, want state.Repl, disk state.Disk) {
	w.t.Helper()
	for _, x := range []*twin{w.a, w.b} {
		p := x.c.vols[0].peers[0]
		if p.repl != want || p.disk != disk || p.dev.disk != disk || p.weight() != 0 {
			w.t.Errorf("%s: node %d: %v, disks %v and %v, %d bits", what, x.c.cfg.NodeID, p.repl, p.dev.disk, p.disk, p.weight())
		}
	}
}

func (w *nines) write(x *twin, at unit.Sector) {
	done := x.done
	x.add(Event{Kind: EvRequest, Op: OpWrite, Sector: at, Bytes: 4096}, wire.Packet{})
	w.run()
	if x.done != done+1 {
		w.t.Errorf("a write to sector %d was not answered", at)
	}
}

// Two nodes connect, write in turn, and resync what each has missed.
func TestNines(t *testing.T) {
	w := newNines(t)
	w.are("connected", state.Established, state.UpToDate)
	for i, x := range []*twin{w.a, w.b} {
		x.command(Command{Kind: CmdPrimary, ID: 1})
		w.run()
		if !x.c.Primary() || x.peer.c.conns[0].role != state.Primary {
			t.Fatalf("node %d is %v, the other takes it for %v", i, x.c.role, x.peer.c.conns[0].role)
		}
		w.write(x, 8)
		w.cut()
		w.write(x, 800)
		if n := x.c.vols[0].peers[0].weight(); n == 0 {
			t.Error("a write that the peer lacks is not marked")
		}
		w.link()
		w.are("after a resync", state.Established, state.UpToDate)
		x.command(Command{Kind: CmdSecondary, ID: 2})
		w.run()
	}
	w.b.command(Command{Kind: CmdInvalidate, ID: 3})
	for range 10 { // all of the volume
		w.run()
	}
	w.are("after a full sync", state.Established, state.UpToDate)
	if a, b := w.a.c.vols[0].gens.Toward(1), w.b.c.vols[0].gens.Toward(0); a.Current != b.Current || a.Bitmap != 0 || b.Bitmap != 0 {
		t.Errorf("generations %v and %v", a, b)
	}
}

// Of two nodes that promote at once one becomes Primary.
func TestNinesPromoteAtOnce(t *testing.T) {
	w := newNines(t)
	w.a.command(Command{Kind: CmdPrimary, ID: 1})
	w.b.command(Command{Kind: CmdPrimary, ID: 1})
	w.run()
	if w.a.c.Primary() == w.b.c.Primary() {
		t.Errorf("roles %v and %v", w.a.c.role, w.b.c.role)
	}
}

// Two nodes that have both written alone find a split brain, and stay StandAlone.
func TestNinesSplitBrain(t *testing.T) {
	w := newNines(t)
	w.cut()
	for _, x := range []*twin{w.a, w.b} {
		x.command(Command{Kind: CmdPrimary, ID: 1})
		w.run()
		w.write(x, 8)
		x.command(Command{Kind: CmdSecondary, ID: 2})
		w.run()
	}
	w.link()
	w.cut()
	for _, x := range []*twin{w.a, w.b} {
		if n := x.c.conns[0]; n.state != state.StandAlone || n.wantWhy == "" {
			t.Errorf("node %d is %v: %s", x.c.cfg.NodeID, n.state, n.wantWhy)
		}
	}
}

// A disconnect from a Primary outdates the other node, whichever of the two gives the command.
func TestNinesLeavePrimary(t *testing.T) {
	for i := range 2 {
		w := newNines(t)
		w.a.command(Command{Kind: CmdPrimary, ID: 1})
		w.run()
		x := []*twin{w.a, w.b}[i]
		x.command(Command{Kind: CmdDisconnect, ID: 2, Peer: uint8(1 - i)})
		w.run()
		w.cut()
		if a, b := w.a.c.vols[0].disk, w.b.c.vols[0].disk; a != state.UpToDate || b != state.Outdated {
			t.Errorf("node %d disconnects: disks are %v and %v", i, a, b)
		}
		if n := x.c.conns[0]; n.state != state.StandAlone {
			t.Errorf("node %d is %v after its disconnect", i, n.state)
		}
	}
}

// A Primary keeps its role until all nodes have agreed to its demotion.
func TestNinesDemote(t *testing.T) {
	w := newNines(t)
	w.a.command(Command{Kind: CmdPrimary, ID: 1})
	w.run()
	w.a.command(Command{Kind: CmdSecondary, ID: 2})
	for w.a.round() {
	}
	if !w.a.c.Primary() {
		t.Error("Secondary before its peer knows")
	}
	w.a.add(Event{Kind: EvRequest, Op: OpWrite, Sector: 8, Bytes: 4096}, wire.Packet{})
	w.run()
	if role := w.b.c.conns[0].role; !w.a.c.Primary() || role != state.Primary {
		t.Errorf("a request came, and it is %v, and %v to its peer", w.a.c.role, role)
	}
	w.a.command(Command{Kind: CmdSecondary, ID: 3})
	w.run()
	if role := w.b.c.conns[0].role; w.a.c.Primary() || role != state.Secondary {
		t.Errorf("it is %v, and %v to its peer", w.a.c.role, role)
	}
}

// A peer may put "no volume" into any packet. The core must not look for that volume's state.
func TestPacketsOfNoVolume(t *testing.T) {
	level := wire.Level{Version: 121, Features: wire.Features84 | wire.FF2PCV2}
	for code := range wire.Code(0x60) {
		for _, stream := range []wire.Stream{wire.Data, wire.Control} {
			k, ok := shortestPacket(wire.Header{Code: code, Volume: wire.VolumeNone, Stream: stream}, level)
			if !ok {
				continue
			}
			t.Run(code.String(), func(t *testing.T) {
				w := newNines(t)
				w.a.c.Step(&Event{Kind: EvPacket, Now: w.a.now, Stream: stream, Packet: &k})
				w.a.c.Ready()
				if n := w.a.c.conns[0]; code == wire.PUUIDs110 && n.state != state.ProtocolError {
					t.Errorf("the connection is %v", n.state)
				}
			})
		}
	}
}

// shortestPacket returns the shortest packet with the header h and a body of zeroes that the codec accepts.
func shortestPacket(h wire.Header, l wire.Level) (k wire.Packet, ok bool) {
	var zeroes [512]byte
	for h.Length = 0; h.Length <= uint32(len(zeroes)); h.Length += 4 {
		if n, err := l.FixedLen(h); err == nil && wire.Decode(h, zeroes[:n], l, &k) == nil {
			return k, true
		}
	}
	return k, false
}

// A Primary gets a prepare whose initiator cannot have begun it.
func TestPrepareOfImpossibleInitiator(t *testing.T) {
	for initiator, want := range map[int32]state.Conn{0: state.Connected, -1: state.ProtocolError, MaxPeers + 1: state.ProtocolError} {
		w := newNines(t)
		w.a.command(Command{Kind: CmdPrimary, ID: 1})
		w.run()
		k := wire.Packet{Code: wire.PTwoPCPrepare, Volume: wire.VolumeNone, TwoPC: &wire.TwoPC{TID: 7, Initiator: initiator, Target: wire.NoNode}}
		w.a.c.Step(&Event{Kind: EvPacket, Now: w.a.now, Stream: wire.Data, Packet: &k})
		w.a.c.Ready()
		if is, busy := w.a.c.conns[0].state, w.a.c.drbd9.twoPC.Busy(); is != want || busy {
			t.Errorf("initiator %d: the connection is %v, want %v; in a transaction: %v", initiator, is, want, busy)
		}
	}
}
