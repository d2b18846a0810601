package netlink

import (
	"errors"
	"os"
	"time"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/control/genl"
)

// An Event is a notification with the number that the daemon gave it.
type Event struct {
	Seq     uint32
	Message *genl.Message
	Daemon  int // The sender, as Client.Daemon names it.
}

// Join subscribes to events. It needs CAP_NET_ADMIN.
func (c *Client) Join() error { return c.sock.join(genl.Group) }

// JoinHints subscribes to genl.CmdHint, which Receive returns as an event without a number.
func (c *Client) JoinHints() error { return c.sock.join(genl.HintGroup) }

// Receive returns the next event and waits for it, at most for timeout if that is
// not 0: os.ErrDeadlineExceeded. ErrOverrun: some events are lost, the stream goes
// on. ErrGone: the daemon ended and Watch has noticed.
func (c *Client) Receive(timeout time.Duration) (Event, error) {
	if c.lost {
		c.lost, c.queued = false, nil
		return Event{}, ErrOverrun
	}
	for len(c.queued) == 0 {
		in, err := c.next(timeout)
		if err != nil {
			return Event{}, err
		}
		if in.group != 0 {
			c.queue(in)
		}
	}
	e := c.queued[0]
	c.queued = c.queued[1:]
	return e, nil
}

// Queued is how many events came while answers were awaited. Receive returns those first.
func (c *Client) Queued() int { return len(c.queued) }

func (c *Client) queue(in inbound) {
	if in.typ != genl.FamilyID {
		return
	}
	if m, err := genl.Parse(in.payload); err == nil {
		c.queued = append(c.queued, Event{in.seq, m, c.Daemon()})
	}
}

// Watch lets Receive return ErrGone when the daemon that answered last has ended.
// It returns a function that ends the watch. After that, Receive returns the last events of that
// daemon, and then those of the next one.
func (c *Client) Watch() (stop func()) {
	end := c.watch()
	return func() {
		end()
		c.gone.Store(false)
	}
}

func (c *Client) watch() (stop func()) {
	gone := func() {
		c.gone.Store(true)
		c.Interrupt()
	}
	if pidfd, err := unix.PidfdOpen(localPIDOf(c.Daemon(), c.serverInode()), unix.PIDFD_NONBLOCK); err == nil { // PidfdOpen fails for pid 0, which stands for a daemon that cannot be seen.
		return watchPidfd(os.NewFile(uintptr(pidfd), "pidfd"), gone)
	}
	return c.watchPort(gone)
}

// watchPidfd waits for the process to end without a timer.
func watchPidfd(f *os.File, gone func()) (stop func()) {
	raw, err := f.SyscallConn()
	if err != nil {
		panic("netlink: a pidfd has no descriptor: " + err.Error())
	}
	go func() {
		err := raw.Read(func(fd uintptr) bool {
			p := []unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}
			n, err := unix.Poll(p, 0)
			return n > 0 && err == nil
		})
		if err == nil {
			gone()
		}
	}()
	return func() { _ = f.Close() }
}

// watchPort probes the daemon's port at intervals. It is for a daemon whose pid cannot be seen.
func (c *Client) watchPort(gone func()) (stop func()) {
	done, watched := make(chan struct{}), c.serverInode()
	go func() {
		t := time.NewTicker(probeEvery)
		defer t.Stop()
		for {
			select {
			case <-done:
				return
			case <-t.C:
			}
			if errors.Is(c.probe(), unix.ECONNREFUSED) || differ(watched, c.serverInode()) {
				gone()
				return
			}
		}
	}()
	return func() { close(done) }
}
