package transport

import (
	"math/rand/v2"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/transport/usertls"
	"github.com/urbd/urbd/transport/wire"
	"github.com/urbd/urbd/ublk/uring"
)

// roomy has the sockets hold much, as those of TCP do on a fast link.
func roomy(streams connect) connect {
	return func(t testing.TB) (a, b [2]int) {
		a, b = streams(t)
		for _, fd := range []int{a[0], b[0]} {
			if err := unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_SNDBUFFORCE, 4<<20); err != nil {
				t.Skipf("a large socket needs root: %v", err)
			}
		}
		return a, b
	}
}

// flood sends n writes, mostly large ones. Their cookies count from 1.
func flood(tr *traffic, from *end, n int) (sent []got) {
	for i := range n {
		size := []int{4096, large, 128 << 10, 128 << 10, 128 << 10, offloadBytes, 1 << 20}[tr.rnd.IntN(7)]
		g := got{stream: wire.Data, packet: wire.Packet{Code: wire.PData, Seq: uint32(i), DataLen: uint32(size)}, data: tr.mem[tr.rnd.IntN(3<<20):][:size]}
		from.link.Send(g.stream, &g.packet, g.data, uint64(i+1))
		sent = append(sent, g)
	}
	return sent
}

func turns(t *testing.T, r *uring.Ring, n int) {
	t.Helper()
	for range n {
		if err := r.SubmitAndWait(1, time.Millisecond); err != nil {
			t.Fatal(err)
		}
		r.Dispatch()
	}
}

func TestOffload_LargeWritesArriveAsTheyWereSent(t *testing.T) {
	inClearAndEncrypted(t, func(t *testing.T, streams connect) {
		r := newRing(t)
		fa, fb := roomy(streams)(t)
		a, b := start(t, r, fa, 1, Options{}), start(t, r, fb, 1, Options{RecvBatch: 3})
		sent := flood(newTraffic(t, 1), a, 200)
		run(t, r, func() bool { return len(b.got) == len(sent) && len(a.sent) == len(sent) })
		same(t, b.got, sent)
		if !a.link.sending.hasBell || !b.link.receiving.hasBell {
			t.Error("the thread has done all the work")
		}
		finish(t, r, a, b)
	})
}

func TestOffload_SmallWritesStayOnTheThread(t *testing.T) {
	r := newRing(t)
	fa, fb := roomy(encryptedStreams)(t)
	a, b := start(t, r, fa, 1, Options{}), start(t, r, fb, 1, Options{})
	payload := newMem(t, 4096).Bytes()[:4096]
	for range 200 {
		a.link.Send(wire.Data, &wire.Packet{Code: wire.PData, DataLen: 4096}, payload, 0)
	}
	run(t, r, func() bool { return len(b.got) == 200 })
	if a.link.sending.hasBell || b.link.receiving.hasBell {
		t.Error("a goroutine has worked on them")
	}
	finish(t, r, a, b)
}

func TestOffload_Renewal(t *testing.T) {
	inClearAndEncrypted(t, func(t *testing.T, streams connect) { testRenewal(t, roomy(streams)) })
}

// Whenever either end gives up, what has arrived is the beginning of what was sent. After Stop it is all of that.
func TestOffload_EndAtAnyTime(t *testing.T) {
	inClearAndEncrypted(t, func(t *testing.T, streams connect) {
		tr := newTraffic(t, 2)
		for round := range 24 {
			t.Run("", func(t *testing.T) {
				r := newRing(t)
				fa, fb := roomy(streams)(t)
				o := Options{StopTimeout: time.Minute}
				a, b := start(t, r, fa, 1, o), start(t, r, fb, 1, o)
				sent := flood(tr, a, 30)
				turns(t, r, tr.rnd.IntN(12))
				[]func(string){a.link.Stop, a.link.Drop, b.link.Stop, b.link.Drop}[round%4]("test")
				run(t, r, func() bool { return len(a.downs) > 0 && len(b.downs) > 0 })
				if round%4 != 0 {
					sent = sent[:len(b.got)]
				}
				same(t, b.got, sent)
				finish(t, r, a, b)
			})
		}
	})
}

// A record is changed while the socket has much more behind it.
func TestOffload_ChangedRecordEndsTheStream(t *testing.T) {
	for _, size := range []uint32{128 << 10, 1 << 20} {
		t.Run("", func(t *testing.T) {
			r := newRing(t)
			fa, fb := roomy(encryptedStreams)(t)
			defer closeAll(fb[:])
			var sizes []uint32
			for range (3 << 20) / size {
				sizes = append(sizes, size)
			}
			stream, _ := writesOf(rand.New(rand.NewPCG(3, 0)), sizes)
			records, _, _ := cipherOf[fb[0]].Encrypt(make([]byte, 0, 200*usertls.RecordRoom), [][]byte{stream})
			records[(3<<20)/2+100_000] ^= 1
			if n, err := unix.Write(fb[0], records); n != len(records) {
				t.Fatalf("the socket took %d of %d bytes: %v", n, len(records), err)
			}
			_ = unix.Shutdown(fb[1], unix.SHUT_WR)
			a := start(t, r, fa, 1, Options{StopTimeout: time.Minute})
			run(t, r, func() bool { return a.link.read[0].ended })
			if want := len(sizes) / 2; len(a.got) != want {
				t.Errorf("%d writes have arrived, want %d", len(a.got), want)
			}
			finish(t, r, a)
		})
	}
}

// A socket tells of a reset only once, and the goroutine meets that behind other bytes.
func TestOffload_ErrorIsNotLost(t *testing.T) {
	for _, size := range []uint32{128 << 10, 1 << 20} {
		t.Run("", func(t *testing.T) {
			r := newRing(t)
			fa, fb := roomy(streams)(t)
			stream, _ := writesOf(rand.New(rand.NewPCG(4, 0)), []uint32{large, size, size, size, size})
			stream = stream[:len(stream)-int(size)/2]
			if n, err := unix.Write(fb[0], stream); n != len(stream) {
				t.Fatalf("the socket took %d of %d bytes: %v", n, len(stream), err)
			}
			if _, err := unix.Write(fa[0], []byte{0}); err != nil { // A socket that is closed with unread bytes resets its peer.
				t.Fatal(err)
			}
			_ = unix.Close(fb[0])
			a := start(t, r, fa, 1, Options{StopTimeout: time.Minute})
			run(t, r, func() bool { return a.link.read[0].ended })
			_ = unix.Close(fb[1])
			run(t, r, func() bool { return len(a.downs) > 0 })
			expectDown(t, a, DownNetwork, "reset")
			if len(a.got) != 4 {
				t.Errorf("%d writes have arrived, want 4", len(a.got))
			}
			finish(t, r, a)
		})
	}
}

func TestOffload_IdleLinkGivesItsBuffersBack(t *testing.T) {
	a := newAcker(t)
	a.offer(20, 128<<10, 0)
	a.untilAsleep()
	run(t, a.ring, func() bool { return !a.link.ahead.isReading })
	before, _ := a.link.mem.Resident()
	a.link.SendAfter(time.Hour, &wire.Packet{Code: wire.PPing, Volume: wire.VolumeNone})
	if after, err := a.link.mem.Resident(); err != nil || before-after < 2*aheadBytes-4*4096 { // The ping takes some pages.
		t.Errorf("the Link had %d bytes, and has %d: %v", before, after, err)
	}
}

func TestOffload_PanicReachesTheThread(t *testing.T) {
	var b offload
	b.init(newMem(t, 4096), func() int32 { panic("our bug") })
	if !b.takes(offloadBytes) {
		t.Fatal("there is no eventfd")
	}
	b.running.Add(1)
	go b.run()
	func() {
		defer func() {
			if recover() == nil {
				t.Error("the work has ended without a panic")
			}
		}()
		b.ended()
	}()
	if _, err := unix.Read(b.bell, b.count); err != nil || b.close() != nil {
		t.Errorf("the bell: %v", err)
	}
}
