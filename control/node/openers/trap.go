package openers

import (
	"sync/atomic"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/ublk/queue"
	"github.com/urbd/urbd/ublk/uapi"
)

// This file is the engine's side of an inquiry, the test of whether anybody has a disk open (see doc.go). The helper
// process reads one page ahead, and that read, the marker, arrives here as a ublk request. The Trap holds the marker
// while the helper closes the disk. If that close was the last one, the marker is answered with zeroes. Otherwise the
// engine serves it like any other read, or it fails if the node cannot serve reads.

// Engine is the engine that serves a disk.
type Engine interface {
	// OnThread calls f on the thread that serves the disk's queue, with the resource's status.
	// It returns an error if the engine has ended.
	OnThread(f func(*replication.Status)) error
}

// Trap stands between a disk's queue and its engine, and catches the marker of an inquiry. The core
// never sees the marker, and the engine goes on while the Trap holds it. To a write the Trap adds
// one call and two comparisons.
//
// The Trap also notes whether a file system of the kernel reads the disk. Those mark the reads of their own structures
// as REQ_META, which a program cannot do.
type Trap struct {
	queue.Sink    // The engine's sink.
	engine        Engine
	wanted        atomic.Pointer[marker]
	hasFileSystem atomic.Bool
}

// Before puts the Trap in front of an engine's sink, and returns the sink that the queue is to use.
func (t *Trap) Before(sink queue.Sink, e Engine) queue.Sink {
	t.Sink, t.engine = sink, e
	return t
}

// marker is the read that a Trap waits for or holds.
type marker struct {
	trap   *Trap
	sector uint64
	caught chan struct{}
	served bool // The read went to the engine. It is set while serve waits.

	// Only the engine's thread uses these. request is nil unless the read is held.
	queue   *queue.Queue
	request *queue.Request
}

// readAhead are the flags of a read ahead (blk_mq_bio_to_request). No program is told if such a read
// fails, so the Trap does no harm if it catches somebody else's read of the marker's page.
const readAhead = uapi.IOFailfastDev | uapi.IOFailfastTransport | uapi.IOFailfastDriver

// Request is queue.Sink.
func (t *Trap) Request(q *queue.Queue, r *queue.Request) {
	if r.Op == uapi.OpRead && r.Flags&uapi.IOMeta != 0 {
		t.hasFileSystem.Store(true)
	}
	if r.Op == uapi.OpRead && r.Flags&readAhead == readAhead {
		m := t.wanted.Load()
		if m != nil && r.Sector == m.sector && int64(len(r.Data)) == pageSize && t.wanted.CompareAndSwap(m, nil) {
			m.queue, m.request = q, r
			close(m.caught)
			return
		}
	}
	t.Sink.Request(q, r)
}

// HasFileSystem reports whether a file system of the kernel has read a disk since ForgetFileSystems.
func (t *Tracker) HasFileSystem(id int) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	d := t.disks[id]
	return d != nil && d.next != nil && d.next.hasFileSystem.Load()
}

// ForgetFileSystems makes HasFileSystem wait for the next such read of each disk.
func (t *Tracker) ForgetFileSystems(ids []int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, id := range ids {
		if d := t.disks[id]; d != nil && d.next != nil {
			d.next.hasFileSystem.Store(false)
		}
	}
}

// isOnSecondary reports whether the engine runs, and its node is not Primary.
func (t *Trap) isOnSecondary() (is bool) {
	return t.engine.OnThread(func(s *replication.Status) { is = s.Role != state.Primary }) == nil && is
}

// expect has the Trap catch the next read ahead of the page at an offset. It fails if no engine
// would answer that read.
func (t *Trap) expect(offset int64) (*marker, error) {
	m := &marker{trap: t, sector: uint64(offset >> 9), caught: make(chan struct{})}
	return m, t.engine.OnThread(func(*replication.Status) { t.wanted.Store(m) })
}

// settle calls answer on the engine's thread if the marker is held. answer tells whether it has
// let go of the marker. settle returns false if the marker is still held.
func (m *marker) settle(answer func(*replication.Status) bool) (over bool) {
	err := m.trap.engine.OnThread(func(s *replication.Status) {
		m.trap.wanted.CompareAndSwap(m, nil)
		if m.request == nil || answer(s) {
			m.request, over = nil, true
		}
	})
	return err != nil || over // If the engine has died, the next one gets the marker as an ordinary read.
}

// answerWithZeroes is for a marker whose page the last close is waiting to drop.
func (m *marker) answerWithZeroes() {
	m.settle(func(*replication.Status) bool {
		clear(m.request.Data)
		m.queue.Complete(m.request.Tag, 0)
		return true
	})
}

// serve has the marker read like any other page if the node can do that at once. A Secondary may
// yet refuse the read, so it is asked only with onSecondary. serve returns false if the marker is
// still held.
func (m *marker) serve(onSecondary bool) bool {
	return m.settle(func(s *replication.Status) bool {
		if !s.MayRead.OK() || suspended(s) || s.Role != state.Primary && !onSecondary {
			return false
		}
		m.served = true
		m.trap.Sink.Request(m.queue, m.request)
		return true
	})
}

// release lets go of the marker in any case. The marker must not wait for I/O to be resumed, because
// the last close of the disk would wait with it.
func (m *marker) release() {
	if !m.serve(true) {
		m.settle(func(*replication.Status) bool {
			m.queue.Complete(m.request.Tag, -int32(unix.EIO))
			return true
		})
	}
}

func suspended(s *replication.Status) bool {
	return s.SuspUser || s.SuspNoData || s.SuspFencing || s.SuspQuorum
}
