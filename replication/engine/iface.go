package engine

import (
	"context"
	"time"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/unit"
	"github.com/urbd/urbd/transport/wire"
	"github.com/urbd/urbd/ublk/uring"
)

// Core is a replication.Core.
type Core interface {
	Step(*replication.Event)
	Ready() *replication.Effects
	NextTimer() int64
	CanReceive(replication.ConnIndex) bool
	Shown(i int) (vol uint16, is replication.Shown, ok bool)
	Status() *replication.Status
	ConnOf(node uint8) (replication.ConnIndex, bool)
}

// Queue is the block device of a volume: tags that the kernel fills. Its
// methods are called on the engine's thread.
type Queue interface {
	// Buffer returns the data of the tag's request: to be filled for a read, to
	// be written for a write, and ours until Complete.
	Buffer(tag uint16) []byte
	// Complete answers the tag's request. errno: 0 or positive.
	Complete(tag uint16, errno int32)
	// GiveBack returns memory that nothing is in to the system; false: not now,
	// commits are still on their way.
	GiveBack() bool
	// Close unmaps and closes everything of the queue. It is drained, or the
	// ring is closed.
	Close() error
}

// idler has submissions that complete at once, and nothing follows from that: the thread
// need not wake for them. A Link is one, a Queue may be.
type idler interface {
	Idle() uint32 // how many of this turn
}

// QueueEvents is what a Queue tells, on the engine's thread.
type QueueEvents interface {
	// Request is a new request; r may be reused after the call.
	Request(r *Request)
	// Unsupported is a request that is none of ours: complete it with errno.
	Unsupported(tag uint16, errno int32)
	// Drained says that the kernel took all tags back.
	Drained(err error)
}

// Request is what a tag asks for.
type Request struct {
	Tag      uint16
	Op       replication.Op
	FUA      bool
	MayUnmap bool // write-zeroes without UBLK_IO_F_NOUNMAP
	Sector   unit.Sector
	Bytes    uint32
}

// Disk is the backing device of a volume and its meta data. Offsets and sizes
// are in bytes. Every operation ends in one DiskDone, from the ring's Dispatch.
type Disk interface {
	Read(id uint64, off uint64, mem []byte)
	Write(id uint64, off uint64, mem []byte, fua bool)
	Flush(id uint64)
	Discard(id uint64, off, n uint64, fua bool)
	WriteZeroes(id uint64, off, n uint64, mayUnmap, fua bool)
	WriteMeta(id uint64, off uint64, mem []byte, durable bool)
	InFlight() int
	Close() error
}

// DiskEvents is what a Disk tells.
type DiskEvents interface {
	DiskDone(id uint64, errno int32) // errno: 0 or positive
}

// Link is the two streams of a connection.
type Link interface {
	// Send queues a packet and its payload; p is copied at once, payload stays
	// as it is until Sent(cookie), where cookie is not 0, or Down.
	Send(s wire.Stream, p *wire.Packet, payload []byte, cookie uint64)
	// SendIdle is Send where nothing follows from Sent: that may be told later.
	SendIdle(s wire.Stream, p *wire.Packet, payload []byte, cookie uint64)
	// Idle returns how many submissions of this turn are of such packets alone.
	Idle() uint32
	// SendAfter queues a packet without payload on the control stream that goes
	// out after wait, or with the next one. That does not end the ring's wait.
	SendAfter(wait time.Duration, p *wire.Packet)
	// Drop ends the connection at once, Stop after what is queued went out.
	// Both lead to one Down.
	Drop(why string)
	Stop(why string)
	// Pause stops reading the data stream until Resume. A link that got no
	// buffer waits for Resume too.
	Pause()
	Resume()
}

// LinkEvents is what a Link tells, on the engine's thread.
type LinkEvents interface {
	// Packet came; p and what it points to may be reused after the call. The
	// bulk payload, if any, is in buf, which is the engine's from now on.
	Packet(s wire.Stream, p *wire.Packet, buf uint32)
	Sent(cookie uint64)
	// Down: the descriptors are closed, nothing is in flight, the Link is dead.
	Down(r replication.Down, why string)
}

// Buffers is where a Link gets memory for payloads: page aligned, off-heap.
type Buffers interface {
	Get(n uint32) (id uint32, mem []byte, ok bool)
	Put(id uint32)
}

// Streams are two connected sockets and what was agreed on them.
type Streams struct {
	Data, Control int // descriptors
	Version       uint32
	Features      uint32
	Resolve       bool // this side accepted the control stream: RESOLVE_CONFLICTS

	Owner interface{ Close() error } // of the descriptors, where there are more than the two; else nil
}

// Peers makes the connections of a resource.
type Peers interface {
	// Dial connects to a node until both streams are up, ctx ends, or the peer
	// refuses for good (a *Refused). It runs in a goroutine of its own. After
	// any other error the core asks again at once: retry in here, and wait.
	Dial(ctx context.Context, node uint8) (*Streams, error)
	// Link makes a link of streams, which it takes over, on the engine's
	// thread, and starts it. Nothing is told before it returned.
	Link(r *uring.Ring, node uint8, s *Streams, b Buffers, ev LinkEvents) (Link, error)
}

// Refused is the error of a Dial that is not to be repeated: StandAlone.
type Refused struct{ Why string }

func (r *Refused) Error() string { return "connection refused for good: " + r.Why }

// Handlers runs the programs of the handlers section, each in a goroutine of
// its own, and returns their exit codes.
type Handlers interface {
	Run(h replication.Handler) (exit int)
}
