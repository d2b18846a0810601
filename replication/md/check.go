package md

import (
	"github.com/urbd/urbd/replication/unit"
)

// Check verifies that the given node may attach these meta data, and returns their layout. The meta data were found
// with placement p on a device of capacity bytes.
//
// Errors are of type *Error. An unclean activity log is not an error here; see Superblock.Unclean. Mirrors
// check_offsets_and_sizes and the other checks of drbd_md_read.
func (sb *Superblock) Check(p Placement, capacity uint64, node int) (Layout, error) {
	if err := sb.CheckFields(); err != nil {
		return Layout{}, err
	}
	if err := sb.checkNode(node); err != nil {
		return Layout{}, err
	}
	return sb.CheckPlace(p, capacity)
}

// CheckFields checks what depends neither on the device nor on the node. It refuses more than Decode: urbd 0.6 could be
// forced to convert large bits to version 8, and such meta data have to be read to be converted back.
func (sb *Superblock) CheckFields() error {
	if sb.Version == V08 && sb.BytesPerBit != unit.BlockSize {
		return refuse(Invalid, "v08 unexpected bm_bytes_per_bit: %d (expected %d)", sb.BytesPerBit, unit.BlockSize)
	}
	return sb.valid()
}

// CheckPlace checks only that the meta data belong to a device of capacity bytes with placement p. A tool can make
// this check without knowing the configuration.
func (sb *Superblock) CheckPlace(p Placement, capacity uint64) (Layout, error) {
	l, err := sb.Shape(p, capacity).Layout()
	if err != nil {
		return l, err
	}
	switch {
	case sb.ALOffset != l.ALOffset:
		return l, refuse(WrongSize, "al_offset: expected %d, found %d", l.ALOffset, sb.ALOffset)
	case sb.BMOffset != l.BMOffset:
		return l, refuse(WrongSize, "bm_offset: expected %d, found %d", l.BMOffset, sb.BMOffset)
	case sb.Version == V08 && p.internal() && sb.MDSize != l.MDSize:
		return l, refuse(WrongSize, "strange md_size_sect %d (expected: %d)", sb.MDSize, l.MDSize)
	}
	return l, sb.checkSize(l)
}

// checkSize checks that the agreed size is within the supported limit, and that its bitmap fits into the bitmap
// area. CheckShrink checks whether the data fit.
func (sb *Superblock) checkSize(l Layout) error {
	if sb.EffectiveSize > maxCapacity/unit.SectorSize {
		return refuse(Invalid, "la-size-sect %d", sb.EffectiveSize)
	}
	if need := BitmapBytes(sb.EffectiveSize, sb.BytesPerBit, sb.MaxPeers); need > l.BitmapRoom {
		return refuse(WrongSize, "the bitmap of %d sectors takes %d bytes, there is room for %d", sb.EffectiveSize, need, l.BitmapRoom)
	}
	return nil
}

func (sb *Superblock) checkNode(node int) error {
	if sb.NodeID != -1 && int(sb.NodeID) != node {
		return refuse(WrongNode, "ambiguous node id: meta-data: %d, config: %d; if this disk is the node's own, write 'node-id %d;' for it in the configuration of all nodes", sb.NodeID, node, sb.NodeID)
	}
	if sb.Version == V09 && node >= 0 && node < MaxNodes && sb.Peers[node].BitmapIndex != -1 {
		return refuse(Invalid, "there is a bitmap for my own node id (%d)", node)
	}
	return nil
}

// CheckShrink refuses consistent data if the device now offers less than their agreed size. size is what the device
// offers. configured is the value of the option size, or 0 if that is not set. Shrinking is allowed if configured
// equals the agreed or the offered size.
func (sb *Superblock) CheckShrink(size, configured unit.Sector) error {
	if sb.Flags&Consistent != 0 && size < sb.EffectiveSize && sb.EffectiveSize != configured && size != configured {
		return refuse(Shrunk, "%d sectors were agreed, %d are left", sb.EffectiveSize, size)
	}
	return nil
}
