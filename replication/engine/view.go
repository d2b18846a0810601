package engine

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/engine/grains"
	"github.com/urbd/urbd/replication/state"
)

// This file has the API of a view, which is a temporary copy-on-write snapshot of all volumes of a resource. Its owner,
// such as a backup, reads the disks directly, and gets from the engine the old content of each block that is about to
// be overwritten. The view's instant is the moment at which it was opened, and a grain is the unit, 4 KiB or more, in
// which blocks are tracked. viewkeep.go has what the engine's thread does for a view, and docs/internals/views.md says
// why the owner never gets mixed data.

const (
	maxViews  = 4
	viewPages = 4096 // A view has 16 MiB for old blocks that its owner has not taken yet.
)

// A ViewPlan is a volume of a view that is to be opened.
type ViewPlan struct {
	Vol          uint16
	Size         int64 // It is in bytes.
	NotesChanges bool  // The engine begins a new set of changes at the view's instant.
}

// A View is a crash-consistent snapshot of all volumes of a resource at one instant. It hands its owner each block
// before that block is overwritten for the first time. The owner reads all other blocks from the disks. The methods may
// be called from any goroutine.
type View struct {
	Status  *replication.Status // The status at the view's instant. Facts is from the same moment.
	Facts   []replication.VolumeFacts
	Volumes []*ViewVolume // They are in the order of the plan.

	e       *Engine
	old     chan OldBlocks
	settled chan struct{}
	broken  chan struct{}
	drained chan struct{} // It is closed when the view is broken, and none of its reads is left.
	err     error         // It is set before broken is closed.
	busy    atomic.Int64
	viewState
}

// A ViewVolume is a volume of a View.
type ViewVolume struct {
	// Changes has what was written between the last plan with NotesChanges and this one. It is nil if that is not known.
	Changes      *grains.Set
	HasChecksums bool // Its disk kept checksums at the instant.

	wanted   atomic.Pointer[grains.Set]
	released atomic.Int64

	v       *volume     // Only the engine's thread uses the fields from here on.
	taken   *grains.Set // The grains whose old blocks have been read, or are being read.
	written *grains.Set // The grains for which the disk has got a write since the instant.
}

// KeepOnly says that the owner needs no grain outside of a set. Nobody may change that set afterwards.
func (v *ViewVolume) KeepOnly(wanted *grains.Set) { v.wanted.Store(wanted) }

// Release says that the owner needs nothing below an offset any more.
func (v *ViewVolume) Release(offset int64) { v.released.Store(offset) }

// OldBlocks are whole grains as they were at the view's instant. Data is valid until View.Free or View.Close.
type OldBlocks struct {
	Volume    int // It is an index of View.Volumes.
	Offset    int64
	Data      []byte
	Checksums []byte // The stored checksums of all whole blocks, if a block has failed its checksum. Otherwise it is nil.
	buf       uint32
}

// OpenView freezes all volumes at one instant. The plan has to name each of them, with its size.
func (e *Engine) OpenView(plan []ViewPlan) (*View, error) {
	memory, err := newPool(viewPages, 0, !e.cfg.Unlocked)
	if err != nil {
		return nil, err
	}
	view := &View{e: e, old: make(chan OldBlocks, viewPages), memory: memory,
		settled: make(chan struct{}), broken: make(chan struct{}), drained: make(chan struct{})}
	next := make([]*grains.Set, len(plan))
	for i, p := range plan { // The sets are made here, so that the engine's thread does not wait for memory.
		view.Volumes = append(view.Volumes, &ViewVolume{taken: grains.New(p.Size), written: grains.New(p.Size)})
		if p.NotesChanges {
			next[i] = grains.New(p.Size)
		}
	}
	// There is no timeout. If the caller gave up, nobody would receive the ended set of changes, and the next set lacks
	// them.
	if err := e.runOnThread(context.Background(), func() error { return e.freeze(view, plan, next) }); err != nil {
		return nil, errors.Join(err, memory.close())
	}
	return view, nil
}

// freeze takes the snapshot, on the engine's thread.
func (e *Engine) freeze(view *View, plan []ViewPlan, next []*grains.Set) error {
	view.Status = e.core.Status()
	if err := e.mayFreeze(view.Status.Devices, plan); err != nil {
		return err
	}
	if core, ok := e.core.(explainer); ok {
		view.Facts = core.Facts(e.now)
	}
	for i, x := range view.Volumes {
		x.v = e.attached(plan[i].Vol)
		x.HasChecksums = x.v.checksums != nil
		if next[i] != nil {
			if ended := x.v.changes; ended != nil && ended.Size() == plan[i].Size {
				x.Changes = ended
			}
			x.v.changes = next[i]
		}
	}
	if e.views == nil {
		e.views = &views{e: e, held: map[uint64]*heldWrite{}, reads: map[uint64]*oldRead{}}
	}
	e.views.add(view)
	return nil
}

func (e *Engine) mayFreeze(devices []replication.DeviceStatus, plan []ViewPlan) error {
	for _, d := range devices {
		// Disks that are only consistent may have been left behind at different times.
		if d.Disk != state.UpToDate {
			return fmt.Errorf("the disk of volume %d is %v. Use a node whose disks are UpToDate", d.Vol, d.Disk)
		}
	}
	isPlanned := func(d replication.DeviceStatus, p ViewPlan) bool {
		return d.Vol == int(p.Vol) && int64(d.Size.Bytes()) == p.Size
	}
	switch {
	case e.stopping || e.handsOver:
		return errViewOutlived
	case len(devices) == 0:
		return errors.New("the resource has no volume")
	case !slices.EqualFunc(devices, plan, isPlanned) || e.resizes > 0:
		return errors.New("its volumes are being changed. Try again")
	case e.views.count() == maxViews:
		return fmt.Errorf("it has %d views open, which is the limit. Wait for one of them to end", maxViews)
	}
	return nil
}

var (
	errViewOutlived = errors.New("the resource was taken down, or its daemon was replaced")
	errViewClosed   = errors.New("it was closed")
)

// Settled is closed when the writes that were under way at the instant have ended. The owner must not read before.
func (view *View) Settled() <-chan struct{} { return view.settled }

// Old delivers old blocks. They are in this channel before the write that replaces them is given to the disk.
func (view *View) Old() <-chan OldBlocks { return view.old }

// Free gives back the memory of old blocks.
func (view *View) Free(taken []OldBlocks) {
	view.e.box.post(func() {
		for _, b := range taken {
			view.memory.put(b.buf)
		}
	})
}

// Broken is closed before a write goes on whose old blocks were not kept. An engine that dies may not close it, so the
// owner has to watch Engine.Dead too.
func (view *View) Broken() <-chan struct{} { return view.broken }

// Err returns nil if every block that has been overwritten so far was delivered, and otherwise the reason.
func (view *View) Err() error {
	select {
	case <-view.broken:
		return view.err
	case <-view.e.left:
		return errViewOutlived
	default:
		return nil
	}
}

// Busy returns the sum of the times, in ns, that the resource's own disk operations have taken since the instant.
func (view *View) Busy() int64 { return view.busy.Load() }

// Close ends the view. It waits for the view's own reads, which may hang with their disk.
func (view *View) Close() error {
	view.e.box.post(func() { view.fail(errViewClosed) })
	select {
	case <-view.drained:
	case <-view.e.dead:
		if view.reading > 0 {
			return nil // The kernel may still fill the memory, so it stays mapped.
		}
	}
	return view.memory.close()
}

// NoteChanges makes the engine add each write to the present disk of a volume to the set changes.
func (e *Engine) NoteChanges(ctx context.Context, vol uint16, changes *grains.Set) error {
	return e.runOnThread(ctx, func() error {
		e.anyVolume(vol).changes = changes
		return nil
	})
}

// LastChanges waits until the engine has ended, and returns the set of a volume's changes. It returns nil if there is
// none, or if the engine has panicked.
func (e *Engine) LastChanges(vol uint16) *grains.Set {
	<-e.dead
	for _, v := range e.vols {
		if v.vol == vol && !e.broken {
			return v.changes
		}
	}
	return nil
}
