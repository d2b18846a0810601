package node

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/control/node/internal/frontend"
	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/engine"
	"github.com/urbd/urbd/replication/engine/enginetest"
	"github.com/urbd/urbd/ublk"
	"github.com/urbd/urbd/ublk/uapi"
	"github.com/urbd/urbd/ublk/uring"
)

// fakeUblk is a frontend.Driver that needs no kernel. Its devices have the queues of enginetest, and
// outlive the daemon that served them.
type fakeUblk struct {
	mu   sync.Mutex
	devs map[int]*fakeDevice
	fail map[string]error // The error with which the next call of each command fails.
	busy map[int][]ublk.Holder
	held int

	broken string // This command fails every time.

	// linux68 makes the driver know only the commands of Linux 6.8. It answers all others with this errno.
	linux68 unix.Errno
	// unclosed are the devices that a program keeps open after they have been stopped. They keep their numbers.
	unclosed map[int]bool

	writers   bool   // The users of a device have it open for writing.
	resizable bool   // The driver has UPDATE_SIZE.
	slow      bool   // The driver notices the end of a server only at START_USER_RECOVERY.
	opened    func() // It is called when a character device has been opened.

	// lastClose, unless it is nil, is closed when a last close that waits for a request has ended. No helper can open a
	// device until then.
	lastClose chan struct{}
}

type fakeDevice struct {
	info     uapi.DevInfo
	param    uapi.Params
	dirty    []byte            // Unwritten data in the page cache, from sector 0 on. STOP_DEV loses them.
	queue    *enginetest.Queue // The queue of the device's current server.
	kill     bool              // The next completion crashes the engine.
	readOnly bool
	gone     bool // The device has been deleted, and only its number is still taken.
	begun    bool // A recovery has been started, and nothing has been fetched since.
}

func newFakeUblk() *fakeUblk {
	return &fakeUblk{devs: map[int]*fakeDevice{}, fail: map[string]error{}, busy: map[int][]ublk.Holder{}, unclosed: map[int]bool{}}
}

// do runs f on a device, unless the command is to fail.
func (u *fakeUblk) do(command string, id int, f func(*fakeDevice) error) error {
	u.mu.Lock()
	defer u.mu.Unlock()
	if err := u.fail[command]; err != nil {
		delete(u.fail, command)
		return err
	}
	if command == u.broken {
		return errInjected
	}
	d := u.devs[id]
	if d == nil {
		return unix.ENODEV
	}
	return f(d)
}

// failOnce makes the next call of a command fail.
func (u *fakeUblk) failOnce(command string) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.fail[command] = errInjected
}

// change runs f with the driver's mutex held.
func (u *fakeUblk) change(f func()) {
	u.mu.Lock()
	defer u.mu.Unlock()
	f()
}

// flagsOfLinux68 is what Linux 6.8 answers to GET_FEATURES.
const flagsOfLinux68 = 0x1fe

var errInjected = errors.New("injected")

// device returns a copy of a device, or nil if there is none.
func (u *fakeUblk) device(id int) *fakeDevice {
	u.mu.Lock()
	defer u.mu.Unlock()
	if d := u.devs[id]; d != nil {
		c := *d
		return &c
	}
	return nil
}

func (u *fakeUblk) count() int {
	u.mu.Lock()
	defer u.mu.Unlock()
	return len(u.devs)
}

func (u *fakeUblk) Add(_ context.Context, o ublk.AddOptions) (info uapi.DevInfo, err error) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if lacks := o.Flags &^ flagsOfLinux68; u.linux68 != 0 && lacks != 0 {
		return info, ublk.Features{Mask: flagsOfLinux68}.Need(lacks)
	}
	if u.devs[o.ID] != nil {
		return info, unix.EEXIST
	}
	info = uapi.DevInfo{DevID: uint32(o.ID), QueueDepth: o.Depth, MaxIOBufBytes: o.MaxIOBytes, State: uapi.DevDead, SrvFlags: o.Tag}
	u.devs[o.ID] = &fakeDevice{info: info}
	return info, nil
}

func (u *fakeUblk) Info(_ context.Context, id int) (info uapi.DevInfo, err error) {
	err = u.do("info", id, func(d *fakeDevice) error { info = d.info; return nil })
	return info, err
}

func (u *fakeUblk) SetParams(_ context.Context, id int, p uapi.Params) error {
	return u.do("set-params", id, func(d *fakeDevice) error { d.param = p; return nil })
}

func (u *fakeUblk) Start(_ context.Context, id, _ int) error {
	return u.do("start", id, func(d *fakeDevice) error {
		if d.queue == nil {
			return unix.EINVAL
		}
		d.info.State = uapi.DevLive
		return nil
	})
}

func (u *fakeUblk) Stop(_ context.Context, id int) error {
	return u.do("stop", id, func(d *fakeDevice) error {
		d.info.State, d.dirty = uapi.DevDead, nil
		if d.queue != nil {
			d.queue.StopDev()
		}
		return nil
	})
}

// Delete waits for the last close, as DEL_DEV does. The fake ends that wait only with ctx.
func (u *fakeUblk) Delete(ctx context.Context, id int) error {
	if err := u.remove(id); err != nil {
		return err
	}
	if d := u.device(id); d == nil || !d.gone {
		return nil
	}
	<-ctx.Done()
	return errors.Join(&ublk.CommandError{Command: uapi.CmdDelDev, DevID: uint32(id), Errno: unix.EINTR}, ctx.Err())
}

func (u *fakeUblk) DeleteAsync(_ context.Context, id int) error {
	if err := u.refusalOfLinux68(uapi.CmdDelDevAsync, id); err != nil {
		return err
	}
	return u.remove(id)
}

func (u *fakeUblk) remove(id int) error {
	return u.do("delete", id, func(d *fakeDevice) error {
		if d.queue != nil {
			return errors.New("deleted while served")
		}
		d.gone = true
		if !u.unclosed[id] {
			delete(u.devs, id)
		}
		return nil
	})
}

// closeStopped is the last close of a device that has been stopped.
func (u *fakeUblk) closeStopped(id int) {
	u.mu.Lock()
	defer u.mu.Unlock()
	delete(u.unclosed, id)
	if d := u.devs[id]; d != nil && d.gone {
		delete(u.devs, id)
	}
}

// refusalOfLinux68 returns the answer to a command that came after Linux 6.8, or nil if the driver knows it.
func (u *fakeUblk) refusalOfLinux68(command uapi.CmdOp, id int) error {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.linux68 == 0 {
		return nil
	}
	return &ublk.CommandError{Command: command, DevID: uint32(id), Errno: u.linux68}
}

func (u *fakeUblk) StartRecovery(_ context.Context, id int) error {
	return u.do("start-recovery", id, func(d *fakeDevice) error {
		if d.queue != nil {
			return unix.EBUSY
		}
		if u.slow { // By now the driver has noticed the end of the server.
			d.info.State = uapi.DevQuiesced
		}
		if d.info.State != uapi.DevQuiesced || d.begun { // Kernels before 6.16 behave like this.
			return unix.EINVAL
		}
		d.begun = true
		return nil
	})
}

func (u *fakeUblk) EndRecovery(_ context.Context, id, _ int) error {
	return u.do("end-recovery", id, func(d *fakeDevice) error {
		if d.queue == nil || d.info.State != uapi.DevQuiesced {
			return unix.EINVAL
		}
		d.info.State = uapi.DevLive
		return nil
	})
}

func (u *fakeUblk) CanResize() bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.resizable && u.linux68 == 0
}

func (u *fakeUblk) UpdateSize(_ context.Context, id int, sectors uint64) error {
	if err := u.refusalOfLinux68(uapi.CmdUpdateSize, id); err != nil {
		return err
	}
	return u.do("update-size", id, func(d *fakeDevice) error { d.param.Basic.DevSectors = sectors; return nil })
}

func (u *fakeUblk) Open(_ context.Context, info *uapi.DevInfo) (open engine.OpenQueue, discard func(), err error) {
	id := int(info.DevID)
	defer func() {
		if u.opened != nil {
			u.opened()
		}
	}()
	err = u.do("open", id, func(d *fakeDevice) error {
		if d.queue != nil {
			return unix.EBUSY
		}
		q, err := enginetest.NewQueue(8)
		if err != nil {
			return err
		}
		d.queue, d.begun = q, false
		open, discard = frontend.OpenOnce(func(r *uring.Ring, ev engine.QueueEvents) (engine.Queue, error) {
			inner, err := q.Open(r, ev)
			return &fakeQueue{Queue: inner, u: u, id: id}, err
		}, func() { u.closed(id) })
		return nil
	})
	return open, discard, err
}

// closed is called when a server closes the character device.
func (u *fakeUblk) closed(id int) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if d := u.devs[id]; d != nil {
		d.queue, d.kill = nil, false
		if d.info.State == uapi.DevLive && !u.slow {
			d.info.State = uapi.DevQuiesced
		}
	}
}

func (u *fakeUblk) WentLive(id int) (major, minor uint32, err error) {
	err = u.do("went-live", id, func(*fakeDevice) error { return nil })
	return 259, uint32(id), err
}

func (u *fakeUblk) Claim(ctx context.Context, id int, timeout time.Duration) (func() error, error) {
	u.mu.Lock()
	h := u.busy[id]
	u.mu.Unlock()
	if h != nil {
		return nil, &ublk.BusyError{Path: ublk.BlockPath(id), Holders: h}
	}
	if err := u.WriteOut(ctx, id, timeout); err != nil {
		return nil, err
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	u.held++
	return func() error {
		u.mu.Lock()
		defer u.mu.Unlock()
		u.held--
		return nil
	}, nil
}

// stall is how long the fake waits for a write while I/O is suspended, when no answer can come. Any other
// write goes to a real disk, and may take much longer.
const stall = 100 * time.Millisecond

func (u *fakeUblk) WriteOut(_ context.Context, id int, told time.Duration) error {
	wait := timeout
	if told == suspendedStall {
		wait = stall
	}
	d := u.device(id)
	if d == nil || d.dirty == nil {
		return nil
	}
	answer := make(chan int32, 1)
	d.queue.Go(&enginetest.Call{Op: replication.OpWrite, Data: d.dirty, Done: func(errno int32) { answer <- errno }})
	select {
	case errno := <-answer:
		u.mu.Lock()
		defer u.mu.Unlock()
		u.devs[id].dirty = nil
		if errno != 0 {
			return &ublk.UnwrittenError{Path: ublk.BlockPath(id), Why: unix.Errno(errno).Error()}
		}
		return nil
	case <-time.After(wait):
		return frontend.ErrStalled
	}
}

// dirtyPageCache puts unwritten data into the page cache of a device.
func (u *fakeUblk) dirtyPageCache(id int, data []byte) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.devs[id].dirty = data
}

func (u *fakeUblk) Uses(ids []int) map[int]ublk.Use {
	u.mu.Lock()
	defer u.mu.Unlock()
	used := map[int]ublk.Use{}
	for _, id := range ids {
		used[id] = ublk.Use{Open: u.busy[id] != nil, Descriptor: u.busy[id] != nil, Writable: u.busy[id] != nil && u.writers}
	}
	return used
}

func (u *fakeUblk) KnownUsers(id int) []ublk.Holder {
	u.mu.Lock()
	defer u.mu.Unlock()
	return slices.Clone(u.busy[id])
}

func (u *fakeUblk) FindUsers(_ context.Context, id int) ([]ublk.Holder, error) {
	return u.KnownUsers(id), nil
}

func (u *fakeUblk) Unused(_ context.Context, id int) error {
	u.mu.Lock()
	defer u.mu.Unlock()
	if h := u.busy[id]; h != nil {
		return &ublk.BusyError{Path: ublk.BlockPath(id), Holders: h}
	}
	return nil
}

func (u *fakeUblk) Idle(ctx context.Context, id int, timeout time.Duration) error {
	return u.WriteOut(ctx, id, timeout)
}

func (u *fakeUblk) SetReadOnly(ctx context.Context, id int, readOnly bool) error {
	u.mu.Lock()
	lastClose := u.lastClose
	u.mu.Unlock()
	if lastClose != nil {
		select {
		case <-lastClose:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return u.do("read-only", id, func(d *fakeDevice) error { d.readOnly = readOnly; return nil })
}

func (u *fakeUblk) IsReadOnly(id int) bool {
	d := u.device(id)
	return d != nil && d.readOnly
}

func (u *fakeUblk) Announce(int) error { return nil }

func (u *fakeUblk) Close() error { return nil }

// fakeQueue tells the driver when its server ends.
type fakeQueue struct {
	engine.Queue
	u  *fakeUblk
	id int
}

func (q *fakeQueue) Complete(tag uint16, errno int32) {
	q.u.mu.Lock()
	kill := q.u.devs[q.id].kill
	q.u.mu.Unlock()
	if kill {
		panic("a request that kills")
	}
	q.Queue.Complete(tag, errno)
}

func (q *fakeQueue) Close() error {
	q.u.closed(q.id)
	return q.Queue.Close()
}
