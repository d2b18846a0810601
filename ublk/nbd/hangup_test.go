package nbd

import (
	"bytes"
	"errors"
	"runtime"
	"slices"
	"testing"
)

// until waits for a condition, which it tests on the engine's thread.
func (r *rig) until(holds func() bool) {
	for ok := false; !ok; runtime.Gosched() {
		r.look(func() { ok = holds() })
	}
}

// The kernel may still put a dead client's bytes into a buffer, so no other client may get that buffer yet.
func TestBufferOutlastsItsReceive(t *testing.T) {
	r := newRig(t, 1<<20, false)
	dial(t, r).ready(false).request(0, cmdWrite, 1, 0, 8192, make([]byte, 4096))
	r.until(func() bool { return r.q.clients[0] != nil && r.q.clients[0].write.tag != none })
	r.look(func() {
		c := r.q.clients[0]
		tag := c.write.tag
		c.end(errors.New("a reply has failed"))
		c.settle()
		if slices.Contains(r.q.free, tag) {
			t.Error("a buffer is free while the kernel receives into it")
		}
	})
	r.until(func() bool { return len(r.q.free) == len(r.q.tags) })
	r.stop()
}

// Zeroes for a large range are written piece by piece. No piece begins after their client has died.
func TestZeroesEndWithTheirClient(t *testing.T) {
	r := newRig(t, 1<<20, false)
	r.look(func() { r.deaf = true })
	dead := dial(t, r).ready(false)
	dead.request(0, cmdZeroes, 1, 0, 1<<20)
	r.until(func() bool { return len(r.log) > 0 })
	check(t, dead.Close())
	r.until(func() bool { return r.q.clients[0].ended })
	r.look(func() {
		r.deaf = false
		r.do(r.log[0])
	})
	r.stop()
	if len(r.log) != 1 {
		t.Errorf("%d pieces were written, want 1", len(r.log))
	}
}

// A client dies with a write that the server has not read. Its successor writes to the same place.
func TestDeadClientDoesNotOverwriteItsSuccessor(t *testing.T) {
	r := newRig(t, 1<<20, false)
	dead := dial(t, r).ready(false)
	dead.request(0, cmdFlush, 1, 0, 0)
	dead.good()
	r = r.next(func() {
		dead.request(0, cmdWrite, 2, 0, 64<<10, bytes.Repeat([]byte{1}, 64<<10))
		check(t, dead.Close())
	})
	successor := dial(t, r).ready(false)
	successor.request(0, cmdWrite, 1, 0, 4096, bytes.Repeat([]byte{2}, 4096))
	for waiting := 0; waiting < 2; runtime.Gosched() {
		r.mu.Lock()
		waiting = len(r.waiting)
		r.mu.Unlock()
	}
	r.Resume()
	successor.good()
	r.until(func() bool { return r.q.clients[0] == nil })
	r.stop()
	if r.disk[0] != 2 {
		t.Error("the dead client's write has replaced one that was answered")
	}
}
