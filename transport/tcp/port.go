package tcp

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"golang.org/x/sys/unix"
)

// Any program may bind a free port. One that listened there while a connection is up would keep the peers apart once
// that connection is lost. So the port of a connection stays bound. It does not listen meanwhile, so the kernel refuses
// a peer that dials it, as it does under DRBD.

// KeepFor says at which local addresses an owner has connections, in place of what it said before. The owner is any
// comparable value. A port stays ours while nobody waits there, as long as some owner keeps it.
// The time that this takes does not grow with the number of owners.
func (c *Connector) KeepFor(owner any, addrs []netip.AddrPort) {
	ls := &c.listeners
	ls.mu.Lock()
	defer ls.mu.Unlock()
	if ls.kept == nil {
		ls.kept, ls.keptBy = map[netip.AddrPort]int{}, map[any][]netip.AddrPort{}
	}
	for _, at := range addrs {
		ls.kept[at]++
	}
	for _, at := range ls.keptBy[owner] {
		ls.kept[at]--
		if ls.kept[at] > 0 {
			continue
		}
		delete(ls.kept, at)
		if l := ls.open[at]; l != nil && l.paused != nil {
			l.close()
		}
	}
	if len(addrs) == 0 {
		delete(ls.keptBy, owner)
	} else {
		ls.keptBy[owner] = slices.Clone(addrs)
	}
}

// pause stops listening, and keeps the port bound. The listeners' lock is held.
func (l *listener) pause() error {
	err := l.control(func(fd int) error {
		// Without SO_REUSEADDR on both no other program can listen at the port.
		return errors.Join(unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_REUSEADDR, 0), unix.Shutdown(fd, unix.SHUT_RD))
	})
	if err == nil {
		l.paused = make(chan struct{})
	}
	return err
}

// wake makes a paused listener listen again.
func (l *listener) wake(p *Params) error {
	raw, err := l.ln.SyscallConn()
	if err == nil {
		err = p.beforeConnect("", "", raw)
	}
	if err == nil {
		err = l.control(func(fd int) error {
			return errors.Join(unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_REUSEADDR, 1), unix.Listen(fd, unix.SOMAXCONN))
		})
	}
	if err != nil {
		return fmt.Errorf("listen again at %v: %w", l.addr, err)
	}
	close(l.paused)
	l.paused = nil
	return nil
}

// awaitWake waits while the listener is paused.
func (l *listener) awaitWake() {
	l.all.mu.Lock()
	woken := l.paused
	l.all.mu.Unlock()
	if woken != nil {
		<-woken
	}
}

// close gives the port up; the listeners' lock is held.
func (l *listener) close() {
	delete(l.all.open, l.addr)
	_ = l.ln.Close() // nothing was written to it
	if l.paused != nil {
		close(l.paused)
		l.paused = nil
	}
}

func (l *listener) control(f func(fd int) error) error {
	raw, err := l.ln.SyscallConn()
	if err != nil {
		return err
	}
	err2 := raw.Control(func(fd uintptr) { err = f(int(fd)) })
	return errors.Join(err, err2)
}
