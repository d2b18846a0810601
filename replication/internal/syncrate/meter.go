package syncrate

const (
	marks    = 8   // DRBD_SYNC_MARKS
	markStep = 3e9 // ns (DRBD_SYNC_MARK_STEP)
)

// Meter measures the speed of a resync over the last few seconds.
type Meter struct {
	marks [marks]mark
	last  int
}

// mark is how many bits were left at some time.
type mark struct {
	at   int64
	left uint64
}

// Start begins to measure.
func (m *Meter) Start(now int64, left uint64) {
	m.last = 0
	for i := range m.marks {
		m.marks[i] = mark{now, left}
	}
}

// Mark records how many bits are left, if at least markStep has passed since the last mark.
func (m *Meter) Mark(now int64, left uint64) {
	if now-m.marks[m.last].at >= markStep {
		m.last = (m.last + 1) % marks
		m.marks[m.last] = mark{now, left}
	}
}

// Rate returns the speed in KiB/s, and the time in ns that the remaining bits will take. It returns 0 and -1 while
// the speed is unknown. Mirrors drbd_get_syncer_progress.
func (m *Meter) Rate(now int64, left uint64) (kib uint64, rest int64) {
	from := m.marks[(m.last+marks-2)%marks]
	dt := now - from.at
	if dt < 1e6 || from.left <= left {
		return 0, -1
	}
	if kib = (from.left - left) * 4 * 1e6 / uint64(dt/1e3); kib == 0 {
		return 0, -1
	}
	const longest = 1 << 62 // About 146 years. A longer time might not fit into the result.
	return kib, int64(min(float64(left)*4e9/float64(kib), longest))
}
