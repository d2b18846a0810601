package view

import (
	"slices"

	"github.com/urbd/urbd/internal/view/protocol"
)

// Generations is a disk's history of data generations, as DRBD's UUIDs. They lack the bit for the role.
type Generations struct {
	Current   uint64   `json:"current,string"`
	Ancestors []uint64 `json:"ancestors"`   // Its bitmap UUIDs and its history.
	Disk      uint64   `json:"disk,string"` // Its device UUID, which create-md clears. It is 0 if that is not known.
}

func generationsOf(v protocol.Volume) Generations {
	l := GenerationsOf(v.Current, v.Ancestors)
	l.Disk = v.Disk
	return l
}

// GenerationsOf builds the history from UUIDs. It leaves out the values that name no generation: an unused entry, an
// unused slot, and new meta data.
func GenerationsOf(current uint64, ancestors []uint64) Generations {
	const roleBit, justCreated, noSlot = 1, 4, ^uint64(1)
	l := Generations{Current: current &^ roleBit}
	for _, uuid := range ancestors {
		uuid &^= roleBit
		if !slices.Contains([]uint64{0, justCreated, noSlot, l.Current}, uuid) && !slices.Contains(l.Ancestors, uuid) {
			l.Ancestors = append(l.Ancestors, uuid)
		}
	}
	return l
}

// Relation is how one history of generations relates to another.
type Relation int

const (
	Follows   Relation = iota // They are of the same generation, or of a later one.
	Precedes                  // They are of an earlier generation.
	Diverges                  // Both have gone on from a common generation.
	Unrelated                 // They are of another volume, or so many generations apart that neither remembers the other.
)

// To returns how the data of l relate to those of other.
func (l Generations) To(other Generations) Relation {
	isShared := func(uuid uint64) bool { return slices.Contains(other.Ancestors, uuid) }
	switch {
	case l.Current == other.Current:
		return Follows
	case isShared(l.Current):
		return Precedes
	case slices.Contains(l.Ancestors, other.Current):
		return Follows
	case l.Disk != 0 && l.Disk == other.Disk: // The disk of a pair remembers only two generations.
		return Follows
	case slices.ContainsFunc(l.Ancestors, isShared):
		return Diverges
	}
	return Unrelated
}
