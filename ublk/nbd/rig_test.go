package nbd

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"testing"
	"time"

	"github.com/urbd/urbd/ublk/uring"
)

const testBlock = 512

// rig is a server whose engine is a thread with a volume in memory.
type rig struct {
	*Server
	t    testing.TB
	disk []byte
	late bool // answers come a turn later, in any order
	deaf bool // nothing is answered

	q       *Queue
	rand    *rand.Rand
	todo    []Request
	log     []Request
	drained chan error
	done    bool
}

func newRig(t testing.TB, size int, late bool) *rig {
	t.Helper()
	return newRigWithGate(t, size, late, nil)
}

func newRigWithGate(t testing.TB, size int, late bool, gate Gate) *rig {
	t.Helper()
	r := &rig{t: t, disk: make([]byte, size), late: late, rand: rand.New(rand.NewPCG(1, 2)), drained: make(chan error, 2)}
	dir, err := os.MkdirTemp("/tmp", "nbd") // a socket's path is short
	check(t, err)
	t.Cleanup(func() { check(t, os.RemoveAll(dir)) })
	r.Server = New(Config{Path: filepath.Join(dir, "7.sock"), Mode: 0o600, UID: os.Getuid(), GID: os.Getgid(), Depth: 16}, Export{
		Size: uint64(size), Block: testBlock, Preferred: 4096, MaxIO: 64 << 10, MaxDiscard: 1 << 20, MaxZeroes: 256 << 10,
		Names: []string{"data/0"},
	}, gate)
	r.serve()
	check(t, r.Listen())
	r.Resume()
	return r
}

// serve runs a queue on a thread of its own until it is drained.
func (r *rig) serve() {
	r.t.Helper()
	ready := make(chan error)
	go func() {
		runtime.LockOSThread()
		ring, err := uring.New(uring.Options{Entries: 64})
		if err != nil {
			ready <- err
			return
		}
		r.q, err = r.Attach(ring, r)
		ready <- err
		for err == nil && !r.done {
			wait := time.Duration(-1)
			if len(r.todo) > 0 {
				wait = 0
			}
			if err = ring.SubmitAndWait(1, wait); err == nil {
				ring.Dispatch()
				r.work()
			}
		}
		if err != nil {
			panic(err)
		}
		if r.deaf { // as an engine ends that leaves something
			err = errors.Join(ring.Close(), r.q.Close())
		} else {
			err = errors.Join(r.q.Close(), ring.Close())
		}
		r.drained <- err
	}()
	check(r.t, <-ready)
}

// Request is Sink.
func (r *rig) Request(q *Request) {
	r.log = append(r.log, *q)
	if r.deaf {
		return
	}
	if r.late {
		r.todo = append(r.todo, *q)
		return
	}
	r.do(*q)
}

// work answers what waits, in any order.
func (r *rig) work() {
	todo := r.todo
	r.todo = nil
	r.rand.Shuffle(len(todo), func(i, j int) { todo[i], todo[j] = todo[j], todo[i] })
	for _, q := range todo {
		r.do(q)
	}
}

func (r *rig) do(q Request) {
	if off := q.Sector << 9; off%testBlock != 0 || q.Bytes%testBlock != 0 || off+uint64(q.Bytes) > uint64(len(r.disk)) {
		panic(fmt.Sprintf("request %+v", q))
	}
	at := r.disk[q.Sector<<9:][:q.Bytes]
	switch q.Op {
	case OpRead:
		copy(r.q.Buffer(q.Tag), at)
	case OpWrite:
		copy(at, r.q.Buffer(q.Tag))
	case OpDiscard, OpWriteZeroes:
		clear(at)
	}
	r.q.Complete(q.Tag, 0)
}

// look has f look at the volume, on the engine's thread.
func (r *rig) look(f func()) {
	r.t.Helper()
	done := make(chan struct{})
	if !r.q.mail.post(func(*Queue) {
		defer close(done)
		f()
	}) {
		r.t.Fatal("the queue is closed")
	}
	<-done
}

// Drained is Sink.
func (r *rig) Drained(err error) {
	r.done = true
	r.drained <- err
}

// stop ends the server and waits for its queue to be drained.
func (r *rig) stop() {
	r.t.Helper()
	r.Stop()
	for range 2 { // the queue's word and the ring's
		select {
		case err := <-r.drained:
			check(r.t, err)
		case <-time.After(20 * time.Second):
			r.t.Fatal("the queue is not drained")
		}
	}
	if users := r.Clients(); len(users) != 0 {
		r.t.Errorf("clients after the end: %v", users)
	}
}

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// Path is where clients connect.
func (s *Server) Path() string { return s.cfg.Path }
