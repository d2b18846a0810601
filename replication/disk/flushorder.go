package disk

import (
	"slices"

	"golang.org/x/sys/unix"
)

// This file holds back the success of a flush on a device with direct I/O until all earlier flushes have succeeded.
// A failure is reported at once.
//
// A device that fails a flush may drop its cache, and its next flush then succeeds without the data. Each flush runs
// in a kernel thread of its own, so we may hear of that success before we hear of the failure. The flushes still run
// at the same time, and the kernel may merge them. Without direct I/O they run one at a time: see queue.

// noteFlush is called when the current phase of o goes to the kernel.
func (d *Device) noteFlush(o *op) {
	if o.flushes() && o.file == d.data && o.file.direct {
		o.isListed = true
		d.flushes = append(d.flushes, o)
	}
}

// flushEnded is called when the kernel has answered the flush of o. A failure is reported at once, and fails the other
// flushes that are under way.
func (d *Device) flushEnded(o *op) {
	if o.errno != 0 {
		for _, other := range d.flushes {
			other.fail(int32(unix.EIO))
		}
		d.endFlush(slices.Index(d.flushes, o))
	}
	for len(d.flushes) > 0 && d.flushes[0].lanes == 0 {
		d.endFlush(0)
	}
}

// giveUpHeldFlushes fails the flushes that only wait for an earlier one.
func (d *Device) giveUpHeldFlushes() {
	isHeld := func(o *op) bool { return o.lanes == 0 }
	for i := slices.IndexFunc(d.flushes, isHeld); i >= 0; i = slices.IndexFunc(d.flushes, isHeld) {
		d.flushes[i].abandon()
		d.endFlush(i)
	}
}

func (d *Device) endFlush(i int) {
	o := d.flushes[i]
	d.flushes = slices.Delete(d.flushes, i, i+1)
	o.isListed = false
	d.ended(o)
}
