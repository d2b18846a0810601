package engine

import (
	"fmt"

	"github.com/urbd/urbd/replication"
)

// volume is a volume's block device and its backing device, as far as they are
// there.
type volume struct {
	e     *Engine
	vol   uint16
	queue Queue
	disk  Disk

	queueErr error // what the last queue complained of
	owned    int   // requests in our hands
	last     int64 // when the last one came
	given    bool  // its memory was given back since
	place    int   // of its notes in the notebook
	drained  func(error)
	idle     func() // waits for the disk to have nothing in flight
	hang     hang
	times    times
	progress map[uint8]progress // of resyncs, by node-id
	degraded uint64             // a bit for each node-id: see noteDegraded
}

// volume finds a volume by number. There are few.
func (e *Engine) volume(vol uint16) *volume {
	for _, v := range e.vols {
		if v.vol == vol {
			return v
		}
	}
	panic(fmt.Sprintf("engine: volume %d is not there", vol))
}

// attached is a volume that the core has I/O for.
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
	if n := e.cfg.Notebook; n != nil {
		v.place = n.place(vol)
	}
	e.vols = append(e.vols, v)
	return v
}

// Request is QueueEvents: a descriptor came.
func (v *volume) Request(r *Request) {
	e := v.e
	v.owned++
	v.e.lockstep.begin()
	v.last, v.given = e.now, false
	e.stats.Requests++
	if n := e.cfg.Notebook; n != nil && !n.begin(v.place, v.vol, r) {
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
	if n := e.cfg.Notebook; n != nil {
		n.taken()
	}
}

// Unsupported is QueueEvents: a request that the device never announced.
func (v *volume) Unsupported(tag uint16, errno int32) {
	v.owned++
	v.e.lockstep.begin()
	v.answer(tag, errno)
}

// answer ends a tag's request.
func (v *volume) answer(tag uint16, errno int32) {
	v.owned--
	v.e.lockstep.end()
	if n := v.e.cfg.Notebook; n != nil {
		n.end(v.place, tag)
	}
	v.times.end(tag, v.e.now)
	v.queue.Complete(tag, errno)
}

// Drained is QueueEvents: the kernel has all tags back.
func (v *volume) Drained(err error) {
	v.e.box.self(func() { v.closeQueue(err) })
}

// DiskDone is DiskEvents.
func (v *volume) DiskDone(id uint64, errno int32) {
	e := v.e
	x := e.ios.put(id)
	switch {
	case x.id != 0:
		v.tell(&x, errno)
	case x.hung != 0:
		e.pool.unhang(x.hung)
		e.refill()
	case x.buf != 0:
		panic("engine: a disk operation took a buffer that nobody waits for")
	}
	if x.lost != nil {
		x.lost.answered()
	} else if v.idle != nil && v.disk.InFlight() == 0 {
		v.wake()
	}
}

// wake has who waits for the disk look again.
func (v *volume) wake() {
	if v.idle != nil {
		v.e.box.self(v.idle)
		v.idle = nil
	}
}

// tell gives the end of an operation to the core.
func (v *volume) tell(x *io, errno int32) {
	e := v.e
	kind := replication.EvDiskDone
	if x.meta {
		kind = replication.EvMetaDone
	}
	ev := e.event(kind)
	ev.Vol, ev.ID, ev.Errno, ev.Buf = v.vol, x.id, errno, x.buf
	if x.sum != "" || x.zero {
		e.inspect(x, ev)
	}
	e.step()
}
