package disk

import "sync/atomic"

// recentWrites is a ring with the offsets of the latest writes to a data device. Only the engine's thread writes it.
//
// The fingerprint of a data disk samples the blocks at these offsets, because they distinguish a clone of the disk from
// an earlier copy.
type recentWrites struct {
	at    [16]atomic.Uint64
	count atomic.Uint64
	end   atomic.Uint64 // If it is not 0, writes from this byte on are left out.
}

func (r *recentWrites) add(off uint64) {
	if end := r.end.Load(); end != 0 && off >= end {
		return
	}
	n := r.count.Load()
	r.at[n%uint64(len(r.at))].Store(off)
	r.count.Store(n + 1)
}

// NoteWritesBelow makes RecentWrites ignore writes at the offset end and beyond. 0 removes the limit. Checksums are
// written last before a detach, and would otherwise displace all writes of data.
func (f *File) NoteWritesBelow(end uint64) { f.recent.end.Store(end) }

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
