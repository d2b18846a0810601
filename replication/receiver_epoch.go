package replication

import "github.com/urbd/urbd/transport/wire"

// This file tracks the epochs of a peer's writes. An epoch is the writes between two of the peer's barriers
// (P_BARRIER). When all writes of an epoch are done and flushed, we send P_BARRIER_ACK, and the peer can forget them.
// The unfinished epochs of a connection are in the ring recvEpochs, under serial numbers of our own.

// maxRecvEpochs bounds how many epochs of a peer may be unfinished.
const maxRecvEpochs = 8192

func (q *recvEpochs) init(n *Connection) {
	q.conn, q.first = n, n.c.unusedEpoch[n.idx]
	q.ring = make([]recvEpoch, 64)
	q.reset()
}

func (q *recvEpochs) reset() {
	q.first, q.count, q.due = q.first+q.count, 1, 0
	*q.at(q.first) = recvEpoch{}
}

func (q *recvEpochs) at(serial uint32) *recvEpoch { return &q.ring[serial%uint32(len(q.ring))] }

// open returns the serial number of the epoch that is being received.
func (q *recvEpochs) open() uint32 { return q.first + q.count - 1 }

// idle reports whether all writes that have arrived have been reported stable.
func (q *recvEpochs) idle() bool { return q.count == 1 && q.at(q.first).size == 0 }

// has reports whether the epoch with this serial number is still unfinished.
func (q *recvEpochs) has(serial uint32) bool { return serial-q.first < q.count }

// close ends the open epoch with the peer's barrier. It returns false if too many epochs are unfinished.
func (q *recvEpochs) close(barrier uint32) bool {
	e := q.at(q.open())
	e.barrier, e.got = barrier, true
	if q.count == uint32(len(q.ring)) && !q.grow() {
		return false
	}
	q.count++
	*q.at(q.open()) = recvEpoch{}
	return true
}

// grow doubles the ring, because under protocol A a peer may have many unacknowledged epochs. This happens a
// few times at most.
func (q *recvEpochs) grow() bool {
	n := uint32(len(q.ring))
	if n >= maxRecvEpochs {
		return false
	}
	ring := make([]recvEpoch, 2*n)
	for i := range q.count {
		ring[(q.first+i)%(2*n)] = *q.at(q.first + i)
	}
	q.ring = ring
	return true
}

// finish acknowledges the complete epochs, strictly in order. An epoch is complete when all its writes are
// done, and are flushed if the backing device has a volatile cache. Mirrors drbd_may_finish_epoch of DRBD 9.
func (q *recvEpochs) finish() {
	q.due = 0
	for q.count > 1 {
		e := q.at(q.first)
		if !e.got || e.active > 0 || e.flushing > 0 || q.failing(e) || !q.flush(e) {
			return
		}
		if e.size > 0 && q.conn.usable() {
			out := q.conn.send(wire.Control)
			out.Packet = wire.Packet{Code: wire.PBarrierAck, Barrier: e.barrier, SetSize: e.size}
		}
		q.first++
		q.count--
		q.conn.c.mayProceed = true
	}
}

// has reports whether a write of the epoch went to a volume.
func (e *recvEpoch) has(d *Device) bool { return e.touchedVols>>d.mark&1 != 0 }

// failing reports whether a disk that the epoch wrote to is being detached. The epoch then waits for the
// last flush of that disk.
func (q *recvEpochs) failing(e *recvEpoch) bool {
	for _, d := range q.conn.c.vols {
		if d.failing && e.has(d) {
			return true
		}
	}
	return false
}

// touched reports whether an unfinished epoch wrote to a volume.
func (q *recvEpochs) touched(d *Device) bool {
	for s := q.first; q.has(s); s++ {
		if q.at(s).has(d) {
			return true
		}
	}
	return false
}

// flush starts the flushes that an epoch needs and returns true if there are
// none left to do.
func (q *recvEpochs) flush(e *recvEpoch) bool {
	if e.flushed {
		return true
	}
	e.flushed = true
	for _, d := range q.conn.c.vols {
		if !e.has(d) || !d.mustFlush() {
			continue
		}
		e.flushing++
		d.local++
		d.c.out.Disk = append(d.c.out.Disk, DiskIO{Vol: d.vol, Op: OpFlush,
			ID: makeID(idFlush, q.conn.idx, q.first, uint32(d.vol))})
	}
	if e.flushing > 0 {
		q.shareFlush(e)
	}
	return e.flushing == 0
}

// shareFlush lets the flush that begins for the oldest epoch count for the later ones whose writes are done too. They
// are acknowledged after the oldest, and so after that flush. Otherwise each of several applications that commit at the
// same time would wait for the flushes of all the others.
func (q *recvEpochs) shareFlush(oldest *recvEpoch) {
	for s := q.first + 1; s != q.open(); s++ {
		e := q.at(s)
		if e.active > 0 || e.touchedVols&^oldest.touchedVols != 0 {
			return
		}
		e.flushed = true
	}
}

// mayWrite reports whether a write of the given epoch may be submitted. If a cache could reorder writes, the
// older epochs must be on stable storage first. Under protocols A and B they must at least be written,
// because the peer has not waited for our ack before it sent writes that depend on them. Mirrors the
// write-ordering methods flush, drain and none.
func (q *recvEpochs) mayWrite(d *Device, serial uint32) bool {
	if serial == q.first {
		return true
	}
	if q.conn.net.Protocol == ProtocolC && !q.anyFlush() {
		return true
	}
	if !d.conf.DiskDrain && !d.conf.DiskFlushes {
		return true
	}
	return false
}

// anyFlush reports whether one of our disks has a volatile cache that must be flushed.
func (q *recvEpochs) anyFlush() bool {
	for _, d := range q.conn.c.vols {
		if d.mustFlush() {
			return true
		}
	}
	return false
}
