package replication

import (
	"slices"

	"github.com/urbd/urbd/replication/internal/resource"
	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/unit"
)

// This file has the meta-data I/O of a volume, which runs one job at a time: activity-log transactions, bitmap
// pages and the superblock.

// This part queues the jobs.

const (
	pageSize   = 4096
	pageAL     = 0 // The page of Attach.Pages that is used for the activity log.
	pageSuper  = 1 // The page for the superblock.
	pageBitmap = 2 // The first of the pages for the bitmap.
)

func (q *metaQueue) attach(pages []byte) {
	if len(pages) < MetaPages*pageSize {
		panic("replication: too few pages for meta-data I/O")
	}
	*q = metaQueue{dev: q.dev, pages: pages}
	for i := range q.inUse {
		q.inUse[i] = -1
	}
}

func (q *metaQueue) page(i int) []byte { return q.pages[i*pageSize:][:pageSize:pageSize] }

// sync queues a write of the superblock. then is called when the superblock is stable, or the write has
// failed.
func (q *metaQueue) sync(then func(ok bool)) {
	q.dirty = false
	if then == nil && len(q.jobs) > 0 {
		if last := &q.jobs[len(q.jobs)-1]; last.kind == metaSuper && last.then == nil {
			return // That job has not begun, so it will write this change too.
		}
	}
	q.add(metaJob{metaSuper, then})
}

// syncBeforeBitmap queues a write of the superblock before all other jobs. A bitmap job that is running goes on after it.
func (q *metaQueue) syncBeforeBitmap() {
	if q.phase == metaBitmap {
		q.jobs = slices.Insert(q.jobs, 0, q.cur)
		q.cur.then, q.next = nil, q.dev.bm.Pages()
	}
	q.jobs = slices.Insert(q.jobs, 0, metaJob{kind: metaSuper})
}

// writeBitmap queues a write of all dirty bitmap pages. then is called when the disk has completed them. They
// become stable with the next write of the superblock or the activity log.
func (q *metaQueue) writeBitmap(then func(ok bool)) {
	if then == nil && q.endsWithBitmapJob() {
		return // That job has not begun, so it will write these pages too.
	}
	q.add(metaJob{metaBitmap, then})
}

// endsWithBitmapJob reports whether the queue ends with a bitmap job and perhaps a superblock write, and nobody waits
// for either. Each connection that ends asks for these two, and they must not pile up while the disk is slow.
func (q *metaQueue) endsWithBitmapJob() bool {
	for _, j := range slices.Backward(q.jobs) {
		if j.then != nil || j.kind != metaSuper {
			return j.then == nil && j.kind == metaBitmap
		}
	}
	return false
}

// syncData queues a flush of the data device. With external meta data, the flush that comes with a superblock
// write may not reach that device's cache.
func (q *metaQueue) syncData(then func(ok bool)) {
	q.add(metaJob{metaDataSync, then})
}

// whenIdle queues a job that only calls then, at a moment when no meta-data I/O is in progress.
func (q *metaQueue) whenIdle(then func(ok bool)) { q.add(metaJob{metaTurn, then}) }

// add appends a job to the queue. Without a disk the job fails at once.
func (q *metaQueue) add(j metaJob) {
	if q.dev.bm != nil {
		q.jobs = append(q.jobs, j)
	} else if j.then != nil {
		j.then(false)
	}
}

// abandon fails the queued jobs of a disk that is gone.
func (q *metaQueue) abandon() {
	q.al = false
	for len(q.jobs) > 0 { // A callback may queue more jobs.
		j := q.jobs[0]
		q.jobs = append(q.jobs[:0], q.jobs[1:]...)
		if j.then != nil {
			j.then(false)
		}
	}
}

// forgetPages marks the bitmap pages that are being written as not written. It is used when the bitmap is
// about to change its size, or when the flush before those pages has failed.
func (q *metaQueue) forgetPages() {
	for i, pg := range q.inUse {
		if pg >= 0 {
			q.dev.bm.EndWrite(int(pg), false)
			q.inUse[i] = -1
		}
	}
}

// stateFlags are the superblock's flags that store the disk state.
const stateFlags = md.Consistent | md.WasUpToDate

// logFlags are the superblock's flags that decide whether an attach after a crash uses the activity log.
const logFlags = md.PrimaryInd | md.ALDisabled | md.ALClean

// logFlagsAreStored reports whether the superblock on disk has the same log flags as the one in memory. Just after a
// Primary has attached a disk, it may not.
func (q *metaQueue) logFlagsAreStored() bool { return q.hasStored(logFlags) }

// hasStored reports whether an attach after a crash would find these flags as they are in memory. It may find the
// superblock that is being written, or the one before it.
func (q *metaQueue) hasStored(flags md.Flags) bool {
	now := q.dev.super.Flags
	return (q.stable^now)&flags == 0 && (q.phase != metaSuper || (q.flags^now)&flags == 0)
}

// This part writes the meta data that have been queued.

// startMeta starts the meta-data I/O that can start now. It runs once per Ready, so that one transaction
// takes all the extents of a batch of writes.
func (c *Core) startMeta() {
	for _, d := range c.vols {
		d.meta.start()
	}
}

// start begins the next job if the queue is idle. Activity-log transactions go first.
func (q *metaQueue) start() {
	for q.phase == metaIdle && q.dev.bm != nil {
		switch {
		case q.wantsAL() && !q.logFlagsAreStored():
			q.cur = metaJob{kind: metaSuper}
			q.begin()
		case q.wantsAL():
			q.startAL()
		case len(q.jobs) > 0:
			q.cur = q.jobs[0]
			q.jobs = append(q.jobs[:0], q.jobs[1:]...)
			q.begin()
		default:
			return
		}
		if q.left > 0 {
			return
		}
		q.step()
	}
}

// begin starts the first phase of the current job.
func (q *metaQueue) begin() {
	q.phase, q.bad = q.cur.kind, false
	if q.dev.cache.failed && !q.marksInconsistent() || q.lacksPlace() {
		q.bad = true
		return
	}
	switch q.phase {
	case metaSuper:
		q.writeSuper()
	case metaBitmap:
		q.next = 0
		q.writePages()
	case metaDataSync:
		q.flushData()
	case metaALInit:
		q.next = 0
		q.dev.tally.stored.EncodeInitialised(q.page(pageAL))
		q.initAL()
	case metaErase:
		q.eraseOldSuper()
	}
}

// marksInconsistent reports whether the current job stores that the disk is Inconsistent. No other job may write
// after a failed flush, because it could vouch for data that the disk has lost: by a cleared bit, a new
// generation, or an extent that leaves the activity log.
func (q *metaQueue) marksInconsistent() bool {
	return q.phase == metaSuper && q.dev.super.Flags&md.Consistent == 0
}

// initAL writes the next blocks of a fresh activity log. Mirrors
// drbd_al_initialize.
func (q *metaQueue) initAL() {
	for end := min(q.next+bitmapPagesInFlight, q.dev.super.Ring.Blocks()); q.next < end; q.next++ {
		q.write(q.dev.layout.AL+uint64(q.next)*pageSize, q.page(pageAL), false, pageAL)
	}
}

// mustFlushData reports whether data may sit in a volatile cache, so that meta data which vouch for them have to wait
// for a flush. That also holds for a disk that is being given up, because its queued jobs still run.
func (q *metaQueue) mustFlushData() bool {
	return q.dev.mustFlush() || q.dev.failing && q.dev.caches()
}

func (q *metaQueue) flushData() {
	if d := q.dev; q.mustFlushData() {
		q.left = 1
		d.local++
		d.c.out.Disk = append(d.c.out.Disk, DiskIO{Vol: d.vol, Op: OpFlush, ID: makeID(idMeta, 0, 0, uint32(d.vol))})
	}
}

func (q *metaQueue) writeSuper() {
	d := q.dev
	d.fillSuper()
	if d.cache.failed {
		d.super.Flags |= q.stable & md.PrimaryInd // Only the activity log knows where the lost writes were.
	}
	d.fillSuperWithFindings()
	p, super := q.page(pageSuper), d.super
	if q.move.stage != notMoving {
		super.VoidBitmap()
	}
	if super.Version == md.V08 && super.History[2] != 0 {
		super.History[0], super.History[1] = d.generations().ShortHistory()
	}
	super.Encode(p)
	q.flags, q.gen, q.excused = super.Flags, d.super.CurrentUUID, excusedIn(&d.super)
	q.write(d.layout.Superblock, p, true, pageSuper)
}

// write adds one meta-data write to the effects. index is the page of Attach.Pages that it uses.
func (q *metaQueue) write(off uint64, mem []byte, durable bool, index int) {
	d := q.dev
	q.left++
	if !d.conf.MDFlushes {
		durable = false
	}
	d.c.out.Meta = append(d.c.out.Meta, MetaIO{Vol: d.vol, Off: off, Mem: mem, Durable: durable,
		ID: makeID(idMeta, 0, uint32(index), uint32(d.vol))})
}

// wantsAL reports whether an activity-log transaction has to be written.
func (q *metaQueue) wantsAL() bool {
	d := q.dev
	return (q.al && d.al.Pending() > 0 || d.tally.due && d.mayStoreTally()) && d.disk > state.Failed
}

// startAL begins an activity-log transaction. The bitmap pages of the extents that it evicts are written
// first, and then the transaction's block.
func (q *metaQueue) startAL() {
	d := q.dev
	q.al, q.bad = false, false
	q.phase = metaALPages
	d.markAhead()
	d.countTransaction()
	block := d.al.Prepare(q.page(pageAL))
	d.alBlock = uint64(block)
	evicts := false
	d.al.Evicted(func(e unit.Extent) bool { evicts = true; q.markEvicted(e); return true })
	if evicts && d.cached && d.metaApart() && q.mustFlushData() {
		d.cached = false
		q.flushData() // The bitmap pages are written after this flush.
		return
	}
	q.writeEvicted()
}

// markEvicted lists the dirty bitmap pages of an evicted extent for writing.
func (q *metaQueue) markEvicted(e unit.Extent) {
	d := q.dev
	first := unit.BitOf(e.Sector())
	if first >= d.bm.Bits() {
		return
	}
	from, end := d.bm.PagesOf(first, min(first+unit.BitsPerExtent, d.bm.Bits()))
	for pg := from; pg < end; pg++ {
		if d.bm.DirtySet(pg) {
			d.evict = append(d.evict, int32(pg))
		}
	}
}

// writeEvicted writes as many of the listed pages as there are buffers for.
func (q *metaQueue) writeEvicted() {
	d := q.dev
	for q.staged < bitmapPagesInFlight && len(d.evict) > 0 {
		pg := int(d.evict[len(d.evict)-1])
		d.evict = d.evict[:len(d.evict)-1]
		if pg < d.bm.Pages() && d.bm.DirtySet(pg) && !d.bm.Writing(pg) {
			q.stagePage(pg)
		}
	}
	q.flushStaged()
}

// writePages writes the next batch of dirty bitmap pages.
func (q *metaQueue) writePages() {
	d := q.dev
	for q.staged < bitmapPagesInFlight {
		pg, ok := d.bm.NextDirty(q.next)
		if !ok {
			q.next = d.bm.Pages()
			break
		}
		q.stagePage(pg)
		q.next = pg + 1
	}
	q.flushStaged()
}

// stagePage copies the present content of a bitmap page into a buffer.
func (q *metaQueue) stagePage(pg int) {
	q.dev.bm.BeginWrite(pg, q.page(pageBitmap+q.staged))
	q.inUse[q.staged] = int32(pg)
	q.staged++
}

// flushStaged writes the staged pages. If they may show blocks as clean that a resync has written, it flushes
// the data first, because those blocks would not be clean on a disk that loses its cache.
func (q *metaQueue) flushStaged() {
	d := q.dev
	if q.staged > 0 && d.unflushed && q.mustFlushData() {
		d.unflushed = false
		q.flushData()
		return
	}
	q.writeStaged()
}

func (q *metaQueue) writeStaged() {
	d := q.dev
	for slot := range q.staged {
		if pg := q.inUse[slot]; pg >= 0 {
			d.bmWrites++
			q.write(d.layout.Bitmap+uint64(pg)*pageSize, q.page(pageBitmap+slot), false, pageBitmap+slot)
		}
	}
	q.staged = 0
}

// onMetaDone handles the completion of a meta-data write.
func (c *Core) onMetaDone(ev *Event) {
	d := c.device(uint16(ev.ID.index()))
	d.meta.done(int(ev.ID.gen()), ev.Errno)
}

func (q *metaQueue) done(index int, errno int32) {
	if index >= pageBitmap {
		if pg := q.inUse[index-pageBitmap]; pg >= 0 {
			q.dev.bm.EndWrite(int(pg), errno == 0)
			q.inUse[index-pageBitmap] = -1
		}
	}
	if errno != 0 && errno != errNoSpace && q.flushesData() { // A want of space stops the write, and not its flush.
		q.dev.flushResult(errno)
	}
	q.ended(errno)
}

// flushesData reports whether the write in progress begins with a flush of the device that has the data.
func (q *metaQueue) flushesData() bool {
	return q.isDurableWrite() && q.dev.conf.MDFlushes && !q.dev.metaApart()
}

// isDurableWrite reports whether the write in progress is one that ends its job and is made stable.
func (q *metaQueue) isDurableWrite() bool { return q.phase == metaSuper || q.phase == metaALBlock }

// ended counts one completed I/O of the current phase, and goes on after the last one.
func (q *metaQueue) ended(errno int32) {
	if q.left == 0 {
		panic("replication: more meta-data completions than writes")
	}
	q.bad = q.bad || errno != 0 || q.dev.cache.failed && !q.isDurableWrite() // After a failed flush no job goes on.
	q.left--
	if q.left == 0 {
		q.step()
	}
}

// step goes on with the current job after all I/O of a phase has completed.
func (q *metaQueue) step() {
	d := q.dev
	if q.staged > 0 { // The flush that had to precede these pages has completed.
		if q.bad {
			q.staged = 0
			q.forgetPages()
		}
		q.writeStaged()
		if q.left > 0 {
			return
		}
	}
	switch q.phase {
	case metaALPages:
		if q.bad {
			break
		}
		if len(d.evict) > 0 {
			q.writeEvicted()
			if q.left > 0 {
				return
			}
		}
		q.phase = metaALBlock
		d.alWrites++
		q.write(d.layout.AL+d.alBlock*pageSize, q.page(pageAL), true, pageAL)
		return
	case metaALBlock:
		q.phase = metaIdle
		if q.bad {
			break
		}
		d.al.Committed()
		d.transactionStored()
		d.alCommitted()
		q.al = q.al || d.al.Pending() > 0
		d.finishFailing()
		return
	case metaSuper:
		if !q.bad {
			q.stable, q.stableGen, q.stableExcused = q.flags, q.gen, q.excused
			d.findings.EndStore()
			d.c.markRulesDue()
			d.c.mayProceed = true // The writes of a diskless Primary may have waited for this superblock.
		}
	case metaALInit:
		if !q.bad && q.next < d.super.Ring.Blocks() {
			q.initAL()
			return
		}
	case metaBitmap:
		if q.bad || q.next >= d.bm.Pages() {
			break
		}
		if q.wantsAL() {
			// A write is waiting for its extent, so the transaction goes before the rest of the bitmap.
			q.jobs = append([]metaJob{{metaBitmap, q.cur.then}}, q.jobs...)
			q.phase, q.cur = metaIdle, metaJob{}
			return
		}
		q.writePages()
		if q.left > 0 {
			return
		}
	}
	q.finish()
}

// finish ends the current job.
func (q *metaQueue) finish() {
	q.phase = metaIdle
	then := q.cur.then
	q.cur = metaJob{}
	if q.bad {
		q.dev.metaError()
	}
	if then != nil {
		then(!q.bad)
	}
	q.dev.c.mayProceed = true
	q.dev.finishFailing()
}

// metaError fails the disk after an error on its meta data. A disk cannot be used without them, whatever
// on-io-error says.
func (d *Device) metaError() {
	if d.disk > state.Failed {
		d.errors++
		d.c.request("meta data I/O error", func(s *resource.State) { d.of(s).Move(state.Failed) })
		if d.conf.OnIOError == EPCallHelper {
			d.c.runHandler("local-io-error", d, nil)
		}
	}
}
