package nbd

import (
	"encoding/binary"
	"fmt"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/ublk/uring"
)

// This file sends the replies of one NBD client. A request whose pieces are all complete is queued by its first tag
// (queue.go). One SENDMSG of io_uring is in flight at a time, and takes several replies. The data of a read are sent
// straight from the tags' buffers, so the tags are freed only when the socket has taken them.

const (
	headSize   = 64      // room for a reply's header
	batchBytes = 1 << 20 // A SENDMSG takes no further replies beyond this size, because its tags stay in use until it ends.
	atOnce     = 64 << 10
)

// replies has the pending replies of a client in their order, and the SENDMSG that takes them from the front.
type replies struct {
	ring        []uint16 // The first tag of each queued reply. Its length is a power of two.
	first, last uint32
	heads       []byte // The memory for the header of each reply in ring.
	msg         uring.Message

	flying bool
	raw    []byte // replies that an earlier queue has left, which go first
	batch  uint32 // replies in the SENDMSG
	bytes  int
	ticket uint64 // The ring's count of submitted SQEs at which the kernel has this SENDMSG.
}

// powerOfTwo rounds n up.
func powerOfTwo(n int) int {
	p := 1
	for p < n {
		p *= 2
	}
	return p
}

func repliesSize(depth int) int {
	return powerOfTwo(depth)*headSize + uring.MessageSize(2*depth) + 4096
}

func (r *replies) init(mem *uring.Mem, depth int) {
	r.ring = make([]uint16, powerOfTwo(depth))
	r.msg = uring.NewMessage(mem, 2*depth)
	r.heads = mem.Carve(len(r.ring)*headSize, 64)
}

func (r *replies) at(i uint32) uint32 { return i & uint32(len(r.ring)-1) }

// answer queues the reply to a request all of whose pieces are done.
func (c *client) answer(i uint16) {
	if c.ended {
		c.q.release(i)
		return
	}
	r := &c.out
	r.ring[r.at(r.last)] = i
	r.last++
	switch {
	case c.q.frozen:
	case !r.flying:
		c.send()
	case r.last-r.first == r.batch+1 && r.bytes < batchBytes && c.q.ring.Stats().SQEs < r.ticket: // The kernel has not seen the SENDMSG yet, so it may still grow.
		c.extend()
	}
}

// release takes back all tags of an answered request.
func (q *Queue) release(i uint16) {
	for i != none {
		next := q.tags[i].next
		q.put(i)
		i = next
	}
}

// send makes a message of the replies that wait.
func (c *client) send() {
	r := &c.out
	r.clear()
	for r.batch < r.last-r.first && r.bytes < batchBytes {
		c.extend()
	}
	c.submit()
}

// resend makes a message of replies that another queue had.
func (c *client) resend(replies []byte) {
	r := &c.out
	r.clear()
	r.raw = replies
	r.add(replies)
	c.submit()
}

func (r *replies) clear() {
	r.batch, r.bytes = 0, 0
	r.msg.Reset()
}

func (c *client) submit() {
	r := &c.out
	c.q.ring.SQE().SendMsg(c.fd, r.msg.Hdr, unix.MSG_NOSIGNAL|unix.MSG_WAITALL).SetToken(uring.MakeToken(c.q.kind, opSend, 0, c.slot))
	r.flying = true
	r.ticket = c.q.ring.Stats().SQEs + uint64(c.q.ring.Pending())
}

// extend puts the next reply into the message.
func (c *client) extend() {
	r := &c.out
	at := r.at(r.first + r.batch)
	i := r.ring[at]
	t := &c.q.tags[i]
	room := r.heads[at*headSize:][:0:headSize]
	r.add(c.head(room, t))
	if t.hasData() {
		for ; i != none; i = c.q.tags[i].next {
			r.add(c.q.Buffer(i))
		}
	}
	r.batch++
}

// hasData tells whether a reply brings what is in its tags' buffers.
func (t *tag) hasData() bool { return t.op == OpRead && t.errno == 0 && t.n > 0 }

// replyBytes returns a copy of what waits for the socket, up to the nth reply.
func (c *client) replyBytes(n uint32) []byte {
	r := &c.out
	b := slices.Clone(r.raw)
	for at := r.first; at != r.first+n; at++ {
		i := r.ring[r.at(at)]
		t := &c.q.tags[i]
		b = c.head(b, t)
		for ; t.hasData() && i != none; i = c.q.tags[i].next {
			b = append(b, c.q.Buffer(i)...)
		}
	}
	return b
}

func (r *replies) add(b []byte) {
	r.msg.Add(b, 0)
	r.bytes += len(b)
}

// head appends the header of a reply, and its data where they are short.
func (c *client) head(b []byte, t *tag) []byte {
	if !c.structured || t.op != OpRead && !t.status {
		return simple(b, t.cookie, t.errno)
	}
	switch {
	case t.errno != 0:
		return errorChunk(b, t.cookie, t.errno)
	case t.n == 0:
		return chunk(b, t.cookie, chunkNone, 0)
	case t.status: // all of it may hold data
		b = chunk(b, t.cookie, chunkStatus, 12)
		b = binary.BigEndian.AppendUint32(b, metaAllocationID)
		b = binary.BigEndian.AppendUint32(b, t.n)
		return binary.BigEndian.AppendUint32(b, 0)
	}
	b = chunk(b, t.cookie, chunkData, 8+t.n)
	return binary.BigEndian.AppendUint64(b, t.sector<<9)
}

// simple appends the header of a reply that is not structured.
func simple(b []byte, cookie uint64, errno int32) []byte {
	b = binary.BigEndian.AppendUint32(b, magicSimple)
	b = binary.BigEndian.AppendUint32(b, wireError(errno))
	return binary.BigEndian.AppendUint64(b, cookie)
}

// errorChunk appends a whole structured reply that tells of an error.
func errorChunk(b []byte, cookie uint64, errno int32) []byte {
	b = chunk(b, cookie, chunkError, 6)
	b = binary.BigEndian.AppendUint32(b, wireError(errno))
	return binary.BigEndian.AppendUint16(b, 0) // no text
}

// chunk appends the header of a reply's only chunk.
func chunk(b []byte, cookie uint64, kind uint16, n uint32) []byte {
	b = binary.BigEndian.AppendUint32(b, magicStructured)
	b = binary.BigEndian.AppendUint16(b, chunkDone)
	b = binary.BigEndian.AppendUint16(b, kind)
	b = binary.BigEndian.AppendUint64(b, cookie)
	return binary.BigEndian.AppendUint32(b, n)
}

// sent frees the tags whose replies the socket took.
func (c *client) sent(res int32) {
	r := &c.out
	r.flying = false
	if c.ended {
		return
	}
	switch {
	case int(res) == r.bytes:
		r.raw = nil
	case c.q.frozen && (res >= 0 || res == -int32(unix.ECANCELED)):
		r.raw = c.replyBytes(r.batch)[max(res, 0):]
	case c.leaving: // A client that has sent NBD_CMD_DISC need not wait for its replies.
		c.end(nil)
		return
	default:
		err := fmt.Errorf("nbd: send: %d of %d bytes", res, r.bytes)
		if res < 0 {
			err = fmt.Errorf("nbd: send: %w", unix.Errno(-res))
		}
		c.end(err)
		return
	}
	for ; r.batch > 0; r.batch-- {
		c.q.release(r.ring[r.at(r.first)])
		r.first++
	}
	if r.last != r.first && !c.q.frozen {
		c.send()
	}
}

// drop forgets the replies of a client that is gone.
func (c *client) drop() {
	for r := &c.out; r.first != r.last; r.first++ {
		c.q.release(r.ring[r.at(r.first)])
	}
}

// sendsAtOnce reports whether the client has an unsubmitted send that completes during its submission, and that nobody
// waits for.
func (c *client) sendsAtOnce() bool {
	r := &c.out
	return r.flying && !c.ended && !c.leaving && r.bytes <= atOnce && r.last-r.first == r.batch && c.q.ring.Stats().SQEs < r.ticket
}
