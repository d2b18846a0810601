package replication

import (
	"fmt"
	"math/rand/v2"
	"runtime/debug"
	"testing"

	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/unit"
	"github.com/urbd/urbd/transport/wire"
)

// steered is a source of random numbers that takes one byte of the fuzzer's input for each.
type steered struct {
	b []byte
	n uint64
}

func (s *steered) Uint64() uint64 {
	s.n++
	if len(s.b) == 0 {
		return s.n * 0x9e3779b97f4a7c15
	}
	v := uint64(s.b[0])
	s.b = s.b[1:]
	return v<<56 | s.n*0x9e3779b9<<8 | v // small numbers are made of the upper or of the lower bits
}

// stranger is a hostile peer that the fuzzer controls, with the checks that its victim must pass.
type stranger struct {
	*mischief
	src   *steered
	admin int // steps since the administrator wanted something
}

// FuzzPeer has a peer say anything, in any order, at any time, over a connection
// that may break, to a node with disks that may fail and an administrator. The
// core must not panic, hang or leave something behind; no write may leave the
// volume or meet another one in flight; a Primary's good data do not become bad
// by what a peer says.
func FuzzPeer(f *testing.F) {
	for seed := range uint64(12) {
		r := rand.New(rand.NewPCG(seed, 2))
		b := make([]byte, 1500)
		for i := range b {
			b[i] = byte(r.Uint32())
		}
		f.Add(b)
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		if len(b) > 1<<14 {
			return
		}
		src := &steered{b: b}
		s := &stranger{mischief: &mischief{rig: newRig(t), rng: rand.New(src)}, src: src, admin: 1000}
		defer s.explain(t)
		s.live()
		s.end()
	})
}

func (s *stranger) explain(t *testing.T) {
	if r := recover(); r != nil {
		for _, line := range s.trail[max(0, len(s.trail)-25):] {
			t.Log(line)
		}
		t.Fatalf("%v\n%s", r, debug.Stack())
	}
}

func (s *stranger) live() {
	s.volatile = s.n(2) == 0
	s.net.Protocol = Protocol(1 + s.n(3))
	s.disk.OnIOError = OnIOError(s.n(3))
	s.holdDisk = func(io DiskIO) bool {
		s.checkWrite(&io)
		return s.n(3) > 0
	}
	s.start(ResOpts{OnNoData: OnNoData(s.n(2))})
	s.attach()
	s.rig.command(Command{Kind: CmdConnect, Peer: rigPeer})
	s.up(wire.UUIDs{Current: rigUUID}, rigSectors, peerState(state.Secondary, state.UpToDate, 8))
	if s.n(3) > 0 {
		s.promote()
	}
	for len(s.src.b) > 0 {
		s.holdMeta = s.n(2) == 0 || len(s.metas) > 0
		s.turn()
		s.settle()
	}
}

// turn makes one step, and checks its effects.
func (s *stranger) turn() {
	d := s.d()
	good, errors := s.c.Primary() && d.disk == state.UpToDate, d.errors
	s.trail = append(s.trail, "")
	if s.n(4) == 0 {
		s.raw()
	} else {
		s.checkEffects()
	}
	if s.wanted() {
		s.admin = 0
	}
	s.admin++
	if good && s.c.Primary() && d.disk == state.Inconsistent && d.errors == errors && s.admin > 40 {
		panic("a Primary's good data were given up on a peer's word")
	}
	if n := len(s.bufs); n > maxPeerRequests {
		panic(fmt.Sprintf("%d payloads are kept", n))
	}
}

// wanted reports whether the administrator has asked for something that may end in an Inconsistent disk, and may still
// wait for the peer.
func (s *stranger) wanted() bool {
	for id, kind := range s.kinds {
		if kind == CmdInvalidate && (s.answers[id] == 0 || id == s.nextID) {
			return true
		}
	}
	return false
}

// raw sends a packet of any bytes, if the codec takes them.
func (s *stranger) raw() {
	h := wire.Header{Code: wire.Code(s.n(0x60)), Volume: uint16(s.n(8) / 7), Stream: []wire.Stream{wire.Data, wire.Control}[s.n(2)]}
	body := make([]byte, s.n(128))
	for i := range body {
		body[i] = byte(s.n(256))
		if len(s.src.b) == 0 {
			return
		}
	}
	h.Length = uint32(len(body)) + uint32(s.n(3))*512
	l := wire.Level{Version: 101, Features: wire.Features84}
	if n, err := l.FixedLen(h); err != nil || n > len(body) {
		return
	}
	var p wire.Packet
	if wire.Decode(h, body, l, &p) != nil {
		return
	}
	s.note("<- raw %v sector %d size %d", p.Code, p.Sector, max(p.Size, p.DataLen))
	s.packet(h.Stream, p)
}

// checkWrite checks that a write lies within the volume, and overlaps no other write in flight.
func (s *stranger) checkWrite(io *DiskIO) {
	if io.Op == OpFlush {
		return
	}
	end := io.Sector + unit.SectorsOf(uint64(io.Bytes))
	if io.Bytes == 0 || end > s.d().size {
		panic(fmt.Sprintf("%v of sectors %d..%d of %d", io.Op, io.Sector, end, s.d().size))
	}
	for i := range s.ios {
		o := &s.ios[i]
		if io.Op != OpRead && o.Op != OpRead && o.Op != OpFlush && o.Sector < end && io.Sector < o.Sector+unit.SectorsOf(uint64(o.Bytes)) {
			panic(fmt.Sprintf("%v %d+%d while %v %d+%d is under way", io.Op, io.Sector, io.Bytes, o.Op, o.Sector, o.Bytes))
		}
	}
}
