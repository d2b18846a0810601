package transport

import (
	"bytes"
	"math/rand/v2"
	"testing"
	"unsafe"

	"github.com/urbd/urbd/transport/wire"
	"github.com/urbd/urbd/ublk/uring"
)

// listed returns the bytes that a message lists.
func listed(m *uring.Message) (all []byte) {
	for _, v := range unsafe.Slice(m.Hdr.Iov, m.Hdr.Iovlen) {
		all = append(all, unsafe.Slice(v.Base, v.Len)...)
	}
	return all
}

// cookies are Events that keep the cookies of what was sent.
type cookies struct {
	Events
	sent []uint64
}

func (c *cookies) Sent(_ *Link, cookie uint64) { c.sent = append(c.sent, cookie) }

// A queue with little room, whose socket takes any number of bytes at a time,
// against a slice of bytes.
func TestSendQueue(t *testing.T) {
	for seed := range uint64(20) {
		sendQueueTest(t, seed)
	}
}

func sendQueueTest(t *testing.T, seed uint64) {
	tr := newTraffic(t, seed)
	o := Options{Packets: 64, HeaderBytes: 5 * wire.MaxPacket, BatchBytes: 20000}.withDefaults()
	mem, err := o.newMem()
	if err != nil {
		t.Fatal(err)
	}
	defer mem.Close()
	var q sendQueue
	q.init(wire.Data, -1, level101, &o, mem)
	c := &cookies{}
	l := &Link{events: c}
	var model []byte // queued bytes that the socket did not take
	var ends []int   // where packets end in all bytes so far
	total, refused := 0, 0
	for range 5000 {
		if tr.rnd.IntN(8) > 0 {
			g := tr.draw()
			if g.stream != wire.Data || len(g.data) > 16384 {
				continue
			}
			if !q.push(&g.packet, g.data, uint64(len(ends)+1), true) {
				refused++
				continue
			}
			b := append(encode(g.packet), g.data...)
			model = append(model, b...)
			total += len(b)
			ends = append(ends, total)
			continue
		}
		q.fill()
		if q.batch == 0 {
			continue
		}
		b := listed(&q.msg)
		if uint64(len(b)) != q.bytes || !bytes.HasPrefix(model, b) {
			t.Fatalf("seed %d: the message lists %d bytes, announces %d, and they are not the next ones", seed, len(b), q.bytes)
		}
		n := len(b)
		if tr.rnd.IntN(2) == 0 {
			n = 1 + tr.rnd.IntN(n)
		}
		l.taken(&q, uint64(n))
		model = model[n:]
		sent := 0
		for sent < len(ends) && ends[sent] <= total-len(model) {
			sent++
		}
		if len(c.sent) != sent || sent > 0 && c.sent[sent-1] != uint64(sent) {
			t.Fatalf("seed %d: %d packets told as sent, want %d", seed, len(c.sent), sent)
		}
	}
	if refused == 0 || len(c.sent) < 100 {
		t.Errorf("seed %d: %d packets sent, %d refused: the test is not one", seed, len(c.sent), refused)
	}
}

// A message ends at its number of iovecs, too.
func TestManyIovecs(t *testing.T) {
	r := newRing(t)
	fa, fb := tcpStreams(t)
	a, b := start(t, r, fa, 1, Options{}), start(t, r, fb, 1, Options{})
	rnd := rand.New(rand.NewPCG(1, 1))
	mem := newMem(t, 1<<20).Bytes()
	const n = 3 * maxIovecs / 2
	for i := range n {
		at := 512 * rnd.IntN(2000)
		a.link.Send(wire.Data, &wire.Packet{Code: wire.PData, DataLen: 512, Seq: uint32(i)}, mem[at:at+512], 1)
	}
	run(t, r, func() bool { return len(b.got) == n })
	for i, g := range b.got {
		if g.packet.Seq != uint32(i) {
			t.Fatalf("packet %d has number %d", i, g.packet.Seq)
		}
	}
	finish(t, r, a, b)
}
