package replication

import (
	"slices"

	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/unit"
	"github.com/urbd/urbd/transport/wire"
)

// This file moves the meta data of an attached disk. The new place may overlap the old one, and the node may crash
// at any write. The superblock that the next attach finds must never vouch for a bitmap that lacks bits.

// metaMove is how far the writes of a move have got.
type metaMove struct {
	stage    moveStage
	oldSuper uint64 // The byte at which the superblock was before the move.
}

type moveStage uint8

const (
	notMoving    moveStage = iota
	placeUnnamed           // The core has the new layout, but the superblock on disk still has the old one.
	bitmapVoid             // The superblock on disk has the new layout, and declares the bitmap void.
)

// moveMeta moves the meta data to another place, such as the end of a device that has grown, and gives the
// volume the size that then fits. No request is in flight meanwhile. Mirrors drbd_determine_dev_size and
// drbd_md_write.
//
// The superblock is written to the new place first, with flags that declare the bitmap and the activity log
// void. After a crash before these two are written, the next attach marks all blocks in all slots. Of the old meta
// data only the superblock is erased; later writes overwrite the rest.
func (d *Device) moveMeta(k *Capacity, size func() unit.Sector, dds uint16, then func(ok bool, change sizeChange)) {
	d.moving = true
	d.freeze(d.logIdle, func(thaw func()) {
		end := func(ok bool, change sizeChange) {
			d.moving = false
			thaw()
			then(ok, change)
		}
		if d.bm == nil {
			end(false, sizeUnchanged)
			return
		}
		if d.metaApart() {
			d.meta.syncData(nil) // The old activity log still covers writes that are in the data device's cache.
		}
		d.meta.whenIdle(func(ok bool) {
			if !ok || d.bm == nil || d.disk <= state.Failed {
				end(false, sizeUnchanged)
				return
			}
			d.switchPlace(k, size, dds, end)
		})
	})
}

// switchPlace does the move of the meta data. It is called when no meta-data I/O is in flight.
func (d *Device) switchPlace(k *Capacity, size func() unit.Sector, dds uint16, end func(ok bool, change sizeChange)) {
	d.meta.beginMove(d.layout.Superblock)
	d.layout, d.maxSize, d.spare = k.Layout, k.MaxSize, k.Spare
	d.super.Place(k.Layout)
	d.super.Ring = k.Ring
	d.newLog()
	s, change := size(), sizeUnchanged
	if unit.BitsFor(s) != d.bm.Bits() {
		d.bm.Resize(unit.BitsFor(s), d.spareFor(unit.BitsFor(s)), dds&wire.DDSFNoResync == 0)
	}
	d.markOldLastBlock(s, dds&wire.DDSFNoResync != 0)
	if s > d.size {
		change = sizeGrew
	} else if s < d.size {
		change = sizeShrunk
	}
	d.bm.MarkAllDirty()
	d.super.EffectiveSize = s
	d.updateFlags()
	d.meta.add(metaJob{metaALInit, nil})
	d.meta.writeBitmap(func(ok bool) {
		if !ok || d.bm == nil {
			end(false, sizeUnchanged)
			return
		}
		d.moving, d.meta.move = false, metaMove{}
		d.updateFlags()
		d.meta.sync(func(ok bool) {
			// If the move left the size alone, a transaction may have changed the size since.
			if ok && change != sizeUnchanged {
				d.setSize(s)
			}
			end(ok, change)
		})
	})
}

// beginMove has the new superblock written, and then the old one erased. Both go before the jobs that are queued
// already, because those are going to write to the new place.
func (q *metaQueue) beginMove(oldSuper uint64) {
	q.move = metaMove{placeUnnamed, oldSuper}
	named := func(ok bool) {
		if ok {
			q.move.stage = bitmapVoid
		}
	}
	q.jobs = slices.Insert(q.jobs, 0, metaJob{metaSuper, named}, metaJob{metaErase, nil})
}

// lacksPlace reports whether the current job has to fail because the first superblock of a move has failed. The old
// superblock still counts then, and the job could overwrite its bitmap.
func (q *metaQueue) lacksPlace() bool { return q.move.stage == placeUnnamed && q.phase != metaSuper }

// eraseOldSuper keeps the old superblock from being found again, for example if the growth of the device is taken
// back. After a shrink the old place lies beyond the end of the device, and is left alone.
func (q *metaQueue) eraseOldSuper() {
	if old := q.move.oldSuper; old < q.dev.layout.Superblock {
		clear(q.page(pageSuper))
		q.write(old, q.page(pageSuper), false, pageSuper)
	}
}
