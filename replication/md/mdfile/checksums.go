package mdfile

import (
	"fmt"
	"slices"

	"github.com/urbd/urbd/replication/checksum"
	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/unit"
)

// This file decides whether a disk has stored checksums of its blocks. They lie in an area just below the internal meta
// data, and one block of that area, the label, describes them. The checksum epoch is a random number, and the stored
// checksums are valid only if the label and the superblock have the same one.
//
// A disk wants checksums if its superblock says so, or if the superblock has no epoch and a label lies beyond the
// agreed size. The disk has checksums if their area leaves the volume all the space that it needs.

// Needs says how much of a disk its volume needs.
type Needs struct {
	Used unit.Sector // The agreed size.

	// Asked are further sizes, such as the option size. One that the disk cannot hold even without checksums is ignored.
	Asked []unit.Sector
}

// ChecksumsArea returns where meta data with the layout l leave room for checksums. It returns false if they are external
// or of version 8, or if the volume needs that room.
func ChecksumsArea(v md.Version, l md.Layout, n Needs) (checksum.Area, bool) {
	if isInternal := l.Bitmap < l.Superblock; v != md.V09 || !isInternal {
		return checksum.Area{}, false
	}
	area, ok := checksum.AreaBelow(l.Bitmap)
	left := unit.SectorsOf(area.Start)
	needsArea := func(size unit.Sector) bool { return size > left && size <= l.MaxData }
	return area, ok && n.Used <= left && !slices.ContainsFunc(n.Asked, needsArea)
}

// CreateWithChecksums is Create for a disk that is to have checksums. Their epoch is made from random. isBlank says
// that the disk has no data that will stay. If the checksums do not fit beside a volume of the size needs, the disk
// gets them when it has grown.
func CreateWithChecksums(p Location, sb md.Superblock, needs unit.Sector, isBlank bool, random uint64) (*File, error) {
	f, err := newFile(p, sb)
	if err != nil {
		return nil, err
	}
	if _, ok := ChecksumsArea(sb.Version, f.Layout, Needs{}); !ok {
		return Create(p, sb)
	}
	area, fits := ChecksumsArea(sb.Version, f.Layout, Needs{Used: max(needs, sb.EffectiveSize)})
	if !fits {
		f.Super.ChecksumEpoch = md.ChecksumsWanted
		return f.create(f.eraseAnyLabel)
	}
	f.Super.ChecksumEpoch = md.NewChecksumEpoch(random)
	return f.create(func() error {
		block := make([]byte, checksum.BlockBytes)
		checksum.Label{Epoch: uint64(f.Super.ChecksumEpoch), IsBlank: isBlank}.Encode(area, block)
		return f.put(block, area.LabelAt())
	})
}

// PlanChecksums decides at an attach which checksums the disk has, and returns nil for none. With checksums, the volume
// must end before their area. asked is as in Needs, and a new epoch is made from random. If the epoch changes,
// PlanChecksums stores the superblock, so that no data are written under an epoch that is no longer valid.
func (f *File) PlanChecksums(random uint64, asked ...unit.Sector) (*checksum.Plan, error) {
	needs := Needs{Used: f.Super.EffectiveSize, Asked: asked}
	if needs.Used == 0 && !f.Super.ChecksumEpoch.IsActive() { // The disk was never attached, and may have data anywhere.
		needs.Used = f.Layout.MaxData
	}
	_, label, hasLabel := f.label(needs.Used)
	if f.Super.Version != md.V09 || !f.WantsChecksums(needs.Used) {
		return nil, nil
	}
	area, fits := ChecksumsArea(f.Super.Version, f.Layout, needs)
	switch {
	case !fits && f.Super.ChecksumEpoch == md.ChecksumsWanted:
		return nil, nil
	case !fits:
		f.Super.ChecksumEpoch = md.ChecksumsWanted
		return nil, f.Store()
	case hasLabel && f.Super.ChecksumEpoch.IsActive() && md.ChecksumEpoch(label.Epoch) == f.Super.ChecksumEpoch:
		return &checksum.Plan{Area: area, Label: label}, nil
	}
	f.Super.ChecksumEpoch = md.NewChecksumEpoch(random)
	return NewChecksums(area, f.Super.ChecksumEpoch), f.Store()
}

// WantsChecksums reports whether the disk of a volume of the given size has checksums, or gets them as soon as it has the room.
func (f *File) WantsChecksums(size unit.Sector) bool {
	if f.Super.ChecksumEpoch != md.NoChecksumEpoch {
		return f.Super.ChecksumEpoch.WantsChecksums()
	}
	_, _, hasLabel := f.label(size)
	return hasLabel
}

// NewChecksums returns the plan of checksums that start empty, under a new epoch.
func NewChecksums(area checksum.Area, epoch md.ChecksumEpoch) *checksum.Plan {
	return &checksum.Plan{Area: area, Epoch: uint64(epoch), IsNew: true}
}

// label reads the label, if its area lies beyond a volume of the given size. A label that cannot be read counts as none.
// Meta data of version 8 may have one too, from before their conversion.
func (f *File) label(size unit.Sector) (area checksum.Area, label checksum.Label, ok bool) {
	if area, ok = ChecksumsArea(md.V09, f.Layout, Needs{Used: size}); !ok {
		return area, label, false
	}
	block := make([]byte, checksum.BlockBytes)
	if _, err := f.Device.ReadAt(block, int64(area.LabelAt())); err != nil {
		return area, label, false
	}
	label, ok = checksum.DecodeLabel(area, block)
	return area, label, ok
}

// EraseChecksums zeroes the checksums of a disk that gives them up, so that nothing of them is left where the volume
// may grow. It does nothing without a label, or if their area has become a part of a volume of the given size.
//
// It erases only the label if the area may hold data. That is the case if size is 0, or if the superblock has no epoch,
// because the size may then come from an old dump. The label is erased last, so that a later call completes an
// interrupted one.
func (f *File) EraseChecksums(size unit.Sector) error {
	area, _, ok := f.label(size)
	if !ok {
		return nil
	}
	if size != 0 && f.Super.ChecksumEpoch != md.NoChecksumEpoch {
		if err := f.zeroSparingly(area.Start, area.LabelAt()-area.Start); err != nil {
			return fmt.Errorf("erasing the checksums: %w", err)
		}
	}
	if err := f.put(make([]byte, checksum.BlockBytes), area.LabelAt()); err != nil {
		return err
	}
	if err := f.Device.Sync(); err != nil {
		return fmt.Errorf("syncing the erased label of the checksums: %w", err)
	}
	return nil
}

// zeroSparingly is like zero, for a range that mostly reads as zeroes already. It keeps a thin disk thin, and flushes.
func (f *File) zeroSparingly(start, n uint64) (err error) {
	unreadable := f.eachNonZero(start, n, func(offset uint64, data []byte) bool {
		err = f.put(zeroChunk[:len(data)], start+offset)
		return err == nil
	})
	if unreadable != nil {
		err = f.zero(start, n)
	}
	if err != nil {
		return err
	}
	return f.Device.Sync()
}

// eraseAnyLabel erases the label of earlier checksums, which fresh meta data must not inherit. It leaves the rest of
// the area, because the agreed size was given by an administrator, and data may lie beyond it.
func (f *File) eraseAnyLabel() error {
	if _, _, hasLabel := f.label(f.Super.EffectiveSize); !hasLabel {
		return nil
	}
	return f.EraseChecksums(0)
}

// CapacityForChecksums returns the bytes of the smallest device, from s.Capacity on, on which internal meta data of that shape
// and checksums leave the given size for data. An error is that of a shape which has no layout.
func CapacityForChecksums(s md.Shape, size unit.Sector) (uint64, error) {
	for {
		l, err := s.Layout()
		if err != nil {
			return 0, err
		}
		area, _ := ChecksumsArea(md.V09, l, Needs{})
		if area.Start >= size.Bytes() {
			return s.Capacity, nil
		}
		s.Capacity += (size.Bytes() - area.Start + md.BlockSize - 1) &^ (md.BlockSize - 1) // The larger meta data may take a part of it.
	}
}
