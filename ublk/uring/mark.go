package uring

import (
	"encoding/binary"
	"fmt"
	"sync/atomic"
	"unsafe"

	"golang.org/x/sys/unix"
)

// Marker shows without a completion that a chain of linked operations with SkipSuccess has finished: the last operation
// sets a word of memory. So the thread can start a chain and sleep while it runs.
//
// The word is the result of reading an eventfd that counts down from markerUses.
type Marker struct {
	fd   int
	word *uint64
}

// markerUses is how often a marker can be set. A busy resource would use up the 32 bits that eventfd(2) takes as
// its first value, so the count is written afterwards.
const markerUses = 1 << 62

// NewMarker makes a marker whose word is in mem.
func NewMarker(mem *Mem) (*Marker, error) {
	fd, err := unix.Eventfd(0, unix.EFD_CLOEXEC|unix.EFD_NONBLOCK|unix.EFD_SEMAPHORE)
	if err != nil {
		return nil, fmt.Errorf("eventfd: %w", err)
	}
	if _, err := unix.Write(fd, binary.NativeEndian.AppendUint64(nil, markerUses)); err != nil {
		unix.Close(fd)
		return nil, fmt.Errorf("setting the count of an eventfd: %w", err)
	}
	return &Marker{fd: fd, word: Carve[uint64](mem)}, nil
}

// Clear takes the mark away. No Mark may be in flight.
func (m *Marker) Clear() { atomic.StoreUint64(m.word, 0) }

// Set tells whether a Mark was reached since Clear.
func (m *Marker) Set() bool { return atomic.LoadUint64(m.word) != 0 }

// Close closes the descriptor. No Mark may be in flight.
func (m *Marker) Close() error { return unix.Close(m.fd) }

// Mark sets the marker.
func (s *SQE) Mark(m *Marker) *SQE {
	return s.rw(opRead, m.fd, unsafe.Pointer(m.word), 8, 0)
}
