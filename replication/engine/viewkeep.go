package engine

import (
	"errors"
	"fmt"
	"slices"
	"syscall"
	"time"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/checksum"
	"github.com/urbd/urbd/replication/state"
)

// This file delays a write until the open views, which are copy-on-write snapshots (view.go), have copied the blocks
// that it replaces. effects.go calls holds before each write. The engine reads the old blocks into the view's memory,
// hands them to the view's owner, and then gives the write to the disk. To the core that looks like a slow disk. A view
// that would delay a write for long fails, and the write goes on.

const (
	// longestHold is far below the time after which the core takes a disk for hung.
	longestHold = int64(2 * time.Second)

	// At each check a view gets a strike if a write waits for its memory, and otherwise loses one. So an owner that is
	// too slow can delay writes for at most half of the time.
	viewCheckEvery = int64(100 * time.Millisecond)
	maxStrikes     = 15
)

// views is the engine's state while a view is open or still has reads in flight. Operations are known by their index in
// ios.
type views struct {
	e       *Engine
	all     []*View
	held    map[uint64]*heldWrite
	reads   map[uint64]*oldRead
	due     []*heldWrite // These writes are to be checked again.
	checkAt int64
}

// viewState is the part of a View that only the engine's thread may touch.
type viewState struct {
	memory   *pool
	earlier  []uint64     // The operations that were under way at the instant, and have not ended.
	starved  []*heldWrite // They wait for memory, or for the earlier operations.
	reading  int
	strikes  int
	isBroken bool
}

// heldWrite is a write, a discard or a zeroing that the disk has not got yet.
type heldWrite struct {
	id    uint64
	v     *volume
	io    replication.DiskIO
	mem   []byte
	since int64
	by    *View // The view that it waits for.
}

// oldRead is a read of old blocks that is under way.
type oldRead struct {
	OldBlocks
	view    *View
	waiters []*heldWrite
}

func (s *views) count() (open int) {
	if s != nil {
		for _, view := range s.all {
			if !view.isBroken {
				open++
			}
		}
	}
	return open
}

func (s *views) add(view *View) {
	for i := range s.e.ios.all {
		id, x := uint64(i), &s.e.ios.all[i]
		if x.busy && !x.meta && x.lost == nil && s.held[id] == nil && s.reads[id] == nil {
			view.earlier = append(view.earlier, id)
		}
	}
	if len(view.earlier) == 0 {
		close(view.settled)
	}
	s.all = append(s.all, view)
}

// holds reports whether a write has to wait. It is then given to its disk later.
func (s *views) holds(id uint64, v *volume, d *replication.DiskIO, mem []byte) bool {
	w := &heldWrite{id: id, v: v, io: *d, mem: mem, since: s.e.now}
	if !s.waits(w) {
		return false
	}
	s.held[id] = w
	return true
}

// waits has each view read what it needs of a write's range, and reports whether the write has to wait for that.
// Otherwise the caller gives it to the disk at once.
func (s *views) waits(w *heldWrite) bool {
	for _, view := range s.all {
		if !view.isBroken && s.waitsFor(view, w) {
			w.by = view
			return true
		}
	}
	s.noteWrite(w)
	return false
}

func (s *views) waitsFor(view *View, w *heldWrite) bool {
	index := slices.IndexFunc(view.Volumes, func(x *ViewVolume) bool { return x.v == w.v })
	if index < 0 {
		return false // The volume is newer than the view.
	}
	from := int64(w.io.Sector.Bytes())
	end := from + int64(w.io.Bytes)
	if !s.readOld(view, index, from, end) {
		view.starved = append(view.starved, w)
		return true
	}
	for _, r := range s.reads {
		if r.view == view && r.Volume == index && r.Offset < end && from < r.Offset+int64(len(r.Data)) {
			r.waiters = append(r.waiters, w)
			return true
		}
	}
	return false
}

// readOld begins to read the grains of a range that the view still needs. It returns false if some have to wait.
func (s *views) readOld(view *View, index int, from, end int64) bool {
	x := view.Volumes[index]
	grain, wanted := x.taken.Grain(), x.wanted.Load()
	from = max(from, x.released.Load()) &^ (grain - 1)
	end = min((end+grain-1)&^(grain-1), x.taken.Size())
	for from < end {
		isNeedless, until := x.taken.Run(from, min(end, from+maxPayload))
		if !isNeedless && wanted != nil {
			var isWanted bool
			isWanted, until = wanted.Run(from, until)
			isNeedless = !isWanted
		}
		if !isNeedless && !s.read(view, index, from, until) {
			return false
		}
		from = until
	}
	return true
}

func (s *views) read(view *View, index int, from, end int64) bool {
	if len(view.earlier) > 0 {
		return false // One of them may be writing to the same grain.
	}
	buf, mem, ok := view.memory.get(uint32(end - from))
	if !ok {
		return false
	}
	x := view.Volumes[index]
	x.taken.Add(from, end-from)
	id := s.e.ios.get(io{vol: x.v, begun: s.e.now})
	s.reads[id] = &oldRead{Volume: index, Offset: from, Data: mem, buf: buf, view: view}
	view.reading++
	s.e.watchForStranded()
	x.v.guarded(&checksum.Request{ID: id, Kind: checksum.Examine, Off: uint64(from), Bytes: uint32(len(mem)), Mem: mem})
	return true
}

// ended is called for each disk operation that has ended.
func (s *views) ended(id uint64, x *io, errno int32) {
	if r := s.reads[id]; r != nil {
		delete(s.reads, id)
		if errno == checksum.ErrnoMismatch && r.Checksums == nil && s.readAsItIs(r) {
			return
		}
		r.view.reading--
		if errno != 0 {
			r.view.fail(fmt.Errorf("the disk of volume %d has failed a read at offset %d: %w", x.vol.vol, r.Offset, syscall.Errno(errno)))
		}
		if !r.view.isBroken {
			r.view.old <- r.OldBlocks // The channel has room for each page of the view's memory.
			s.due = append(s.due, r.waiters...)
		}
		return
	}
	for _, view := range s.all {
		view.busy.Add(s.e.now - x.begun)
		if i := slices.Index(view.earlier, id); i >= 0 {
			view.earlier = slices.Delete(view.earlier, i, i+1)
			if len(view.earlier) == 0 {
				close(view.settled)
			}
		}
	}
}

// step gives the disks the writes that need wait no longer. It runs once in each turn.
func (s *views) step() {
	if s.checkAt <= s.e.now {
		s.check()
	}
	for _, view := range s.all {
		if len(view.earlier) == 0 && view.memory.freePages > 0 {
			s.due, view.starved = append(s.due, view.starved...), nil
		}
	}
	for i := 0; i < len(s.due); i++ { // The list grows if a view fails meanwhile.
		if w := s.due[i]; s.held[w.id] == w && !s.waits(w) {
			delete(s.held, w.id)
			w.v.issue(w.id, &w.io, w.mem)
		}
	}
	clear(s.due)
	s.due = s.due[:0]
	s.all = slices.DeleteFunc(s.all, func(view *View) bool {
		isOver := view.isBroken && view.reading == 0
		if isOver {
			close(view.drained)
		}
		return isOver
	})
	if len(s.all) == 0 {
		s.e.views = nil
	}
}

// check fails the views that hold up the volume.
func (s *views) check() {
	s.checkAt = s.e.now + viewCheckEvery
	for _, view := range s.all {
		if len(view.starved) == 0 || len(view.earlier) > 0 {
			view.strikes = max(view.strikes-1, 0)
		} else {
			view.strikes++
			if view.strikes == maxStrikes {
				view.fail(errors.New("its scratch file does not keep up with the writes to the volume. Put that file on a faster disk"))
			}
		}
	}
	for _, w := range s.held {
		if s.e.now-w.since >= longestHold {
			w.by.fail(fmt.Errorf("a write to volume %d has waited %v for its old blocks to be kept. Try again when the volume is less busy",
				w.v.vol, time.Duration(longestHold)))
		}
	}
}

// fail ends the view, and lets the writes go on that wait for it.
func (view *View) fail(why error) {
	if view.isBroken {
		return
	}
	view.isBroken, view.err, view.starved = true, why, nil
	close(view.broken)
	s := view.e.views
	for _, w := range s.held {
		if w.by == view {
			s.due = append(s.due, w)
		}
	}
	view.e.box.self(func() {}) // The engine must not sleep before its next step.
}

// fail ends each view that contains the volume v, or all views if v is nil.
func (s *views) fail(v *volume, why error) {
	if s == nil {
		return
	}
	for _, view := range s.all {
		if v == nil || slices.ContainsFunc(view.Volumes, func(x *ViewVolume) bool { return x.v == v }) {
			view.fail(why)
		}
	}
}

// followStates ends the views of a disk whose data stop being those of one instant.
func (s *views) followStates(trace []replication.Transition) {
	for _, t := range trace {
		if t.Kind == replication.StDisk && state.Disk(t.To) < state.Outdated {
			s.fail(s.e.volume(uint16(t.Vol)), fmt.Errorf("the disk of volume %d has become %v (%s)", t.Vol, state.Disk(t.To), t.Why))
		}
	}
}

// dropWrites fails the writes that wait for a disk that was given up.
func (s *views) dropWrites(v *volume) {
	if s == nil {
		return
	}
	for id, w := range s.held {
		if w.v == v {
			delete(s.held, id)
			v.DiskDone(id, errnoIO)
		}
	}
}

// isReading reports whether an operation is a read of old blocks.
func (s *views) isReading(id uint64) bool { return s != nil && s.reads[id] != nil }

// loseTrack fails a volume's views and drops its set of changes. It is called when the data may change without a write
// that the engine sees.
func (v *volume) loseTrack(why string) {
	v.changes = nil
	v.e.views.fail(v, fmt.Errorf("the disk of volume %d %s", v.vol, why))
}

// endViewsFor ends the views that would not survive a command, or would hold it up.
func (e *Engine) endViewsFor(cmd *replication.Command) {
	switch cmd.Kind {
	case replication.CmdHandOver:
		e.views.fail(nil, errViewOutlived)
	case replication.CmdResize: // It may move the meta data.
		e.resizes++
		e.anyVolume(uint16(cmd.Vol)).loseTrack("is being resized")
	}
}
