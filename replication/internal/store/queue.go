package store

import (
	"fmt"
	"slices"
)

// This file queues the jobs on a disk's meta data: writes of the superblock and of the bitmap, and flushes of the data.
// The core adds a job with a method such as Sync, and passes a callback named then, which runs when the job has ended.
// One job runs at a time, and writer.go runs them. Transactions of the activity log are not queued here, and go before
// all jobs.

const (
	pageSize   = 4096
	pageLog    = 0 // The page of Disk.Pages that is used for the activity log.
	pageSuper  = 1 // The page for the superblock.
	pageBitmap = 2 // The first of the pages for the bitmap.

	bitmapPagesInFlight = 16
)

// Pages is how many pages of 4 KiB a Store needs for its writes.
const Pages = pageBitmap + bitmapPagesInFlight

// queue serialises the meta-data I/O, as DRBD's single meta-data buffer does. A transaction allocates nothing.
type queue struct {
	pages []byte
	jobs  []job

	phase  phase
	then   func(ok bool) // The continuation of the running job, or nil.
	left   int           // How many I/Os of this phase are in flight.
	failed bool          // An I/O of this job has failed.

	next   int                        // The next bitmap page, or block of a fresh activity log, to write.
	inUse  [bitmapPagesInFlight]int32 // The bitmap page in each buffer, or -1.
	staged int                        // How many bitmap pages are encoded and wait for a flush.
	block  uint64                     // The block of the on-disk ring that the transaction in flight goes to.
	evict  []int32                    // The bitmap pages that must be written before that transaction.

	todo Todo
}

// job is one piece of meta-data work.
type job struct {
	kind phase
	then func(ok bool) // Called when the job has ended. It may be nil.
}

// phase is what a job is waiting for.
type phase uint8

const (
	idle         phase = iota
	evictedPages       // The bitmap pages of the extents that leave the activity log.
	logBlock           // The block of the transaction itself.
	superblock         // The superblock.
	bitmapPages        // A batch of bitmap pages.
	dataFlush          // A flush of the data device.
	turn               // No I/O: the continuation runs while the meta-data device is idle.
	freshLog           // The blocks of a fresh activity log.
	erase              // Zeroes over the superblock at the former place of the meta data.
)

func (q *queue) init() {
	q.evict = make([]int32, 0, 1024)
	q.todo.Writes = make([]Write, 0, bitmapPagesInFlight)
	for i := range q.inUse {
		q.inUse[i] = -1
	}
}

func (q *queue) page(i int) []byte { return q.pages[i*pageSize:][:pageSize:pageSize] }

func (q *queue) pop() job {
	j := q.jobs[0]
	q.jobs = slices.Delete(q.jobs, 0, 1)
	return j
}

// ReplacePages gives the Store other memory for its writes, because a disk that hangs may still read the present one.
func (s *Store) ReplacePages(pages []byte) {
	if len(pages) < Pages*pageSize {
		panic("store: too few pages for meta-data I/O")
	}
	s.queue.pages = pages
}

// Sync queues a write of the superblock. The callback then, if not nil, runs when the superblock is stable, or the
// write has failed.
func (s *Store) Sync(then func(ok bool)) {
	s.dirty = false
	if jobs := s.queue.jobs; then == nil && len(jobs) > 0 {
		if last := &jobs[len(jobs)-1]; last.kind == superblock && last.then == nil {
			return // That job has not begun, so it will write this change too.
		}
	}
	s.add(job{superblock, then})
}

// SyncIfChanged queues a write of the superblock if it has changed since the last one was queued.
func (s *Store) SyncIfChanged() {
	if s.dirty {
		s.Sync(nil)
	}
}

// syncBeforeBitmap queues a write of the superblock before all other jobs. A bitmap job that is running goes on after it.
func (s *Store) syncBeforeBitmap() {
	q := &s.queue
	if q.phase == bitmapPages {
		q.jobs = slices.Insert(q.jobs, 0, job{bitmapPages, q.then})
		q.then, q.next = nil, s.bm.Pages()
	}
	q.jobs = slices.Insert(q.jobs, 0, job{kind: superblock})
}

// WriteBitmap queues a write of all dirty bitmap pages. The callback then, if not nil, runs when the disk has completed
// them. They become stable with the next write of the superblock or the activity log.
func (s *Store) WriteBitmap(then func(ok bool)) {
	if then == nil && s.queue.endsWithBitmapJob() {
		return // That job has not begun, so it will write these pages too.
	}
	s.add(job{bitmapPages, then})
}

// endsWithBitmapJob reports whether the queue ends with a bitmap job and perhaps a superblock write, and nobody waits
// for either. Each connection that ends asks for these two, and they must not pile up while the disk is slow.
func (q *queue) endsWithBitmapJob() bool {
	for _, j := range slices.Backward(q.jobs) {
		if j.then != nil || j.kind != superblock {
			return j.then == nil && j.kind == bitmapPages
		}
	}
	return false
}

// FlushData queues a flush of the data device. With external meta data, the flush that comes with a superblock
// write may not reach that device's cache.
func (s *Store) FlushData(then func(ok bool)) { s.add(job{dataFlush, then}) }

// WhenIdle queues a job that only runs the callback then, at a moment when no meta-data I/O is in progress.
func (s *Store) WhenIdle(then func(ok bool)) { s.add(job{turn, then}) }

// add appends a job to the queue. Without a disk the job fails at once.
func (s *Store) add(j job) {
	if s.IsOpen() {
		s.queue.jobs = append(s.queue.jobs, j)
	} else if j.then != nil {
		j.then(false)
	}
}

// FailJobs fails the jobs that have not begun, and those that their continuations queue. The disk is being given up.
func (s *Store) FailJobs() {
	for len(s.queue.jobs) > 0 {
		if j := s.queue.pop(); j.then != nil {
			j.then(false)
		}
	}
}

// IsWriting reports whether a job or a transaction is running.
func (s *Store) IsWriting() bool { return s.queue.phase != idle }

// Jobs returns how many jobs have not begun.
func (s *Store) Jobs() int { return len(s.queue.jobs) }

// PagesToEvict returns how many bitmap pages the running transaction has yet to write.
func (s *Store) PagesToEvict() int { return len(s.queue.evict) }

// IsSettled reports whether the superblock on disk is the one in memory, and no job is left.
func (s *Store) IsSettled() bool {
	return !s.IsOpen() || !s.retirement.isUnderWay && !s.dirty && !s.IsWriting() && s.Jobs() == 0
}

// String describes the queue, for the report on a core that is stuck.
func (s *Store) String() string {
	q := &s.queue
	return fmt.Sprintf("meta phase %d jobs %d left %d, extents wait: %v", q.phase, len(q.jobs), q.left, s.IsOpen() && s.log.Pending() > 0)
}
