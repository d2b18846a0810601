package view

import "slices"

// Lineage is what a disk knows of the generations of its data. The UUIDs lack DRBD's bit for the role.
type Lineage struct {
	Current   uint64   `json:"current,string"`
	Ancestors []uint64 `json:"ancestors"` // Its bitmap UUIDs and its history.
}

// Kinship is how the data of one Lineage stand to those of another.
type Kinship int

const (
	Follows   Kinship = iota // They are of the same generation, or of a later one.
	Precedes                 // They are of an earlier generation.
	Diverges                 // Both have gone on from a common generation.
	Unrelated                // They are of another volume, or so many generations apart that neither remembers the other.
)

// To tells how the data of l stand to those of other.
func (l Lineage) To(other Lineage) Kinship {
	isShared := func(uuid uint64) bool { return slices.Contains(other.Ancestors, uuid) }
	switch {
	case l.Current == other.Current:
		return Follows
	case isShared(l.Current):
		return Precedes
	case slices.Contains(l.Ancestors, other.Current):
		return Follows
	case slices.ContainsFunc(l.Ancestors, isShared):
		return Diverges
	}
	return Unrelated
}
