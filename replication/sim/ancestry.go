package sim

import (
	"maps"
	"slices"

	"github.com/urbd/urbd/replication/internal/uuid9"
	"github.com/urbd/urbd/replication/uuid"
)

// ancestry records the ancestry of all generations of a cluster's volumes, and which of them have the answered writes.
type ancestry struct {
	parent map[uint64]uint64
	truth  map[uint16]uint64 // By volume: the generation in which the last write was answered.
	at     map[uint16]uint64 // By volume: when that write began.
}

// gen returns the generation of a volume's disk, or 0 if there is no disk or its meta data were just created.
func (v *Volume) gen() uint64 {
	d, _ := v.status()
	if uuid.Same(d.CurrentUUID, uuid.JustCreated) {
		return 0
	}
	return d.CurrentUUID &^ uuid.PrimaryBit
}

// shown returns the generation that the volume's applications see.
func (v *Volume) shown() uint64 {
	d, _ := v.status()
	return d.ExposedUUID &^ uuid.PrimaryBit
}

// begin takes the generations of node n as the roots of the ancestry. The node may have just begun a generation which
// is on no disk yet. The root is then that generation's parent, which the other nodes still have.
func (d *ancestry) begin(n *Node) {
	*d = ancestry{map[uint64]uint64{}, map[uint16]uint64{}, map[uint16]uint64{}}
	for _, v := range n.vols {
		first := v.gen()
		for _, o := range n.w.Nodes {
			if theirs := o.vols[v.num].gen(); theirs != 0 && uuid9.IsChild(v.gen(), theirs, int(n.ID)) {
				d.parent[v.gen()], first = theirs, theirs
			}
		}
		d.parent[first], d.truth[v.num] = 0, first
	}
}

// begun records the parent of a disk's present generation, if that generation is new.
func (d *ancestry) begun(v *Volume) {
	gen := v.gen()
	if _, known := d.parent[gen]; known {
		return
	}
	for g := range d.parent {
		for _, n := range v.n.w.Nodes {
			if uuid9.IsChild(gen, g, int(n.ID)) {
				d.parent[gen] = g
				return
			}
		}
	}
}

// answered notes a write that an application has been told is done.
func (d *ancestry) answered(v *Volume, op *operation) {
	if gen := v.shown(); op.begin > d.at[v.num] || d.descendsFrom(gen, d.truth[v.num]) {
		d.truth[v.num], d.at[v.num] = gen, op.begin
	}
}

// descendsFrom reports whether the generation gen equals the generation from, or descends from it.
func (d *ancestry) descendsFrom(gen, from uint64) bool {
	for ; gen != 0; gen = d.parent[gen] {
		if gen == from {
			return true
		}
	}
	return false
}

// forked reports whether two generations have diverged, so that neither descends from the other.
func (d *ancestry) forked(a, b uint64) bool {
	return a != 0 && b != 0 && !d.descendsFrom(a, b) && !d.descendsFrom(b, a)
}

// everForked reports whether any generation has more than one child, which means that the history has diverged.
func (d *ancestry) everForked() bool {
	seen := map[uint64]bool{}
	for _, p := range d.parent {
		if seen[p] && p != 0 {
			return true
		}
		seen[p] = true
	}
	return false
}

// good reports whether the generation of a volume's disk has all answered writes.
func (d *ancestry) good(v *Volume) bool { return d.descendsFrom(v.gen(), d.truth[v.num]) }

// hasChild reports whether any disk has begun a generation whose parent is gen.
func (d *ancestry) hasChild(gen uint64) bool {
	return slices.Contains(slices.Collect(maps.Values(d.parent)), gen)
}
