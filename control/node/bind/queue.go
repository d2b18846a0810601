package bind

import (
	"errors"
	"fmt"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/engine"
	"github.com/urbd/urbd/replication/unit"
	"github.com/urbd/urbd/ublk/queue"
	"github.com/urbd/urbd/ublk/uapi"
	"github.com/urbd/urbd/ublk/uring"
)

// QueueBehind returns the function with which an engine begins to serve the hardware queue of a ublk device.
// cfg.CharFD is the open character device. The engine then owns that descriptor, and closes it when the
// queue is drained or the engine has ended. front is given the engine's sink,
// on the engine's thread, and returns the sink that gets the requests first.
func QueueBehind(cfg queue.Config, front func(queue.Sink) queue.Sink) engine.OpenQueue {
	return func(r *uring.Ring, ev engine.QueueEvents) (engine.Queue, error) {
		b := &ublkQueue{ring: r, ev: ev, fd: cfg.CharFD}
		var err error
		if b.q, err = queue.New(r, front(b), cfg); err != nil {
			return nil, errors.Join(err, unix.Close(cfg.CharFD))
		}
		b.q.FetchAll()
		return b, nil
	}
}

// ublkQueue adapts a queue.Queue to the interface engine.Queue.
type ublkQueue struct {
	q    *queue.Queue
	ring *uring.Ring
	ev   engine.QueueEvents
	fd   int
	req  engine.Request
}

// Request implements queue.Sink. It translates a request of ublk into one of the core.
func (b *ublkQueue) Request(_ *queue.Queue, r *queue.Request) {
	op, ok := opOf(r.Op)
	n := uint64(r.Sectors) << 9
	if !ok || n > 1<<32-1 {
		b.ev.Unsupported(r.Tag, int32(unix.EOPNOTSUPP))
		return
	}
	b.req = engine.Request{
		Tag: r.Tag, Op: op, FUA: r.FUA(), MayUnmap: !r.NoUnmap(),
		Sector: unit.Sector(r.Sector), Bytes: uint32(n),
	}
	b.ev.Request(&b.req)
}

// opOf translates UBLK_IO_OP_*.
func opOf(op uint8) (replication.Op, bool) {
	switch op {
	case uapi.OpRead:
		return replication.OpRead, true
	case uapi.OpWrite:
		return replication.OpWrite, true
	case uapi.OpFlush:
		return replication.OpFlush, true
	case uapi.OpDiscard:
		return replication.OpDiscard, true
	case uapi.OpWriteZeroes:
		return replication.OpWriteZeroes, true
	}
	return 0, false
}

// Drained implements queue.Sink.
func (b *ublkQueue) Drained(_ *queue.Queue, err error) { b.ev.Drained(err) }

// Buffer implements engine.Queue.
func (b *ublkQueue) Buffer(tag uint16) []byte { return b.q.Request(tag).Data }

// Complete implements engine.Queue.
func (b *ublkQueue) Complete(tag uint16, errno int32) { b.q.Complete(tag, -errno) }

// GiveBack implements engine.Queue. The buffers keep their address space. An error would mean that the
// kernel no longer supports a call that it supported before. It only costs memory, and is ignored.
func (b *ublkQueue) GiveBack() bool {
	if b.ring.Pending() > 0 || b.ring.Undispatched() {
		return false
	}
	_, _ = b.q.GiveBack()
	return true
}

// Renew gives a request a new buffer in place of mem. The engine asks for that when it gives up a disk
// which may still use the old buffer.
func (b *ublkQueue) Renew(mem []byte) error { return b.q.Renew(mem) }

// Close implements engine.Queue.
func (b *ublkQueue) Close() error {
	err := errors.Join(b.q.Close(), unix.Close(b.fd))
	if err != nil {
		return fmt.Errorf("close queue %d: %w", b.q.ID(), err)
	}
	return nil
}
