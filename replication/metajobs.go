package replication

import "github.com/urbd/urbd/replication/md"

// This file is what is to be brought to the meta data of a disk, in order. How that is done is
// in metaqueue.go.

const (
	pageSize   = 4096
	pageAL     = 0 // of Attach.Pages: one for the activity log,
	pageSuper  = 1 // one for the superblock,
	pageBitmap = 2 // the rest for bitmap pages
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

// sync has the superblock written; then is called when it is stable.
func (q *metaQueue) sync(then func(ok bool)) {
	q.dirty = false
	if then == nil && len(q.jobs) > 0 {
		if last := &q.jobs[len(q.jobs)-1]; last.kind == metaSuper && last.then == nil {
			return // not begun yet: it will take this change too
		}
	}
	q.add(metaJob{metaSuper, then})
}

// writeBitmap has all dirty pages of the bitmap written; then is called when
// they are in the disk's hands. The next superblock or activity-log write makes
// them stable.
func (q *metaQueue) writeBitmap(then func(ok bool)) {
	q.add(metaJob{metaBitmap, then})
}

// syncData flushes the data device, whose cache the superblock's own write may
// not reach where the meta data are external.
func (q *metaQueue) syncData(then func(ok bool)) {
	q.add(metaJob{metaDataSync, then})
}

// turn calls then when no meta-data I/O is under way.
func (q *metaQueue) turn(then func(ok bool)) { q.add(metaJob{metaTurn, then}) }

// add puts a job behind the others. Without a disk it has failed.
func (q *metaQueue) add(j metaJob) {
	if q.dev.bm != nil {
		q.jobs = append(q.jobs, j)
	} else if j.then != nil {
		j.then(false)
	}
}

// abandon gives up the jobs of a disk that is gone.
func (q *metaQueue) abandon() {
	q.al = false
	for len(q.jobs) > 0 { // who is told may want more
		j := q.jobs[0]
		q.jobs = append(q.jobs[:0], q.jobs[1:]...)
		if j.then != nil {
			j.then(false)
		}
	}
}

// forgetPages takes the bitmap pages that are being written for not written: the
// bitmap is about to get another size, or a flush before them failed.
func (q *metaQueue) forgetPages() {
	for i, pg := range q.inUse {
		if pg >= 0 {
			q.dev.bm.EndWrite(int(pg), false)
			q.inUse[i] = -1
		}
	}
}

// stateFlags say what the disk is.
const stateFlags = md.Consistent | md.WasUpToDate

// logFlags decide whether an attach after a crash goes by the activity log.
const logFlags = md.PrimaryInd | md.ALDisabled | md.ALClean

// logCounts tells whether the superblock on disk says of the log what ours says:
// of a disk that a Primary attaches it may not yet.
func (q *metaQueue) logCounts() bool { return q.stable&logFlags == q.dev.super.Flags&logFlags }
