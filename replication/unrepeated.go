package replication

import (
	"math/bits"
	"slices"
)

// This file decides whether stamps may show two disks to be equal beside two Primaries (rule 27). Each node counts
// the writes of the two in an order of its own, so equal counts can hide a write that one disk lacks. We therefore
// list the writes that a peer has missed within our generation, until their Primary has repeated them. A write
// that has lost a conflict is always repeated.

// mostUnrepeated limits that list. If more writes are missed, the peer counts as lacking one until it gets a resync,
// a new generation begins, or only one Primary is left.
const mostUnrepeated = 1024

// noteUnrepeated adds a third node's write that the peer has missed. It must be called before the write is marked.
func (p *PeerDevice) noteUnrepeated(w *gotWrite) {
	if !p.dirtyInSameGeneration {
		p.unrepeated = p.unrepeated[:0] // The disks have been equal since, or the generations tell them apart.
	}
	switch {
	case p.gen().Bitmap != 0 || bits.OnesCount64(uint64(p.dev.place.writers)) < 2:
	case len(p.unrepeated) < mostUnrepeated:
		p.unrepeated = append(p.unrepeated, span{w.from, w.from + w.n})
	default:
		p.unrepeated[0] = span{} // No write has this range.
	}
}

// noteRepeated takes a range off the list, because the peer has a later write to it.
func (p *PeerDevice) noteRepeated(w *gotWrite) {
	if i := slices.Index(p.unrepeated, span{w.from, w.from + w.n}); i >= 0 {
		p.unrepeated = slices.Delete(p.unrepeated, i, i+1)
		p.dev.c.markRulesDue()
	}
}

// mayLackWrite reports whether the peer has missed a write of our generation that it is not known to have got
// since. A Primary does not list its own writes, so it takes any bit of the present generation for a missed write.
func (p *PeerDevice) mayLackWrite() bool {
	return p.dirtyInSameGeneration && (p.dev.place.leads || len(p.unrepeated) > 0)
}
