package sim

import (
	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/checksum"
	"github.com/urbd/urbd/replication/compare"
)

// This file carries out the I/O that a core asks of its disks.

// startMeta writes meta data, or flushes.
func (n *Node) startMeta(m replication.MetaIO) {
	v := n.volume(m.Vol)
	d := v.meta
	if !v.attached {
		n.w.failf("node %d: meta-data I/O of volume %d without a disk", n.ID, m.Vol)
	}
	mem := m.Mem
	logExtents, isTransaction := v.logAfter(&m)
	if isTransaction {
		v.checkEvictions(&m, logExtents)
	}
	x := d.begin(&write{off: m.Off - d.base.Bytes(), meta: mem, durable: m.Durable})
	if m.NoFlush {
		x.covers = 0
		n.w.Cover["a transaction begins without a flush"]++
	}
	incarnation := n.incarnation
	v.inflight++
	latency := d.latency()
	if d.metaDelay != nil {
		latency += d.metaDelay(&m)
	}
	n.w.after(latency, func() {
		if n.incarnation != incarnation {
			return
		}
		d.land(x)
		v.inflight--
		errno := int32(0)
		if n.w.rng.Chance(d.MetaErrors) || m.Durable && !m.NoFlush && x.overtaken {
			errno = errIO
			n.w.Cover["error of meta data"]++
			if m.Durable {
				d.failFlush(d.metaLingers)
				v.sums.cacheLostAfter(d.metaLingers)
			}
		} else {
			if m.Durable {
				d.flush(x.covers)
			}
			x.meta = append([]byte(nil), mem...)
			d.complete(*x)
			if isTransaction {
				v.logExtents = logExtents
			}
		}
		n.stepAfter(d.metaLingers, &replication.Event{Kind: replication.EvMetaDone, ID: m.ID, Errno: errno})
	})
}

// outcome is what has come of an operation on data.
type outcome struct {
	errno   int32
	isHole  bool
	data    []uint64 // What a read has brought.
	check   compare.Check
	opinion checksum.Opinion
	stored  []byte // The checksum that was looked up.
}

// startDisk does one operation on data for the core.
func (n *Node) startDisk(io replication.DiskIO) {
	v := n.volume(io.Vol)
	if !v.attached {
		n.w.failf("node %d: %v on volume %d without a disk", n.ID, io.Op, io.Vol)
	}
	sectors := int(io.Bytes / 512)
	if io.Op != replication.OpFlush && (sectors == 0 || int(io.Sector)+sectors > len(v.disk.now.data)) {
		n.w.failf("node %d: %v of sectors %d+%d leaves the data area of %d", n.ID, io.Op, io.Sector, sectors, len(v.disk.now.data))
	}
	if v.sums != nil && io.Op != replication.OpFlush && io.Reading != compare.AsIs {
		v.sums.start(&io)
		return
	}
	v.perform(&io, func(o outcome) {
		v.showCorruption(&io, o.data)
		v.tell(&io, o)
	})
}

// perform gives an operation to the disk, and calls then at its end.
func (v *Volume) perform(io *replication.DiskIO, then func(outcome)) {
	n, d, sectors := v.n, v.disk, int(io.Bytes/512)
	x := &write{sector: io.Sector, durable: io.FUA}
	switch io.Op {
	case replication.OpWrite:
		x.data = n.memory(io.Buf, sectors)
		v.checkOrder(io.Sector, x.data[0])
	case replication.OpDiscard, replication.OpWriteZeroes:
		x.data = make([]uint64, sectors)
	}
	x.isLogged = n.Core.IsLogged(io)
	if x.isLogged {
		v.checkLoggedWrite(x)
	}
	hole := io.MapOnly && n.findHole(v, io)
	v.checkOverlap(io)
	d.begin(x)
	v.ios = append(v.ios, *io)
	v.inflight++
	incarnation := n.incarnation
	latency := d.latencyOf(io)
	retry := d.retryOf(io)
	n.w.after(latency+retry, func() {
		if n.incarnation != incarnation {
			return
		}
		d.land(x)
		v.inflight--
		v.forget(io.ID)
		if io.MapOnly {
			then(outcome{isHole: hole})
			return
		}
		if retry >= replication.SlowError && hits(d.unreadable, io.Sector, sectors) {
			n.w.Cover["a read error comes late"]++
			n.step(&replication.Event{Kind: replication.EvSlowReadError, Vol: io.Vol, Sector: io.Sector, Bytes: io.Bytes})
		}
		if n.incarnation != incarnation {
			return
		}
		then(v.finish(io, x))
	})
}

// finish has an operation take effect, or fail.
func (v *Volume) finish(io *replication.DiskIO, x *write) (o outcome) {
	n, d, sectors := v.n, v.disk, int(io.Bytes/512)
	o.errno = d.errno(io.Op, io.Sector, sectors)
	if io.Op == replication.OpFlush && x.overtaken {
		o.errno = errIO
	}
	if o.errno != 0 {
		n.w.Cover["error "+io.Op.String()]++
		n.tracef("I/O error: %v %d+%d of volume %d", io.Op, io.Sector, sectors, io.Vol)
	}
	switch {
	case io.Op == replication.OpRead:
		o.data = append([]uint64(nil), d.now.data[io.Sector:][:sectors]...)
	case io.Op == replication.OpFlush && o.errno != 0:
		d.failFlush(0)
	case io.Op == replication.OpFlush:
		d.flush(x.covers)
	case o.errno == 0:
		x.data = append([]uint64(nil), x.data...)
		for i, val := range x.data {
			if val == poison {
				n.w.failf("node %d: memory that was given back is written to sector %d of volume %d", n.ID, int(io.Sector)+i, io.Vol)
			}
		}
		d.complete(*x)
		d.rewritten(io.Sector, sectors)
	}
	return o
}

// tell gives the core the end of an operation.
func (v *Volume) tell(io *replication.DiskIO, o outcome) {
	n := v.n
	ev := replication.Event{Kind: replication.EvDiskDone, ID: io.ID, Errno: o.errno, Zero: o.isHole, Check: o.check, Digest: o.stored}
	if o.errno != 0 {
		if io.Op != replication.OpRead {
			v.noteFailedWrite()
		}
		isDigest := io.DigestAlg != "" && io.DigestAlg != compare.Algorithm && io.DigestAlg != compare.Opinion
		v.digestFailed = v.digestFailed || isDigest
		n.w.findsEqualBlocks = n.w.findsEqualBlocks || isDigest
		if io.Op == replication.OpFlush {
			v.sums.cacheLost()
		}
	}
	if io.Op == replication.OpRead && !io.MapOnly {
		if io.Buf.Kind == replication.BufAlloc {
			ev.Buf = n.takeBuf(o.data)
		} else if o.errno == 0 {
			copy(n.memory(io.Buf, len(o.data)), o.data)
		}
		inspect(io, o.data, o.opinion, &ev)
		n.raiseFalseAlarm(io, &ev)
	}
	n.step(&ev)
}
