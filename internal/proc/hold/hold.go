// Package hold keeps file descriptors open while the process that owns them is replaced by another.
//
//	old process --Give--> a socket pair, which nobody reads
//	                         | its other end
//	                      holder process (Serve) <--Take-- new process, which reads it
//
// The old process and the new one need not know each other, or run at the same time.
package hold

import (
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"time"

	"github.com/urbd/urbd/internal/unixsock"
)

// Holder is a process that keeps the descriptors which it is given.
type Holder struct {
	path string
	conn *net.UnixConn
	cmd  *exec.Cmd
}

// startTimeout is how long a holder may take to start.
const startTimeout = 5 * time.Second

// Start starts a holder with a command that calls Serve. The holder listens at path, where no other holder may be.
func Start(path string, command ...string) (*Holder, error) {
	fds, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_SEQPACKET|syscall.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, fmt.Errorf("socketpair: %w", err)
	}
	theirs := os.NewFile(uintptr(fds[1]), "held")
	defer theirs.Close()
	conn, err := fileConn(os.NewFile(uintptr(fds[0]), "holder"))
	if err != nil {
		return nil, err
	}
	h := &Holder{path: path, conn: conn}
	if err := h.start(theirs, command); err != nil {
		return nil, errors.Join(fmt.Errorf("a process that keeps sockets: %w", err), conn.Close(), os.Remove(path))
	}
	return h, nil
}

func (h *Holder) start(held *os.File, command []string) error {
	_ = os.Remove(h.path) // If this fails, the next line says so.
	l, err := net.ListenUnix("unix", &net.UnixAddr{Name: h.path, Net: "unix"})
	if err != nil {
		return err
	}
	defer l.Close()
	l.SetUnlinkOnClose(false)
	socket, err := l.File()
	if err != nil {
		return err
	}
	defer socket.Close()
	ready, out, err := os.Pipe()
	if err != nil {
		return err
	}
	defer ready.Close()
	h.cmd = exec.Command(command[0], command[1:]...)
	h.cmd.Stdin, h.cmd.Stdout, h.cmd.Stderr, h.cmd.Dir, h.cmd.ExtraFiles = held, out, os.Stderr, "/", []*os.File{socket}
	err = h.cmd.Start()
	_ = out.Close() // The child has its own descriptor.
	if err != nil {
		return err
	}
	go func() { _ = h.cmd.Wait() }() // The holder may outlive this process.
	if err := ready.SetReadDeadline(time.Now().Add(startTimeout)); err != nil {
		return err
	}
	_, err = io.ReadFull(ready, make([]byte, 1))
	if err != nil {
		_ = h.cmd.Process.Kill()
	}
	return err
}

// atOnce is how many descriptors go with one message. The kernel takes up to 253.
const atOnce = 250

// Give hands over duplicates of the descriptors, and the state that the next process needs to use them. It can be
// called only once.
func (h *Holder) Give(state []byte, fds []int) error {
	defer h.conn.Close()
	f, err := os.CreateTemp(filepath.Dir(h.path), ".held-")
	if err != nil {
		return err
	}
	defer f.Close()
	_, err = f.Write(state)
	if err := errors.Join(err, os.Remove(f.Name())); err != nil {
		return err
	}
	for fds = append([]int{int(f.Fd())}, fds...); len(fds) > 0; {
		n := min(len(fds), atOnce)
		if _, _, err := h.conn.WriteMsgUnix([]byte{0}, syscall.UnixRights(fds[:n]...), nil); err != nil {
			return fmt.Errorf("hand over %d files: %w", n, err)
		}
		fds = fds[n:]
	}
	return nil
}

// End ends a holder whose descriptors nobody is going to take.
func (h *Holder) End() {
	_ = h.cmd.Process.Kill()
	_ = h.conn.Close()
	_ = os.Remove(h.path)
}

// Serve is the main function of the holder. Its standard input is the socket with the descriptors, and descriptor 3 is
// the listener. It returns when it has passed that socket on, or when the listener's path is removed.
func Serve() error {
	l, err := net.FileListener(os.NewFile(3, "door"))
	if err != nil {
		return fmt.Errorf("this is how urbd keeps sockets for the next daemon: %w", err)
	}
	defer l.Close()
	closeWithPath(l)
	if _, err := os.Stdout.Write([]byte{0}); err != nil {
		return err
	}
	for {
		c, err := l.(*net.UnixListener).AcceptUnix()
		if errors.Is(err, net.ErrClosed) {
			return nil // The listener is closed, so nobody can ask any more.
		}
		if err != nil {
			return err
		}
		if who := unixsock.Peer(c); who != nil && int(who.Uid) == os.Getuid() {
			_, _, err = c.WriteMsgUnix([]byte{0}, syscall.UnixRights(0), nil)
			return errors.Join(err, c.Close())
		}
		_ = c.Close() // This client gets nothing.
	}
}

// closeWithPath closes a listener when its path is removed. Without inotify, the listener stays open.
func closeWithPath(l net.Listener) {
	path := l.Addr().String()
	fd, err := syscall.InotifyInit1(syscall.IN_CLOEXEC)
	if err == nil {
		_, err = syscall.InotifyAddWatch(fd, path, syscall.IN_ATTRIB) // A removal changes the count of links.
	}
	if err != nil {
		return
	}
	go func() {
		for b := make([]byte, 4096); ; {
			if _, err := os.Lstat(path); errors.Is(err, os.ErrNotExist) {
				_ = l.Close()
				return
			}
			if _, err := syscall.Read(fd, b); err != nil && err != syscall.EINTR {
				return
			}
		}
	}()
}

// takeTimeout is how long a holder may take to answer.
const takeTimeout = 5 * time.Second

// Take returns the state and the files of the holder at path, or nothing if there is no holder. The caller has to close
// the files.
func Take(path string) (state []byte, files []*os.File, err error) {
	c, err := net.DialUnix("unix", nil, &net.UnixAddr{Name: path, Net: "unix"})
	if errors.Is(err, os.ErrNotExist) || errors.Is(err, syscall.ECONNREFUSED) {
		return nil, nil, nil
	}
	if err != nil {
		return nil, nil, fmt.Errorf("ask for kept sockets: %w", err)
	}
	defer c.Close()
	if err := c.SetDeadline(time.Now().Add(takeTimeout)); err != nil {
		return nil, nil, err
	}
	held, err := receive(c)
	if err != nil || len(held) != 1 {
		return nil, held, fmt.Errorf("kept sockets: the holder gave %d files (%w)", len(held), err)
	}
	_ = os.Remove(path)
	in, err := fileConn(held[0])
	if err != nil {
		return nil, nil, err
	}
	defer in.Close()
	for err == nil {
		var more []*os.File
		more, err = receive(in)
		files = append(files, more...)
	}
	if !errors.Is(err, io.EOF) || len(files) == 0 {
		return nil, files, fmt.Errorf("kept sockets: %d came: %w", len(files), err)
	}
	defer files[0].Close()
	if _, err := files[0].Seek(0, io.SeekStart); err != nil {
		return nil, files[1:], err
	}
	state, err = io.ReadAll(files[0])
	return state, files[1:], err
}

// receive returns the files of the next message.
func receive(c *net.UnixConn) (files []*os.File, err error) {
	rights := make([]byte, syscall.CmsgSpace(4*atOnce))
	n, rn, _, _, err := c.ReadMsgUnix(make([]byte, 1), rights)
	if err == nil && n == 0 {
		err = io.EOF
	}
	if err != nil {
		return nil, err
	}
	for _, fd := range unixsock.Descriptors(rights[:rn]) {
		files = append(files, os.NewFile(uintptr(fd), "kept"))
	}
	return files, nil
}

// fileConn makes a connection of a file, which it closes.
func fileConn(f *os.File) (*net.UnixConn, error) {
	defer f.Close()
	c, err := net.FileConn(f)
	if err != nil {
		return nil, err
	}
	return c.(*net.UnixConn), nil
}
