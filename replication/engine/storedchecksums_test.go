package engine_test

import (
	"bytes"
	"errors"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/checksum"
	"github.com/urbd/urbd/replication/engine"
	"github.com/urbd/urbd/replication/engine/enginetest"
)

// guardedVolume is a volume with checksums, whose core hands each request to the disk.
type guardedVolume struct {
	t     *testing.T
	e     *engine.Engine
	q     *enginetest.Queue
	lower *enginetest.Disk
	stall *enginetest.Stall
	plan  checksum.Plan

	flushFailed chan struct{}
}

func newGuardedVolume(t *testing.T) *guardedVolume {
	v := &guardedVolume{t: t, lower: &enginetest.Disk{Data: make([]byte, 1<<20)}, flushFailed: make(chan struct{}, 1)}
	area, _ := checksum.AreaBelow(1 << 20)
	v.plan = checksum.Plan{Area: area, Epoch: 5, IsBlank: true, IsNew: true}
	v.e = start(t, engine.Config{Core: &puppet{step: v.step}})
	var err error
	v.q, err = enginetest.NewQueue(1)
	check(t, err)
	check(t, v.e.AttachQueue(background(t), 0, v.q.Open))
	t.Cleanup(func() {
		v.q.StopDev()
		check(t, v.e.DetachQueue(background(t), 0))
	})
	v.attach()
	return v
}

func (v *guardedVolume) step(ev *replication.Event, fx *replication.Effects) {
	switch ev.Kind {
	case replication.EvRequest:
		buf := replication.BufRef{Kind: replication.BufTag, Index: uint32(ev.Tag)}
		fx.Disk = append(fx.Disk, replication.DiskIO{Op: ev.Op, Sector: ev.Sector, Bytes: ev.Bytes, Buf: buf, ID: 1})
	case replication.EvDiskDone:
		fx.Complete = append(fx.Complete, replication.Completion{Errno: ev.Errno})
	case replication.EvFlushFailed:
		v.flushFailed <- struct{}{}
	default:
		answered(ev, fx)
	}
}

func (v *guardedVolume) attach() {
	v.stall = &enginetest.Stall{Lower: v.lower.Open}
	check(v.t, v.e.AttachDisk(background(v.t), 0, v.stall.Open))
	check(v.t, v.e.StartChecksums(background(v.t), 0, v.plan))
	v.plan.IsNew = false
}

// onThread runs f where the disk may be touched.
func (v *guardedVolume) onThread(f func()) {
	done := make(chan struct{})
	v.e.Post(func() { f(); close(done) })
	wait(v.t, done)
}

func (v *guardedVolume) writeAndCorrupt() {
	check(v.t, v.q.Write(0, bytes.Repeat([]byte("good"), 1024), false))
	v.onThread(func() { v.lower.Data[100] ^= 1 })
}

func (v *guardedVolume) read() error { return v.q.Read(0, make([]byte, 4096)) }

func TestChecksums_OutlastADetach(t *testing.T) {
	v := newGuardedVolume(t)
	v.writeAndCorrupt()
	check(t, v.e.DetachDisk(background(t), 0))
	v.attach()
	if err := v.read(); !errors.Is(err, unix.EILSEQ) {
		t.Fatalf("the read of a corrupt block: %v", err)
	}
	check(t, v.e.StopChecksums(background(t), 0))
	check(t, v.read())
}

func TestChecksums_TheCoreHearsOfTheirFailedFlush(t *testing.T) {
	v := newGuardedVolume(t)
	v.writeAndCorrupt()
	v.onThread(func() {
		v.lower.Fail = func(op enginetest.Op) int32 { return map[string]int32{"flush": int32(unix.EIO)}[op.Name] }
	})
	check(t, v.e.SettleChecksums(background(t)))
	wait(t, v.flushFailed)
	check(t, v.read()) // The write may have been lost with the cache, so its checksum is only a hint.
}

func TestChecksums_AWriteThatWaitsForThemFailsWithAHungDisk(t *testing.T) {
	v := newGuardedVolume(t)
	command(t, v.e, &replication.Command{Kind: replication.CmdAttach, Attach: &replication.Attach{Conf: replication.DiskConf{DiskTimeout: 1}}})
	v.stall.Hang.Store(true)
	if v.q.Write(0, bytes.Repeat([]byte("late"), 1024), false) == nil {
		t.Fatal("a disk that hangs has answered")
	}
	v.stall.GoOn()
	detachHanging(t, v.e)
	v.onThread(func() {})
	if v.lower.Data[0] != 0 {
		t.Error("the write has reached the disk after its failure")
	}
}
