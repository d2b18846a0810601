package replication

import (
	"github.com/urbd/urbd/replication/internal/store"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/unit"
	"github.com/urbd/urbd/transport/wire"
)

// This file moves the meta data of an attached disk, as a resize does when the backing device has changed its size. The
// volume's store (package store) orders the writes so that the node may crash at any of them.

// moveMeta moves the meta data to another place, such as the end of a device that has grown, and gives the
// volume the size that then fits. No request is in flight meanwhile. Mirrors drbd_determine_dev_size and
// drbd_md_write.
func (d *Device) moveMeta(k *Capacity, size func() unit.Sector, dds uint16, then func(ok bool, change sizeChange)) {
	s := d.store
	s.BeginMove()
	d.freeze(d.logIdle, func(thaw func()) {
		end := func(ok bool, change sizeChange) {
			thaw()
			then(ok, change)
		}
		if s.IsExternal() {
			s.FlushData(nil) // The old activity log still covers writes that are in the data device's cache.
		}
		s.WhenIdle(func(ok bool) {
			if !ok || d.disk <= state.Failed {
				s.GiveUpMove()
				end(false, sizeUnchanged)
				return
			}
			d.maxSize = k.MaxSize
			d.switchLayout(k, store.Resize{From: d.size, To: size(), IsClean: dds&wire.DDSFNoResync != 0}, end)
		})
	})
}

// switchLayout does the move of the meta data. It is called when no meta-data I/O is in flight.
func (d *Device) switchLayout(k *Capacity, r store.Resize, end func(ok bool, change sizeChange)) {
	change := sizeUnchanged
	if r.To > r.From {
		change = sizeGrew
	} else if r.To < r.From {
		change = sizeShrunk
	}
	d.store.SwitchLocation(store.Location{Layout: k.Layout, Ring: k.Ring, Spare: k.Spare, LogExtents: d.logExtents()}, r)
	d.updateFlags()
	d.store.FillLocation(func(ok bool) {
		if !ok {
			end(false, sizeUnchanged)
			return
		}
		d.updateFlags()
		d.store.Sync(func(ok bool) {
			// If the move left the size alone, a transaction may have changed the size since.
			if ok && change != sizeUnchanged {
				d.setSize(r.To)
			}
			end(ok, change)
		})
	})
}
