package queue

import (
	"github.com/urbd/urbd/ublk/uring"
)

// pool is the memory of a queue. It has address space for every buffer, whose pages are locked as they are touched, so
// that an idle volume costs only its reserve. It uses no huge pages, with which the first request of an idle volume
// would clear and lock 2 MiB.
type pool struct {
	mem     *uring.Mem
	size    int    // of a buffer
	reserve int    // buffers that stay populated, from the first
	dirty   []bool // by buffer: touched since it was given back
	idle    []bool // by buffer: scratch space of giveBack

	referred bool // abandoned I/O refers to some of the memory, so it stays mapped
}

func newPool(cfg Config) (*pool, error) {
	n := int(cfg.Depth)
	mem, err := uring.NewMem(n*cfg.MaxIOBytes, uring.MemOptions{LockOnFault: true, DontFork: true, SmallPages: true})
	if err != nil {
		return nil, err
	}
	p := &pool{mem: mem, size: cfg.MaxIOBytes, reserve: min(cfg.Reserve, n), dirty: make([]bool, n), idle: make([]bool, n)}
	if err := mem.Populate(0, p.reserve*p.size); err != nil {
		_ = mem.Close() // the first error says more
		return nil, err
	}
	return p, nil
}

// buffer returns the i-th.
func (p *pool) buffer(i int) []byte {
	return p.mem.Bytes()[i*p.size : (i+1)*p.size : (i+1)*p.size]
}

func (p *pool) close() error {
	if p.referred {
		return nil
	}
	return p.mem.Close()
}

// giveBack returns the pages of all idle, dirty buffers beyond the reserve, in
// as few calls as there are runs of them.
func (p *pool) giveBack() (int, error) {
	freed := 0
	for from := p.reserve; from < len(p.idle); from++ {
		to := from
		for to < len(p.idle) && p.idle[to] && p.dirty[to] {
			to++
		}
		if to == from {
			continue
		}
		if err := p.mem.GiveBack(from*p.size, (to-from)*p.size); err != nil {
			return freed, err
		}
		clear(p.dirty[from:to])
		freed += (to - from) * p.size
		from = to
	}
	return freed, nil
}

// GiveBack returns the pages of idle buffers to the system, except for the reserve, and says how many bytes of address
// space those were. A later request faults them in again. Call it when the volume has been idle for a while, between
// Dispatch and the next submission. It does nothing while commits wait for their submission or completions for their
// dispatch, because their data are in buffers that look idle.
func (q *Queue) GiveBack() (int, error) {
	if q.ring != nil && (q.ring.Pending() > 0 || q.ring.Undispatched()) {
		return 0, nil
	}
	clear(q.bufs.idle)
	for i := range q.reqs {
		if r := &q.reqs[i]; r.state != owned && r.bufID >= 0 {
			q.bufs.idle[r.bufID] = true
		}
	}
	return q.bufs.giveBack()
}

// Resident returns how many bytes of the queue's memory are in memory now.
func (q *Queue) Resident() (int, error) { return q.bufs.mem.Resident() }
