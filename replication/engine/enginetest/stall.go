package enginetest

import (
	"errors"
	"sync/atomic"
	"unsafe"

	"github.com/urbd/urbd/replication/engine"
	"github.com/urbd/urbd/ublk/uring"
	"golang.org/x/sys/unix"
)

// Stall is a disk that can hang. While Hang is set it answers nothing. GoOn then carries out all delayed operations,
// with whatever their memory holds by that time.
type Stall struct {
	Lower engine.OpenDisk
	Hang  atomic.Bool

	engine.Disk
	ring *uring.Ring
	held []stalled
	bell *bell // while something is held
	fd   int
}

type stalled struct {
	id  uint64
	mem []byte
	do  func()
}

// Open is an engine.OpenDisk.
func (s *Stall) Open(r *uring.Ring, ev engine.DiskEvents) (engine.Disk, error) {
	var err error
	if s.fd, err = eventfd(); err != nil {
		return nil, err
	}
	if s.Disk, err = s.Lower(r, ev); err != nil {
		return nil, err
	}
	s.ring = r
	return s, nil
}

// GoOn ends the hang.
func (s *Stall) GoOn() {
	s.Hang.Store(false)
	ring(s.fd)
}

func (s *Stall) rung() {
	held := s.held
	s.held = nil
	for _, x := range held {
		x.do()
	}
	if err := s.bell.close(); err != nil {
		panic(err)
	}
	s.bell = nil
}

func (s *Stall) op(id uint64, mem []byte, do func()) {
	if s.Hang.Load() || s.held != nil {
		if s.bell == nil {
			var err error
			if s.bell, err = newBell(s.ring, s.fd, s.rung); err != nil {
				panic(err)
			}
		}
		s.held = append(s.held, stalled{id, mem, do})
		return
	}
	do()
}

// Read is engine.Disk.
func (s *Stall) Read(id, off uint64, mem []byte) {
	s.op(id, mem, func() { s.Disk.Read(id, off, mem) })
}

// Write is engine.Disk.
func (s *Stall) Write(id, off uint64, mem []byte, fua bool) {
	s.op(id, mem, func() { s.Disk.Write(id, off, mem, fua) })
}

// Flush is engine.Disk.
func (s *Stall) Flush(id uint64) { s.op(id, nil, func() { s.Disk.Flush(id) }) }

// Discard is engine.Disk.
func (s *Stall) Discard(id, off, n uint64, fua bool) {
	s.op(id, nil, func() { s.Disk.Discard(id, off, n, fua) })
}

// WriteZeroes is engine.Disk.
func (s *Stall) WriteZeroes(id, off, n uint64, mayUnmap, fua bool) {
	s.op(id, nil, func() { s.Disk.WriteZeroes(id, off, n, mayUnmap, fua) })
}

// WriteMeta is engine.Disk.
func (s *Stall) WriteMeta(id, off uint64, mem []byte, durable bool) {
	s.op(id, mem, func() { s.Disk.WriteMeta(id, off, mem, durable) })
}

// WriteMetaFUA is engine.Disk.
func (s *Stall) WriteMetaFUA(id, off uint64, mem []byte) {
	s.op(id, mem, func() { s.Disk.WriteMetaFUA(id, off, mem) })
}

// GiveUp is what the engine asks for when the disk hangs.
func (s *Stall) GiveUp(refers func(id uint64, mem []byte)) {
	for _, x := range s.held {
		if x.mem != nil {
			refers(x.id, x.mem)
		}
	}
}

// InFlight is engine.Disk.
func (s *Stall) InFlight() int { return len(s.held) + s.Disk.InFlight() }

// Close is engine.Disk.
func (s *Stall) Close() error {
	return errors.Join(s.Disk.Close(), unix.Close(s.fd))
}

// Renew moves the Queue's buffers to new memory, if mem lies in the present memory.
func (q *Queue) Renew(mem []byte) error {
	at := uintptr(unsafe.Pointer(unsafe.SliceData(mem))) - uintptr(q.mem.Addr())
	if at >= uintptr(len(q.mem.Bytes())) {
		return nil // The buffers have been moved already.
	}
	m, err := uring.NewMem(len(q.mem.Bytes()), uring.MemOptions{})
	if err != nil {
		return err
	}
	copy(m.Bytes(), q.mem.Bytes())
	q.mem = m // the old one stays mapped
	return nil
}
