package witness

import (
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/urbd/urbd/internal/release"
	"github.com/urbd/urbd/internal/witness/link"
	"github.com/urbd/urbd/transport/wire"
)

// This file is the witness's end of one link, the authenticated connection to a server. It cuts the incoming frames
// into DRBD packets, and queues outgoing ones, so that the core never waits for the network.

// level decides the layout of the packets on every link.
var level = wire.Level{Version: link.Version, Features: wire.FeaturesOfUrbd}

const (
	// maxUnsent is how many bytes may be queued for a server that does not read, beyond TCP's buffer.
	maxUnsent = 128 << 10

	// linger is how long a server gets to take the last packets of a link that has been ended, and to close.
	linger = time.Second
)

// A session is the witness's end of one link. The lock of its resource guards it, except for the sender's part.
type session struct {
	id          link.ID
	tcp, secure net.Conn
	release     release.Level  // Of the server.
	desc        *link.Resource // The server's last description.
	lastStatus  link.Status    // The last status that the server was sent.

	room     []byte    // For a frame. It belongs to the goroutine that reads.
	received [2][]byte // The beginning of the next packet, by link.Channel.

	mu        sync.Mutex
	unsent    []byte
	isSending bool
	isEnded   bool
	sender    sync.WaitGroup
}

func newSession(id link.ID, tcp, secure net.Conn) *session {
	return &session{id: id, tcp: tcp, secure: secure}
}

// welcome tells the server that its link is up. From then on the core's pings find out whether the server is there.
func (c *session) welcome() {
	_ = c.tcp.SetDeadline(time.Time{}) // It fails only for a closed socket.
	c.queue(link.MessageFrame(link.Welcome{Greeting: link.OwnGreeting}))
}

var streams = [...]wire.Stream{link.Data: wire.Data, link.Control: wire.Control}

// errBulkData ends a link before the witness has stored a byte of a volume.
var errBulkData = errors.New("a packet with data of a volume has come, and a witness takes none")

// parse adds a frame's body to its stream, and gives take each packet that is whole. take must not keep the packet.
func (c *session) parse(frame link.Channel, body []byte, take func(wire.Stream, *wire.Packet) error) error {
	rest := body
	if len(c.received[frame]) > 0 {
		rest = append(c.received[frame], body...)
	}
	var p wire.Packet
	for {
		n, err := c.decode(rest, streams[frame], &p)
		if err == wire.ErrShort {
			c.received[frame] = slices.Clone(rest)
			return nil
		}
		if err == nil {
			err = take(streams[frame], &p)
		}
		if err != nil {
			return err
		}
		rest = rest[n:]
	}
}

// decode reads the packet at the start of b, and returns its length.
func (c *session) decode(b []byte, s wire.Stream, p *wire.Packet) (int, error) {
	h, err := wire.DecodeHeader(b, level, s)
	if err != nil {
		return 0, err
	}
	n, err := level.FixedLen(h)
	end := int(h.Len) + n
	switch {
	case err != nil:
		return 0, err
	case uint32(n) != h.Length:
		return 0, errBulkData
	case len(b) < end:
		return 0, wire.ErrShort
	}
	return end, wire.DecodeFixed(h, b[h.Len:end], n, level, p)
}

// send queues a packet. It never waits.
func (c *session) send(s wire.Stream, p *wire.Packet) {
	if p.DataLen != 0 {
		panic(fmt.Sprintf("witness: packet %v has data", p.Code))
	}
	var packet, frame [256]byte
	c.queue(link.AppendFrame(frame[:0], link.Channel(slices.Index(streams[:], s)), p.Append(packet[:0], level)))
}

func (c *session) queue(frame []byte) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.unsent) > maxUnsent {
		_ = c.tcp.Close() // The goroutine that reads then ends the link.
		return
	}
	c.unsent = append(c.unsent, frame...)
}

// flush has what is queued sent. The sender lives only while it has work, so an idle link has one goroutine.
func (c *session) flush() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.isSending && (len(c.unsent) > 0 || c.isEnded) {
		c.isSending = true
		c.sender.Go(c.sendAll)
	}
}

func (c *session) sendAll() {
	for {
		c.mu.Lock()
		batch, isEnded := c.unsent, c.isEnded
		c.unsent, c.isSending = nil, len(batch) > 0 || isEnded
		c.mu.Unlock()
		if len(batch) == 0 {
			if half, ok := c.secure.(interface{ CloseWrite() error }); ok && isEnded {
				_ = half.CloseWrite() // The deadline ends the connection anyway.
			}
			return
		}
		if _, err := c.secure.Write(batch); err != nil {
			_ = c.tcp.Close()
		}
	}
}

// end sends what is queued, and then the end of the link. It never waits.
func (c *session) end() {
	c.mu.Lock()
	c.isEnded = true
	c.mu.Unlock()
	_ = c.tcp.SetDeadline(time.Now().Add(linger)) // It fails only for a closed socket.
	c.flush()
}

// abort ends the link at once.
func (c *session) abort() { _ = c.tcp.Close() }

// awaitSender may be called when the resource has let go of the session.
func (c *session) awaitSender() { c.sender.Wait() }
