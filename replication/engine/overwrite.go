package engine

import (
	"bytes"
	"slices"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/unit"
	"github.com/urbd/urbd/ublk/uring"
)

// This file delays a write of a resync until the crash-dirty blocks that it would change are saved. A block is
// crash-dirty if it is resynchronised only because its extent was in the activity log at a crash. If its two copies
// differ, the source's may be the corrupt one, so the old content must not be lost. The engine reads the old blocks,
// passes those that differ to Config.SaveOverwritten, and then lets the write go. To the core that looks like a slow
// disk.

// An Overwritten is a block that a resync is about to change.
type Overwritten struct {
	Offset   uint64
	Old, New []byte
}

// overwrites is the engine's state for such writes. Operations are known by their index in ios.
type overwrites struct {
	held  map[uint64]*overwrite
	reads map[uint64]*overwrite
	// spare is memory for old data. It is not from the pool, whose buffers may all belong to the writes that wait here.
	spare []*uring.Mem
}

// overwrite is a write, a discard or a zeroing that the disk has not got yet.
type overwrite struct {
	id   uint64
	v    *volume
	io   replication.DiskIO
	data []byte // It is nil for zeroes.

	old       *uring.Mem
	at, step  uint32 // The next read begins so many bytes into the range, and has at most step bytes.
	differing []Overwritten
}

// holdsForSaving reports whether a write has to wait. It is then given to its disk later.
func (e *Engine) holdsForSaving(id uint64, v *volume, d *replication.DiskIO, mem []byte) bool {
	if d.CrashDirty == 0 || e.cfg.SaveOverwritten == nil || v.lost() {
		return false
	}
	s := &e.overwrites
	if s.held == nil {
		s.held, s.reads = map[uint64]*overwrite{}, map[uint64]*overwrite{}
	}
	w := &overwrite{id: id, v: v, io: *d, data: mem, old: s.takeMemory(), step: d.Bytes}
	s.held[id] = w
	s.read(w)
	return true
}

func (s *overwrites) takeMemory() (m *uring.Mem) {
	if n := len(s.spare); n > 0 {
		m, s.spare = s.spare[n-1], s.spare[:n-1]
		return m
	}
	m, err := uring.NewMem(maxPayload, uring.MemOptions{DontFork: true})
	if err != nil {
		panic(err)
	}
	return m
}

// release gives the spare memory back to the system.
func (s *overwrites) release() {
	for _, m := range s.spare {
		_ = m.Close() // It only unmaps.
	}
	s.spare = nil
}

// followStates releases the memory when a resync may have ended.
func (s *overwrites) followStates(trace []replication.Transition) {
	if s.spare != nil && slices.ContainsFunc(trace, func(t replication.Transition) bool { return t.Kind == replication.StRepl }) {
		s.release()
	}
}

// part returns the memory of the read that is due, or under way.
func (w *overwrite) part() []byte { return w.old.Bytes()[:min(w.step, w.io.Bytes-w.at)] }

func (s *overwrites) read(w *overwrite) {
	e, mem := w.v.e, w.part()
	id := e.ios.get(io{vol: w.v, begun: e.now})
	s.reads[id] = w
	e.watchForStranded()
	w.v.issue(id, &replication.DiskIO{Vol: w.io.Vol, Op: replication.OpRead, Sector: w.io.Sector + unit.SectorsOf(uint64(w.at)), Bytes: uint32(len(mem))}, mem)
}

// ended is called for each disk operation that the core does not wait for.
func (s *overwrites) ended(id uint64, errno int32) {
	w := s.reads[id]
	if w == nil {
		return
	}
	delete(s.reads, id)
	switch {
	case errno == 0:
		w.compare()
		w.at += w.step
	case w.step > unit.BlockSize:
		w.step = unit.BlockSize // The neighbours of a bad block may be good.
	default:
		w.at += w.step
	}
	isHeld := s.held[w.id] == w
	if isHeld && w.at < w.io.Bytes {
		s.read(w)
		return
	}
	s.spare = append(s.spare, w.old)
	if !isHeld || len(w.differing) == 0 {
		s.letGo(w)
		return
	}
	e, vol, blocks := w.v.e, w.v.vol, w.differing
	go func() {
		e.cfg.SaveOverwritten(vol, blocks)
		e.box.post(func() { s.letGo(w) })
	}()
}

// compare lists the crash-dirty blocks of the last read that the write would change.
func (w *overwrite) compare() {
	piece, at := replication.PieceSize(w.io.Bytes), w.at
	for old := range slices.Chunk(w.part(), unit.BlockSize) {
		next := w.v.e.zeros[:len(old)]
		if w.data != nil {
			next = w.data[at:][:len(old)]
		}
		if w.io.CrashDirty&(1<<(at/piece)) != 0 && !bytes.Equal(old, next) {
			w.differing = append(w.differing, Overwritten{w.io.Sector.Bytes() + uint64(at), bytes.Clone(old), bytes.Clone(next)})
		}
		at += unit.BlockSize
	}
}

// letGo gives a write to its disk, unless it was dropped.
func (s *overwrites) letGo(w *overwrite) {
	if s.held[w.id] == w {
		delete(s.held, w.id)
		w.v.e.issueBesideViews(w.id, w.v, &w.io, w.data)
	}
}

// dropWrites fails the writes that wait for a disk that was given up.
func (s *overwrites) dropWrites(v *volume) {
	for id, w := range s.held {
		if w.v == v {
			delete(s.held, id)
			w.data, w.io.CrashDirty = nil, 0
			v.DiskDone(id, errnoIO)
		}
	}
}
