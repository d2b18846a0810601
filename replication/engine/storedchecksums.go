package engine

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/checksum"
)

// This file puts a checksum.Guard between a volume and its disk. The Guard stores a checksum for each block that is
// written, and verifies each block that is read. It does no I/O itself: storedChecksums is its Host, which issues the
// I/O that the Guard asks for and takes its results. An operation keeps its entry in ios while the Guard has it. The
// checksums count only while the superblock names their epoch, and the daemon stores that epoch around the exported
// calls here.

const (
	// asked is set in the ID of a request that has no entry in ios, because the core knows nothing of it.
	asked = 1 << 63

	mismatchReportInterval = int64(time.Second)
)

// ErrNoChecksums says that a volume has no disk with stored checksums.
var ErrNoChecksums = errors.New("the volume has no disk with checksums")

// storedChecksums is the Host of a disk's Guard.
type storedChecksums struct {
	v      *volume
	guard  *checksum.Guard
	memory *checksumMemory

	waiters           map[uint64]func(checksum.Result)
	lastAsked         uint64
	stopped           []chan<- error
	reportedAt        int64       // When Config.Mismatch was last called.
	isBackfillCallDue atomic.Bool // A goroutine is about to call Config.NeedsBackfill.
	isClosed          bool        // The disk is being detached, and the Guard has had its last chance to close regions.
}

// StartChecksums makes all further I/O of a volume's disk update and verify checksums. The caller must store the plan's
// epoch in the superblock before any data are written.
func (e *Engine) StartChecksums(ctx context.Context, vol uint16, p checksum.Plan) error {
	return e.runOnThread(ctx, func() error {
		v := e.anyVolume(vol)
		if v.disk == nil || v.lost() || v.checksums != nil {
			return fmt.Errorf("volume %d has no disk, or one that keeps checksums already", vol)
		}
		memory, err := e.cfg.ChecksumCache.open(p.Area, &e.now, !e.cfg.Unlocked)
		if err != nil {
			return err
		}
		v.checksums = &storedChecksums{v: v, memory: memory, waiters: map[uint64]func(checksum.Result){}}
		v.checksums.guard = checksum.New(p, v.checksums, memory)
		return nil
	})
}

// StopChecksums turns off the checksums of a volume's disk, if it has any. The caller must have removed their epoch
// from the stable superblock. Their area is free when StopChecksums returns without an error.
func (e *Engine) StopChecksums(ctx context.Context, vol uint16) error {
	err, failed := call(ctx, e, func(reply chan<- error) {
		v := e.anyVolume(vol)
		s := v.checksums
		if s == nil {
			reply <- nil
			return
		}
		s.stopped = append(s.stopped, reply)
		s.guard.Stop(func() {
			if v.checksums == s {
				v.checksums = nil
				s.end(s.memory.arena.Close())
			}
		})
	})
	return errors.Join(err, failed)
}

// MoveChecksums moves the checksums of a volume's disk to the area of a plan, which lies at a higher offset. Reads are
// still verified meanwhile. The stable superblock must have no epoch during the move, and the caller stores the plan's
// epoch after a success.
func (e *Engine) MoveChecksums(ctx context.Context, vol uint16, to checksum.Plan) error {
	err, failed := call(ctx, e, func(reply chan<- error) {
		s := e.anyVolume(vol).checksums
		if s == nil {
			reply <- ErrNoChecksums
			return
		}
		id := s.await(func(r checksum.Result) {
			if r.Errno != 0 {
				reply <- fmt.Errorf("move the checksums of volume %d: %w", vol, syscall.Errno(r.Errno))
			} else {
				reply <- nil
			}
		})
		s.guard.Move(to, func(errno int32) { s.Finish(id, checksum.Result{Errno: errno}) })
	})
	return errors.Join(err, failed)
}

// SettleChecksums writes the cached checksums of all disks while I/O goes on, so that a later detach is quick.
func (e *Engine) SettleChecksums(ctx context.Context) error {
	settled, err := call(ctx, e, func(reply chan<- []chan struct{}) {
		var all []chan struct{}
		for _, v := range e.vols {
			if s := v.checksums; s != nil {
				done := make(chan struct{})
				all = append(all, done)
				s.settle(done)
			}
		}
		reply <- all
	})
	for _, done := range settled {
		select {
		case <-done:
		case <-ctx.Done():
			return ctx.Err()
		case <-e.dead:
			return ErrStopped
		}
	}
	return err
}

// settle closes done when the Guard has written its cached checksums, or is gone.
func (s *storedChecksums) settle(done chan struct{}) {
	id := s.await(func(checksum.Result) { close(done) })
	s.guard.Settle(func() { s.Finish(id, checksum.Result{}) })
}

// AskChecksums carries out a request of a kind that needs no operation on data.
func (e *Engine) AskChecksums(ctx context.Context, vol uint16, r checksum.Request) (checksum.Result, error) {
	callers := r.Mem
	r.Mem = make([]byte, len(callers)) // The caller may have gone when the answer comes.
	type answer struct {
		checksum.Result
		err error
	}
	a, err := call(ctx, e, func(reply chan<- answer) {
		if err := e.anyVolume(vol).askChecksums(r, func(r checksum.Result) { reply <- answer{Result: r} }); err != nil {
			reply <- answer{err: err}
		}
	})
	if err = errors.Join(err, a.err); err == nil {
		copy(callers, r.Mem)
	}
	return a.Result, err
}

// askChecksums is AskChecksums on the engine's thread. Unless it returns an error, it runs the callback then, perhaps
// at once.
func (v *volume) askChecksums(r checksum.Request, then func(checksum.Result)) error {
	s := v.checksums
	if s == nil {
		return ErrNoChecksums
	}
	if s.isClosed && r.Kind == checksum.BackfillPage { // It would open a region again.
		return ErrNoChecksums
	}
	if size := s.guard.Bytes(); r.Off >= size || r.Off+uint64(r.Bytes) > size {
		return fmt.Errorf("the checksums of volume %d end at byte %d", v.vol, size)
	}
	if m := s.memory; r.Kind == checksum.ReadAhead {
		r.Mem, m.ahead = m.ahead, nil
		if r.Mem == nil {
			return fmt.Errorf("the checksums of volume %d are being read already", v.vol)
		}
		tell := then
		then = func(result checksum.Result) {
			if result.Errno != checksum.ErrnoStopped { // Otherwise the memory is gone, or the kernel may still have it.
				m.giveBack(r.Mem)
				m.ahead = r.Mem
			}
			tell(result)
		}
	}
	r.ID = s.await(then)
	s.guard.Start(&r)
	return nil
}

func (s *storedChecksums) await(then func(checksum.Result)) (id uint64) {
	s.lastAsked++
	s.waiters[s.lastAsked|asked] = then
	return s.lastAsked | asked
}

// start gives an operation of the engine to the Guard.
func (s *storedChecksums) start(r *checksum.Request) {
	s.v.e.ios.all[r.ID].checksums = s
	s.guard.Start(r)
}

// Issue implements checksum.Host.
func (s *storedChecksums) Issue(part *checksum.IO) {
	e, id := s.v.e, part.ID
	if part.IsOwn {
		id = e.ios.get(io{vol: s.v, meta: true, findsHole: part.Kind == checksum.FindHole, checksums: s, begun: e.now})
		e.watchForStranded()
		if s.v.changes != nil && part.IsReplacement() { // The Guard repairs the block with a peer's copy.
			s.v.changes.Add(int64(part.Off), int64(part.Bytes))
		}
	}
	e.ios.all[id].part = part
	s.v.perform(id, &part.Request)
}

// partDone takes the end of an operation that the Guard has issued.
func (s *storedChecksums) partDone(id uint64, errno int32) {
	v := s.v
	x := &v.e.ios.all[id]
	part := x.part
	x.part = nil
	if !part.IsOwn {
		s.guard.Done(part, errno)
		return
	}
	if errno == 0 {
		v.DiskProgress(id) // An operation of the core may be waiting for this one.
	} else if !x.findsHole {
		v.noteError(x, errno)
	}
	v.e.ios.put(id)
	s.guard.Done(part, errno)
	v.wakeIfIdle()
}

// Finish implements checksum.Host.
func (s *storedChecksums) Finish(id uint64, r checksum.Result) {
	if id&asked == 0 {
		x := &s.v.e.ios.all[id]
		x.checksums, x.lacksChecksums, x.opinion = nil, r.Lacks, r.Opinion
		s.v.DiskDone(id, r.Errno)
	} else if then := s.waiters[id]; then != nil {
		delete(s.waiters, id)
		then(r)
	}
}

// Mismatch implements checksum.Host.
func (s *storedChecksums) Mismatch(off uint64) {
	if e := s.v.e; e.cfg.Mismatch != nil && (s.reportedAt == 0 || e.now-s.reportedAt >= mismatchReportInterval) {
		s.reportedAt = e.now
		go e.cfg.Mismatch(s.v.vol, off)
	}
}

// FlushFailed implements checksum.Host.
func (s *storedChecksums) FlushFailed() {
	e := s.v.e
	e.event(replication.EvFlushFailed).Vol = s.v.vol
	e.step()
}

// NeedsBackfill implements checksum.Host.
func (s *storedChecksums) NeedsBackfill() {
	if tell := s.v.e.cfg.NeedsBackfill; tell != nil && !s.isBackfillCallDue.Swap(true) {
		go func() {
			s.isBackfillCallDue.Store(false)
			tell(s.v.vol)
		}()
	}
}

// Now implements checksum.Host.
func (s *storedChecksums) Now() int64 { return s.v.e.now }

// end answers all callers that wait for the Guard.
func (s *storedChecksums) end(err error) {
	s.memory.leave()
	for id := range s.waiters {
		s.Finish(id, checksum.Result{Errno: checksum.ErrnoStopped})
	}
	for _, reply := range s.stopped {
		reply <- err
	}
}

// checksumsAt returns the time at which the volume's Guard has work, or 0.
func (v *volume) checksumsAt() int64 {
	if v.checksums == nil {
		return 0
	}
	return v.checksums.guard.NextTimer()
}

func (e *Engine) tickChecksums() {
	for _, v := range e.vols {
		if at := v.checksumsAt(); at != 0 && at <= e.now {
			v.checksums.guard.Tick()
		}
	}
}

// closeRegions is called before a detach. The disk has I/O in flight until its checksum regions are closed.
func (v *volume) closeRegions() {
	if s := v.checksums; s != nil && !s.isClosed {
		s.isClosed = true
		if s.guard.Stats().OpenRegions > 0 {
			v.hang.commandTimeout = detachTimeout
		}
		s.guard.Settle(func() {})
	}
}

// endChecksums ends the checksums of a disk that has nothing in flight, or whose ring is closed.
func (v *volume) endChecksums() error {
	s := v.checksums
	if s == nil {
		return nil
	}
	v.checksums = nil
	s.end(nil)
	return s.memory.arena.Close()
}

// dropChecksums ends the checksums of a disk that is given up. The operations that wait for checksums fail. The memory stays
// until the disk is closed.
func (v *volume) dropChecksums(lost *lostDisk) {
	var waiting []uint64
	for i := range v.e.ios.all {
		if x := &v.e.ios.all[i]; x.busy && x.vol == v && x.checksums != nil {
			if x.part == nil {
				waiting = append(waiting, uint64(i))
			}
			x.checksums, x.part = nil, nil
		}
	}
	if s := v.checksums; s != nil {
		v.checksums, lost.checksums = nil, s.memory.arena
		s.end(errors.New("the disk hangs"))
	}
	for _, id := range waiting {
		v.DiskDone(id, errnoIO)
	}
}

func (v *volume) checksumStats() *checksum.Stats {
	if v.checksums == nil {
		return nil
	}
	s := v.checksums.guard.Stats()
	return &s
}
