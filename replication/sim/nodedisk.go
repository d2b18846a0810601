package sim

import (
	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/look"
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
		v.judgeEvictions(&m, logExtents)
	}
	x := d.begin(&write{off: m.Off - d.base.Bytes(), meta: mem, durable: m.Durable})
	if m.NoFlush {
		x.covers = 0
		n.w.Cover["a transaction begins without a flush"]++
	}
	life := n.life
	v.inflight++
	latency := d.latency()
	if d.metaDelay != nil {
		latency += d.metaDelay(&m)
	}
	n.w.after(latency, func() {
		if n.life != life {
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

// startDisk does one operation on data.
func (n *Node) startDisk(io replication.DiskIO) {
	v := n.volume(io.Vol)
	d := v.disk
	if !v.attached {
		n.w.failf("node %d: %v on volume %d without a disk", n.ID, io.Op, io.Vol)
	}
	sectors := int(io.Bytes / 512)
	if io.Op != replication.OpFlush && (sectors == 0 || int(io.Sector)+sectors > len(d.now.data)) {
		n.w.failf("node %d: %v of sectors %d+%d leaves the data area of %d", n.ID, io.Op, io.Sector, sectors, len(d.now.data))
	}
	x := &write{sector: io.Sector, durable: io.FUA}
	switch io.Op {
	case replication.OpWrite:
		x.data = n.memory(io.Buf, sectors)
		v.checkOrder(io.Sector, x.data[0])
	case replication.OpDiscard, replication.OpWriteZeroes:
		x.data = make([]uint64, sectors)
	}
	if x.isLogged = n.Core.IsLogged(&io); x.isLogged {
		v.judgeLoggedWrite(x)
	}
	hole := io.MapOnly && n.findHole(v, &io)
	v.checkOverlap(&io)
	d.begin(x)
	v.ios = append(v.ios, io)
	v.inflight++
	life := n.life
	latency := d.latencyOf(&io)
	retry := d.retryOf(&io)
	n.w.after(latency+retry, func() {
		if n.life != life {
			return
		}
		d.land(x)
		v.inflight--
		v.forget(io.ID)
		if io.MapOnly {
			n.step(&replication.Event{Kind: replication.EvDiskDone, ID: io.ID, Zero: hole})
			return
		}
		if retry >= replication.SlowError && hits(d.unreadable, io.Sector, sectors) {
			n.w.Cover["a read error comes late"]++
			n.step(&replication.Event{Kind: replication.EvSlowReadError, Vol: io.Vol, Sector: io.Sector, Bytes: io.Bytes})
		}
		if n.life != life {
			return
		}
		n.finishDisk(v, &io, x, sectors)
	})
}

func (n *Node) finishDisk(v *Volume, io *replication.DiskIO, x *write, sectors int) {
	d := v.disk
	ev := replication.Event{Kind: replication.EvDiskDone, ID: io.ID}
	ev.Errno = d.errno(io.Op, io.Sector, sectors)
	if io.Op == replication.OpFlush && x.overtaken {
		ev.Errno = errIO
	}
	if ev.Errno != 0 {
		n.w.Cover["error "+io.Op.String()]++
		n.tracef("I/O error: %v %d+%d of volume %d", io.Op, io.Sector, sectors, io.Vol)
		if io.Op != replication.OpRead {
			v.noteFailedWrite()
		}
		isDigest := io.Sum != "" && io.Sum != look.Algorithm
		v.digestFailed = v.digestFailed || isDigest
		n.w.findsEqualBlocks = n.w.findsEqualBlocks || isDigest
		if io.Op == replication.OpFlush {
			d.failFlush(0)
		}
	}
	switch {
	case io.Op == replication.OpRead:
		data := append([]uint64(nil), d.now.data[io.Sector:][:sectors]...)
		v.showRot(io, data)
		if io.Buf.Kind == replication.BufAlloc {
			ev.Buf = n.takeBuf(data)
		} else if ev.Errno == 0 {
			copy(n.memory(io.Buf, sectors), data)
		}
		inspect(io, data, &ev)
		n.raiseFalseAlarm(io, &ev)
	case io.Op == replication.OpFlush:
		if ev.Errno == 0 {
			d.flush(x.covers)
		}
	case ev.Errno == 0:
		x.data = append([]uint64(nil), x.data...)
		for i, val := range x.data {
			if val == poison {
				n.w.failf("node %d: memory that was given back is written to sector %d of volume %d", n.ID, int(io.Sector)+i, io.Vol)
			}
		}
		d.complete(*x)
		d.rewritten(io.Sector, sectors)
	}
	n.step(&ev)
}
