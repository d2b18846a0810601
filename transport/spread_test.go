package transport

import (
	"context"
	"net/netip"
	"testing"
	"time"

	"github.com/urbd/urbd/transport/lanes"
	"github.com/urbd/urbd/transport/route"
	"github.com/urbd/urbd/transport/usertls"
	"github.com/urbd/urbd/transport/wire"
	"github.com/urbd/urbd/ublk/uring"
	"golang.org/x/sys/unix"
)

func path(n int) route.Path {
	return route.Path{Local: netip.AddrPortFrom(netip.IPv6Loopback(), uint16(n))}
}

// spreader is an end with lanes, which has path 0 at first.
type spreader struct {
	*end
	*lanes.Bundle
	joins map[route.Path]chan lanes.Sockets
}

const testPaths = 12

func newSpreader(t *testing.T, r *uring.Ring, fds [2]int) *spreader {
	t.Helper()
	s := &spreader{joins: map[route.Path]chan lanes.Sockets{}}
	for n := range testPaths {
		s.joins[path(n)] = make(chan lanes.Sockets)
	}
	join := func(ctx context.Context, p route.Path) (lanes.Sockets, usertls.Pair, error) {
		select {
		case fds := <-s.joins[p]:
			return fds, ciphersOf(fds), nil
		case <-ctx.Done():
			return lanes.Sockets{}, usertls.Pair{}, ctx.Err()
		}
	}
	var err error
	if s.Bundle, err = lanes.New(lanes.Config{Path: path(0), Sockets: fds, Ciphers: ciphersOf(fds), Join: join, Changed: func() {}}); err != nil {
		t.Fatal(err)
	}
	s.end = start(t, r, fds, 2, Options{Lanes: s.Bundle, StopTimeout: time.Minute})
	return s
}

func (s *spreader) join(t *testing.T, r *uring.Ring, n int, fds [2]int) {
	t.Helper()
	want := s.width() + 1
	s.Want(append(s.Paths(), path(n)))
	s.joins[path(n)] <- fds
	run(t, r, func() bool { return s.width() == want })
}

func (s *spreader) width() int { return len(s.link.spread.lanes) }

// Packets keep their order while lanes come and go under them, and Stop loses none.
func TestSpread(t *testing.T) { inClearAndEncrypted(t, testSpread) }

func testSpread(t *testing.T, streams connect) {
	r, tr := newRing(t), newTraffic(t, 1)
	x, y := streams(t)
	ends := [2]*spreader{newSpreader(t, r, x), newSpreader(t, r, y)}
	var want [2][]got
	send := func(from ...int) {
		for _, i := range from {
			for range 10 {
				g := tr.draw()
				ends[i].link.Send(g.stream, &g.packet, g.data, 1)
				want[1-i] = append(want[1-i], g)
			}
		}
	}
	for n := 1; n < testPaths; n++ {
		x, y = streams(t)
		for i, fds := range [][2]int{x, y} {
			ends[i].join(t, r, n, fds)
			send(0, 1)
		}
		if n > 1 {
			ends[n%2].Want([]route.Path{path(n - 1), path(n)})
			run(t, r, func() bool { return ends[0].width() == 2 && ends[1].width() == 2 })
		}
	}
	run(t, r, func() bool { return len(ends[0].got) == len(want[0]) })
	send(0)
	ends[0].link.Stop("enough")
	run(t, r, func() bool { return len(ends[0].downs) > 0 && len(ends[1].downs) > 0 })
	expectDown(t, ends[1].end, DownEOF, "peer closed")
	for i, e := range ends {
		same(t, e.got, want[i])
		if len(e.sent) != len(want[1-i]) {
			t.Errorf("%d of %d payloads came back", len(e.sent), len(want[1-i]))
		}
	}
	finish(t, r, ends[0].end, ends[1].end)
}

// A ping that waits for its time keeps no lane.
func TestSpreadQuiet(t *testing.T) { inClearAndEncrypted(t, testSpreadQuiet) }

func testSpreadQuiet(t *testing.T, streams connect) {
	r := newRing(t)
	x, y := streams(t)
	a, b := newSpreader(t, r, x), newSpreader(t, r, y)
	a.link.SendAfter(time.Hour, &wire.Packet{Code: wire.PPing, Volume: wire.VolumeNone})
	x, y = streams(t)
	a.join(t, r, 1, x)
	b.join(t, r, 1, y)
	b.Want([]route.Path{path(1)})
	run(t, r, func() bool { return a.width() == 1 && b.width() == 1 && len(b.got) == 1 })
	finish(t, r, a.end, b.end)
}

// A peer may cut anywhere. A chunk that was there before, or has nothing, ends the connection.
func TestSpreadChunks(t *testing.T) {
	for _, bad := range []string{"\x00\x00\x00\x01\x00\x00\x00\x08", "\x00\x00\x01\x00\x00\x00\x00\x00"} {
		r := newRing(t)
		x, first := streams(t)
		a := newSpreader(t, r, x)
		x, second := streams(t)
		a.join(t, r, 1, x)
		write := func(fd int, b []byte) {
			if _, err := unix.Write(fd, b); err != nil {
				t.Fatal(err)
			}
		}
		p := wire.Packet{Code: wire.PBarrier, Volume: wire.VolumeNone, Barrier: 7}
		for i, b := range p.Append(nil, level101) {
			write([]int{second[0], first[0]}[i%2], []byte{0, 0, 0, byte(i + 1), 0, 0, 0, 1, b})
		}
		run(t, r, func() bool { return len(a.got) == 1 })
		same(t, a.got, []got{{stream: wire.Data, packet: p}})
		write(first[0], []byte(bad))
		run(t, r, func() bool { return len(a.downs) > 0 })
		expectDown(t, a.end, DownNetwork, "came after chunk")
		finish(t, r, a.end)
		for _, fd := range append(first[:], second[:]...) {
			unix.Close(fd)
		}
	}
}
