package sim

import (
	"slices"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/internal/nodes"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/unit"
)

// This file checks the order in which writes reach a Secondary's disk.
//
// An application that was told that a write is stable may write something that depends on it, as a file system does
// behind its journal. A Secondary may lag behind, but a power cut must never leave it with the second write and without
// the first. So the first one has to be stable there before the disk is even given the second. That holds under every
// protocol, and across the volumes of a resource.

// writeOrder has the latest writes of applications. Its clock advances with each request and each answer.
type writeOrder struct {
	clock  uint64
	writes []*operation
}

// placeInOrder is what writeOrder knows of a request. The times are 0 until the event has happened.
type placeInOrder struct {
	begun, answered uint64
	promised        uint64    // When the application was told that the write is stable.
	foundOn         nodes.Set // The disks that have been checked for this write.
	isExempt        bool
}

// writesOrdered is about how many writes are remembered.
const writesOrdered = 256

func (o *writeOrder) begin(op *operation) {
	o.clock++
	op.order.begun = o.clock
	if len(o.writes) >= writesOrdered {
		o.forgetOld()
	}
	if op.isWrite() {
		o.writes = append(o.writes, op)
	}
}

// forgetOld keeps only writes that are under way. One that overlaps a forgotten write may lose against it, and is not checked.
func (o *writeOrder) forgetOld() {
	isOld := func(x *operation) bool { return x.Done || x.order.begun+16*writesOrdered < o.clock }
	for _, kept := range o.writes {
		kept.order.isExempt = kept.order.isExempt || !isOld(kept) && slices.ContainsFunc(o.writes, func(x *operation) bool {
			return isOld(x) && (!x.Done || x.order.answered > kept.order.begun) && x.vol == kept.vol &&
				x.sector < kept.sector+unit.Sector(kept.n512) && kept.sector < x.sector+unit.Sector(x.n512)
		})
	}
	o.writes = slices.DeleteFunc(o.writes, isOld)
}

// end takes the answer to a request. Where no disk has a cache, applications may take each answered write for stable.
func (o *writeOrder) end(op *operation, noDiskCaches bool) {
	o.clock++
	op.order.answered = o.clock
	switch {
	case op.Errno != 0:
	case op.op == replication.OpFlush:
		for _, x := range o.writes {
			if x.vol == op.vol && x.node == op.node && x.Done && x.Errno == 0 && x.order.answered < op.order.begun && x.order.promised == 0 {
				x.order.promised = o.clock
			}
		}
	case op.fua || noDiskCaches:
		op.order.promised = o.clock
	}
}

func (w *World) noDiskCaches() bool {
	return !slices.ContainsFunc(w.Nodes, func(n *Node) bool {
		return slices.ContainsFunc(n.vols, func(v *Volume) bool { return v.disk.Volatile })
	})
}

// checkOrder is called when the volume's disk is given a write. Writes are not checked if a state has changed since the
// first of the two began.
func (v *Volume) checkOrder(at unit.Sector, value uint64) {
	w, n := v.n.w, v.n
	i := slices.IndexFunc(w.order.writes, func(x *operation) bool { return x.op == replication.OpWrite && x.valueOf(at) == value })
	if i < 0 || w.order.writes[i].node == n.ID {
		return
	}
	second := w.order.writes[i]
	for _, first := range w.order.writes[:i] {
		at := &first.order
		if at.isExempt || at.promised == 0 || at.promised > second.order.begun || at.foundOn.Has(int(n.ID)) || first.node != second.node || first.changes != w.changes {
			continue
		}
		at.foundOn |= nodes.Of(int(n.ID))
		w.Cover["a write follows one that is stable"]++
		for _, has := range n.vols {
			if has.num != first.vol {
				continue
			}
			if s, lacks := w.order.lacks(has.disk, first); lacks && has.follows(first.node) && v.follows(first.node) {
				w.failf("node %d: its disk gets write %d before write %d is stable in sector %d of volume %d, against the order that the application has asked for",
					n.ID, second.number, first.number, s, first.vol)
			}
		}
	}
}

// lacks looks for a sector of op in which a power cut may leave the disk with older data.
func (o *writeOrder) lacks(d *Disk, op *operation) (s unit.Sector, lacks bool) {
	for s = op.sector; s < op.sector+unit.Sector(op.n512) && int(s) < len(d.stable.data); s++ {
		isNoOlder := func(x *operation) bool {
			return x.vol == op.vol && x.sector <= s && s < x.sector+unit.Sector(x.n512) && x.valueOf(s) == d.stable.data[s] &&
				(!x.Done || x.order.answered > op.order.begun)
		}
		if !isNoOlder(op) && !slices.ContainsFunc(o.writes, isNoOlder) {
			return s, true
		}
	}
	return 0, false
}

// follows reports whether the volume has a sound UpToDate disk that replicates the writes of one Primary, and of no other.
func (v *Volume) follows(primary uint8) bool {
	if v.Disk() != state.UpToDate || v.disk.ill() || v.disk.trust.hasFailed || v.n.Core.Primary() {
		return false
	}
	follows := false
	for _, c := range v.n.Core.Status().Conns {
		if c.Peer != primary && c.Role == state.Primary {
			return false
		}
		for _, p := range c.Devices {
			follows = follows || c.Peer == primary && p.Vol == int(v.num) && p.Repl == state.Established
		}
	}
	i := slices.IndexFunc(v.n.w.Nodes, func(n *Node) bool { return n.ID == primary })
	writer := v.n.w.Nodes[i]
	return follows && writer.Core != nil && writer.volume(v.num).countsOn(v.n)
}
