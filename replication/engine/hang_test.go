package engine_test

import (
	"bytes"
	"context"
	"errors"
	"testing"
	"time"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/engine"
	"github.com/urbd/urbd/replication/engine/enginetest"
	"golang.org/x/sys/unix"
)

// detachHanging waits until a disk that was given up has ended its last I/O.
func detachHanging(t *testing.T, e *engine.Engine) {
	t.Helper()
	err := e.DetachDisk(background(t), 0)
	if hangs, ok := errors.AsType[*engine.Hanging](err); ok {
		err = wait(t, hangs.Ended)
	}
	check(t, err)
}

// TestLateRead has a disk hang that was asked for data. After disk-timeout the request is
// answered, and the next one has its tag, or its payload buffer, when the data come.
func TestLateRead(t *testing.T) {
	for _, kind := range []replication.BufKind{replication.BufTag, replication.BufAlloc} {
		held, late := false, replication.BufID(0)
		p := &puppet{step: func(ev *replication.Event, fx *replication.Effects) {
			switch {
			case ev.Kind == replication.EvRequest && !held:
				buf := replication.BufRef{Kind: kind, Index: uint32(ev.Tag)}
				fx.Disk = append(fx.Disk, replication.DiskIO{Op: ev.Op, Bytes: ev.Bytes, Buf: buf, ID: 1})
			case ev.Kind == replication.EvDiskDone:
				held = true // the next request
				fx.Complete = append(fx.Complete, replication.Completion{Errno: ev.Errno})
				if late = ev.Buf; late != 0 {
					fx.Free = append(fx.Free, late)
				}
			case ev.Kind == replication.EvCommand && ev.Cmd.Kind == replication.CmdResumeIO:
				fx.Complete = append(fx.Complete, replication.Completion{})
				answered(ev, fx)
			default:
				answered(ev, fx)
			}
		}}
		e := start(t, engine.Config{Core: p})
		lower := &enginetest.Disk{Data: bytes.Repeat([]byte("late"), 1024)}
		stall := &enginetest.Stall{Lower: lower.Open}
		q, err := enginetest.NewQueue(1)
		check(t, err)
		check(t, e.AttachDisk(background(t), 0, stall.Open))
		check(t, e.AttachQueue(background(t), 0, q.Open))
		command(t, e, &replication.Command{Kind: replication.CmdAttach, Attach: &replication.Attach{Conf: replication.DiskConf{DiskTimeout: 1}}})
		stall.Hang.Store(true)
		if q.Read(0, make([]byte, 4096)) == nil {
			t.Fatal("a disk that hangs has answered")
		}
		got, done := make([]byte, 4096), make(chan error, 1)
		go func() { done <- q.Read(0, got) }()
		for requests := uint64(0); requests < 2; {
			s, err := e.Stats(background(t))
			check(t, err)
			requests = s.Requests
			if kind == replication.BufAlloc && s.FreePages != 2047 {
				t.Fatalf("%d payload pages are free: somebody may have the one that is read to", s.FreePages)
			}
		}
		if was, err := e.DiskWasLeftBehind(background(t), 0); was || err != nil {
			t.Errorf("a disk that disk-timeout has given up is to come back: %v", err)
		}
		stall.GoOn()
		detachHanging(t, e)
		command(t, e, &replication.Command{Kind: replication.CmdResumeIO})
		check(t, <-done)
		if bytes.Contains(got, []byte("late")) {
			t.Error("what came late is in the buffer of another request")
		}
		if s, err := e.Stats(background(t)); err != nil || s.FreePages != 2048 {
			t.Errorf("%d payload pages are free, %v", s.FreePages, err)
		}
		q.StopDev()
		check(t, e.DetachQueue(background(t), 0))
	}
}

// A disk that hangs is given up at once by detach --force, also where a demotion waits
// for it.
func TestForcedDetach(t *testing.T) {
	waits := uint64(0)
	p := &puppet{step: func(ev *replication.Event, fx *replication.Effects) {
		switch {
		case ev.Kind == replication.EvCommand && ev.Cmd.Kind == replication.CmdSecondary:
			waits = ev.Cmd.ID
			fx.Disk = append(fx.Disk, replication.DiskIO{Op: replication.OpFlush, ID: 1})
		case ev.Kind == replication.EvDiskDone:
			fx.Reply = append(fx.Reply, replication.Reply{ID: waits, Code: 1, Text: unix.Errno(ev.Errno).Error()})
		case ev.Kind == replication.EvCommand && ev.Cmd.Kind == replication.CmdDetach: // when the disk is gone
		default:
			answered(ev, fx)
		}
	}}
	e := start(t, engine.Config{Core: p})
	stall := &enginetest.Stall{Lower: (&enginetest.Disk{}).Open}
	check(t, e.AttachDisk(background(t), 0, stall.Open))
	stall.Hang.Store(true)
	secondary := make(chan replication.Reply, 1)
	go func() {
		r, err := e.Command(background(t), &replication.Command{Kind: replication.CmdSecondary})
		if err != nil {
			t.Error(err)
		}
		secondary <- r
	}()
	for busy := false; !busy; {
		s, err := e.Stats(background(t))
		check(t, err)
		busy = s.DiskIOs > 0
	}
	begin := time.Now()
	go func() { // the test ends before its answer
		_, _ = e.Command(context.Background(), &replication.Command{Kind: replication.CmdDetach, Force: true})
	}()
	if r := <-secondary; r.Text != unix.EIO.Error() || time.Since(begin) > 10*time.Second {
		t.Errorf("%+v after %v", r, time.Since(begin))
	}
	stall.GoOn()
	detachHanging(t, e)
}

// A disk that the core leaves behind is given up at once, and so is one that hangs again while it is attached.
func TestDiskIsLeftBehind(t *testing.T) {
	for _, isReattaching := range []bool{false, true} {
		var attach uint64
		p := &puppet{step: func(ev *replication.Event, fx *replication.Effects) {
			switch {
			case ev.Kind == replication.EvCommand && ev.Cmd.Kind == replication.CmdAttach:
				attach = uint64(ev.Cmd.ID)
				fx.Disk = append(fx.Disk, replication.DiskIO{Op: replication.OpFlush, ID: 1})
				if !isReattaching {
					fx.Trace = append(fx.Trace, replication.Transition{Kind: replication.StDiskHangs, Conn: -1})
				}
			case ev.Kind == replication.EvDiskDone:
				if ev.Errno == 0 {
					t.Error("a disk that hangs has answered")
				}
				answered(&replication.Event{Kind: replication.EvCommand, Cmd: &replication.Command{ID: attach}}, fx)
			default:
				answered(ev, fx)
			}
		}}
		e := start(t, engine.Config{Core: p})
		stall := &enginetest.Stall{Lower: (&enginetest.Disk{Data: make([]byte, 4096)}).Open}
		stall.Hang.Store(true)
		attachDisk := e.AttachDisk
		if isReattaching {
			attachDisk = e.ReattachDisk
		}
		check(t, attachDisk(background(t), 0, stall.Open))
		command(t, e, &replication.Command{Kind: replication.CmdAttach, Attach: &replication.Attach{}})
		if was, err := e.DiskWasLeftBehind(background(t), 0); !was || err != nil {
			t.Errorf("returning: %v: the disk was not left behind: %v", isReattaching, err)
		}
		stall.GoOn()
		detachHanging(t, e)
	}
}
