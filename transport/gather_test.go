package transport

import (
	"math"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/transport/wire"
	"github.com/urbd/urbd/ublk/uring"
)

// acker is a Link that acknowledges each write as an engine does, after the ring's Dispatch.
// Its peer is the test, with bare sockets.
type acker struct {
	*end
	ring  *uring.Ring
	peer  [2]int
	acked int
}

func newAcker(t *testing.T) *acker {
	t.Helper()
	own, peer := streams(t)
	a := &acker{ring: newRing(t), peer: peer}
	a.end = start(t, a.ring, own, 8, Options{RecvBytes: 1})
	t.Cleanup(func() {
		finish(t, a.ring, a.end)
		_, _ = unix.Close(peer[0]), unix.Close(peer[1])
	})
	return a
}

// offer puts n writes into the data socket, but for the last bytes.
func (a *acker) offer(n int, size uint32, lacking int) {
	a.t.Helper()
	var b []byte
	for range n {
		p := wire.Packet{Code: wire.PData, DataLen: size}
		b = append(p.Append(b, level101), make([]byte, size)...)
	}
	b = b[:len(b)-lacking]
	if err := unix.SetsockoptInt(a.peer[0], unix.SOL_SOCKET, unix.SO_SNDBUFFORCE, 2*len(b)); err != nil {
		a.t.Skipf("a socket that holds %d bytes needs root: %v", len(b), err)
	}
	if n, err := unix.Write(a.peer[0], b); n != len(b) {
		a.t.Fatalf("the socket took %d of %d bytes: %v", n, len(b), err)
	}
}

// turn sleeps only for work beside the thread. It returns how many acks reached the peer, and whether anything completed.
func (a *acker) turn() (acks int, busy bool) {
	a.t.Helper()
	ack := wire.Packet{Code: wire.PWriteAck}
	for ; a.acked < len(a.got); a.acked++ {
		a.link.Send(wire.Control, &ack, nil, 0)
	}
	var completions uint32
	if a.link.ahead.isAwaited {
		completions = 1
	}
	if err := a.ring.SubmitAndWait(completions, time.Minute); err != nil {
		a.t.Fatal(err)
	}
	busy = a.ring.Dispatch() > 0
	n, _ := unix.Read(a.peer[1], make([]byte, 4096))
	return max(n, 0) / len(ack.Append(nil, level101)), busy
}

// untilAsleep returns the acks of each message, up to where an engine would sleep.
func (a *acker) untilAsleep() (messages []int, all int) {
	for busy := true; busy; {
		var acks int
		acks, busy = a.turn()
		if acks > 0 {
			messages, all = append(messages, acks), all+acks
		}
	}
	return messages, all
}

// withoutReadingAhead has the ring receive all, as it does while the socket has little waiting.
func (a *acker) withoutReadingAhead() *acker {
	a.link.ahead.threshold = math.MaxUint32
	return a
}

func TestGather_AcksOfLargeWrites(t *testing.T) {
	const writes, most = 20, gatherBytes/large + 1
	a := newAcker(t).withoutReadingAhead()
	a.offer(writes, large, 0)
	messages, all := a.untilAsleep()
	if all != writes || len(messages) > writes/(most-1) {
		t.Errorf("acks in each message: %v", messages)
	}
	for _, n := range messages {
		if n > most {
			t.Errorf("acks wait for more than %d bytes: %v", gatherBytes, messages)
		}
	}
}

// The socket has more, but not the whole of the next write: no ack waits for the rest.
func TestGather_NotWhileAsleep(t *testing.T) {
	for _, lacking := range []int{1, large / 2, large, large + 10} {
		a := newAcker(t)
		a.offer(3, large, lacking)
		if messages, all := a.untilAsleep(); all != 2 {
			t.Errorf("%d bytes of the third write are lacking, and acks are %v", lacking, messages)
		}
	}
}

// The last write has come, and the socket is empty: an ack waits one turn for that one's.
func TestGather_ForTheLastWrite(t *testing.T) {
	a := newAcker(t)
	a.offer(2, large, 0)
	a.untilAsleep()
	a.offer(1, large, 0)
	for len(a.got) < 3 {
		a.turn()
	}
	first, _ := a.turn()
	a.acked--
	if second, _ := a.turn(); first != 0 || second != 2 {
		t.Errorf("%d acks, and then %d; want both together", first, second)
	}
}

// waiting returns a Link with an ack that waits.
func waiting(t *testing.T) *acker {
	t.Helper()
	a := newAcker(t).withoutReadingAhead()
	a.offer(8, large, 0)
	for len(a.got) == 0 {
		a.turn()
	}
	if acks, _ := a.turn(); acks != 0 {
		t.Fatal("the first ack does not wait")
	}
	return a
}

func TestGather_EndsWith(t *testing.T) {
	for name, event := range map[string]func(*Link){
		"another packet": func(l *Link) { l.Send(wire.Control, &wire.Packet{Code: wire.PBarrierAck}, nil, 0) },
		"a ping":         func(l *Link) { l.Send(wire.Control, &wire.Packet{Code: wire.PPing}, nil, 0) },
		"stop":           func(l *Link) { l.Stop("test") },
	} {
		t.Run(name, func(t *testing.T) {
			a := waiting(t)
			event(a.link)
			first, _ := a.turn()
			if second, _ := a.turn(); first+second == 0 {
				t.Error("the ack goes on waiting")
			}
		})
	}
}

func TestGather_Drop(t *testing.T) {
	a := waiting(t)
	a.link.Drop("test")
	run(t, a.ring, func() bool { return len(a.downs) > 0 })
	expectDown(t, a.end, DownDropped, "test")
}
