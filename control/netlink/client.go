package netlink

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/control/genl"
)

// Errors that a caller tells apart.
var (
	// ErrNoDaemon: nobody has bound the port of this network namespace, or serves the run directory.
	ErrNoDaemon = errors.New("no urbd is running in this network namespace")
	// ErrGone: the daemon went away while we waited for it.
	ErrGone = errors.New("urbd went away")
	// ErrOverrun: events came faster than they were read and some are lost.
	ErrOverrun = errors.New("events were lost, the receive buffer is too small")
	// ErrInterrupted: Interrupt ended the wait.
	ErrInterrupted = errors.New("interrupted")
)

// probeEvery is how often a waiting client asks whether the daemon still lives.
const probeEvery = time.Second

// ownerCheckDelay is how long a client waits for any frame before it checks which process has the daemon's port.
const ownerCheckDelay = 5 * time.Second

// Client is a tool's end. It is not safe for concurrent use; only Interrupt and
// Close may be called beside a call that waits.
type Client struct {
	sock   *socket
	server uint32 // port id
	seq    uint32
	asked  string  // The inode of the daemon's socket at the time of the last request.
	daemon int32   // The pid with which the daemon's last frame was stamped.
	queued []Event // The events that arrived while an answer was awaited.
	lost   bool    // The receive buffer overflowed while an answer was awaited, so events are missing.

	// These two are set if the daemon is in another network namespace, and has lent us the socket.
	lentBy  *net.UnixConn
	sockets *socketList

	interrupted, gone atomic.Bool
}

// Dial opens a client of the daemon of this network namespace. If there is none, it opens one of
// the daemon that serves the run directory (RunDirVariable).
func Dial() (*Client, error) {
	c, err := dial(genl.Port)
	if err == ErrNoDaemon {
		return dialRunDir()
	}
	return c, err
}

func dial(port uint32) (*Client, error) {
	sock, _, err := openRandomPort()
	if err != nil {
		return nil, fmt.Errorf("admin socket: %w", err)
	}
	return (&Client{sock: sock, server: port}).greet()
}

// greet joins proofGroup, which shows our rights to the daemon, and finds out whether a daemon is there. If there is
// none, it closes c.
func (c *Client) greet() (*Client, error) {
	_ = c.sock.join(proofGroup) // A caller without CAP_NET_ADMIN may still read the state.
	if err := c.probe(); err != nil {
		_ = c.Close()
		if errors.Is(err, unix.ECONNREFUSED) {
			err = ErrNoDaemon
		}
		return nil, err
	}
	return c, nil
}

// openRandomPort binds a port id that nobody can foresee; privilege.go says why. The ids
// below 1<<31 are left to pids and to the daemon.
func openRandomPort() (*socket, uint32, error) {
	for {
		port := rand.Uint32() | 1<<31
		sock, err := openSocket(port)
		if !errors.Is(err, unix.EADDRINUSE) {
			return sock, port, err
		}
	}
}

// probe fails with ECONNREFUSED if nobody has the port.
func (c *Client) probe() error {
	return c.sock.send(c.server, frame{typ: unix.NLMSG_NOOP}.bytes())
}

// Daemon is the process id of the daemon that was heard last. It tells one daemon from the
// next. It may be a number of the daemon's pid namespace, or 0 if that cannot be seen from here.
func (c *Client) Daemon() int { return int(c.daemon) }

// Close frees the socket and ends a Receive in another goroutine.
func (c *Client) Close() error {
	if c.lentBy != nil {
		_ = c.lentBy.Close()
		c.sockets.close()
	}
	return c.sock.close()
}

// SetReceiveBuffer sizes the socket's buffer in bytes.
func (c *Client) SetReceiveBuffer(n int) error { return c.sock.setReceiveBuffer(n) }

// Do sends a request and returns its reply. A netlink error comes back as *Error,
// whatever DRBD thought of the request is in the reply's Code.
func (c *Client) Do(m *genl.Message) (*genl.Message, error) {
	if err := c.request(m, unix.NLM_F_REQUEST); err != nil {
		return nil, err
	}
	for {
		f, err := c.unicast()
		switch {
		case err != nil:
			return nil, err
		case f.typ == unix.NLMSG_ERROR:
			if err := asError(f); err != nil {
				return nil, err
			}
		case f.typ == genl.FamilyID:
			return genl.Parse(f.payload)
		}
	}
}

// Dump sends a request and calls fn for each message of the answer. All of the
// answer is read even if fn fails; the first error is returned.
func (c *Client) Dump(m *genl.Message, fn func(*genl.Message) error) error {
	if err := c.request(m, unix.NLM_F_REQUEST|unix.NLM_F_DUMP); err != nil {
		return err
	}
	var first error
	for {
		f, err := c.unicast()
		switch {
		case err != nil:
			return err
		case f.typ == unix.NLMSG_ERROR, f.typ == unix.NLMSG_DONE:
			return errors.Join(first, asError(f))
		case first == nil:
			first = each(f, fn)
		}
	}
}

func each(f frame, fn func(*genl.Message) error) error {
	m, err := genl.Parse(f.payload)
	if err != nil {
		return err
	}
	return fn(m)
}

func (c *Client) request(m *genl.Message, flags uint16) error {
	c.seq++
	c.asked = c.serverInode()
	err := c.sock.send(c.server, frame{typ: genl.FamilyID, flags: flags, seq: c.seq, payload: m.Append(nil)}.bytes())
	if errors.Is(err, unix.ECONNREFUSED) {
		return ErrGone
	}
	return err
}

// unicast returns the next frame that answers the last request.
func (c *Client) unicast() (frame, error) {
	for silent := time.Duration(0); ; {
		in, err := c.next(probeEvery)
		switch {
		case errors.Is(err, os.ErrDeadlineExceeded):
			if err := c.probe(); err != nil || c.replaced() {
				return frame{}, ErrGone
			}
			silent += probeEvery
			if silent%ownerCheckDelay == 0 {
				if err := checkOwner(c.server); err != nil {
					return frame{}, err
				}
			}
		case err == ErrOverrun:
			c.lost = true // Only events are lost. The daemon retries an answer until the buffer has space.
		case err != nil:
			return frame{}, err
		case in.group != 0:
			c.queue(in)
		case in.seq == c.seq:
			return in.frame, nil
		}
	}
}

// replaced tells whether another daemon has bound the port since the last request.
func (c *Client) replaced() bool {
	return differ(c.asked, c.serverInode())
}

// differ compares two inodes, of which "" is unknown.
func differ(a, b string) bool { return a != "" && b != "" && a != b }

// serverInode returns the inode of the socket that has the daemon's port, or "".
func (c *Client) serverInode() string {
	if c.sockets == nil {
		return portInode(c.server)
	}
	sock, _ := c.sockets.find(c.server)
	return sock.inode
}

// inbound is a frame of the daemon.
type inbound struct {
	frame
	group uint32
}

// next returns the next frame that the daemon sent, by unicast or multicast.
// A timeout of 0 waits for ever.
func (c *Client) next(timeout time.Duration) (inbound, error) {
	var deadline time.Time
	if timeout > 0 {
		deadline = time.Now().Add(timeout)
	}
	if err := c.sock.file.SetReadDeadline(deadline); err != nil {
		return inbound{}, err
	}
	if err := c.wasInterrupted(); err != nil {
		return inbound{}, err
	}
	for {
		d, err := c.sock.receive()
		switch {
		case errors.Is(err, unix.ENOBUFS):
			return inbound{}, ErrOverrun
		case errors.Is(err, os.ErrDeadlineExceeded):
			if stop := c.wasInterrupted(); stop != nil {
				return inbound{}, stop
			}
			if left := time.Until(deadline); timeout == 0 || left > 0 {
				return c.next(max(left, 0)) // The deadline was set by an Interrupt that the previous call has already reported.
			}
			return inbound{}, err
		case err != nil:
			return inbound{}, err
		}
		switch {
		case d.port != c.server:
			continue // The frame is from another process, whatever it claims to be.
		case d.uid == nobody:
			continue // The datagram was too large to be one of the daemon's.
		case d.uid != 0:
			return inbound{}, impostor(c.server, localPID(int(d.pid), c.server), d.uid)
		}
		frames, err := parseFrames(d.data)
		if err != nil {
			continue
		}
		c.daemon = d.pid
		return inbound{frames[0], d.group}, nil // The daemon sends one frame per datagram.
	}
}

// Interrupt makes the call that waits, or else the next one, return
// ErrInterrupted.
func (c *Client) Interrupt() {
	c.interrupted.Store(true)
	_ = c.sock.file.SetReadDeadline(time.Unix(1, 0))
}

// wasInterrupted is an error if Interrupt was called or the daemon has ended.
func (c *Client) wasInterrupted() error {
	if c.gone.Load() {
		return ErrGone
	}
	if c.interrupted.Swap(false) {
		return ErrInterrupted
	}
	return nil
}
