package ublk

import (
	"context"
	"errors"
	"fmt"
	"os"
	"runtime"
	"sync"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/ublk/uapi"
	"github.com/urbd/urbd/ublk/uring"
)

// This file sends control commands, such as ADD_DEV and START_DEV, to /dev/ublk-control. The driver takes them only
// through io_uring, so a Controller runs one goroutine with a ring of its own. A caller posts a call to that goroutine
// and waits for its end. Each command in flight occupies a slot, which has the memory for its argument. commands.go has
// the commands themselves.

const controlPath = "/dev/ublk-control"

// Commands in flight at once, and the memory of each: the largest argument is
// struct ublk_params.
const (
	slots    = 32
	slotSize = 256
)

// cancelGrace is how long a cancelled command may take to end.
const cancelGrace = 500 * time.Millisecond

// Controller sends control commands to the driver, from a goroutine and a ring
// of its own: a command may take long, and the thread that serves the queues
// must not wait for it. All methods may be called from any goroutine.
type Controller struct {
	file *os.File

	mu       sync.Mutex
	inbox    []*call
	cancels  []*call
	closing  bool
	features *Features

	waker *uring.Waker
	done  chan struct{} // closed when the goroutine has ended
}

// call is one command on its way.
type call struct {
	op   uapi.CmdOp
	cmd  uapi.CtrlCmd
	buf  []byte // copied to the kernel and back
	res  int32
	slot int // while in flight
	sent bool
	done chan struct{}
}

// NewController opens /dev/ublk-control and starts the control goroutine.
// ErrNoDriver and ErrPermission say what the machine lacks.
func NewController() (*Controller, error) {
	f, err := os.OpenFile(controlPath, os.O_RDWR, 0)
	switch {
	case errors.Is(err, unix.ENOENT), errors.Is(err, unix.ENXIO), errors.Is(err, unix.ENODEV):
		return nil, fmt.Errorf("%w: %w", ErrNoDriver, err)
	case errors.Is(err, unix.EACCES), errors.Is(err, unix.EPERM):
		return nil, fmt.Errorf("%w: %w", ErrPermission, err)
	case err != nil:
		return nil, err
	}
	return newController(f)
}

// newController sends commands to f.
func newController(f *os.File) (*Controller, error) {
	c := &Controller{file: f, done: make(chan struct{})}
	started := make(chan error)
	go c.run(started)
	if err := <-started; err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return c, nil
}

// Close ends the control goroutine. Commands still in the kernel are cancelled
// as far as it lets them; their callers get ErrClosed.
func (c *Controller) Close() error {
	c.mu.Lock()
	first := !c.closing
	c.closing = true
	c.mu.Unlock()
	c.waker.Wake()
	<-c.done
	if !first {
		return nil
	}
	return c.file.Close()
}

// do sends one command and waits for its end. data, if any, is what the
// command's addr points to; it is copied in and, at success, out.
func (c *Controller) do(ctx context.Context, op uapi.CmdOp, cmd uapi.CtrlCmd, data []byte) error {
	if len(data) > slotSize {
		panic(fmt.Sprintf("ublk: %s with %d bytes", commandName(op), len(data)))
	}
	for {
		err := c.once(ctx, op, cmd, data)
		// A signal to the kernel's worker; the command has done nothing yet.
		if errors.Is(err, unix.EINTR) && ctx.Err() == nil {
			continue
		}
		return err
	}
}

// once is one try of do.
func (c *Controller) once(ctx context.Context, op uapi.CmdOp, cmd uapi.CtrlCmd, data []byte) error {
	cmd.Len = uint16(len(data))
	call := &call{op: op, cmd: cmd, buf: append([]byte(nil), data...), done: make(chan struct{})}
	if !c.post(&c.inbox, call) {
		return fmt.Errorf("ublk: %s: %w", commandName(op), ErrClosed)
	}
	select {
	case <-call.done:
	case <-ctx.Done():
		if err := c.giveUp(ctx, call); err != nil {
			return err
		}
	case <-c.done:
		return fmt.Errorf("ublk: %s: %w", commandName(op), ErrClosed)
	}
	if call.res < 0 {
		err := &CommandError{Command: op, DevID: cmd.DevID, Errno: unix.Errno(-call.res)}
		if ctx.Err() != nil {
			return fmt.Errorf("%w: %w", err, ctx.Err())
		}
		return err
	}
	copy(data, call.buf)
	return nil
}

// giveUp cancels a call and waits a little for it to end. A command that the kernel does not cancel goes on, and nobody
// waits for it.
func (c *Controller) giveUp(ctx context.Context, call *call) error {
	c.post(&c.cancels, call)
	grace := time.NewTimer(cancelGrace)
	defer grace.Stop()
	select {
	case <-call.done:
		return nil
	case <-c.done:
		return fmt.Errorf("ublk: %s: %w", commandName(call.op), ErrClosed)
	case <-grace.C:
		return fmt.Errorf("ublk: %s of device %d: %w, and the kernel is still at it", commandName(call.op), call.cmd.DevID, ctx.Err())
	}
}

// post puts the call into a mailbox of the control goroutine.
func (c *Controller) post(box *[]*call, call *call) bool {
	c.mu.Lock()
	open := !c.closing
	if open {
		*box = append(*box, call)
	}
	c.mu.Unlock()
	c.waker.Wake()
	return open
}

// control is what the control goroutine alone touches.
type control struct {
	c      *Controller
	ring   *uring.Ring
	mem    *uring.Mem
	kind   uring.Kind
	flight [slots]*call // by slot
	busy   int
	queued []*call // waiting for a slot
}

// run is the control goroutine. Its thread dies with it.
func (c *Controller) run(started chan<- error) {
	runtime.LockOSThread()
	defer close(c.done)
	k, err := c.setup()
	started <- err
	if err != nil {
		return
	}
	for k.turn() {
	}
	k.teardown()
}

// setup makes the ring on the control thread.
func (c *Controller) setup() (*control, error) {
	k := &control{c: c}
	var err error
	if k.ring, err = uring.New(uring.Options{Entries: slots, CQEntries: 4 * slots, SQE128: true}); err != nil {
		return nil, fmt.Errorf("ublk: control ring: %w", err)
	}
	if k.mem, err = uring.NewMem(slots*slotSize, uring.MemOptions{Populate: true, DontFork: true}); err != nil {
		return nil, errors.Join(err, k.ring.Close())
	}
	k.kind = k.ring.Attach(k)
	if c.waker, err = uring.NewWaker(k.ring); err != nil {
		return nil, errors.Join(err, k.ring.Close(), k.mem.Close())
	}
	return k, nil
}

// turn takes the mailboxes, waits once and hands out completions. It returns
// false when the Controller closes.
func (k *control) turn() bool {
	k.c.waker.Sleep()
	timeout := time.Duration(-1)
	inbox, cancels, closing := k.c.take()
	if len(inbox)+len(cancels) > 0 || closing {
		k.c.waker.Awake()
		timeout = 0
	}
	if closing {
		return false
	}
	k.queued = append(k.queued, inbox...)
	for _, call := range cancels {
		k.cancel(call)
	}
	k.send()
	if err := k.ring.SubmitAndWait(1, timeout); err != nil {
		panic(fmt.Sprintf("ublk: control ring: %v", err))
	}
	k.c.waker.Awake()
	k.ring.Dispatch()
	return true
}

// take empties the mailboxes.
func (c *Controller) take() (inbox, cancels []*call, closing bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	inbox, cancels = c.inbox, c.cancels
	c.inbox, c.cancels = nil, nil
	return inbox, cancels, c.closing
}

// send starts queued calls while there are slots.
func (k *control) send() {
	for len(k.queued) > 0 && k.busy < slots {
		call := k.queued[0]
		k.queued = k.queued[1:]
		for call.slot = 0; k.flight[call.slot] != nil; call.slot++ {
		}
		k.flight[call.slot] = call
		k.busy++
		call.sent = true
		if len(call.buf) > 0 {
			mem := k.slot(call)
			copy(mem, call.buf)
			call.cmd.Addr = uint64(uintptr(unsafe.Pointer(&mem[0])))
		}
		s := k.ring.SQE().URingCmd(int(k.c.file.Fd()), uint32(call.op)).SetToken(k.token(call))
		*(*uapi.CtrlCmd)(s.Cmd()) = call.cmd
	}
}

func (k *control) slot(call *call) []byte {
	return k.mem.Bytes()[call.slot*slotSize:][:len(call.buf)]
}

func (k *control) token(call *call) uring.Token {
	return uring.MakeToken(k.kind, uint8(call.op), 0, uint32(call.slot))
}

// cancel ends a call that was not sent, or asks the kernel to.
func (k *control) cancel(call *call) {
	if call.sent {
		if k.flight[call.slot] == call {
			k.ring.SQE().Cancel(k.token(call))
		}
		return
	}
	for i, q := range k.queued {
		if q == call {
			k.queued = append(k.queued[:i], k.queued[i+1:]...)
			call.res = -int32(unix.ECANCELED)
			close(call.done)
			return
		}
	}
}

// Complete takes the end of a command.
func (k *control) Complete(t uring.Token, res int32, _ uint32) {
	call := k.flight[t.Index()]
	k.flight[t.Index()] = nil
	k.busy--
	if res >= 0 {
		copy(call.buf, k.slot(call))
	}
	call.res = res
	close(call.done)
}

// teardown cancels what is in flight and frees everything, but not the memory
// of a command that the kernel does not let go of.
func (k *control) teardown() {
	for _, call := range k.flight {
		if call != nil {
			k.ring.SQE().Cancel(k.token(call))
		}
	}
	for deadline := time.Now().Add(cancelGrace); k.busy > 0 && time.Now().Before(deadline); {
		if k.ring.SubmitAndWait(1, cancelGrace) != nil {
			break
		}
		k.ring.Dispatch()
	}
	_ = k.c.waker.Close()
	_ = k.ring.Close()
	if k.busy == 0 {
		_ = k.mem.Close()
	}
}
