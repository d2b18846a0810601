package disk

import "sync/atomic"

// recentWrites is a ring with the offsets of the latest writes to a data device. Only the engine's thread writes it.
//
// The samples of a data disk include those places, because they tell a clone of the disk from an earlier copy.
type recentWrites struct {
	at    [16]atomic.Uint64
	count atomic.Uint64
}

func (r *recentWrites) add(off uint64) {
	n := r.count.Load()
	r.at[n%uint64(len(r.at))].Store(off)
	r.count.Store(n + 1)
}

// RecentWrites returns the bytes at which the latest few calls of Device.Write began, the newest first. While a Device
// uses the file, their order may be wrong.
func (f *File) RecentWrites() (offsets []uint64) {
	r := &f.recent
	count := r.count.Load()
	for i := range min(count, uint64(len(r.at))) {
		offsets = append(offsets, r.at[(count-1-i)%uint64(len(r.at))].Load())
	}
	return offsets
}
