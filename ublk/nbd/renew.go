package nbd

import (
	"fmt"
	"unsafe"

	"github.com/urbd/urbd/ublk/uring"
)

// Renew gives the request whose buffer begins with b a new buffer with the same data. The old buffer is never used
// again, because abandoned I/O may still access it.
func (q *Queue) Renew(b []byte) error {
	for i := range q.tags {
		old := q.buffer(uint16(i))
		if unsafe.SliceData(old) != unsafe.SliceData(b) {
			continue
		}
		if !q.tags[i].owned {
			panic(fmt.Sprintf("nbd: I/O of tag %d in flight, which nobody was given", i))
		}
		m, err := uring.NewMem(len(old), uring.MemOptions{LockOnFault: true, DontFork: true, SmallPages: true})
		if err != nil {
			return fmt.Errorf("nbd: another buffer for tag %d: %w", i, err)
		}
		copy(m.Bytes(), old[:q.tags[i].bytes])
		if q.moved == nil {
			q.moved = map[uint16][]byte{}
		}
		q.moved[uint16(i)] = m.Bytes()[:len(old):len(old)]
		return nil
	}
	return nil
}

// ClosesBesideThread says that Close need not wait for the end of the thread that has served the queue, as it must
// with ublk. A disk that hangs can keep that thread from ending.
func (q *Queue) ClosesBesideThread() {}
