package transport

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/urbd/urbd/transport/wire"
	"golang.org/x/sys/unix"
)

var ping, pong, ack = wire.Packet{Code: wire.PPing}, wire.Packet{Code: wire.PPingAck}, wire.Packet{Code: wire.PWriteAck}

// A pair that only asks whether the other is there wakes for what comes, and
// for nothing that it sends.
func TestKeepalive_OneWakePerPacket(t *testing.T) {
	r := newRing(t)
	fa, fb := streams(t)
	a, b := start(t, r, fa, 1, Options{}), start(t, r, fb, 1, Options{})
	const every, rounds = 20 * time.Millisecond, 6
	b.onPacket = func(*wire.Packet) { b.link.Send(wire.Control, &pong, nil, 0) }
	a.onPacket = func(*wire.Packet) { a.link.SendAfter(every, &ping) }
	a.link.SendAfter(every, &ping)
	run(t, r, func() bool { return len(a.got) == 1 })
	before, began := r.Stats(), time.Now()
	run(t, r, func() bool { return len(a.got) == 1+rounds })
	now, took := r.Stats(), time.Since(began)
	if n := now.CQEs - before.CQEs; n != 2*rounds { // both ends are on this ring
		t.Errorf("%d completions for %d packets", n, 2*rounds)
	}
	if n := now.Enters - before.Enters; n > 3*rounds { // a signal may end a wait too
		t.Errorf("%d enters for %d packets", n, 2*rounds)
	}
	if took < (rounds-1)*every {
		t.Errorf("%d pings every %v took %v", rounds, every, took)
	}
	finish(t, r, a, b)
}

// What there is to send does not wait for the ping's time, and follows it.
func TestKeepalive_PingGoesWithTheNext(t *testing.T) { inClearAndEncrypted(t, pingGoesWithTheNext) }

func pingGoesWithTheNext(t *testing.T, streams connect) {
	r := newRing(t)
	fa, fb := streams(t)
	a, b := start(t, r, fa, 1, Options{}), start(t, r, fb, 1, Options{})
	for range 3 {
		a.link.SendAfter(time.Hour, &ping)
		turn(t, r)
		turn(t, r)
		if len(b.got) != 0 {
			t.Fatalf("%v came before its time", &b.got[0])
		}
		a.link.Send(wire.Control, &ack, nil, 0)
		a.link.Send(wire.Control, &ack, nil, 0)
		run(t, r, func() bool { return len(b.got) == 3 })
		if b.got[0].packet.Code != wire.PPing || b.got[1].packet.Code != wire.PWriteAck {
			t.Fatalf("came as %v, %v", &b.got[0], &b.got[1])
		}
		b.got = nil
	}
	finish(t, r, a, b)
}

// Pings, answers and others in any order and at any time arrive in that order.
func TestKeepalive_KeepsOrder(t *testing.T) {
	t.Run("plain", func(t *testing.T) { keepsOrder(t, 0, streams) })
	t.Run("as with TLS", func(t *testing.T) { keepsOrder(t, unix.MSG_WAITALL, streams) })
	t.Run("encrypted", func(t *testing.T) { keepsOrder(t, 0, encryptedStreams) })
}

func keepsOrder(t *testing.T, without int, streams connect) {
	r := newRing(t)
	rng := rand.New(rand.NewPCG(3, 5))
	fa, fb := streams(t)
	a, b := start(t, r, fa, 1, Options{}), start(t, r, fb, 1, Options{})
	a.link.sendFlags &^= without
	var sent []wire.Code
	for range 4000 {
		p := []*wire.Packet{&ping, &pong, &ack}[rng.IntN(3)]
		sent = append(sent, p.Code)
		if p == &ping && rng.IntN(2) == 0 {
			a.link.SendAfter(time.Duration(rng.IntN(300))*time.Microsecond, p)
		} else {
			a.link.Send(wire.Control, p, nil, 0)
		}
		for range rng.IntN(3) {
			if err := r.SubmitAndWait(0, 0); err != nil {
				t.Fatal(err)
			}
			r.Dispatch()
		}
	}
	a.link.Send(wire.Control, &ack, nil, 0)
	sent = append(sent, wire.PWriteAck)
	run(t, r, func() bool { return len(b.got) == len(sent) })
	for i, c := range sent {
		if b.got[i].packet.Code != c {
			t.Fatalf("packet %d came as %v, sent was %v", i, &b.got[i], c)
		}
	}
	finish(t, r, a, b)
}

// However a connection ends while a ping waits for its time, it ends at once.
func TestKeepalive_Ends(t *testing.T) {
	for name, end := range map[string]func(a, b *end){
		"drop": func(a, _ *end) { a.link.Drop("no more") },
		"stop": func(a, b *end) {
			b.onPacket = nil
			a.link.Stop("no more")
		},
		"peer": func(_, b *end) { b.link.Drop("no more") },
		"dead": func(a, _ *end) { _ = unix.Shutdown(a.link.send[1].fd, unix.SHUT_RDWR) },
	} {
		t.Run(name, func(t *testing.T) {
			for _, wait := range []time.Duration{time.Hour, 1, 0} {
				r := newRing(t)
				fa, fb := streams(t)
				a, b := start(t, r, fa, 1, Options{}), start(t, r, fb, 1, Options{})
				a.link.SendAfter(wait, &ping)
				if wait > 0 {
					turn(t, r)
				}
				end(a, b)
				run(t, r, func() bool { return len(a.downs) > 0 })
				finish(t, r, a, b)
			}
		})
	}
}
