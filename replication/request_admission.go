package replication

import (
	"fmt"

	"github.com/urbd/urbd/replication/compare"
	"github.com/urbd/urbd/replication/internal/interval"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/unit"
	"github.com/urbd/urbd/transport/wire"
)

// This file is the admission control of a volume: the queue in which new requests wait, and the rules for when they may
// start. onRequest tries to admit each request at once, and admitWaiting tries again when something has changed.
//
// A tag is ublk's number for a request in flight. A large range is a discard or a write of zeroes that exceeds the
// largest write. Large ranges run in turns with pauses between them, so that they do not starve other requests
// (request_range.go). A write has lost a conflict if another Primary has refused it because of a concurrent write to
// the same blocks. It then returns to the queue, and is retried.

// onRequest handles a new request from ublk. Mirrors __drbd_make_request.
func (c *Core) onRequest(ev *Event) {
	d := c.device(ev.Vol)
	if d == nil {
		panic("replication: a request for a volume that does not exist")
	}
	if c.reqs.left() == 0 {
		panic("replication: more requests than tags") // admit holds writes back so that the pool has a Request for each tag.
	}
	mustFit(ev)
	r := c.reqs.take()
	r.dev, r.tag, r.op, r.fua, r.mayUnmap = d, ev.Tag, ev.Op, ev.FUA, ev.MayUnmap
	r.sector, r.bytes, r.start = ev.Sector, ev.Bytes, c.now
	d.countRequest(r)
	if d.predictor.predictsFlush(r) && d.mayWriteThrough() {
		r.fua = true
	}
	d.ublkRequests++
	if !r.needsTurn() {
		d.turns.otherCameAt = c.now // The turns of large ranges take note of other traffic.
	}
	// Writes and flushes stay in order, so they queue behind any request that waits.
	if r.op != OpRead && !d.admission.empty() {
		d.admission.push(c, r)
		c.mayProceed = c.mayProceed || d.turns.holdsRanges()
	} else if !d.admit(r) {
		d.admission.push(c, r)
	}
}

// mustFit panics on a request that a block device with our limits never issues, because a peer would drop the
// connection over it.
func mustFit(ev *Event) {
	limit := uint32(wire.MaxBioSize)
	switch ev.Op {
	case OpFlush:
		return
	case OpDiscard, OpWriteZeroes:
		limit = wire.MaxTrimSize
	}
	if ev.Bytes == 0 || ev.Bytes > limit || ev.Bytes%unit.SectorSize != 0 {
		panic(fmt.Sprintf("replication: %v of %d bytes", ev.Op, ev.Bytes))
	}
}

// countRequest adds a request to the volume's statistics. d.used counts only the I/O of this node's applications.
func (d *Device) countRequest(r *Request) {
	if n := uint64(r.sectors()); r.op == OpRead {
		d.read, d.used = d.read+n, d.used+n
	} else if r.isWrite() {
		d.written, d.used = d.written+n, d.used+n
	}
}

// admit starts a request, or fails it, and returns true. It returns false if the request has to wait. Mirrors
// drbd_request_prepare and inc_ap_bio.
func (d *Device) admit(r *Request) bool {
	c := d.c
	if r.lostConflict && r.bufferIsQueued() {
		return false // The packet of the refused attempt still waits to be sent, and uses the tag's buffer.
	}
	// After "secondary --force" requests fail, and during a demotion they wait. A write that has lost a conflict is
	// exempt during a demotion, because the disks differ until it has been retried.
	failIO, demoting := c.failIO && !r.mustEndFirst(), c.demoting && !r.mustEndFirst()
	// Requests also wait while a restarted engine has not become Primary again, I/O is suspended, the disk is about to
	// change, the peers have not said whether they have our data, or an attach is being negotiated. Writes and flushes
	// also wait while a new generation is being begun.
	if !failIO && (c.resuming || c.suspended() || demoting || d.frozen > 0 || d.cluster.awaitsFollowers || d.disk == state.Negotiating || d.gens.HoldsWrites() && r.op != OpRead) {
		return false
	}
	if c.role != state.Primary || failIO || r.failsForQuorum() || r.end() > d.size {
		if c.role != state.Primary && c.cfg.AskAccess && !c.failIO && r.end() <= d.size { // The shell may serve it, as by auto-promote.
			return d.admitOnSecondary(r)
		}
		r.errno = errIO
		c.finish(r)
		return true
	}
	if d.isAside() { // This volume has no quorum, while the resource's other volumes go on.
		return d.admitAside(r)
	}
	if d.recorded() && d.consultRecord(r) { // It waits for the cluster's record, or a read for its lease.
		return false
	}
	if r.isWrite() {
		if r.needsTurn() && !d.takeTurn(r) {
			return false
		}
		if c.reqs.left() < len(c.vols)*int(c.cfg.Depth) { // The transfer log holds too many Requests of the pool.
			c.endEpochForRoom()
			return false
		}
		// Under "al-updates no" the superblock must first ask for a full resync after a crash. No write may overlap
		// another.
		if d.awaitsLogFlags() || !d.roomForWrite(r) {
			return false
		}
		// If a verify has found a difference here, the superblock must first stop protecting the range from resyncs.
		if d.store.Findings().IsWatching() && !d.endFindingsForWrite(r.sector, r.end()) {
			return false
		}
		r.iv = d.active.Add(r.sector, r.end(), interval.Write, r.idx)
		r.active = true
		if d.needsAL() {
			return d.beginAL(r) // The write may still have to wait for room in the activity log.
		}
	}
	c.submit(r)
	return true
}

// roomForWrite reports whether a write overlaps nothing that is in progress. Two concurrent writes to one range could
// leave the replicas different, and a resync of the range could overwrite the new data with old ones.
//
// Another Primary's write stays in progress after our disk has it, until that Primary has said which nodes have it. Our
// write could otherwise reach a third node first. A write that has lost a conflict also waits for the winning write.
func (d *Device) roomForWrite(r *Request) bool {
	if d.cluster.pendingPeerAcks > 0 && d.hasPendingWrite(r.sector, r.end(), nil) {
		return false
	}
	return !r.awaitsWinner() && !d.active.Overlaps(r.sector, r.end(), interval.Any)
}

// admitWaiting admits the waiting requests in the order of their arrival. Once one of them has to wait, the writes and
// flushes behind it wait too, while reads may pass. A large range that waits for its turn blocks nothing.
func (d *Device) admitWaiting() {
	blocked := false
	d.admission.filter(d.c, func(r *Request) bool {
		if r.tag == compare.Tag { // This is the write of a repair, which must never be retried.
			return !d.c.refuseRepeat(r)
		}
		if blocked && r.op != OpRead && !r.mustEndFirst() {
			return true
		}
		if d.admit(r) {
			return false
		}
		blocked = blocked || !r.needsTurn()
		return true
	})
}

// queue is a list of requests in the order of their arrival, linked through
// Request.link: a request is in one queue at a time.
type queue struct {
	head, tail int32
	n          int
}

func (q *queue) init() { q.head, q.tail, q.n = -1, -1, 0 }

func (q *queue) empty() bool { return q.head < 0 }

func (q *queue) push(c *Core, r *Request) {
	r.link = -1
	if q.tail >= 0 {
		c.reqs.reqs[q.tail].link = int32(r.idx)
	} else {
		q.head = int32(r.idx)
	}
	q.tail = int32(r.idx)
	q.n++
}

func (q *queue) pushFront(r *Request) {
	r.link, q.head = q.head, int32(r.idx)
	if q.tail < 0 {
		q.tail = q.head
	}
	q.n++
}

// filter calls keep for each request, first to last, and takes out those for
// which it returns false. keep may push to this queue: such requests stay.
func (q *queue) filter(c *Core, keep func(*Request) bool) {
	i := q.head
	q.init()
	var tail *Request
	rest := queue{-1, -1, 0}
	for i >= 0 {
		r := c.reqs.reqs[i]
		i = r.link
		r.link = -1
		if !keep(r) {
			continue
		}
		if tail != nil {
			tail.link = int32(r.idx)
		} else {
			rest.head = int32(r.idx)
		}
		tail = r
		rest.tail = int32(r.idx)
		rest.n++
	}
	// The callback may have added requests to the queue. They go behind the requests that stay in it.
	if rest.head >= 0 {
		if q.head >= 0 {
			c.reqs.reqs[rest.tail].link = q.head
			rest.tail = q.tail
			rest.n += q.n
		}
		*q = rest
	}
}
