// Package divergence remembers, for one attached disk, the moment at which it diverged from other disks, and which of
// its blocks have not changed since.
//
// Under protocol C, two consistent disks of one generation both have every write that was answered. They differ only by
// writes that were never answered or never flushed, so either copy of a block is right. That stays true for a block
// until it is written again, or until an application has read one of the copies. A resync may then reverse its
// direction for that block, if the source's copy is corrupt or unreadable. These invariants hold:
//
//  1. A divergence is known only of a disk that was consistent at that moment.
//  2. A block that was written or read since then never counts as unchanged again. If that cannot be tracked, the
//     divergence is forgotten.
//
// A Divergence lives from an attach or the loss of a peer until the disks are in sync again. The package is pure.
package divergence

import (
	"github.com/urbd/urbd/replication/internal/nodes"
	"github.com/urbd/urbd/replication/unit"
)

const (
	extentBits = unit.Bit(unit.SectorsPerExtent / unit.SectorsPerBit)
	// maxExtents is in how many extents the changed blocks are remembered. They take 2 MiB.
	maxExtents = 16384
)

// Moment is what a disk was when it diverged from others.
type Moment struct {
	Generation uint64
	HasCache   bool      // It had lost no volatile cache, so applications may count on writes that they have not flushed.
	Writer     nodes.Set // The only Primary, if that is the node which was lost. It ran those applications.
}

// Divergence is the last divergence of a disk. The zero value knows of none.
type Divergence struct {
	Moment
	// HasMetWriter says that another node has been Primary since. A write of its may have reached the disk before the
	// divergence, and may have been answered afterwards without the other disk.
	HasMetWriter bool
	// Secondaries has the nodes that were seen as Secondary since, so that their writes from then on count as changes.
	Secondaries nodes.Set
	// IsOfAttach says that the divergence has begun at an attach. No other disk had the stamp of ours then.
	IsOfAttach bool
	// LostAsPrimary has the nodes that the disk's node has lost while it ran the applications. Each write that they had
	// not made stable counts as a change, so their caches do not matter.
	LostAsPrimary nodes.Set

	apart   nodes.Set
	changed map[unit.Bit]*[extentBits / 64]uint64
}

// Begin notes that the disk diverges from some nodes now. An earlier divergence in the same generation stays.
func (p *Divergence) Begin(from nodes.Set, m Moment) {
	if !p.IsKnown() || p.Generation != m.Generation {
		*p = Divergence{Moment: m}
	}
	p.apart |= from
	p.LostAsPrimary &^= from
	p.HasCache, p.Writer = p.HasCache || m.HasCache, m.Writer
}

// End forgets the divergence.
func (p *Divergence) End() { *p = Divergence{} }

// Join notes that some nodes are in sync with the disk again, or have no disk.
func (p *Divergence) Join(those nodes.Set) {
	p.apart &^= those
	if p.apart == 0 {
		p.End()
	}
}

// IsKnown reports whether there is a divergence.
func (p *Divergence) IsKnown() bool { return p.apart != 0 }

// Change notes that some blocks are written or shown.
func (p *Divergence) Change(first, end unit.Bit) {
	for bit := first; bit < end && p.IsKnown(); {
		extent := bit / extentBits
		w := p.changed[extent]
		if w == nil && len(p.changed) == maxExtents {
			p.End()
			return
		}
		if w == nil {
			w = new([extentBits / 64]uint64)
			if p.changed == nil {
				p.changed = map[unit.Bit]*[extentBits / 64]uint64{}
			}
			p.changed[extent] = w
		}
		for limit := min(end, (extent+1)*extentBits); bit < limit; {
			n := min(limit-bit, 64-bit%64)
			w[bit%extentBits/64] |= (uint64(1)<<n - 1) << (bit % 64)
			bit += n
		}
	}
}

// IsUnchanged reports whether a block is as it was when the disk diverged from a node.
func (p *Divergence) IsUnchanged(node nodes.Set, bit unit.Bit) bool {
	w := p.changed[bit/extentBits]
	return p.apart&node != 0 && (w == nil || w[bit%extentBits/64]&(1<<(bit%64)) == 0)
}
