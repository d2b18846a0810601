package nbd

import (
	"slices"

	"github.com/urbd/urbd/ublk/uring"
)

// This file lets clients outlast their queue, as at an upgrade. A queue that ends as planned is quiesced first: it
// reads no more requests, and answers those that it has. Then it is frozen, and does nothing any more. What is still
// under way at that point is saved in a Waiting for each client: replies that the client has not read, and requests
// that the sink could not finish. The next queue goes on from there.

// Waiting is the state of a client between two queues.
type Waiting struct {
	Who                    *Client
	Structured, Allocation bool  // What the handshake has agreed on.
	Shaking                stage // The stage of an unfinished handshake. Read then has the client's partial message.

	Replies []byte // The replies that the socket has not taken.
	Read    []byte // The requests that are not parsed yet. The last one may be partial.
	Tags    []leftTag
	Write   leftPayload

	fd int // It is in blocking mode.
}

// leftTag is a tag of a request that is not answered; At was its number.
type leftTag struct {
	At, Head, Next uint16
	Owned          bool
	Op             Op
	FUA, MayUnmap  bool
	Errno          int32
	Left           int
	Sector, Rest   uint64
	Bytes, N       uint32
	Cookie         uint64
	Data           []byte
}

// leftPayload is the state of a payload that was being received.
type leftPayload struct {
	Head, Tag uint16
	Got       int
	Rest      uint32
	Sector    uint64
}

// quiesce makes the queue read no more requests. done is closed when those that it has are answered.
func (q *Queue) quiesce(done chan struct{}) { q.halt(done, false) }

// freeze stops all work of the queue. done is closed when it has stopped.
func (q *Queue) freeze(done chan struct{}) { q.halt(done, true) }

func (q *Queue) halt(done chan struct{}, frozen bool) {
	q.quiescing, q.frozen, q.quiesced = true, frozen, done
	for _, c := range q.clients {
		if c != nil && c.flying {
			q.ring.SQE().Cancel(uring.MakeToken(q.kind, opRecv, 0, c.slot))
		}
		if c != nil && c.out.flying && frozen {
			q.ring.SQE().Cancel(uring.MakeToken(q.kind, opSend, 0, c.slot))
		}
	}
	q.notifyQuiesced()
}

// notifyQuiesced closes the waiter's channel if the queue has become idle.
func (q *Queue) notifyQuiesced() {
	if q.quiesced == nil || q.owned > 0 && !q.frozen {
		return
	}
	for _, c := range q.clients {
		if c != nil && (c.flying || c.out.flying && q.frozen) {
			return
		}
	}
	close(q.quiesced)
	q.quiesced = nil
}

// leave returns the state of a client of a frozen queue that is being closed. It frees everything except the socket.
func (c *client) leave() *Waiting {
	w := &Waiting{
		Who: c.who, Structured: c.structured, Allocation: c.allocation, fd: c.fd,
		Replies: c.replyBytes(c.out.last - c.out.first), Read: slices.Clone(c.buf[c.from:c.to]),
		Write: leftPayload{c.write.head, c.write.tag, c.write.got, c.write.rest, c.write.sector},
	}
	q := c.q
	for i := range q.tags {
		t := &q.tags[i]
		if t.client != c || q.tags[t.head].left == 0 {
			continue // The tag is another client's, or its request is complete and its reply is in Replies.
		}
		l := leftTag{uint16(i), t.head, t.next, t.owned, t.op, t.fua, t.mayUnmap, t.errno, t.left, t.sector, t.rest, t.bytes, t.n, t.cookie, nil}
		if op := q.tags[t.head].op; op == OpRead || op == OpWrite {
			l.Data = slices.Clone(q.Buffer(uint16(i)))
		}
		w.Tags = append(w.Tags, l)
	}
	return w
}

// resume goes on where the previous queue has left the client. It returns false if there is no room for the client's
// requests.
func (c *client) resume(w *Waiting) bool {
	q := c.q
	if len(w.Tags) > len(q.free) || len(w.Read) > len(c.buf) {
		return false
	}
	c.to = copy(c.buf, w.Read)
	at := map[uint16]uint16{none: none}
	for _, l := range w.Tags {
		at[l.At] = q.take(c)
	}
	for _, l := range w.Tags {
		i := at[l.At]
		q.tags[i] = tag{
			client: c, head: at[l.Head], next: at[l.Next], op: l.Op, fua: l.FUA, mayUnmap: l.MayUnmap,
			errno: l.Errno, left: l.Left, sector: l.Sector, rest: l.Rest, bytes: l.Bytes, n: l.N, cookie: l.Cookie,
		}
		if l.Data != nil {
			copy(q.Buffer(i), l.Data)
		}
	}
	c.write = payload{at[w.Write.Head], at[w.Write.Tag], w.Write.Got, w.Write.Rest, w.Write.Sector}
	if len(w.Replies) > 0 {
		c.resend(w.Replies)
	}
	for _, l := range w.Tags {
		if l.Owned {
			q.again(at[l.At])
		}
	}
	return true
}

// again delivers a request to the sink that the previous sink had not finished.
func (q *Queue) again(i uint16) {
	t := &q.tags[i]
	if op := q.tags[t.head].op; op == OpDiscard || op == OpWriteZeroes {
		t.rest += uint64(t.bytes)
		q.deliverRange(i)
		return
	}
	q.deliver(i, t.sector)
}
