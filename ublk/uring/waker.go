package uring

import (
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"sync/atomic"

	"golang.org/x/sys/unix"
)

// Waker lets other goroutines end a ring thread's wait. It belongs to a mailbox
// and costs a system call only when the thread sleeps:
//
//	poster:  push(msg); w.Wake()
//	thread:  w.Sleep()
//	         if mailbox is not empty { w.Awake(); timeout = 0 }
//	         ring.SubmitAndWait(1, timeout)
//	         w.Awake()
//	         ring.Dispatch(); drain the mailbox
//
// All but Wake is for the ring's thread.
type Waker struct {
	sleeping atomic.Uint32
	ring     *Ring
	kind     Kind
	file     *os.File // counts writers, so that Close can't pull the descriptor away
	fd       int
	mem      *Mem // the 8 bytes that the ring reads into
	armed    bool
	wakes    atomic.Uint64
}

var one = binary.NativeEndian.AppendUint64(nil, 1)

// NewWaker makes a waker for r and arms it.
func NewWaker(r *Ring) (*Waker, error) {
	mem, err := NewMem(8, MemOptions{Populate: true})
	if err != nil {
		return nil, err
	}
	// Blocking, so that the ring's read waits for it.
	fd, err := unix.Eventfd(0, unix.EFD_CLOEXEC)
	if err != nil {
		return nil, errors.Join(fmt.Errorf("eventfd: %w", err), mem.Close())
	}
	w := &Waker{ring: r, file: os.NewFile(uintptr(fd), "waker"), fd: fd, mem: mem}
	w.kind = r.Attach(w)
	w.arm()
	return w, nil
}

// arm puts a read on the eventfd.
func (w *Waker) arm() {
	w.armed = true
	w.ring.SQE().Read(w.fd, w.mem.b[:8], 0, 0).SetToken(MakeToken(w.kind, 0, 0, 0))
}

// Complete arms the waker again.
func (w *Waker) Complete(_ Token, res int32, _ uint32) {
	w.armed = false
	if res < 0 && res != -int32(unix.EINTR) && res != -int32(unix.EAGAIN) {
		if res == -int32(unix.ECANCELED) {
			return // Close
		}
		panic(fmt.Sprintf("uring: read of a waker's eventfd: %v", unix.Errno(-res)))
	}
	w.arm()
}

// Wake ends the thread's wait, if it is in one or about to enter one. Any
// goroutine may call it, after it has put its message into the mailbox, and
// also after Close.
func (w *Waker) Wake() {
	if w.sleeping.CompareAndSwap(1, 0) {
		w.wakes.Add(1)
		_, _ = w.file.Write(one) // fails only once closed: then nobody sleeps
	}
}

// Sleep announces a wait. The caller then checks the mailbox, and only then waits.
func (w *Waker) Sleep() { w.sleeping.Store(1) }

// Awake says that the wait is over or was not needed.
func (w *Waker) Awake() { w.sleeping.Store(0) }

// Close cancels the read, waits for it, and frees what the waker holds. It runs
// the ring, so completions of others are dispatched too.
func (w *Waker) Close() error {
	w.Awake()
	tok := MakeToken(w.kind, 0, 0, 0)
	for w.armed {
		w.ring.SQE().Cancel(tok)
		if err := w.ring.SubmitAndWait(1, -1); err != nil {
			return err
		}
		w.ring.Dispatch()
	}
	w.ring.Detach(w.kind)
	return errors.Join(w.file.Close(), w.mem.Close())
}
