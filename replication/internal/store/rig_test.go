package store

import (
	"strings"
	"testing"

	"github.com/urbd/urbd/replication/actlog"
	"github.com/urbd/urbd/replication/bitmap"
	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/unit"
)

const (
	testBytes = 8 << 30 // The bitmap has more pages than one batch.
	testGen   = 0x1000
	peer      = 1
)

// rig plays the core and the disk for a Store, and notes the order of the I/O.
type rig struct {
	*Store
	t      *testing.T
	dev    Device
	gens   Generations
	todo   Todo            // The I/O in flight.
	order  []string        // One word for each Todo with I/O, without repetitions.
	supers []md.Superblock // The superblocks that were written.
	bare   int             // How many transactions had no flush.
	fail   string          // The kind of I/O that fails.
}

func newRig(t *testing.T, place md.Placement) *rig {
	shape := md.DefaultShape(place, testBytes, 1)
	super, err := md.New(md.V09, shape)
	if err != nil {
		t.Fatal(err)
	}
	layout, _ := shape.Layout()
	size := unit.Sector(testBytes / 2 / unit.SectorSize)
	super.CurrentUUID, super.EffectiveSize, super.Flags = testGen, size, stateFlags
	super.Peers[peer].BitmapIndex = 0
	bm := bitmap.New(unit.BitsFor(size), 1, nil)
	for page := range bm.Pages() {
		bm.MarkClean(page)
	}
	disk := Disk{Super: super, Layout: layout, Bitmap: bm, Pages: make([]byte, Pages*pageSize), LogExtents: minLogSlots}
	return &rig{Store: Open(&disk, Counts{}), t: t, dev: Device{IsUsable: true, MustFlush: true}, gens: Generations{Current: testGen}}
}

// start starts the next work, and reports whether there was any.
func (r *rig) start() bool {
	switch r.Next(r.dev) {
	case Nothing:
		return false
	case Superblock:
		r.take(r.StartSuperblock(r.dev, &r.gens))
	case Transaction:
		r.take(r.StartTransaction(r.dev, 5, 0))
	case OtherJob:
		r.take(r.StartJob(r.dev))
	}
	return true
}

func (r *rig) take(todo *Todo) {
	if todo.FlushData || len(todo.Writes) > 0 {
		r.todo = Todo{Writes: append([]Write(nil), todo.Writes...), FlushData: todo.FlushData}
		if kind := r.inFlight(); len(r.order) == 0 || r.order[len(r.order)-1] != kind {
			r.order = append(r.order, kind)
		}
	}
	if len(todo.Writes) > 0 && todo.Writes[0].NoFlush {
		r.bare++
	}
	if todo.Then != nil {
		todo.Then(todo.OK)
	}
}

func (r *rig) inFlight() string {
	switch {
	case r.todo.FlushData:
		return "flush"
	case r.todo.Writes[0].Page == pageLog:
		return "log"
	case r.todo.Writes[0].Page >= pageBitmap:
		return "bitmap"
	case r.todo.Writes[0].Durable:
		return "super"
	}
	return "erase"
}

// complete ends the I/O that is in flight.
func (r *rig) complete() {
	kind, todo := r.inFlight(), r.todo
	if kind == "super" {
		super, err := md.Decode(todo.Writes[0].Mem)
		if err != nil {
			r.t.Fatal(err)
		}
		r.supers = append(r.supers, super)
	}
	if todo.FlushData {
		r.take(r.FlushDone(r.dev, kind != r.fail))
	}
	for _, w := range todo.Writes {
		r.take(r.WriteDone(r.dev, w.Page, kind != r.fail))
	}
}

func (r *rig) run() {
	for r.IsWriting() || r.start() {
		if r.IsWriting() {
			r.complete()
		}
	}
}

// expect runs all work, and compares the order of the I/O since the last call.
func (r *rig) expect(order string) {
	r.t.Helper()
	r.run()
	if got := strings.Join(r.order, " "); got != order {
		r.t.Errorf("the disk got %q, want %q", got, order)
	}
	r.order = nil
}

func (r *rig) follow(isWritten bool) {
	if r.FollowState(State{Disk: state.UpToDate, IsWritten: isWritten}) {
		r.RetireLog(func() { r.follow(false) })
	}
	r.SyncIfChanged()
}

// fillLog has a Primary write to as many extents as the log holds.
func (r *rig) fillLog() {
	r.follow(true)
	for e := range unit.Extent(minLogSlots) {
		if st, _ := r.BeginWrite(e, e); st != actlog.Cold {
			r.t.Fatalf("extent %d is %v", e, st)
		}
		r.run()
		r.EndWrite(e, e)
	}
	r.order = nil
}
