package sim

import (
	"bytes"
	"encoding/binary"
	"slices"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/checksum"
	"github.com/urbd/urbd/replication/compare"
	"github.com/urbd/urbd/replication/unit"
)

// This file puts the shipped checksum.Guard between a volume and its disk, as the engine does. The Guard sees bytes: each
// sector begins with its value. The area of the sums shares the disk's cache, errors and power cuts. It takes no room from
// the data, and the epoch is kept beside it and not in the superblock.

// storedSums is the Host and the Memory of a disk's Guard.
type storedSums struct {
	v     *Volume
	guard *checksum.Guard
	area  checksum.Area

	requests   []*guardedIO
	own        []*ownIO
	lastID     uint64
	scratch    []byte
	tickAt     int64
	mayFail    []unit.Bit
	refusedAt  map[unit.Bit]int64
	attachedAt int64
	stored     []byte // The pages at the attach, if a crash has left the region open.
	backfillState
	isLettingGo bool // The Guard's own I/O takes no time.
}

// guardedIO is an operation of the core that the Guard has.
type guardedIO struct {
	checksum.Request
	io     *replication.DiskIO // It is nil for a request of the backfiller or the operator.
	isHole bool
	observed
}

// ownIO is an operation of the Guard for which the core need not wait: one on its area, its flush, or one for the backfiller.
type ownIO struct {
	*checksum.IO
	write *write
}

// keepSums has the disks of a run keep checksums. It has to be called before they are attached.
func (w *World) keepSums(seed uint64) {
	w.sumDice = &Rand{seed ^ 0x5035}
	w.repairsBadSectors = true
	isMixed := w.sumDice.Chance(0.3)
	for _, n := range w.Nodes {
		for _, v := range n.vols {
			if isMixed && w.sumDice.Chance(0.4) {
				continue
			}
			v.disk.makeRoomForSums()
		}
	}
}

func (d *Disk) makeRoomForSums() {
	area := areaOf(d)
	d.now.sums, d.stable.sums = make([]byte, area.End-area.Start), make([]byte, area.End-area.Start)
	blocks := area.Start / unit.BlockSize
	d.expectedChecksums = expectedChecksums{hasSum: make([]bool, blocks), writtenAt: make([]int64, blocks), refusals: make([]refusal, blocks)}
}

// areaOf returns the first area beyond the data of a disk.
func areaOf(d *Disk) checksum.Area {
	for end := d.sectors().Bytes() / unit.BlockSize * unit.BlockSize; ; end += unit.BlockSize {
		if area, ok := checksum.AreaBelow(end); ok && area.Start >= d.sectors().Bytes() {
			return area
		}
	}
}

func (d *Disk) setEpoch(epoch uint64) { d.now.epoch, d.stable.epoch = epoch, epoch }

// startSums gives a disk that is being attached its Guard. Now and then it goes without, as under kernel DRBD.
func (v *Volume) startSums() {
	d, w := v.disk, v.n.w
	if d.now.sums == nil {
		return
	}
	if w.sumDice.Chance(0.03) && !w.alwaysKeepsSums {
		w.Cover["checksums: a disk is attached without them"]++
		d.setEpoch(0)
		return
	}
	plan := checksum.Plan{Area: areaOf(d)}
	label, hasLabel := checksum.DecodeLabel(plan.Area, d.now.sums[plan.LabelAt()-plan.Start:])
	plan.Label, plan.IsNew = label, !hasLabel || label.Epoch != d.now.epoch
	if plan.IsNew {
		plan.Label = checksum.Label{Epoch: w.sumDice.Uint64() | 1, IsBlank: w.sumDice.Chance(0.5)}
		d.setEpoch(plan.Epoch)
	}
	v.checkAttach(plan.IsNew)
	v.sums = &storedSums{v: v, area: plan.Area, scratch: make([]byte, 33*unit.BlockSize), refusedAt: map[unit.Bit]int64{}}
	v.sums.attachedAt = w.now
	if !plan.IsNew && plan.IsOpen(0) {
		v.sums.stored = bytes.Clone(d.now.sums[unit.BlockSize:])
	}
	v.sums.guard = checksum.New(plan, v.sums, v.sums)
	v.sums.NeedsBackfill()
}

// letSumsGo closes the open regions of a disk that is being detached, unless that disk fails or hangs.
func (v *Volume) letSumsGo() {
	s, d := v.sums, v.disk
	if s == nil {
		return
	}
	v.sums = nil
	if d.ill() || d.trust.hasFailed || d.stuck > d.w.now {
		for _, x := range s.own {
			d.land(x.write)
			d.complete(*x.write)
		}
		return
	}
	s.isLettingGo = true
	wasBackfilling := len(s.requests) > 0 // A Relearn that still waits for its page keeps the region open.
	s.guard.Settle(func() {})
	for len(s.own) > 0 {
		s.endOwn(s.own[0])
	}
	stats := s.guard.Stats()
	d.expectedChecksums.isStored = stats.Hinted == 0 && stats.Surveyed > 0
	if stats.OpenRegions > 0 && !wasBackfilling {
		d.w.failf("node %d: volume %d is detached, and its region stays open", v.n.ID, v.num)
	}
	d.expectedChecksums.isStored = d.expectedChecksums.isStored && stats.OpenRegions == 0
}

var kindsOfReads = map[compare.Reading]checksum.Kind{
	compare.Checked: checksum.Read, compare.Examining: checksum.Examine, compare.Backfilling: checksum.Backfill, compare.Forgetting: checksum.Forget,
	compare.Vouching: checksum.Vouch,
}

// start gives an operation of the core to the Guard.
func (s *storedSums) start(io *replication.DiskIO) {
	s.lastID++
	r := &guardedIO{io: io, ID: s.lastID, Off: io.Sector.Bytes(), Bytes: io.Bytes, FUA: io.FUA}
	switch {
	case io.Op == replication.OpWrite:
		r.Kind, r.Mem = checksum.Write, bytesOf(s.v.n.memory(io.Buf, int(io.Bytes/unit.SectorSize)))
	case io.Op == replication.OpDiscard:
		r.Kind = checksum.Discard
	case io.Op == replication.OpWriteZeroes:
		r.Kind = checksum.WriteZeroes
	case io.Reading == compare.Forgetting:
		r.Kind = checksum.Forget
	case io.MapOnly && io.DigestAlg == replication.StoredChecksum:
		r.Kind, r.Mem = checksum.Lookup, make([]byte, checksum.SumBytes)
	case io.MapOnly:
		r.Kind = checksum.FindHole
	default:
		r.Kind, r.Mem = kindsOfReads[io.Reading], make([]byte, io.Bytes)
	}
	s.noteStart(r)
	s.requests = append(s.requests, r)
	s.v.inflight++
	s.guard.Start(&r.Request)
	s.planTick()
}

func (s *storedSums) request(id uint64) *guardedIO {
	return s.requests[slices.IndexFunc(s.requests, func(r *guardedIO) bool { return r.ID == id })]
}

// Issue implements checksum.Host.
func (s *storedSums) Issue(x *checksum.IO) {
	switch {
	case x.Kind == checksum.Flush || x.Off >= s.area.Start || x.IsReplacement() || x.IsOwn && x.ID == backfillID:
		s.startOwn(x)
	case x.Kind == checksum.Read:
		s.read(x)
	default:
		r := s.request(x.ID)
		s.v.perform(r.io, func(o outcome) {
			r.isHole = o.isHole
			if x.Kind == checksum.FindHole && !o.isHole {
				o.errno = checksum.ErrnoNoHole
			}
			s.done(x, o.errno)
		})
	}
}

// read reads data with their corruption. The last block of a disk may lie partly beyond its data, and has zeroes there.
func (s *storedSums) read(x *checksum.IO) {
	v := s.v
	v.perform(s.onData(x, replication.OpRead), func(o outcome) { s.endRead(x, o) })
}

func (s *storedSums) onData(x *checksum.IO, op replication.Op) *replication.DiskIO {
	end := s.v.disk.sectors().Bytes()
	from := min(x.Off, end)
	return &replication.DiskIO{Vol: s.v.num, Op: op, Sector: unit.SectorsOf(from), Bytes: uint32(min(uint64(x.Bytes), end-from))}
}

func (s *storedSums) endRead(x *checksum.IO, o outcome) {
	s.noteRead(x, o)
	s.v.disk.addCorruption(unit.SectorsOf(x.Off), o.data)
	clear(x.Mem)
	putValues(x.Mem, o.data)
	s.done(x, o.errno)
}

func (s *storedSums) startOwn(x *checksum.IO) {
	d := s.v.disk
	own := &ownIO{x, &write{off: x.Off - s.area.Start, durable: x.FUA}}
	if x.IsReplacement() {
		own.write = &write{sector: unit.SectorsOf(x.Off), data: valuesOf(x.Mem), durable: true}
	} else if x.Kind == checksum.Write {
		own.write.sums = bytes.Clone(x.Mem)
	}
	d.begin(own.write)
	s.own = append(s.own, own)
	if s.isLettingGo {
		return
	}
	d.w.after(d.latency(), func() {
		if s.v.sums == s {
			s.endOwn(own)
		}
	})
}

var opsOfOwnIO = map[checksum.Kind]replication.Op{checksum.Read: replication.OpRead, checksum.Write: replication.OpWrite, checksum.Flush: replication.OpFlush}

func (s *storedSums) endOwn(x *ownIO) {
	d := s.v.disk
	s.own = slices.DeleteFunc(s.own, func(other *ownIO) bool { return other == x })
	d.land(x.write)
	if x.Kind != checksum.Flush && x.Off < s.area.Start {
		s.endOwnOnData(x)
		return
	}
	errno := d.errno(opsOfOwnIO[x.Kind], d.sectors(), 0)
	if x.Kind == checksum.Flush && x.write.overtaken {
		errno = errIO
	}
	s.v.n.tracef("checksums of volume %d: %v at %d, errno %d", s.v.num, opsOfOwnIO[x.Kind], int64(x.write.off), errno)
	switch {
	case x.Kind == checksum.Flush && errno != 0:
		d.failFlush(0)
	case errno != 0:
	case x.Kind == checksum.Flush:
		d.flush(x.write.covers)
	case x.Kind == checksum.Read:
		copy(x.Mem, d.now.sums[x.write.off:])
	default:
		x.write.sums = bytes.Clone(x.Mem)
		d.complete(*x.write)
	}
	s.done(x.IO, errno)
}

func (s *storedSums) done(x *checksum.IO, errno int32) {
	if errno != 0 && (x.FUA || x.Kind == checksum.Flush || x.Off >= s.area.Start) {
		s.tolerateAll()
	}
	s.guard.Done(x, errno)
	s.planTick()
}

// Finish implements checksum.Host.
func (s *storedSums) Finish(id uint64, result checksum.Result) {
	r := s.request(id)
	s.requests = slices.DeleteFunc(s.requests, func(other *guardedIO) bool { return other == r })
	if r.io == nil && r.Kind == checksum.Forget {
		s.evaluate(r, result, nil)
		return
	} else if r.io == nil {
		s.backfilled(r, result)
		return
	}
	o := outcome{errno: result.Errno}
	switch r.Kind {
	case checksum.FindHole, checksum.Forget:
		o = outcome{isHole: r.isHole && result.Errno == 0}
	case checksum.Lookup:
		if sum := checksum.At(r.Mem, 0); result.Errno == 0 && sum != checksum.Unknown {
			s.v.n.w.Cover["checksums: one is looked up for a target's copy"]++
			o.stored = binary.BigEndian.AppendUint32(nil, uint32(sum))
		}
		o.errno = 0
	case checksum.Examine, checksum.Backfill:
		o.check = compare.Fits
		if result.Lacks {
			o.check = compare.Lacks
		}
		fallthrough
	case checksum.Read, checksum.Vouch:
		o.data, o.opinion = valuesOf(r.Mem), result.Opinion
	}
	s.evaluate(r, result, o.data)
	s.v.inflight--
	s.v.tell(r.io, o)
}

// FlushFailed implements checksum.Host.
func (s *storedSums) FlushFailed() {
	s.v.n.w.Cover["checksums: their flush fails"]++
	s.v.noteFailedWrite()
	s.v.n.step(&replication.Event{Kind: replication.EvFlushFailed, Vol: s.v.num})
}

// cacheLost follows a failed flush of the core. s may be nil.
func (s *storedSums) cacheLost() {
	if s != nil && s.v.sums == s {
		s.tolerateAll()
		s.guard.CacheLost()
	}
}

// cacheLostAfter is cacheLost for an error that the disk reports after some time.
func (s *storedSums) cacheLostAfter(delay int64) {
	if s == nil || delay == 0 {
		s.cacheLost()
		return
	}
	s.tolerateAll()
	s.v.n.w.after(delay, s.cacheLost)
}

func (s *storedSums) planTick() {
	w, at := s.v.n.w, s.guard.NextTimer()
	if at == 0 || s.tickAt != 0 && s.tickAt <= at {
		return
	}
	s.tickAt = at
	w.atTime(at, func() {
		if s.v.sums == s && s.tickAt == at {
			s.tickAt = 0
			s.guard.Tick()
			s.planTick()
		}
	})
}

// Now implements checksum.Host.
func (s *storedSums) Now() int64 { return s.v.n.w.now }

// Take implements checksum.Memory. The package sumcrash has the runs that lack memory.
func (s *storedSums) Take() []byte { return make([]byte, unit.BlockSize) }

// Give implements checksum.Memory.
func (s *storedSums) Give([]byte) {}

// Surplus implements checksum.Memory.
func (s *storedSums) Surplus() int { return 0 }

// Scratch implements checksum.Memory.
func (s *storedSums) Scratch() []byte { return s.scratch }
