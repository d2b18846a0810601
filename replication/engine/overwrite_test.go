package engine_test

import (
	"bytes"
	"slices"
	"testing"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/engine"
	"github.com/urbd/urbd/replication/engine/enginetest"
	"golang.org/x/sys/unix"
)

// overwriter is an engine whose core zeroes the first eight blocks at each CmdResumeIO, as a resync after a crash does.
type overwriter struct {
	*engine.Engine
	saving chan []engine.Overwritten
	saved  chan struct{}
	done   chan int32
}

func startOverwriter(t *testing.T, crashDirty uint64, open engine.OpenDisk) *overwriter {
	o := &overwriter{saving: make(chan []engine.Overwritten, 1), saved: make(chan struct{}), done: make(chan int32, 1)}
	core := &puppet{step: func(ev *replication.Event, fx *replication.Effects) {
		if ev.Kind == replication.EvDiskDone {
			o.done <- ev.Errno
		} else if answered(ev, fx) && ev.Cmd.Kind == replication.CmdResumeIO {
			fx.Disk = append(fx.Disk, replication.DiskIO{Op: replication.OpWriteZeroes, Bytes: 8 << 12, CrashDirty: crashDirty, ID: 1})
		}
	}}
	o.Engine = start(t, engine.Config{Core: core, SaveOverwritten: func(_ uint16, blocks []engine.Overwritten) {
		o.saving <- blocks
		<-o.saved
	}})
	check(t, o.AttachDisk(background(t), 0, open))
	return o
}

// Only crash-dirty blocks that would change are saved, also beside a bad sector, and the write waits for that.
func TestOverwrittenBlocksAreSavedFirst(t *testing.T) {
	for bad, wantReads := range map[uint64]int{99: 1, 3: 9} {
		var reads, writes int
		lower := &enginetest.Disk{Data: make([]byte, 8<<12)}
		lower.Data[1<<12], lower.Data[2<<12], lower.Data[8<<12-1] = 1, 2, 7
		lower.Fail = func(op enginetest.Op) int32 {
			if op.Name == "read" && op.Off <= bad<<12 && bad<<12 < op.Off+op.N {
				return int32(unix.EIO)
			}
			return 0
		}
		lower.Trace = func(op enginetest.Op) {
			if op.Name == "read" {
				reads++
			} else {
				writes++
			}
		}
		o := startOverwriter(t, 0xff&^(1<<2), lower.Open)
		command(t, o.Engine, &replication.Command{Kind: replication.CmdResumeIO})
		blocks := wait(t, o.saving)
		command(t, o.Engine, &replication.Command{Kind: replication.CmdSuspendIO}) // The engine has had another turn.
		if len(blocks) != 2 || blocks[0].Offset != 1<<12 || blocks[0].Old[0] != 1 || blocks[1].Offset != 7<<12 || blocks[1].Old[4095] != 7 ||
			!bytes.Equal(blocks[0].New, make([]byte, 4096)) || writes != 0 {
			t.Fatalf("%d blocks are being saved, after %d writes", len(blocks), writes)
		}
		close(o.saved)
		if errno := wait(t, o.done); errno != 0 || reads != wantReads || slices.Max(lower.Data) != 0 {
			t.Errorf("the write has ended with %d, after %d reads", errno, reads)
		}
	}
}

// A disk that hangs in the read of the old blocks is given up like any other, and never gets the write.
func TestDiskHangsBeforeOverwrite(t *testing.T) {
	lower := &enginetest.Disk{Data: bytes.Repeat([]byte{1}, 8<<12)}
	stall := &enginetest.Stall{Lower: lower.Open}
	o := startOverwriter(t, 0xff, stall.Open)
	command(t, o.Engine, &replication.Command{Kind: replication.CmdAttach, Attach: &replication.Attach{Conf: replication.DiskConf{DiskTimeout: 1}}})
	stall.Hang.Store(true)
	command(t, o.Engine, &replication.Command{Kind: replication.CmdResumeIO})
	if wait(t, o.done) == 0 {
		t.Error("the write has succeeded")
	}
	stall.GoOn()
	detachHanging(t, o.Engine)
	if len(o.saving) > 0 || slices.Min(lower.Data) != 1 {
		t.Error("the write has gone on")
	}
}
