package netlink

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/internal/folders"
	"github.com/urbd/urbd/internal/unixsock"
)

// A tool in another network namespace cannot send to the daemon's port. It connects to a Unix socket
// in the run directory instead, and the daemon lends it a netlink socket of the daemon's namespace:
//
//	tool                                        daemon
//	connects to admin.sock  ----------------->  opens a netlink socket
//	                        <-- SCM_RIGHTS ---  that socket, and the kernel's list of sockets
//	goes on as any other Client
//
// The kernel stamps frames with the credentials of the process that sends them, and checks the
// process that joins a group, whoever has opened the socket. So a tool has exactly the rights that
// it has over netlink, and the socket goes on working with the next daemon.

// RunDirVariable names the run directory in which a tool looks for the daemon if there is none in
// its network namespace. The value "none" makes the tool look nowhere.
const RunDirVariable = "URBD_RUN_DIR"

const (
	lenderName = "admin.sock"
	// lentGroup marks a socket as lent. Nothing is sent to the group, and membership gives no rights.
	lentGroup = 30
	// borrowTimeout is how long a tool waits for a daemon that has accepted its connection.
	borrowTimeout = time.Minute
)

// lender is the state of a Server that lends sockets.
type lender struct {
	mu        sync.Mutex
	closed    bool
	borrowers map[uint32]*net.UnixConn // The connections of root's tools, by the port id that was lent.
}

// Lend lets tools of other network namespaces reach the server by way of a run directory. The caller
// has to be the only daemon of that directory.
//
// Sockets are lent until the result is closed, also after the server has ended, and the next Lend takes
// the place of this one in a single step. So during an upgrade a tool's request waits in the port, as
// any other does.
func (s *Server) Lend(runDir string) (io.Closer, error) {
	path, next := filepath.Join(runDir, lenderName), filepath.Join(runDir, "admin.next")
	_ = os.Remove(next) // If that fails, the next line says so.
	l, err := net.ListenUnix("unix", &net.UnixAddr{Name: next, Net: "unix"})
	if err != nil {
		return nil, err
	}
	l.SetUnlinkOnClose(false)
	if err := errors.Join(os.Chmod(next, 0o666), os.Rename(next, path)); err != nil { // Everybody may look, as over netlink.
		return nil, errors.Join(err, l.Close())
	}
	s.lender.mu.Lock()
	s.lender.borrowers = map[uint32]*net.UnixConn{}
	s.lender.mu.Unlock()
	go unixsock.AcceptAll(l, s.lender.serve)
	return l, nil
}

// serve lends one socket. It never waits for the tool.
func (l *lender) serve(c *net.UnixConn) {
	sock, port, err := openRandomPort()
	if err != nil {
		_ = c.Close()
		return
	}
	defer sock.close()
	list, err := openSocketList()
	if err != nil {
		_ = c.Close()
		return
	}
	defer list.close()
	if sock.join(lentGroup) != nil {
		_ = c.Close()
		return
	}
	// Only root may make paths, so only root's connections are needed later. Nobody else can use up
	// the daemon's descriptors.
	if peerUID(c) != 0 || !l.keep(port, c) {
		defer c.Close()
	}
	_ = sock.control(func(fd int) error { // A tool that gets nothing says so.
		_, _, err := c.WriteMsgUnix([]byte{0}, unix.UnixRights(fd, int(list.file.Fd())), nil)
		return err
	})
}

// keep remembers the connection of a borrower until the borrower closes it.
func (l *lender) keep(port uint32, c *net.UnixConn) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed {
		return false
	}
	l.borrowers[port] = c
	go func() {
		_, _ = io.Copy(io.Discard, c)
		l.mu.Lock()
		defer l.mu.Unlock()
		if l.borrowers[port] == c {
			delete(l.borrowers, port)
		}
		_ = c.Close()
	}()
	return true
}

func (l *lender) close() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.closed = true
	for _, c := range l.borrowers {
		_ = c.Close()
	}
}

func peerUID(c *net.UnixConn) uint32 {
	if who := unixsock.Peer(c); who != nil {
		return who.Uid
	}
	return nobody
}

// sender is the key under which the context of a request has its Peer.
type sender struct{}

// SenderNetwork opens the network namespace from which a request came; ctx is the context that a
// Handler got. It returns nil if that is the daemon's own namespace.
func SenderNetwork(ctx context.Context) (*os.File, error) {
	from, ok := ctx.Value(sender{}).(Peer)
	if !ok {
		return nil, nil
	}
	sock, ok := from.sockets.find(from.port)
	if !ok {
		return nil, errors.New("the sender has ended")
	}
	if sock.groups&(1<<(lentGroup-1)) == 0 {
		return nil, nil
	}
	from.lender.mu.Lock()
	defer from.lender.mu.Unlock()
	c := from.lender.borrowers[from.port]
	if c == nil {
		return nil, errors.New("the daemon was replaced during this command: try again")
	}
	raw, err := c.SyscallConn()
	if err != nil {
		return nil, err
	}
	// The kernel makes both ends of a Unix connection in the namespace of the process that connects.
	var ns int
	asked := raw.Control(func(fd uintptr) { ns, err = unix.IoctlRetInt(int(fd), unix.SIOCGSKNS) })
	if err := errors.Join(asked, err); err != nil {
		return nil, err
	}
	return os.NewFile(uintptr(ns), "netns"), nil
}

// SenderGone reports whether nobody waits for the answer to a request any more; ctx is the context
// that a Handler got. known is false for any other context.
func SenderGone(ctx context.Context) (gone, known bool) {
	from, known := ctx.Value(sender{}).(Peer)
	if !known {
		return false, false
	}
	_, there := from.sockets.find(from.port)
	return !there, true
}

// dialRunDir opens a client with a socket that the daemon of the run directory lends.
func dialRunDir() (*Client, error) {
	dir := cmp.Or(os.Getenv(RunDirVariable), folders.Run)
	if dir == "none" {
		return nil, ErrNoDaemon
	}
	return borrow(dir, genl.Port)
}

func borrow(runDir string, port uint32) (*Client, error) {
	path := filepath.Join(runDir, lenderName)
	conn, err := net.DialUnix("unix", nil, &net.UnixAddr{Name: path, Net: "unix"})
	if errors.Is(err, os.ErrNotExist) || errors.Is(err, unix.ECONNREFUSED) {
		return nil, ErrNoDaemon
	}
	if err != nil {
		return nil, err
	}
	sock, list, err := receiveLent(conn)
	if err != nil {
		_ = conn.Close()
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return (&Client{sock: sock, server: port, lentBy: conn, sockets: list}).greet()
}

func receiveLent(conn *net.UnixConn) (*socket, *socketList, error) {
	if uid := peerUID(conn); uid != 0 {
		return nil, nil, fmt.Errorf("it is served by uid %d, and urbd is root's", uid)
	}
	if err := conn.SetReadDeadline(time.Now().Add(borrowTimeout)); err != nil {
		return nil, nil, err
	}
	rights := make([]byte, unix.CmsgSpace(2*4))
	_, n, _, _, err := conn.ReadMsgUnix(make([]byte, 1), rights)
	if errors.Is(err, os.ErrDeadlineExceeded) {
		return nil, nil, fmt.Errorf("the daemon does not answer: %w", err)
	}
	var fds []int
	if err == nil {
		fds = unixsock.Descriptors(rights[:n])
	}
	if len(fds) != 2 {
		for _, fd := range fds {
			_ = unix.Close(fd)
		}
		return nil, nil, ErrGone // Not ErrNoDaemon: "down" would take that for success.
	}
	sock, err := adopt(os.NewFile(uintptr(fds[0]), "netlink"))
	return sock, &socketList{file: os.NewFile(uintptr(fds[1]), "netlink sockets")}, err
}
