package store

import (
	"fmt"
	"slices"

	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/unit"
)

// This file runs the queued jobs (queue.go) and the transactions of the activity log, one at a time. The Store does no
// I/O itself. The core asks Next what may start, and calls the matching Start method, which returns a Todo with the
// writes and flushes to issue. The core reports each of those with WriteDone or FlushDone, and gets the next Todo,
// until one says that the work has ended. The package comment lists the order that this keeps on the disk.

// Device describes the backing device at the moment of a call.
type Device struct {
	IsUsable     bool // The disk has not failed, and is not being detached. Only then does the log take transactions.
	MustFlush    bool // Data may sit in a volatile cache, so meta data that vouch for them have to wait for a flush.
	SkipsFlushes bool // Durable writes of meta data get neither their flush nor FUA (md-flushes no).
	FlushFailed  bool // A flush has failed since the attach, so the cache may have been lost.
}

// Work is a kind of work that the caller starts, or that has ended.
type Work uint8

// The kinds of work.
const (
	Nothing     Work = iota
	Superblock       // A write of the superblock.
	Transaction      // A transaction of the activity log.
	OtherJob
)

// Todo is what the caller has to do next. It either asks for I/O or says that work has ended, and is valid until the
// next call that returns one.
type Todo struct {
	Writes    []Write // Each is answered by WriteDone.
	FlushData bool    // The data device is to be flushed. FlushDone answers that.

	Ended Work
	OK    bool          // The work has succeeded. Otherwise the disk cannot be used any longer.
	Then  func(ok bool) // The continuation that the caller has to run, or nil.
}

// Write is one write to the device of the meta data. Mem stays unchanged until WriteDone.
type Write struct {
	Off     uint64 // In bytes from the start of that device.
	Mem     []byte
	Durable bool // The write begins with a flush, and is stable when it completes.
	NoFlush bool // A durable write does without that flush.
	Page    int  // The number by which WriteDone names the write.
}

// MayStart is a quick test for the path of a write. If it is false, Next returns Nothing.
func (s *Store) MayStart() bool {
	return s.bm != nil && (len(s.queue.jobs) > 0 || s.alSeq.due || s.log.Pending() > 0) && s.queue.phase == idle
}

// Next returns the work that can start now.
func (s *Store) Next(dev Device) Work {
	if !s.MayStart() {
		return Nothing
	}
	kind := superblock
	switch wantsTransaction := s.wantsTransaction(dev); {
	case wantsTransaction && s.HasStoredLogFlags():
		return Transaction
	case wantsTransaction:
	case len(s.queue.jobs) == 0:
		return Nothing
	default:
		kind = s.queue.jobs[0].kind
	}
	if kind == superblock && s.mayRun(kind, dev) {
		return Superblock
	}
	return OtherJob
}

func (s *Store) wantsTransaction(dev Device) bool {
	return (s.log.Pending() > 0 || s.alSeq.due && s.mayStoreALSeq()) && dev.IsUsable
}

// mayRun reports whether a job may write. After a failed flush only a superblock that says Inconsistent may, because
// any other write could vouch for data that the disk has lost: by a cleared bit, a new generation, or an extent that
// leaves the activity log. If the first superblock of a move has failed, the old one still counts, and a job could
// overwrite its bitmap.
func (s *Store) mayRun(kind phase, dev Device) bool {
	if kind == superblock {
		return !dev.FlushFailed || s.super.Flags&md.Consistent == 0
	}
	return !dev.FlushFailed && s.move.stage != locationUnstored
}

// begin makes the next work the running one.
func (s *Store) begin(work Work, dev Device) {
	if next := s.Next(dev); next != work {
		panic(fmt.Sprintf("store: work of kind %d is started, but kind %d is next", work, next))
	}
	q := &s.queue
	q.newTodo()
	j := job{kind: superblock} // It stores the flags that a transaction needs.
	if work == Transaction {
		j.kind = evictedPages
	} else if !s.wantsTransaction(dev) {
		j = q.pop()
	}
	q.phase, q.then, q.failed = j.kind, j.then, false
}

func (q *queue) newTodo() { q.todo = Todo{Writes: q.todo.Writes[:0]} }

// StartSuperblock starts a write of the superblock, with the volume's present generations.
func (s *Store) StartSuperblock(dev Device, g *Generations) *Todo {
	s.begin(Superblock, dev)
	s.TakeGenerations(g)
	if dev.FlushFailed {
		s.super.Flags |= s.stored.flags & md.PrimaryInd // Only the activity log knows where the lost writes were.
	}
	s.takeFindings()
	super := s.super
	if s.move.stage != notMoving {
		super.VoidBitmap()
	}
	if super.Version == md.V08 && super.History[2] != 0 {
		super.History[0], super.History[1] = s.Table().ShortHistory()
	}
	super.Encode(s.queue.page(pageSuper))
	s.storing = snapshotOf(&super)
	s.writeDurably(dev, s.layout.Superblock, pageSuper, true)
	return &s.queue.todo
}

// takeFindings puts the findings of verifies into the superblock that is about to be written. If they have changed, the
// sequence number of the activity log grows (rule DiskRollback). An older image of the disk could otherwise exempt a
// block from the resync although it has been written since, in an extent that needed no transaction, and nobody would
// see that the disk was rolled back.
func (s *Store) takeFindings() {
	was := s.super.Findings
	s.super.Findings = md.Findings{} // A new checksum epoch may have made the room smaller.
	s.findings.BeginStore(s.super.RoomForFindings())
	s.alSeq.due = s.alSeq.due || s.super.Findings != was && s.alSeq.latest.Disk != 0
}

// StartTransaction starts a transaction of the activity log. The bitmap pages of the extents that it evicts are
// written first, and then its block. random counts only if NeedsRandom is true. Free slots of the log get extents
// below aheadTo before any write needs them.
func (s *Store) StartTransaction(dev Device, random uint64, aheadTo unit.Extent) *Todo {
	s.begin(Transaction, dev)
	q := &s.queue
	if aheadTo != 0 {
		s.log.MarkAhead(aheadTo)
	}
	s.log.SetSeq(s.alSeq.count(random))
	q.block = uint64(s.log.Prepare(q.page(pageLog)))
	for e := range s.log.Evicted {
		s.listPagesOf(e)
	}
	if s.IsExternal() && dev.MustFlush && s.log.EvictsUnflushed() {
		s.log.NoteFlush()
		q.flushData() // The bitmap pages are written after this flush.
	} else {
		s.writeEvicted(dev)
	}
	return s.advance(dev)
}

// StartJob starts the job that Next has named as OtherJob.
func (s *Store) StartJob(dev Device) *Todo {
	s.begin(OtherJob, dev)
	switch q := &s.queue; {
	case !s.mayRun(q.phase, dev):
		q.failed = true
	case q.phase == bitmapPages:
		q.next = 0
		s.writeDirtyPages(dev)
	case q.phase == dataFlush && dev.MustFlush:
		q.flushData()
	case q.phase == freshLog:
		q.next = 0
		s.alSeq.stored.EncodeInitialised(q.page(pageLog))
		s.writeFreshLog()
	case q.phase == erase:
		s.eraseOldSuperblock()
	}
	return s.advance(dev)
}

// writeLogBlock writes the block of the running transaction. A flush costs a wait for the disk, and protects only what
// the log is about to forget. So the block has one only if such data, or any meta data, may be in the cache. A
// transaction that does not extend the log always has one: a new log relies on nothing that was written before it, and a
// sequence number by itself stands for earlier writes.
func (s *Store) writeLogBlock(dev Device) {
	sharesCache := !s.IsExternal()
	flush := s.metaCached || !s.log.Extends() || sharesCache && s.log.EvictsUnflushed()
	if flush && sharesCache && !dev.SkipsFlushes {
		s.log.NoteFlush()
	}
	s.counts.Transactions++
	s.writeDurably(dev, s.layout.AL+s.queue.block*pageSize, pageLog, flush)
}

// writeDurably writes a page with FUA, and after a flush if that is asked for.
func (s *Store) writeDurably(dev Device, off uint64, page int, flush bool) {
	s.metaCached = s.metaCached && !flush || dev.SkipsFlushes
	s.queue.issue(Write{Off: off, Page: page, Durable: true, NoFlush: !flush})
}

// write writes a page that may stay in the cache.
func (s *Store) write(off uint64, page int) {
	s.metaCached = true
	s.queue.issue(Write{Off: off, Page: page})
}

func (q *queue) issue(w Write) {
	w.Mem = q.page(w.Page)
	q.left++
	q.todo.Writes = append(q.todo.Writes, w)
}

func (q *queue) flushData() { q.left, q.todo.FlushData = 1, true }

// writeFreshLog writes the next blocks of a fresh activity log. Mirrors drbd_al_initialize.
func (s *Store) writeFreshLog() {
	q := &s.queue
	for end := min(q.next+bitmapPagesInFlight, s.super.Ring.Blocks()); q.next < end; q.next++ {
		s.write(s.layout.AL+uint64(q.next)*pageSize, pageLog)
	}
}

// This part writes pages of the bitmap.

// listPagesOf lists the dirty bitmap pages of an evicted extent for writing.
func (s *Store) listPagesOf(e unit.Extent) {
	first := unit.BitOf(e.Sector())
	if first >= s.bm.Bits() {
		return
	}
	from, end := s.bm.PagesOf(first, min(first+unit.BitsPerExtent, s.bm.Bits()))
	for pg := from; pg < end; pg++ {
		if s.bm.DirtySet(pg) {
			s.queue.evict = append(s.queue.evict, int32(pg))
		}
	}
}

// writeEvicted writes as many of the listed pages as there are buffers for.
func (s *Store) writeEvicted(dev Device) {
	for q := &s.queue; q.staged < bitmapPagesInFlight && len(q.evict) > 0; {
		pg := int(q.evict[len(q.evict)-1])
		q.evict = q.evict[:len(q.evict)-1]
		if pg < s.bm.Pages() && s.bm.DirtySet(pg) && !s.bm.Writing(pg) {
			s.stage(pg)
		}
	}
	s.flushOrWriteStaged(dev)
}

// writeDirtyPages writes the next batch of dirty bitmap pages.
func (s *Store) writeDirtyPages(dev Device) {
	for q := &s.queue; q.staged < bitmapPagesInFlight; {
		pg, ok := s.bm.NextDirty(q.next)
		if !ok {
			q.next = s.bm.Pages()
			break
		}
		s.stage(pg)
		q.next = pg + 1
	}
	s.flushOrWriteStaged(dev)
}

// stage copies the present content of a bitmap page into a buffer.
func (s *Store) stage(pg int) {
	q := &s.queue
	s.bm.BeginWrite(pg, q.page(pageBitmap+q.staged))
	q.inUse[q.staged] = int32(pg)
	q.staged++
}

// flushOrWriteStaged writes the staged pages. If they may show blocks as clean that a resync has written, it flushes
// the data first, because those blocks would not be clean on a disk that loses its cache.
func (s *Store) flushOrWriteStaged(dev Device) {
	if s.queue.staged > 0 && s.resyncCached && dev.MustFlush {
		s.resyncCached = false
		s.queue.flushData()
		return
	}
	s.writeStaged()
}

func (s *Store) writeStaged() {
	q := &s.queue
	for buffer, pg := range q.inUse[:q.staged] {
		if pg >= 0 {
			s.counts.BitmapPages++
			s.write(s.layout.Bitmap+uint64(pg)*pageSize, pageBitmap+buffer)
		}
	}
	q.staged = 0
}

// forgetPages marks the bitmap pages that are being written as not written. It is used when the bitmap is
// about to change its size, or when the flush before those pages has failed.
func (s *Store) forgetPages() {
	for buffer := range s.queue.inUse {
		s.endPage(buffer, false)
	}
}

func (s *Store) endPage(buffer int, ok bool) {
	if pg := &s.queue.inUse[buffer]; *pg >= 0 {
		s.bm.EndWrite(int(*pg), ok)
		*pg = -1
	}
}

// This part takes the completions.

// IsWritingDurably reports whether the write in progress is durable, and ends its job. Even without a flush of its own it
// may flush the cache, because that is how a disk without FUA does it.
func (s *Store) IsWritingDurably() bool {
	return s.queue.phase == superblock || s.queue.phase == logBlock
}

// WriteDone takes the end of a Write.
func (s *Store) WriteDone(dev Device, page int, ok bool) *Todo {
	if page >= pageBitmap && s.queue.left > 0 {
		s.endPage(page-pageBitmap, ok)
	}
	return s.ioDone(dev, ok)
}

// FlushDone takes the end of a flush of the data device that a Todo has asked for.
func (s *Store) FlushDone(dev Device, ok bool) *Todo { return s.ioDone(dev, ok) }

func (s *Store) ioDone(dev Device, ok bool) *Todo {
	q := &s.queue
	if q.left == 0 {
		panic("store: more completions than I/O")
	}
	q.newTodo()
	q.failed = q.failed || !ok || dev.FlushFailed && !s.IsWritingDurably() // After a failed flush no job goes on.
	q.left--
	return s.advance(dev)
}

// advance takes the running work to its next phase or to its end, unless I/O is in flight.
func (s *Store) advance(dev Device) *Todo {
	q := &s.queue
	if q.left == 0 && q.staged > 0 { // The flush that had to precede these pages has completed.
		if q.failed {
			s.forgetPages()
		}
		s.writeStaged()
	}
	if q.left == 0 && !q.failed {
		s.nextPhase(dev)
	}
	if q.left == 0 && q.phase != idle {
		s.end()
	}
	return &q.todo
}

// nextPhase issues the next I/O of the running work, if there is any.
func (s *Store) nextPhase(dev Device) {
	switch q := &s.queue; {
	case q.phase == evictedPages:
		s.writeEvicted(dev)
		if q.left == 0 {
			q.phase = logBlock
			s.writeLogBlock(dev)
		}
	case q.phase == freshLog:
		s.writeFreshLog()
	case q.phase != bitmapPages || q.next >= s.bm.Pages():
	case s.wantsTransaction(dev): // A write is waiting for its extent, so the transaction goes before the rest of the bitmap.
		q.jobs = slices.Insert(q.jobs, 0, job{bitmapPages, q.then})
		q.phase, q.then = idle, nil
	default:
		s.writeDirtyPages(dev)
	}
}

// end ends the running work.
func (s *Store) end() {
	q := &s.queue
	q.todo.Ended, q.todo.OK, q.todo.Then = OtherJob, !q.failed, q.then
	switch q.phase {
	case evictedPages, logBlock:
		q.todo.Ended = Transaction
		if !q.failed {
			s.log.Committed()
			s.alSeq.stored = s.alSeq.storing
		}
	case superblock:
		q.todo.Ended = Superblock
		if !q.failed {
			s.stored = s.storing
			s.findings.EndStore()
		}
	}
	q.phase, q.then = idle, nil
}
