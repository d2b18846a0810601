package disk

import "golang.org/x/sys/unix"

// GiveUp stops all I/O to a device that hangs. Operations that the kernel does not have yet fail at once. The others
// end when the kernel ends them, which may be much later. GiveUp calls refers with the memory of each of those, which
// must stay unchanged until then.
func (d *Device) GiveUp(refers func(id uint64, mem []byte)) {
	for i := range d.lanes {
		if l := &d.lanes[i]; l.op != nil {
			l.op.abandon()
			l.n, l.tries = 0, maxTries // The part is neither continued nor retried.
			if l.op.mem != nil {
				refers(l.op.id, l.op.mem)
			}
		}
	}
	d.giveUpHeldFlushes()
	for _, q := range []*fifo{&d.flushers, &d.waiting, &d.scratchWaiters, &d.zeroers, &d.surveys.served, &d.surveys.waiting} {
		for q.head != nil {
			o := q.head
			q.pop()
			o.abandon()
			if o.lanes == 0 {
				d.ended(o)
			}
		}
	}
}

// KeepLocks is for a Device whose ring will not run again although I/O is in flight. File.Close then does
// not unlock its regular files. The kernel does so when their last I/O has ended, just as it releases a block
// device, and until then Open fails with EBUSY. A File that another user keeps open is not protected.
func (d *Device) KeepLocks() {
	d.data.keepsLock.Store(true)
	d.meta.keepsLock.Store(true)
}

// abandon makes an operation fail as soon as the kernel has released it. Until then its file cannot be opened again.
func (o *op) abandon() {
	if !o.abandoned {
		o.abandoned = true
		o.file.abandoned.Add(1)
	}
	o.fail(int32(unix.EIO))
	o.stage = noStage
}
