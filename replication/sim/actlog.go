package sim

import (
	"bytes"
	"slices"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/actlog"
	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/md/mdfile"
	"github.com/urbd/urbd/replication/unit"
)

// This file checks the activity log on disk at each write and each transaction. A write needs its extents in the log
// from its start until it is stable. A run would seldom show a breach otherwise, because the power has to fail before
// the next flush, and no later write or resync may cover the block.

// checkLoggedWrite checks that the log on disk names the extents of a write that is about to start.
func (v *Volume) checkLoggedWrite(x *write) {
	first, last := x.extents()
	for e := first; e <= last; e++ {
		if !slices.Contains(v.logExtents, e) {
			v.n.w.failf("node %d: a write to extent %d of volume %d starts, and the activity log on disk has only %v", v.n.ID, e, v.num, v.logExtents)
		}
	}
}

// extents returns the first and the last extent of a write of data.
func (x *write) extents() (first, last unit.Extent) {
	return unit.ExtentOf(x.sector), unit.ExtentOf(x.sector + unit.Sector(len(x.data)) - 1)
}

// logAfter returns the extents that the log on disk names once m is written. ok is false if m is no transaction.
func (v *Volume) logAfter(m *replication.MetaIO) (extents []unit.Extent, ok bool) {
	if !m.Durable {
		return nil, false
	}
	f, err := mdfile.Open(v.place) // The meta data may have moved since the attach.
	if err != nil || m.Off < f.Layout.AL || m.Off >= f.Layout.AL+f.Layout.ALBytes {
		return nil, false
	}
	area := bytes.Clone(v.meta.now.meta[f.Layout.AL-v.metaBase():][:f.Layout.ALBytes])
	copy(area[m.Off-f.Layout.AL:], m.Mem[:md.BlockSize])
	r, err := actlog.Replay(area, f.Super.Ring)
	if err != nil {
		v.n.w.failf("node %d: the activity log of volume %d: %v", v.n.ID, v.num, err)
	}
	return r.Extents, true
}

// checkEvictions checks a transaction that is about to start, and after which the log names the extents in kept. It may
// reach the disk at once. So the writes to the other extents, and the pages with their bits, must be stable by now or by
// the transaction's own flush.
func (v *Volume) checkEvictions(m *replication.MetaIO, kept []unit.Extent) {
	w := v.n.w
	for _, e := range v.logExtents {
		if slices.Contains(kept, e) {
			continue
		}
		w.Cover["an extent is evicted"]++
		isIn := func(x *write) bool {
			first, last := x.extents()
			return x.isLogged && first <= e && e <= last
		}
		isCached := slices.ContainsFunc(v.disk.cache, func(x write) bool { return !x.durable && isIn(&x) })
		if isCached && (m.NoFlush || v.meta != v.disk) || slices.ContainsFunc(v.disk.flying, isIn) {
			w.failf("node %d: extent %d of volume %d leaves the activity log, and a write to it is not stable", v.n.ID, e, v.num)
		}
		if m.NoFlush && v.meta.unsettled() {
			w.failf("node %d: extent %d of volume %d leaves the activity log, and pages of the bitmap are not stable", v.n.ID, e, v.num)
		}
	}
}
