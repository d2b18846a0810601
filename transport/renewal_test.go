package transport

import (
	"testing"
	"time"

	"github.com/urbd/urbd/transport/wire"
	"github.com/urbd/urbd/ublk/uring"
	"golang.org/x/sys/unix"
)

func renewable(t *testing.T, r *uring.Ring, fds [2]int, limit uint64) *end {
	return start(t, r, fds, 4, Options{Renewal: NewRenewal(fds[0], fds[1], ciphersOf(fds), limit), RecvBatch: 7})
}

func isDue(e *end) bool { return len(e.link.o.Renewal.due) > 0 }

// offer does what the owner of a Link does when new sockets are due.
func offer(e *end, fds [2]int) {
	n := e.link.o.Renewal
	<-n.Due()
	n.Offer(fds[0], fds[1], ciphersOf(fds))()
}

// The streams move again and again under traffic of all kinds, with one end late or paused at
// times. Every packet arrives once and in order, and the owners see nothing else.
func TestRenewal(t *testing.T) { inClearAndEncrypted(t, testRenewal) }

func testRenewal(t *testing.T, streams connect) {
	r := newRing(t)
	fa, fb := streams(t)
	a, b := renewable(t, r, fa, 1<<20), renewable(t, r, fb, 1<<20)
	tr := newTraffic(t, 7)
	var fromA, fromB []got
	var cookies uint64
	send := func(e *end, out *[]got, g got) {
		*out = append(*out, g)
		cookies++
		e.link.Send(g.stream, &g.packet, g.data, cookies)
	}
	turn := func() {
		if err := r.SubmitAndWait(1, time.Millisecond); err != nil {
			t.Fatal(err)
		}
		r.Dispatch()
	}
	renewals, late := 0, 0
	for round := 0; renewals < 20 || late > 0; round++ {
		if round > 200000 || len(a.downs)+len(b.downs) > 0 {
			t.Fatalf("%d renewals in %d rounds: %v, %v", renewals, round, a.err, b.err)
		}
		if len(fromA)-len(b.got) < 20 && len(fromB)-len(a.got) < 20 {
			send(a, &fromA, tr.draw())
			send(b, &fromB, tr.draw())
		}
		if round%7 == 0 {
			ping := got{stream: wire.Control, packet: wire.Packet{Code: wire.PPing, Volume: wire.VolumeNone}}
			fromA = append(fromA, ping)
			a.link.SendAfter(time.Hour, &ping.packet)
			b.link.Pause()
		}
		switch {
		case late > 0:
			late--
			if late == 0 {
				offer(b, fb)
			}
		case isDue(a) && isDue(b):
			fa, fb = streams(t)
			offer(a, fa)
			renewals, late = renewals+1, 1+tr.rnd.IntN(20)
		}
		turn()
		b.link.Resume()
	}
	send(a, &fromA, got{stream: wire.Control, packet: wire.Packet{Code: wire.PPing, Volume: wire.VolumeNone}})
	run(t, r, func() bool {
		return len(a.got) == len(fromB) && len(b.got) == len(fromA) && uint64(len(a.sent)+len(b.sent)) == cookies
	})
	same(t, b.got, fromA)
	same(t, a.got, fromB)
	if n := len(a.link.sockets()); n != 4 {
		t.Errorf("%d sockets are open, want those in use and the two before", n)
	}
	finish(t, r, a, b)
	<-a.link.o.Renewal.Ended()
}

// A Link ends as ever while it waits for new sockets, and closes those that come too late.
func TestRenewalThatIsNotCompleted(t *testing.T) {
	r := newRing(t)
	fa, fb := streams(t)
	a, b := renewable(t, r, fa, 1), renewable(t, r, fb, 1)
	a.link.Send(wire.Data, &wire.Packet{Code: wire.PBarrier, Volume: wire.VolumeNone}, nil, 1)
	run(t, r, func() bool { return isDue(a) && isDue(b) })
	fa, fb = streams(t)
	offer(a, fa)
	run(t, r, func() bool { return b.link.read[0].awaitsSocket && b.link.read[1].awaitsSocket })
	b.link.Stop("disconnect")
	run(t, r, func() bool { return len(a.downs) > 0 && len(b.downs) > 0 })
	expectDown(t, b, DownDropped, "disconnect")
	offer(b, fb)
	if _, err := unix.Getpeername(fb[0]); err == nil {
		t.Error("a socket that was offered too late is open")
	}
	finish(t, r, a, b)
}

func TestNewSocketThatNobodyAgreedOn(t *testing.T) {
	r := newRing(t)
	fa, fb := streams(t)
	a := start(t, r, fa, 1, Options{})
	defer closeAll(fb[:])
	p := wire.Packet{Code: wire.PNewSocket, Volume: wire.VolumeNone}
	if _, err := unix.Write(fb[0], p.Append(nil, level101)); err != nil {
		t.Fatal(err)
	}
	run(t, r, func() bool { return len(a.downs) > 0 })
	expectDown(t, a, DownProtocol, "P_NEW_SOCKET")
}
