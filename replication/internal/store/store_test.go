package store

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/urbd/urbd/replication/actlog"
	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/unit"
)

func TestTransactionFollowsTheFlagsThatMakeAnAttachReadIt(t *testing.T) {
	r := newRig(t, md.Internal)
	r.Mark(0, 0, 1)
	r.WriteBitmap(nil)
	r.follow(true)
	_, ticket := r.BeginWrite(0, 0)
	r.expect("super log bitmap super")
	if r.Logged() != ticket || r.supers[0].Flags&md.PrimaryInd == 0 {
		t.Errorf("ticket %d of %d, flags %#x", r.Logged(), ticket, r.supers[0].Flags)
	}
}

func TestTransactionInterruptsTheBitmap(t *testing.T) {
	r := newRig(t, md.Internal)
	r.fillLog()
	r.Mark(0, minLogSlots*unit.BitsPerExtent*8, r.Bits())
	ended := 0
	r.WriteBitmap(func(bool) { ended++ })
	r.start()
	r.BeginWrite(100, 100)
	r.expect("bitmap log bitmap")
	if ended != 1 {
		t.Errorf("the job has ended %d times", ended)
	}
}

func TestEvictedExtentIsSavedFirst(t *testing.T) {
	for place, order := range map[md.Placement]string{md.Internal: "bitmap log", md.FlexExternal: "flush bitmap log"} {
		r := newRig(t, place)
		r.fillLog()
		r.Mark(0, 0, 1)
		r.BeginWrite(100, 100)
		r.expect(order)
	}
}

// Each case begins with a full log whose writes were all flushed, except for the one to extent 100.
func TestTransactionFlushesOnlyWhatItForgets(t *testing.T) {
	write := func(r *rig, extents ...unit.Extent) {
		for _, e := range extents {
			r.BeginWrite(e, e)
			r.run()
			r.EndWrite(e, e)
		}
	}
	for name, c := range map[string]struct {
		before  func(*rig)
		flushes bool
	}{
		"nothing":                     {func(*rig) {}, false},
		"writes to extents that stay": {func(r *rig) { write(r, 5, 6, 101) }, false},
		"writes to all extents":       {func(r *rig) { write(r, 1, 2, 3, 4, 5, 6, 100) }, true},
		"a bit in the evicted extent": {func(r *rig) { r.Mark(0, unit.BitsPerExtent, unit.BitsPerExtent+1) }, true},
		"a written bitmap":            {func(r *rig) { r.Mark(0, 0, 1); r.WriteBitmap(nil) }, true},
		"a bitmap and a superblock":   {func(r *rig) { r.Mark(0, 0, 1); r.WriteBitmap(nil); r.Sync(nil) }, false},
		"a new log":                   {func(r *rig) { r.ReplaceLog(9) }, true},
		"md-flushes no for a while":   {func(r *rig) { r.dev.SkipsFlushes = true; write(r, 101); r.dev.SkipsFlushes = false }, true},
	} {
		r := newRig(t, md.Internal)
		r.fillLog()
		write(r, 100)
		c.before(r)
		r.run()
		r.bare = 0
		write(r, 200)
		if (r.bare == 0) != c.flushes {
			t.Errorf("after %s: a flush is %v, want %v", name, r.bare == 0, c.flushes)
		}
	}
}

func TestClearedBitFollowsItsBlock(t *testing.T) {
	for fail, order := range map[string]string{"": "flush bitmap", "flush": "flush"} {
		r := newRig(t, md.Internal)
		r.fail = fail
		r.Mark(0, 0, 2)
		r.BlockResynced()
		r.Unmark(0, 0, 1)
		r.WriteBitmap(func(ok bool) {
			if ok != (fail == "") {
				t.Errorf("with a failing %q the job ends with %v", fail, ok)
			}
		})
		r.expect(order)
	}
}

func TestPrimaryIndOutlastsTheBitsThatItStandsFor(t *testing.T) {
	r := newRig(t, md.Internal)
	r.fillLog()
	r.Mark(0, 0, 1)
	r.follow(false)
	r.start()
	r.follow(true) // A Primary comes and goes while the page is written.
	r.Mark(0, 1, 2)
	r.follow(false)
	r.complete()
	if r.Flags()&md.PrimaryInd == 0 || r.IsSettled() {
		t.Fatal("the flag is cleared although a bit is in memory only")
	}
	r.expect("bitmap super")
	if flags, _, _ := r.LastStored(); flags&md.PrimaryInd != 0 || r.Counts().BitmapPages != 2 || !r.IsSettled() {
		t.Errorf("flags %#x after %d pages", flags, r.Counts().BitmapPages)
	}
}

func TestFullSyncIsFlaggedUntilItsBitsAreWritten(t *testing.T) {
	r := newRig(t, md.Internal)
	r.OweFullSync(peer, 0, func(bool) {})
	r.expect("super bitmap super")
	if before, after := r.supers[0].Peers[peer].Flags, r.supers[1].Peers[peer].Flags; before != md.PeerFullSync || after != 0 {
		t.Errorf("flags %#x, and then %#x", before, after)
	}
}

func TestOnlyInconsistentIsWrittenAfterAFailedFlush(t *testing.T) {
	r := newRig(t, md.Internal)
	r.fillLog()
	r.dev.FlushFailed = true
	var results []bool
	note := func(ok bool) { results = append(results, ok) }
	r.Mark(0, 0, 1)
	r.WriteBitmap(note)
	r.Sync(note)
	r.expect("")
	r.LacksData()
	r.Sync(note)
	r.expect("super")
	if flags := r.supers[len(r.supers)-1].Flags; !slices.Equal(results, []bool{false, false, true}) || flags != md.PrimaryInd {
		t.Errorf("results %v, flags %#x", results, flags)
	}
}

func (r *rig) moveToTwiceTheSize(then func(ok bool)) {
	layout, _ := md.DefaultShape(md.Internal, 2*testBytes, 1).Layout()
	r.BeginMove()
	r.SwitchLocation(Location{Layout: layout, Ring: actlog.DefaultRing}, Resize{From: r.Size(), To: 2 * r.Size()})
	r.FillLocation(then)
}

func TestMoveVouchesOnlyForAWholeBitmap(t *testing.T) {
	r := newRig(t, md.Internal)
	r.moveToTwiceTheSize(func(bool) { r.Sync(nil) })
	r.expect("super erase log bitmap super")
	void := r.supers[1]
	void.VoidBitmap()
	if r.supers[0] != void || r.supers[1] == void || r.IsMoving() {
		t.Errorf("flags %#x, and then %#x", r.supers[0].Flags, r.supers[1].Flags)
	}
}

func TestFailedMoveLeavesTheOldMetaDataAlone(t *testing.T) {
	r := newRig(t, md.Internal)
	r.fail = "super"
	succeeded := true
	r.moveToTwiceTheSize(func(ok bool) { succeeded = ok })
	r.expect("super")
	if succeeded {
		t.Error("the move has not failed")
	}
}

func TestShrinkStoresTheSizeFirst(t *testing.T) {
	r := newRig(t, md.Internal)
	r.MarkAll(0)
	r.Resize(Resize{From: r.Size(), To: r.Size() / 2}, false, func(bool) {})
	r.expect("super bitmap")
}

func TestJobsEndWithTheStore(t *testing.T) {
	r := newRig(t, md.Internal)
	var results []bool
	note := func(ok bool) { results = append(results, ok) }
	r.Sync(func(ok bool) { note(ok); r.WriteBitmap(note) })
	r.FlushData(note)
	r.Close()
	r.WhenIdle(note)
	r.expect("")
	if !slices.Equal(results, make([]bool, 4)) || r.Size() == 0 {
		t.Errorf("results %v, size %d", results, r.Size())
	}
}

func TestCrashMayFindEitherSuperblock(t *testing.T) {
	r := newRig(t, md.Internal)
	r.gens.Current = 2 * testGen
	r.MarkOutdated(peer)
	r.SyncIfChanged()
	if !r.HasStoredGeneration(testGen) || r.MayBeStoredOutdated() != 0 {
		t.Error("a superblock counts that has not begun")
	}
	r.start()
	if r.HasStoredGeneration(testGen) || r.HasStoredGeneration(2*testGen) || !r.MayBeStoredOutdated().Has(peer) {
		t.Error("only one of the two superblocks counts")
	}
	r.complete()
	if !r.HasStoredGeneration(2 * testGen) {
		t.Error("the stable superblock does not count")
	}
}

func TestALSeqShowsALostTransaction(t *testing.T) {
	r := newRig(t, md.Internal)
	r.BeginALSeq(6)
	r.expect("log")
	told, _ := r.ALSeq()
	later := actlog.Seq{Disk: told.Disk, Count: told.Count + 1}
	if r.HasLost(told) || !r.HasLost(later) {
		t.Fatalf("the sequence number is %+v", told)
	}
	r.BeginLeap()
	r.EndLeap(true, []actlog.Seq{later})
	if _, ok := r.ALSeq(); ok || r.HasLost(later) {
		t.Error("a sequence number is told before it is stored, or the setback is found twice")
	}
}

func TestBrokenInvariantsPanic(t *testing.T) {
	writing := func(r *rig) { r.Sync(nil); r.start() }
	for name, breakIt := range map[string]func(r *rig){
		"two jobs at once":         func(r *rig) { writing(r); r.Sync(nil); r.StartSuperblock(r.dev, &r.gens) },
		"a job before its turn":    func(r *rig) { r.WriteBitmap(nil); r.Sync(nil); r.StartSuperblock(r.dev, &r.gens) },
		"a transaction too early":  func(r *rig) { r.follow(true); r.BeginWrite(0, 0); r.StartTransaction(r.dev, 0, 0) },
		"a completion without I/O": func(r *rig) { r.WriteDone(r.dev, pageBitmap, true) },
		"a close under I/O":        func(r *rig) { writing(r); r.Close() },
		"a move under I/O":         func(r *rig) { writing(r); r.moveToTwiceTheSize(nil) },
		"a new log under a write":  func(r *rig) { r.BeginWrite(0, 0); r.ReplaceLog(20) },
		"a bit without a disk":     func(r *rig) { r.Close(); r.Mark(0, 0, 1) },
	} {
		t.Run(name, func(t *testing.T) {
			defer func() {
				if text := fmt.Sprint(recover()); !strings.HasPrefix(text, "store: ") {
					t.Errorf("panic: %s", text)
				}
			}()
			breakIt(newRig(t, md.Internal))
		})
	}
}
