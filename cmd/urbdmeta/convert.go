package main

import (
	"errors"
	"fmt"

	"github.com/urbd/urbd/internal/cli/refusal"
	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/md/mdfile"
	"github.com/urbd/urbd/replication/unit"
)

// This file has the part of create-md that converts the meta data on a device between v08 (DRBD 8.4) and v09. A v08
// bitmap has one slot, for one peer, so keepslots.go chooses which slot of v09 survives.

// convert rewrites the superblock in the other version. Bitmap and activity log stay where they are, unless the device has
// grown, or their geometry has to change.
func (c *call) convert(old *mdfile.File) (err error) {
	if old, err = c.inPlace(old); err != nil {
		return err
	}
	sb, slot, err := c.converted(&old.Super)
	if err != nil {
		return err
	}
	if c.opt.stripesGiven {
		ring, err := c.ring()
		if err != nil {
			return err
		}
		sb.Ring = *ring
	}
	keepsGeometry := sb.Shape(c.placement, c.dev.size) == old.Super.Shape(c.placement, c.dev.size)
	switch mode := c.opt.bitmapMode; {
	case keepsGeometry && (mode == bitmapAutomatic || mode == bitmapSkip):
		old.Super = sb
		return c.finish(old, old.StoreConverted())
	case mode == bitmapSkip:
		return fail(exitBadInput, refusal.Because("The conversion moves the bitmap, so the old bits would stand for other blocks.\nConversion refused.").
			Then("Nothing was changed. Leave --initialize-bitmap=skip out."))
	case old.Super.Unclean():
		return c.unclean()
	}
	return c.convertWithNewBitmap(old, sb, slot)
}

// converted returns the superblock in the other version, and the bitmap slot that survives, or -1 if nothing says which
// one.
func (c *call) converted(old *md.Superblock) (sb md.Superblock, slot int, err error) {
	if c.version == md.V09 {
		peers, err := c.maxPeers()
		if err == nil && peers != 1 {
			fmt.Fprintf(c.stderr, "Warning: setting max_peers to 1 instead of %d\n\n", peers)
		}
		return old.ToV09(c.opt.nodeID), 0, err
	}
	if slot, err = c.slotForV08(old, "meta data"); err != nil {
		return sb, slot, err
	}
	sb, err = old.ToV08(max(slot, 0), c.opt.force)
	return sb, slot, adviseOnLoss(err)
}

func adviseOnLoss(err error) error {
	if _, ok := errors.AsType[*md.LossError](err); ok {
		return fail(exitFailed, refusal.Because("%v\nUse --force to accept that.\nConversion failed.", err).
			Then("Nothing was changed. Repeat the command with --force."))
	}
	return err
}

// convertWithNewBitmap replaces old by sb. The bitmap cannot be rewritten in its place without a moment in which bits are
// missing, so the new one has all bits set, or none.
func (c *call) convertWithNewBitmap(old *mdfile.File, sb md.Superblock, slot int) error {
	taker := "The 4096 byte bitmap"
	c.describeGeometry(&old.Super, &sb)
	if sb.Ring != old.Super.Ring {
		taker = "An activity log of " + describeRing(&sb)
	}
	l, err := c.checkRoom(old, sb, taker, "Conversion refused.")
	if err != nil {
		return err
	}
	isMarked, err := c.marksNewBitmap(old, slot)
	if err != nil {
		return err
	}
	size := ppsize((&mdfile.File{Location: old.Location, Super: sb, Layout: l}).FreshBitmap() >> 10)
	if isMarked {
		fmt.Fprintf(c.stderr, "marking the whole device out-of-sync in the new bitmap (%s)\n", size)
		return c.finish(old.Rewrite(sb, true))
	}
	if c.opt.bitmapMode != bitmapPwrite {
		fmt.Fprintf(c.stderr, "initializing the new bitmap (%s) to all zero\n", size)
	}
	if c.opt.bitmapMode == bitmapPwrite || !c.dev.block { // A file has no command that zeroes.
		fmt.Fprintf(c.stderr, "initializing the new bitmap (%s) to all zero using pwrite\n", size)
	}
	return c.finish(old.Rewrite(sb, false))
}

// describeGeometry prints what a conversion changes besides the version.
func (c *call) describeGeometry(old, sb *md.Superblock) {
	if old.BytesPerBit != sb.BytesPerBit {
		fmt.Fprintf(c.stderr, "Bitmap block size %d is not supported by DRBD 8.4 and older,\n", old.BytesPerBit)
	}
	if old.MaxPeers != sb.MaxPeers {
		fmt.Fprintf(c.stderr, "Bitmap slots for %d peers are not supported by DRBD 8.4 and older,\n", old.MaxPeers)
	}
	if old.BytesPerBit != sb.BytesPerBit || old.MaxPeers != sb.MaxPeers {
		fmt.Fprintf(c.stderr, "re-creating the bitmap with %d bytes per bit.\n", unit.BlockSize)
	}
	if old.Ring != sb.Ring {
		fmt.Fprintf(c.stderr, "re-creating the activity log with %s\n", describeRing(sb))
	}
}

func describeRing(sb *md.Superblock) string {
	return fmt.Sprintf("%s of %d KB", counted(uint64(sb.Ring.Stripes), "stripe"), sb.Ring.StripeBlocks*4)
}

// marksNewBitmap decides whether the new bitmap of a conversion has all bits set. It asks if the old one marks any block.
func (c *call) marksNewBitmap(old *mdfile.File, slot int) (bool, error) {
	if c.opt.bitmapMode == bitmapSetAll {
		return true, nil
	}
	img, err := old.Image()
	if err != nil {
		return false, err
	}
	if isMarked := c.describeKeptSlot(img, slot); !isMarked {
		return false, nil
	}
	question := "Some blocks are out of sync, and the new bitmap cannot say which. To avoid a full resync, let the nodes\n" +
		"get in sync first, or use dump-md, convert-dump and restore-md.\nMark the whole device out of sync?"
	if c.opt.bitmapMode != bitmapAutomatic {
		question = "Some blocks are out of sync, and --initialize-bitmap makes the disk forget that.\nClear the bitmap?"
	}
	if !c.confirmed(question) {
		return false, c.cancelled()
	}
	return c.opt.bitmapMode == bitmapAutomatic, nil
}
