package disk

// recentWrites is a ring with the offsets of the latest writes to a data device. Only the engine's thread writes it.
//
// The samples of a data disk include those places, because they tell a clone of the disk from an earlier copy.
type recentWrites struct {
	at    [16]uint64
	count uint64
}

func (r *recentWrites) add(off uint64) {
	r.at[r.count%uint64(len(r.at))] = off
	r.count++
}

// RecentWrites returns the bytes at which the latest few calls of Device.Write began, the newest first. No Device may
// use the file any more.
func (f *File) RecentWrites() (offsets []uint64) {
	r := &f.recent
	for i := range min(r.count, uint64(len(r.at))) {
		offsets = append(offsets, r.at[(r.count-1-i)%uint64(len(r.at))])
	}
	return offsets
}
