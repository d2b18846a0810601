package disk

import "golang.org/x/sys/unix"

// GiveUp has nothing more go to the device: what is not in the kernel's hands fails at
// once. The rest may still be done, tomorrow perhaps, and ends when it is; refers is
// told of its memory, which has to stay as it is until then.
func (d *Device) GiveUp(refers func(id uint64, mem []byte)) {
	for i := range d.lanes {
		if l := &d.lanes[i]; l.op != nil {
			l.op.forsake()
			l.n, l.tries = 0, maxTries // neither goes on nor is tried again
			if l.op.mem != nil {
				refers(l.op.id, l.op.mem)
			}
		}
	}
	d.giveUpHeldFlushes()
	for _, q := range []*fifo{&d.flushers, &d.waiting, &d.lookers, &d.zeroers, &d.surveys.served, &d.surveys.waiting} {
		for q.head != nil {
			o := q.head
			q.pop()
			if o.forsake(); o.lanes == 0 {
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

// forsake has an operation end as soon as the kernel lets go of it. Until then nobody
// else opens its file.
func (o *op) forsake() {
	if !o.forsaken {
		o.forsaken = true
		o.file.forsaken.Add(1)
	}
	o.fail(int32(unix.EIO))
	o.stage = noStage
}
