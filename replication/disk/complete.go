package disk

import (
	"fmt"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/ublk/uring"
)

// This file takes the completions from io_uring. An operation is split into parts, and each part in the kernel occupies
// a lane. A part that was short or has failed may be submitted again, perhaps by another method. When all parts have
// ended, the operation goes on to its next phase, such as a flush in place of FUA, or is reported with Events.DiskDone.

// Complete implements uring.Handler. It handles the completion of one part of an operation.
func (d *Device) Complete(t uring.Token, res int32, _ uint32) {
	l := &d.lanes[t.Index()]
	if l.op == nil || l.gen != t.Gen() {
		panic(fmt.Sprintf("disk: completion of %v, which is not in flight", t))
	}
	if d.resubmit(l, res) {
		return
	}
	o := l.op
	o.lanes--
	d.putLane(l)
	if o.lanes == 0 && !o.hasPartsLeft() {
		if d.waiting.head == o { // The operation has failed before all its parts were issued.
			d.waiting.pop()
		}
		if o.isListed {
			d.flushEnded(o)
		} else {
			d.ended(o)
		}
	} else {
		d.reportProgress(o)
	}
	d.pump()
}

// reportProgress tells the Watcher that a part of a long operation has completed. A search for holes (opSurvey) does
// not count as progress, because it need not touch the disk.
func (d *Device) reportProgress(o *op) {
	if o.errno != 0 || o.code == opWrite || o.code == opSurvey || o.code == opNop {
		return
	}
	if w, ok := d.events.(Watcher); ok {
		w.DiskProgress(o.id)
	}
}

// resubmit handles the result of a part. If the part is unfinished or can be retried, resubmit submits it again and
// returns true.
func (d *Device) resubmit(l *lane, res int32) bool {
	o := l.op
	switch {
	case res < 0:
		return d.handleFailure(l, unix.Errno(-res))
	case d.writeBackFailed && o.file == d.data && o.flushes():
		return d.handleFailure(l, unix.EIO)
	case o.isOneCommand():
		if l.call != nil {
			if errno := l.callResult(); errno != 0 {
				return d.handleFailure(l, errno)
			}
		}
		return d.zeroNextPart(l)
	case res == 0 && l.n > 0:
		o.fail(int32(unix.EIO)) // The device has shrunk.
		return false
	case uint64(res) >= l.n:
		return false
	}
	l.off += uint64(res)
	l.n -= uint64(res)
	d.send(l)
	return true
}

// handleFailure handles a part that has failed, and reports whether it has resubmitted the part. It retries after
// transient errors, and falls back to another method if the device does not support this one.
func (d *Device) handleFailure(l *lane, errno unix.Errno) bool {
	o := l.op
	switch errno {
	case unix.EAGAIN, unix.EINTR, unix.ECANCELED:
		// We never cancel a part. The kernel does so if it has failed to start a worker thread several times in a row.
		l.tries++
		if l.tries < maxTries {
			d.stats.Retries++
			d.send(l)
			return true
		}
	case unix.ENOSPC:
		if o.flushes() {
			// The kernel reports a failed write-back once, so a second try would succeed without the data.
			// ENOSPC would tell our caller that no earlier write was lost.
			errno = unix.EIO
			break
		}
		// Under scattered writes to large sparse files, ext4 now and then finds no space although it has plenty.
		l.tries++
		if !o.file.block && l.tries < triesWithoutSpace {
			d.stats.Retries++
			d.send(l)
			return true
		}
	}
	if isUnsupported(errno) && o.phase == mainPart && o.errno == 0 && d.fallBack(o) {
		d.endZeroersTurn(o)
		o.begin(mainPart)
		d.queueZeroing(o)
		return false
	}
	d.endZeroersTurn(o)
	if d.flushesPageCache(o) || o.file == d.data && o.phase == postflush {
		d.writeBackFailed = true
	}
	if w, ok := d.events.(Watcher); ok && o.code == opRead && o.stage == noStage && isMediumError(errno) {
		w.ReadFailed(o.id, o.off, o.n)
	}
	o.fail(int32(errno))
	return false
}

// isUnsupported reports whether an errno says that the device does not have an operation.
func isUnsupported(errno unix.Errno) bool {
	return errno == unix.EOPNOTSUPP || errno == unix.ENOSYS || errno == unix.ENOTTY
}

// isMediumError reports whether a bad sector can be the cause of a failed read.
func isMediumError(errno unix.Errno) bool {
	return errno == unix.EIO || errno == unix.ENODATA || errno == unix.EILSEQ || errno == unix.EBADMSG || errno == unix.ETIMEDOUT
}

// fallBack disables the method by which o has tried to discard or zero, for the whole file. It reports whether o can
// use another method.
func (d *Device) fallBack(o *op) bool {
	if o.code == opDiscard {
		o.file.noTrimCmd.Store(true) // Concurrent discards may have set the flag already.
		return !o.byIoctl
	}
	if o.code != opPunch && o.code != opZeroRange || o.stage == punching { // The other methods of zeroing allocate space.
		return false
	}
	d.disableMethod(o)
	d.chooseZeroMethod(o)
	return true
}

func (d *Device) disableMethod(o *op) {
	if o.code == opPunch {
		o.file.noPunch.Store(true)
	} else {
		o.file.noZeroRange.Store(true)
	}
}

// chooseZeroMethod moves a zeroing operation to the first method that is not disabled. The methods are punching a hole,
// zeroing the range, and writing zeroes.
func (d *Device) chooseZeroMethod(o *op) *op {
	if o.code == opPunch && o.file.noPunch.Load() {
		o.code = opZeroRange
	}
	if o.code == opZeroRange && o.file.noZeroRange.Load() {
		o.code = opWriteZeros
	}
	return o
}

// ended starts the next phase of o, or reports o as done.
func (d *Device) ended(o *op) {
	switch {
	case o.phase == mainPart && o.stage != noStage && d.nextStage(o):
		return
	case o.errno != 0:
	case o.phase == preflush:
		o.begin(mainPart)
		d.queue(o)
		return
	case o.phase == mainPart && o.needsPostflush():
		o.begin(postflush)
		d.queue(o)
		return
	}
	id, errno := o.id, o.errno
	if errno != 0 && o.stage != foundData {
		d.stats.Errors++
	}
	if o.abandoned {
		o.file.abandoned.Add(-1)
	}
	if d.flusher == o {
		d.nextFlusher()
	}
	d.ops.put(o)
	d.busy--
	d.events.DiskDone(id, errno)
}

// needsPostflush reports whether o must end with a flush, because a discard and fallocate have no FUA.
func (o *op) needsPostflush() bool {
	return o.writesThrough() && (o.stage != noStage || o.code == opPunch || o.code == opZeroRange)
}

// fail records errno, unless o has failed already.
func (o *op) fail(errno int32) {
	if o.errno == 0 {
		o.errno = errno
	}
}
