package engine_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/engine"
	"github.com/urbd/urbd/replication/engine/enginetest"
	"github.com/urbd/urbd/replication/unit"
	"github.com/urbd/urbd/ublk/uring"
	"golang.org/x/sys/unix"
)

func TestCommandAndStatus(t *testing.T) {
	p := &puppet{step: func(ev *replication.Event, fx *replication.Effects) { answered(ev, fx) }}
	e := start(t, engine.Config{Core: p})
	if r := command(t, e, &replication.Command{Kind: replication.CmdPrimary}); r.Code != 1 {
		t.Errorf("%+v", r)
	}
	s, err := e.Status(background(t))
	if err != nil || s.Name != "puppet" {
		t.Errorf("%+v, %v", s, err)
	}
}

func TestAbandonedCommand(t *testing.T) {
	e := start(t, engine.Config{Core: &puppet{}}) // never answers
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	if _, err := e.Command(ctx, &replication.Command{}); !errors.Is(err, context.Canceled) {
		t.Error(err)
	}
	check(t, e.Stop())
	if _, err := e.Command(context.Background(), &replication.Command{}); !errors.Is(err, engine.ErrStopped) {
		t.Error(err)
	}
}

// passThrough sends every request to the disk and completes it with its result.
func passThrough() *puppet {
	return &puppet{step: func(ev *replication.Event, fx *replication.Effects) {
		switch ev.Kind {
		case replication.EvRequest:
			io := replication.DiskIO{Vol: ev.Vol, Op: ev.Op, FUA: ev.FUA, MayUnmap: ev.MayUnmap,
				Sector: ev.Sector, Bytes: ev.Bytes, ID: replication.IOID(ev.Tag) + 1}
			if ev.Op == replication.OpRead || ev.Op == replication.OpWrite {
				io.Buf = replication.BufRef{Kind: replication.BufTag, Vol: ev.Vol, Index: uint32(ev.Tag)}
			}
			fx.Disk = append(fx.Disk, io)
		case replication.EvDiskDone:
			fx.Complete = append(fx.Complete, replication.Completion{Vol: ev.Vol, Tag: uint16(ev.ID - 1), Errno: ev.Errno})
		default:
			answered(ev, fx)
		}
	}}
}

// device gives volume 0 a queue and a disk.
func device(t testing.TB, e *engine.Engine, tags int, d *enginetest.Disk) *enginetest.Queue {
	t.Helper()
	q, err := enginetest.NewQueue(tags)
	check(t, err)
	check(t, e.AttachDisk(background(t), 0, d.Open))
	check(t, e.AttachQueue(background(t), 0, q.Open))
	t.Cleanup(func() {
		q.StopDev()
		check(t, e.DetachQueue(background(t), 0))
		check(t, e.DetachDisk(background(t), 0))
	})
	return q
}

func TestRequests(t *testing.T) {
	var ops []enginetest.Op
	d := &enginetest.Disk{Data: make([]byte, 1<<20), Trace: func(op enginetest.Op) { ops = append(ops, op) }}
	e := start(t, engine.Config{Core: passThrough()})
	q := device(t, e, 4, d)
	p := bytes.Repeat([]byte("0123456789abcdef"), 512)
	check(t, q.Write(16, p, true))
	check(t, q.Flush())
	got := make([]byte, len(p))
	check(t, q.Read(16, got))
	if !bytes.Equal(got, p) {
		t.Error("what was read is not what was written")
	}
	check(t, q.Do(&enginetest.Call{Op: replication.OpDiscard, Sector: 16, Bytes: 4096}))
	check(t, q.Do(&enginetest.Call{Op: replication.OpWriteZeroes, Sector: 24, Bytes: 2048, MayUnmap: true}))
	check(t, q.Read(16, got))
	clear(p[:6144])
	if !bytes.Equal(got, p) {
		t.Error("discard and write-zeroes did something else")
	}
	if err := q.Write(1<<11, p, false); !errors.Is(err, unix.EIO) {
		t.Errorf("write behind the end: %v", err)
	}
	want := "[{write 8192 8192 true} {flush 0 0 false} {read 8192 8192 false} {discard 8192 4096 false} {zero 12288 2048 false} {read 8192 8192 false} {write 1048576 8192 false}]"
	if s := fmt.Sprint(ops); s != want {
		t.Errorf("the disk saw\n%s, want\n%s", s, want)
	}
	s, err := e.Stats(background(t))
	if err != nil || s.Requests != 7 || s.Completed != 7 || s.Dropped != 0 {
		t.Errorf("%+v, %v", s, err)
	}
}

// TestCompleteFromPeer answers a read with data that came in a payload buffer.
func TestCompleteFromPeer(t *testing.T) {
	const id = 9
	tag := uint16(0)
	p := &puppet{}
	p.step = func(ev *replication.Event, fx *replication.Effects) {
		switch ev.Kind {
		case replication.EvRequest:
			tag = ev.Tag
			fx.Disk = append(fx.Disk, replication.DiskIO{Op: replication.OpRead, Sector: ev.Sector, Bytes: ev.Bytes,
				Buf: replication.BufRef{Kind: replication.BufAlloc}, ID: id})
		case replication.EvDiskDone:
			fx.Complete = append(fx.Complete, replication.Completion{Tag: tag, Buf: replication.BufRef{Kind: replication.BufPeer, Index: uint32(ev.Buf)}})
			fx.Free = append(fx.Free, ev.Buf)
		}
	}
	d := &enginetest.Disk{Data: bytes.Repeat([]byte("peer"), 4096)}
	e := start(t, engine.Config{Core: p})
	q := device(t, e, 1, d)
	got := make([]byte, 8192)
	for range 3000 { // more than there are buffers: they come back
		check(t, q.Read(0, got))
	}
	if !bytes.Equal(got, d.Data[:8192]) {
		t.Error("other data")
	}
	s, err := e.Stats(background(t))
	if err != nil || s.FreePages != 2048 {
		t.Errorf("%d pages free, %v", s.FreePages, err)
	}
}

// TestStarved wants more buffers than there are: the rest waits, in order.
func TestStarved(t *testing.T) {
	const n = 10
	var done []replication.IOID
	bufs := []replication.BufID{}
	all := make(chan struct{})
	p := &puppet{}
	p.step = func(ev *replication.Event, fx *replication.Effects) {
		switch ev.Kind {
		case replication.EvCommand:
			answered(ev, fx)
			if ev.Cmd.Kind == replication.CmdVerify {
				for i := range n {
					fx.Disk = append(fx.Disk, replication.DiskIO{Op: replication.OpRead, Bytes: 1 << 20,
						Buf: replication.BufRef{Kind: replication.BufAlloc}, ID: replication.IOID(i + 1)})
				}
			}
			fx.Free = append(fx.Free, bufs...)
			bufs = bufs[:0]
		case replication.EvDiskDone:
			done = append(done, ev.ID)
			bufs = append(bufs, ev.Buf)
			if len(bufs) == 2 || len(done) == n {
				fx.Free = append(fx.Free, bufs...)
				bufs = bufs[:0]
			}
			if len(done) == n {
				close(all)
			}
		}
	}
	d := &enginetest.Disk{}
	e := start(t, engine.Config{Core: p, MaxBuffers: 512}) // two of 1 MiB
	check(t, e.AttachDisk(background(t), 0, d.Open))
	command(t, e, &replication.Command{Kind: replication.CmdVerify})
	wait(t, all)
	command(t, e, &replication.Command{Kind: replication.CmdResumeIO}) // its reply comes behind what the last step wants done
	s, err := e.Stats(background(t))
	if err != nil || s.Starved != n-2 || s.FreePages != 512 {
		t.Errorf("%+v, %v", s, err)
	}
	for i, id := range done {
		if id != replication.IOID(i+1) {
			t.Fatalf("order %v", done)
		}
	}
	check(t, e.DetachDisk(background(t), 0))
}

// TestTimer is woken at the core's time and not else.
func TestTimer(t *testing.T) {
	p := &puppet{}
	ticked := make(chan int64, 1)
	p.step = func(ev *replication.Event, fx *replication.Effects) {
		switch ev.Kind {
		case replication.EvCommand:
			answered(ev, fx)
			p.timer = ev.Now + int64(300*time.Millisecond)
		case replication.EvTick:
			ticked <- ev.Now
		}
	}
	e := start(t, engine.Config{Core: p})
	command(t, e, &replication.Command{})
	before, err := e.Stats(background(t))
	check(t, err)
	wait(t, ticked)
	after, err := e.Stats(background(t))
	check(t, err)
	if n := after.Turns - before.Turns; n > 10 { // a few more than three if a wake-up comes late; who polls needs 60
		t.Errorf("%d turns for one timer and one question", n)
	}
	if p.ticks != 1 {
		t.Errorf("%d ticks", p.ticks)
	}
}

func TestHandlerAndTrace(t *testing.T) {
	p := &puppet{}
	exit := make(chan int32, 1)
	p.step = func(ev *replication.Event, fx *replication.Effects) {
		switch ev.Kind {
		case replication.EvCommand:
			answered(ev, fx)
			fx.Handler = append(fx.Handler, replication.Handler{Name: "fence-peer", ID: 5}, replication.Handler{Name: "quiet"})
			fx.Trace = append(fx.Trace, replication.Transition{Why: "because"})
		case replication.EvHandlerDone:
			if ev.ID == 5 {
				exit <- ev.Errno
			}
		}
	}
	traced := make(chan string, 1)
	e := start(t, engine.Config{Core: p, Handlers: handlers{},
		Tracer: func(tr []replication.Transition, lost uint64) { traced <- tr[0].Why }})
	command(t, e, &replication.Command{})
	if x := wait(t, exit); x != 7 {
		t.Errorf("exit %d", x)
	}
	if why := wait(t, traced); why != "because" {
		t.Error(why)
	}
}

type handlers struct{}

func (handlers) Run(h replication.Handler) int {
	if h.Name == "fence-peer" {
		return 7
	}
	return 0
}

// TestDies panics in a core: the engine says so when its thread is gone.
func TestDies(t *testing.T) {
	p := passThrough()
	step := p.step
	p.step = func(ev *replication.Event, fx *replication.Effects) {
		if ev.Kind == replication.EvRequest && ev.Sector == 666 {
			panic("a bug")
		}
		step(ev, fx)
	}
	died := make(chan error, 1)
	e, err := engine.Start(engine.Config{Name: "r0", Core: p, Unlocked: true, Died: func(err error) { died <- err }})
	check(t, err)
	q, err := enginetest.NewQueue(4)
	check(t, err)
	check(t, e.AttachQueue(background(t), 0, q.Open))
	q.Go(&enginetest.Call{Op: replication.OpRead, Sector: 666, Data: make([]byte, 512)})
	if err := wait(t, died); !strings.Contains(err.Error(), "engine of r0 died: a bug") {
		t.Error(err)
	}
	if _, err := os.Stat(fmt.Sprintf("/proc/self/task/%d", e.Thread())); err == nil {
		t.Error("the thread lives on")
	}
	if _, err := e.Command(background(t), &replication.Command{}); err == nil {
		t.Error("a dead engine answers")
	}
	if err := e.Stop(); err == nil || !strings.Contains(err.Error(), "a bug") {
		t.Error(err)
	}
}

// closing is a queue that tells when it is closed.
type closing struct {
	engine.Queue
	tell func()
}

func (c closing) Close() error {
	c.tell()
	return c.Queue.Close()
}

// TestClosesLate ends engines that have a queue: it is closed when the thread is gone,
// and who makes the disk live meanwhile has ended, too.
func TestClosesLate(t *testing.T) {
	for name, end := range map[string]func(*engine.Engine, *enginetest.Queue){
		"stopped": func(e *engine.Engine, _ *enginetest.Queue) { go func() { _ = e.Stop() }() },
		"died":    func(_ *engine.Engine, q *enginetest.Queue) { q.Go(&enginetest.Call{Op: replication.OpFlush}) },
	} {
		t.Run(name, func(t *testing.T) {
			p := &puppet{step: func(*replication.Event, *replication.Effects) { panic("a bug") }}
			e, err := engine.Start(engine.Config{Name: "r0", Core: p, Unlocked: true})
			check(t, err)
			q, err := enginetest.NewQueue(1)
			check(t, err)
			var served atomic.Bool
			check(t, e.AttachQueue(background(t), 0, func(r *uring.Ring, ev engine.QueueEvents) (engine.Queue, error) {
				b, err := q.Open(r, ev)
				return closing{b, func() {
					if _, err := os.Stat(fmt.Sprintf("/proc/self/task/%d", e.Thread())); err == nil {
						t.Error("closed while the thread lives")
					}
					if !served.Load() {
						t.Error("closed while the disk goes live")
					}
				}}, err
			}))
			check(t, e.WhileServed(background(t), func(ctx context.Context) error {
				end(e, q)
				wait(t, ctx.Done())
				time.Sleep(10 * time.Millisecond) // for a close that does not wait
				served.Store(true)
				return nil
			}))
			wait(t, e.Dead())
			if err := e.WhileServed(background(t), func(context.Context) error { return nil }); !errors.Is(err, engine.ErrStopped) {
				t.Errorf("of a dead engine: %v", err)
			}
		})
	}
}

// TestStopWaits stops an engine while its disk is busy.
func TestStopWaits(t *testing.T) {
	p := passThrough()
	d := &enginetest.Disk{Hold: true}
	step := p.step
	p.step = func(ev *replication.Event, fx *replication.Effects) {
		if ev.Kind == replication.EvCommand {
			if ev.Cmd.Kind == replication.CmdResumeIO {
				d.Release()
			} else {
				fx.Disk = append(fx.Disk, replication.DiskIO{Op: replication.OpFlush, ID: 0})
			}
		}
		step(ev, fx)
	}
	e := start(t, engine.Config{Core: p})
	check(t, e.AttachDisk(background(t), 0, d.Open))
	command(t, e, &replication.Command{})
	stopped := make(chan error, 1)
	go func() { stopped <- e.Stop() }()
	detached := make(chan error, 1)
	go func() { detached <- e.DetachDisk(context.Background(), 0) }()
	// The engine may end before its answer to this is taken.
	if _, err := e.Command(background(t), &replication.Command{Kind: replication.CmdResumeIO}); err != nil && !errors.Is(err, engine.ErrStopped) {
		t.Error(err)
	}
	check(t, wait(t, stopped))
	if err := wait(t, detached); err != nil && !errors.Is(err, engine.ErrStopped) {
		t.Error(err)
	}
}

func TestAttachTwice(t *testing.T) {
	e := start(t, engine.Config{Core: passThrough()})
	d := &enginetest.Disk{}
	device(t, e, 1, d)
	if err := e.AttachDisk(background(t), 0, (&enginetest.Disk{}).Open); err == nil {
		t.Error("a second disk")
	}
	if err := e.AttachQueue(background(t), 0, new(enginetest.Queue).Open); err == nil {
		t.Error("a second queue")
	}
}

// TestGiveBack gives the memory of an idle block device back, once.
func TestGiveBack(t *testing.T) {
	var now atomic.Int64
	now.Store(1)
	e := start(t, engine.Config{Core: passThrough(), Now: now.Load})
	q := device(t, e, 2, &enginetest.Disk{})
	turn := func(sec int64, want int32) {
		t.Helper()
		now.Add(sec * int64(time.Second))
		for range 2 {
			_, err := e.Stats(background(t))
			check(t, err)
		}
		if got := q.Given.Load(); got != want {
			t.Errorf("given back %d times, want %d", got, want)
		}
	}
	turn(100, 0) // never used
	check(t, q.Write(0, make([]byte, 4096), false))
	turn(29, 0)
	turn(2, 1)
	turn(100, 1)
	check(t, q.Write(0, make([]byte, 4096), false))
	turn(31, 2)
}

// TestInspect has the engine look at what it read.
func TestInspect(t *testing.T) {
	type seen struct {
		sum  string
		zero bool
	}
	got := make(chan seen, 1)
	next := uint64(0)
	p := &puppet{}
	p.step = func(ev *replication.Event, fx *replication.Effects) {
		switch ev.Kind {
		case replication.EvRequest:
			fx.Disk = append(fx.Disk, replication.DiskIO{Op: replication.OpRead, Sector: ev.Sector, Bytes: ev.Bytes,
				Buf: replication.BufRef{Kind: replication.BufAlloc}, DigestAlg: "test", Zero: true, ID: 1})
		case replication.EvDiskDone:
			got <- seen{string(ev.Digest), ev.Zero}
			fx.Complete = append(fx.Complete, replication.Completion{Errno: ev.Errno})
			fx.Free = append(fx.Free, ev.Buf)
		}
	}
	d := &enginetest.Disk{Data: make([]byte, 64<<10)}
	d.Data[20<<10] = 7
	fail := false
	d.Fail = func(enginetest.Op) int32 {
		if fail {
			return int32(unix.EIO)
		}
		return 0
	}
	e := start(t, engine.Config{Core: p, Digest: func(alg string) (engine.DigestFunc, error) {
		next++
		if alg != "test" || next > 1 {
			t.Errorf("digest %q made, %d times", alg, next)
		}
		return func(dst, data []byte) []byte { return append(dst, byte(len(data)>>9), data[len(data)-4096]) }, nil
	}})
	q := device(t, e, 1, d)
	for _, c := range []struct {
		sector unit.Sector
		fail   bool
		want   seen
	}{{0, false, seen{"\x10\x00", true}}, {32, false, seen{"\x10\x07", false}}, {32, true, seen{"\x00\x00", false}}} {
		fail = c.fail
		err := q.Read(c.sector, make([]byte, 8192))
		if s := <-got; s != c.want || (err != nil) != c.fail {
			t.Errorf("sector %d, fail %v: %+v, %v", c.sector, c.fail, s, err)
		}
	}
}

// idle is a queue that is asked what the thread need not wake for.
type idle struct {
	engine.Queue
	asked *atomic.Int32
}

func (q idle) Idle() uint32 { q.asked.Add(1); return 0 }

func TestQueueIsAskedForIdle(t *testing.T) {
	e := start(t, engine.Config{Core: passThrough()})
	q, err := enginetest.NewQueue(1)
	check(t, err)
	var asked atomic.Int32
	check(t, e.AttachQueue(background(t), 0, func(r *uring.Ring, ev engine.QueueEvents) (engine.Queue, error) {
		inner, err := q.Open(r, ev)
		return idle{inner, &asked}, err
	}))
	turn := func() { command(t, e, &replication.Command{Kind: replication.CmdPrimary}) }
	turn()
	turn() // a turn asks after it has answered
	if asked.Load() == 0 {
		t.Error("nobody asked")
	}
	q.StopDev()
	check(t, e.DetachQueue(background(t), 0))
	before := asked.Load()
	turn()
	turn()
	if n := asked.Load(); n != before {
		t.Error("a queue that is gone is asked")
	}
}
