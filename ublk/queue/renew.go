package queue

import (
	"fmt"
	"unsafe"

	"github.com/urbd/urbd/ublk/uring"
)

// Renew gives the request whose buffer begins with b a new buffer with the same data. The old buffer is never used
// again, because abandoned I/O may still access it.
func (q *Queue) Renew(b []byte) error {
	for i := range q.reqs {
		r := &q.reqs[i]
		if unsafe.SliceData(r.buf) != unsafe.SliceData(b) {
			continue
		}
		if r.state != owned {
			panic(fmt.Sprintf("ublk: tag %d of queue %d is the kernel's, and I/O of it in flight", i, q.cfg.ID))
		}
		m, err := uring.NewMem(q.cfg.MaxIOBytes, uring.MemOptions{LockOnFault: true, DontFork: true, SmallPages: true})
		if err != nil {
			return fmt.Errorf("ublk: another buffer for tag %d: %w", i, err)
		}
		copy(m.Bytes(), r.Data)
		r.own = m
		r.buf, r.bufID, r.Data = m.Bytes()[:q.cfg.MaxIOBytes:q.cfg.MaxIOBytes], -1, m.Bytes()[:len(r.Data)]
		q.bufs.referred = true
		return nil
	}
	return nil
}
