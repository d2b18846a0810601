package engine

import (
	"fmt"
	"syscall"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/checksum"
	"github.com/urbd/urbd/replication/compare"
	"github.com/urbd/urbd/replication/engine/grains"
)

// This file passes a volume's requests and the results of its disk operations to the core.

// volume holds a volume's block device and its backing device. Either may be missing.
type volume struct {
	e         *Engine
	vol       uint16
	queue     Queue
	disk      Disk
	checksums *storedChecksums // It is nil if the disk has no checksums.

	queueErr         error // The error with which the last queue ended.
	inFlight         int   // How many requests are not answered yet.
	lastRequestAt    int64 // When the last request came.
	isMemoryReleased bool  // The queue's memory has been returned to the system since then.
	journalSlot      int   // The index at which the volume's entries begin in the request journal.
	drained          func(error)
	idle             func() // Called when the disk has nothing in flight any more.
	hang             hang
	reported         int32 // The errno that Config.DiskError was last told for this disk.
	times            times
	progress         map[uint8]progress // The progress of resyncs, by node-id.
	degraded         uint64             // A bit for each node-id; see noteDegraded.
	changes          *grains.Set        // If it is not nil, each write to the disk is added to it. It ends with the disk.

	savedErrors []compare.Span // What the disk that was last left behind has failed to read.
}

// volume finds a volume by its number. There are so few that a linear search is enough.
func (e *Engine) volume(vol uint16) *volume {
	for _, v := range e.vols {
		if v.vol == vol {
			return v
		}
	}
	panic(fmt.Sprintf("engine: volume %d is not there", vol))
}

// attached returns a volume for which the core has listed I/O. It panics if the volume has no disk.
func (e *Engine) attached(vol uint16) *volume {
	v := e.volume(vol)
	if v.disk == nil {
		panic(fmt.Sprintf("engine: volume %d has no disk for this I/O", vol))
	}
	return v
}

// anyVolume finds a volume or makes it.
func (e *Engine) anyVolume(vol uint16) *volume {
	for _, v := range e.vols {
		if v.vol == vol {
			return v
		}
	}
	v := &volume{e: e, vol: vol}
	if n := e.cfg.RequestJournal; n != nil {
		v.journalSlot = n.slotOf(vol)
	}
	e.vols = append(e.vols, v)
	return v
}

// Request implements QueueEvents.
func (v *volume) Request(r *Request) {
	e := v.e
	v.inFlight++
	v.e.lockstep.begin()
	v.lastRequestAt, v.isMemoryReleased = e.now, false
	e.stats.Requests++
	if n := e.cfg.RequestJournal; n != nil && !n.begin(v.journalSlot, v.vol, r) {
		v.answer(r.Tag, errnoIO)
		if e.cfg.Refused != nil {
			go e.cfg.Refused(v.vol, *r)
		}
		return
	}
	v.times.begin(r, e.now)
	r.poison()
	ev := e.event(replication.EvRequest)
	ev.Vol, ev.Tag, ev.Op = v.vol, r.Tag, r.Op
	ev.FUA, ev.MayUnmap = r.FUA, r.MayUnmap
	ev.Sector, ev.Bytes = r.Sector, r.Bytes
	e.step()
	if n := e.cfg.RequestJournal; n != nil {
		n.taken()
	}
}

// Unsupported implements QueueEvents. It answers a kind of request that the device never offered.
func (v *volume) Unsupported(tag uint16, errno int32) {
	v.inFlight++
	v.e.lockstep.begin()
	v.answer(tag, errno)
}

// answer ends a tag's request.
func (v *volume) answer(tag uint16, errno int32) {
	v.inFlight--
	v.e.lockstep.end()
	if n := v.e.cfg.RequestJournal; n != nil {
		n.end(v.journalSlot, tag)
	}
	v.times.end(tag, v.e.now)
	v.queue.Complete(tag, errno)
}

// Drained implements QueueEvents. The kernel has taken back all tags.
func (v *volume) Drained(err error) {
	v.e.box.self(func() { v.closeQueue(err) })
}

// DiskDone implements DiskEvents.
func (v *volume) DiskDone(id uint64, errno int32) {
	e := v.e
	if s := e.ios.all[id].checksums; s != nil {
		s.partDone(id, errno)
		return
	}
	x := e.ios.put(id)
	if e.views != nil {
		e.views.ended(id, &x, errno)
	}
	switch {
	case x.id != 0:
		v.reportToCore(&x, errno)
	case x.hung != 0:
		e.pool.unhang(x.hung)
		e.refill()
	case x.buf != 0:
		panic("engine: a disk operation took a buffer that nobody waits for")
	default:
		e.overwrites.ended(id, errno)
	}
	if x.lost != nil {
		x.lost.closeIfIdle()
	} else {
		v.wakeIfIdle()
	}
}

func (v *volume) wakeIfIdle() {
	if v.idle != nil && v.disk.InFlight() == 0 {
		v.wake()
	}
}

// wake schedules the function that waits for the disk for the next turn.
func (v *volume) wake() {
	if v.idle != nil {
		v.e.box.self(v.idle)
		v.idle = nil
	}
}

// reportToCore gives the result of a disk operation to the core.
func (v *volume) reportToCore(x *io, errno int32) {
	e := v.e
	kind := replication.EvDiskDone
	if x.meta {
		kind = replication.EvMetaDone
	}
	if errno != 0 && errno != checksum.ErrnoMismatch && !x.findsHole {
		v.noteError(x, errno)
	}
	if e.now-x.begun >= slowAfter && !x.findsHole {
		v.times.disk.add(x.begun, e.now)
	}
	if x.digestAlg == compare.Algorithm && errno == 0 {
		e.hashAside(*x)
		return
	}
	ev := e.event(kind)
	ev.Vol, ev.ID, ev.Errno, ev.Buf, ev.Check = v.vol, x.id, errno, x.buf, x.check()
	if x.digestAlg != "" || x.zero {
		e.inspect(x, ev)
	}
	e.step()
}

// noteError handles an operation that the disk has failed.
func (v *volume) noteError(x *io, errno int32) {
	v.loseTrack("has failed a request") // Its cache may have dropped earlier writes.
	if x.flushes && v.checksums != nil {
		v.checksums.guard.CacheLost()
	}
	if errno != v.reported && v.e.cfg.DiskError != nil {
		v.reported = errno
		go v.e.cfg.DiskError(v.vol, x.meta, syscall.Errno(errno))
	}
}
