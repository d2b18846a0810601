package nbd

import (
	"errors"
	"fmt"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/ublk/uring"
)

// This file receives and parses the requests of one NBD client, on the thread of the queue's io_uring. Each request
// takes one or more of the queue's tags, which are request slots with a buffer (queue.go). A client for which no tag is
// free stops reading its socket until one is. request.go begins the requests, and reply.go sends the answers.

// recvBytes is the size of a client's receive buffer. A larger one would not be faster, because the data of a write
// that land in it have to be copied to the tag's buffer.
const recvBytes = 64 << 10

var errHungUp = errors.New("nbd: the client hung up with requests under way")

// client is a connection that has finished its handshake, and carries requests. buf[from:to] has the bytes that are
// received and not yet parsed. The data of a write go into the buffer of a tag, straight from the socket unless they
// are in buf already.
type client struct {
	q    *Queue
	slot uint32
	fd   int
	agreed
	who  *Client
	gone func(error) // It is called with err when the client has been closed.
	left *Waiting    // the state in which the client came to this queue

	mem      *uring.Mem
	buf      []byte
	from, to int
	write    payload
	flying   bool // A receive is in the ring.
	empty    bool // The last receive left nothing in the socket.
	waits    bool // The client waits for free tags.
	needs    int  // How many tags it needs to go on.

	held    int // How many tags it has.
	out     replies
	leaving bool // NBD_CMD_DISC is next in buf: the client ends when all before it is answered
	ended   bool
	err     error // why the client ends, unless it has asked for that
}

// payload tracks the data of a write while they arrive.
type payload struct {
	head   uint16 // The request's first tag. With none, the data are skipped, or no write is arriving.
	tag    uint16 // The tag of the piece that is being filled, or none if the next piece has no tag yet.
	got    int    // How many bytes of that piece have arrived.
	rest   uint32 // How many bytes of the write follow that piece.
	sector uint64 // The first sector of that piece.
}

// newClient makes a client of a waiting connection, whose descriptor it takes over.
func newClient(w *Waiting, depth int, gone func(error)) (*client, error) {
	c := &client{fd: w.fd, agreed: agreed{w.Structured, w.Allocation}, who: w.Who, gone: gone, left: w,
		write: payload{head: none, tag: none}}
	var err error
	if c.mem, err = uring.NewMem(recvBytes+repliesSize(depth), uring.MemOptions{Populate: true, DontFork: true}); err != nil {
		return nil, err
	}
	c.buf = c.mem.Carve(recvBytes, 4096)
	c.out.init(c.mem, depth)
	return c, nil
}

// close frees what the client has. Nothing of it is in flight, or the ring is closed.
func (c *client) close() {
	_ = unix.Close(c.fd) // The close of a socket has nothing to report.
	_ = c.mem.Close()
	c.gone(c.err)
}

// receive asks the socket for more.
func (c *client) receive() {
	b, flags := c.buf[c.to:], unix.MSG_NOSIGNAL
	if c.write.tag != none {
		b, flags = c.q.Buffer(c.write.tag)[c.write.got:], flags|unix.MSG_WAITALL
	}
	s := c.q.ring.SQE().Recv(c.fd, b, flags).SetToken(uring.MakeToken(c.q.kind, opRecv, 0, c.slot))
	if c.empty {
		s.PollFirst()
	}
	c.flying = true
}

// received takes the end of a receive.
func (c *client) received(res int32, flags uint32) {
	c.flying, c.empty = false, flags&uring.CQESockNonempty == 0
	switch {
	case c.ended:
		return
	case res == -int32(unix.EINTR) || res == -int32(unix.EAGAIN) || res == -int32(unix.ECANCELED): // Queue.halt cancels receives.
	case res == 0 && c.held > 0:
		c.end(errHungUp)
		return
	case res == 0:
		c.end(nil)
		return
	case res < 0:
		c.end(fmt.Errorf("nbd: receive: %w", unix.Errno(-res)))
		return
	case c.write.tag != none:
		c.write.got += int(res)
	default:
		c.to += int(res)
	}
	c.parse()
}

// parse starts the requests that are there, and receives more unless it has to wait
// for a tag.
func (c *client) parse() {
	for !c.ended && !c.q.quiescing {
		if c.write.tag != none || c.write.rest > 0 {
			more, ok := c.data()
			if !ok {
				return
			}
			if more {
				break
			}
			continue
		}
		if c.to-c.from < requestSize {
			break
		}
		h, ok := parseHeader(c.buf[c.from:])
		if !ok {
			c.end(errors.New("nbd: what a client sent is no request"))
			return
		}
		if h.cmd == cmdDisconnect { // it stays in buf, so that the next queue finds it after a handover
			c.leaving = true
			return
		}
		if !c.room(c.q.tagsFor(&h)) {
			return
		}
		c.from += requestSize
		c.request(&h)
	}
	if c.ended || c.q.quiescing {
		return
	}
	c.to = copy(c.buf, c.buf[c.from:c.to]) // Less than a request header is left.
	c.from = 0
	c.receive()
}

// room reports whether n tags are free. If not, the client goes on when they are.
func (c *client) room(n int) bool {
	if n <= len(c.q.free) {
		return true
	}
	c.needs, c.waits = n, true
	c.q.waiting = append(c.q.waiting, c)
	return false
}

// data takes a write's data from the buffer. more says that the rest has to be received. ok is false if the client
// waits for a tag.
func (c *client) data() (more, ok bool) {
	w := &c.write
	if w.head == none { // The write was refused, so its data are skipped.
		n := min(int(w.rest), c.to-c.from)
		c.from += n
		w.rest -= uint32(n)
		return w.rest > 0, true
	}
	if w.tag == none {
		if !c.room(1) {
			return false, false
		}
		w.tag, w.got = c.q.take(c), 0
		c.q.tags[w.tag].head = w.head
		c.piece()
	}
	b := c.q.Buffer(w.tag)
	n := copy(b[w.got:], c.buf[c.from:c.to])
	c.from += n
	w.got += n
	if w.got < len(b) {
		return true, true
	}
	i, sector := w.tag, w.sector
	w.tag, w.sector = none, sector+uint64(len(b))>>9
	if w.rest == 0 {
		w.head = none
	}
	c.q.deliver(i, sector)
	return false, true
}

// piece sets the length of the tag that takes the next piece of the write.
func (c *client) piece() {
	n := min(c.write.rest, c.q.e.MaxIO)
	c.q.tags[c.write.tag].bytes = n
	c.write.rest -= n
}

// end ends the client; settle closes it once nothing of it is in flight.
func (c *client) end(err error) {
	if c.ended {
		return
	}
	c.ended, c.err = true, err
	if c.waits {
		c.waits = false
		c.q.waiting = slices.DeleteFunc(c.q.waiting, func(other *client) bool { return other == c })
	}
	if c.flying || c.out.flying {
		_ = unix.Shutdown(c.fd, unix.SHUT_RDWR) // it may be closed
	}
}

// hasHungUp reports whether the client has closed its socket, which may still hold requests.
func (c *client) hasHungUp() bool {
	socket := []unix.PollFd{{Fd: int32(c.fd)}}
	for {
		if _, err := unix.Poll(socket, 0); err != unix.EINTR {
			return socket[0].Revents&unix.POLLHUP != 0
		}
	}
}

// dropPayload gives up the write whose data have not all come. No receive may be in flight, because the kernel would
// put this client's bytes into a buffer that another client has by then.
func (c *client) dropPayload() {
	w := c.write
	c.write = payload{head: none, tag: none}
	if w.head == none {
		return
	}
	h := &c.q.tags[w.head]
	h.left -= pieces(w.rest, c.q.e.MaxIO)
	if w.tag != none {
		h.left--
		if w.tag != w.head {
			c.q.put(w.tag)
		}
	}
	if h.left == 0 {
		c.q.put(w.head)
	}
}

// settle closes a client that has ended, once nothing is in flight.
func (c *client) settle() {
	if c.leaving && c.held == 0 && c.out.raw == nil {
		c.end(nil)
	}
	if !c.ended || c.flying || c.out.flying {
		return
	}
	c.dropPayload()
	c.drop()
	if c.held > 0 || c.q.clients[c.slot] != c {
		return
	}
	c.q.clients[c.slot] = nil
	c.close()
	c.q.settle()
}
