package engine

import (
	"errors"
	"slices"
	"time"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/ublk/uring"
)

// This file gives up a disk that hangs. That happens when the core leaves the disk behind, after disk-timeout, or
// sooner if a command waits for the detach, for a demotion or for the end of the engine. The core is then told that
// all I/O in flight has failed, and all later I/O fails too.
//
// The kernel may still carry out the operations that it has, much later. Until they have ended the disk
// stays open, and their memory is not used for anything else.

// These timeouts, in ns, limit a disk operation while a command waits for the disk.
const (
	forcedDetachTimeout = int64(500 * time.Millisecond) // detach --force
	detachTimeout       = int64(10 * time.Second)
	demoteTimeout       = int64(30 * time.Second) // A demotion was not meant to give up the disk, so it waits longer.
	reattachTimeout     = int64(5 * time.Second)  // The reattach of a disk that was left behind.
)

// hang holds the limits on how long a volume's disk may take for an operation.
type hang struct {
	timeout        int64 // The option disk-timeout. 0 means no limit.
	commandTimeout int64 // The timeout while a command waits, or 0 if none waits.
	checkedAt      int64 // When the operations in flight were last checked.

	isReattaching bool // The disk is being attached again after the core left it behind (leftbehind.go).
	wasLeftBehind bool // The disk was given up although no administrator and no option has asked for that.
}

// limit returns the shorter of timeout and commandTimeout, or 0 if neither is set.
func (h *hang) limit() int64 {
	if h.timeout == 0 || h.commandTimeout != 0 && h.commandTimeout < h.timeout {
		return h.commandTimeout
	}
	return h.timeout
}

// abandonableDisk is a Disk that can be given up. Operations that the kernel does not have yet fail at once, and the
// others end when the kernel ends them. GiveUp calls the callback refers for each of those others, with the memory that
// it uses.
type abandonableDisk interface {
	GiveUp(refers func(id uint64, mem []byte))
}

// renewableQueue is a Queue that can give a request a new buffer in place of the one that begins at mem. The old
// buffer stays as it is.
type renewableQueue interface {
	Renew(mem []byte) error
}

// lostDisk is a disk that was given up.
type lostDisk struct {
	Disk
	v         *volume
	ended     chan error // Made when the disk is taken off its volume with I/O in flight.
	checksums *uring.Mem // The memory of the disk's checksums, or nil.
}

// Close implements Disk.
func (l *lostDisk) Close() error {
	if l.checksums == nil {
		return l.Disk.Close()
	}
	return errors.Join(l.Disk.Close(), l.checksums.Close())
}

// Hanging is the error of a DetachDisk that took a disk off its volume while the kernel still had I/O for
// it. The caller must keep the disk's files open until Ended has delivered the result of closing the disk,
// or until the engine is dead.
type Hanging struct{ Ended <-chan error }

func (*Hanging) Error() string { return "the disk was given up, and has I/O in flight" }

// leave takes a disk that has I/O in flight off its volume.
func (l *lostDisk) leave() error {
	l.ended = make(chan error, 1)
	l.v.e.orphans = append(l.v.e.orphans, l)
	return &Hanging{l.ended}
}

// closeIfIdle is called when an operation of the disk has ended. It closes the disk if that was the last one
// and the disk has been taken off its volume.
func (l *lostDisk) closeIfIdle() {
	if l.ended == nil || l.InFlight() > 0 {
		return
	}
	e := l.v.e
	e.box.self(func() { // The disk is in the middle of calling us, so close it in the next turn.
		e.orphans = slices.DeleteFunc(e.orphans, func(o *lostDisk) bool { return o == l })
		l.ended <- l.Close()
	})
}

func (l *lostDisk) Read(id uint64, _ uint64, _ []byte)            { l.v.DiskDone(id, errnoIO) }
func (l *lostDisk) Write(id uint64, _ uint64, _ []byte, _ bool)   { l.v.DiskDone(id, errnoIO) }
func (l *lostDisk) Flush(id uint64)                               { l.v.DiskDone(id, errnoIO) }
func (l *lostDisk) Discard(id uint64, _, _ uint64, _ bool)        { l.v.DiskDone(id, errnoIO) }
func (l *lostDisk) WriteZeroes(id uint64, _, _ uint64, _, _ bool) { l.v.DiskDone(id, errnoIO) }
func (l *lostDisk) WriteMetaFUA(id uint64, _ uint64, _ []byte)    { l.v.DiskDone(id, errnoIO) }

func (l *lostDisk) WriteMeta(id uint64, _ uint64, _ []byte, _ bool) { l.v.DiskDone(id, errnoIO) }

// lost tells whether the disk was given up.
func (v *volume) lost() bool {
	_, is := v.disk.(*lostDisk)
	return is
}

// hangs tells whether I/O of a disk that was given up may still refer to our memory.
func (e *Engine) hangs() bool {
	for _, v := range e.vols {
		if v.lost() && v.disk.InFlight() > 0 {
			return true
		}
	}
	return len(e.orphans) > 0
}

// showHangs adds to a status the I/O that is still in flight on disks that were given up, unless another
// disk has taken their place.
func (e *Engine) showHangs(s *replication.Status) {
	show := func(v *volume, pending int) {
		for i := range s.Devices {
			if d := &s.Devices[i]; d.Vol == int(v.vol) && pending > 0 {
				d.LowerPend, d.LowerHangs = d.LowerPend+uint64(pending), true
			}
		}
	}
	for _, v := range e.vols {
		if v.lost() {
			show(v, v.disk.InFlight())
		}
	}
	for _, l := range e.orphans {
		if l.v.disk == nil {
			show(l.v, l.InFlight())
		}
	}
}

// setDiskLimits sets the limits on disk operations that a command brings with it.
func (e *Engine) setDiskLimits(cmd *replication.Command) {
	for _, v := range e.vols {
		switch {
		case cmd.Kind == replication.CmdSecondary:
			v.hang.commandTimeout = demoteTimeout
		case int(v.vol) != cmd.Vol:
		case cmd.Kind == replication.CmdAttach:
			v.hang = hang{timeout: int64(cmd.Attach.Conf.DiskTimeout) * 1e8, isReattaching: v.hang.isReattaching}
			if v.hang.isReattaching {
				v.hang.commandTimeout = reattachTimeout
			}
		case cmd.Kind == replication.CmdDiskOpts:
			v.hang.timeout = int64(cmd.Disk.DiskTimeout) * 1e8
		case cmd.Kind == replication.CmdDetach && cmd.Force:
			v.hang.commandTimeout = forcedDetachTimeout
			if v.checksums != nil {
				v.checksums.isClosed = true // The disk may hang, and would then stay open only to write its checksums.
			}
		case cmd.Kind == replication.CmdDetach:
			v.hang.commandTimeout = detachTimeout
		}
	}
}

// clearDiskLimits removes the limit that a command has set, because the command has been answered.
func (e *Engine) clearDiskLimits(cmd *replication.Command) {
	if e.stopping {
		return
	}
	for _, v := range e.vols {
		if cmd.Kind == replication.CmdSecondary || cmd.Kind == replication.CmdDetach && int(v.vol) == cmd.Vol {
			v.hang.commandTimeout = 0
		}
		if cmd.Kind == replication.CmdAttach && int(v.vol) == cmd.Vol && v.hang.isReattaching {
			v.hang.commandTimeout, v.hang.isReattaching = 0, false
			v.reportSavedErrors()
		}
	}
}

// hangAt returns the time of the next check of the disk's operations, or 0 if none is needed.
func (v *volume) hangAt() int64 {
	limit := v.hang.limit()
	if limit == 0 || v.disk == nil || v.disk.InFlight() == 0 || v.lost() {
		return 0
	}
	return v.hang.checkedAt + limit/4
}

// checkDisks checks the disks whose check is due, and gives up those that hang.
func (e *Engine) checkDisks() {
	for _, v := range e.vols {
		if at := v.hangAt(); at != 0 && at <= e.now {
			v.checkForHang()
		}
	}
}

// checkForHang gives the disk up if one of its operations has taken too long.
func (v *volume) checkForHang() {
	e := v.e
	v.hang.checkedAt = e.now
	for i := range e.ios.all {
		x := &e.ios.all[i]
		switch {
		case !x.busy || x.vol != v || x.lost != nil:
		case x.checksums != nil && x.part == nil: // The Guard has the operation, not the disk. It waits for a peer, or for I/O that is checked itself.
			x.seen = 0
		case x.seen == 0:
			x.seen = e.now
		case e.now-x.seen >= v.hang.limit():
			v.hang.wasLeftBehind = v.hang.isReattaching
			v.giveUp()
			return
		}
	}
}

// giveUp makes all I/O of the disk fail. If the disk or the queue does not support that, it removes the
// limits and the engine goes on waiting.
func (v *volume) giveUp() {
	e := v.e
	d, ok := v.disk.(abandonableDisk)
	q, renews := v.queue.(renewableQueue)
	if !ok || v.queue != nil && !renews {
		v.hang = hang{}
		return
	}
	pages, err := uring.NewMem(replication.MetaPages*pageSize, uring.MemOptions{DontFork: true})
	if err != nil {
		panic(err)
	}
	e.lastCmd++ // Nobody waits for the answer to this command.
	ev := e.event(replication.EvCommand)
	ev.Cmd = &replication.Command{Kind: replication.CmdDetach, ID: e.lastCmd, Vol: int(v.vol), Force: true,
		Attach: &replication.Attach{Pages: pages.Bytes()}} // These pages are never unmapped; they are few, and this is rare.
	e.step()
	lost := &lostDisk{Disk: v.disk, v: v}
	v.disk = lost
	v.loseTrack("hangs, and was given up")
	e.overwrites.dropWrites(v)
	v.dropChecksums(lost)
	e.views.dropWrites(v)
	d.GiveUp(func(id uint64, mem []byte) {
		if e.views.isReading(id) || e.overwrites.reads[id] != nil {
			return // Both keep their memory until their reads have ended.
		}
		e.ios.all[id].hung = e.pool.hang(mem)
		if e.ios.all[id].hung == 0 && renews {
			if err := q.Renew(mem); err != nil {
				panic(err)
			}
		}
	})
	for i := range e.ios.all {
		if x := e.ios.all[i]; x.busy && x.vol == v && x.lost == nil {
			e.ios.all[i].id, e.ios.all[i].buf, e.ios.all[i].lost = 0, 0, lost
			if x.id != 0 { // The core knows nothing of the reads of a view.
				v.reportToCore(&x, errnoIO)
			}
		}
	}
	v.wake()
}
