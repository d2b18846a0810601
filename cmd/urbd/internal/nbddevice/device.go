package nbddevice

import (
	"errors"
	"fmt"
	"net"
	"os"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// This file keeps a /dev/nbdN connected to the socket of a volume. The process does the NBD handshake, and passes the
// connection to the kernel, which does the I/O. When the connection ends, as at a crash of the daemon, the process
// dials again and offers the kernel the new one.

// ReconnectTimeout is how long requests wait for a server that is gone before they fail.
const ReconnectTimeout = time.Minute

const (
	dialPause = 100 * time.Millisecond

	// The kernel accepts a new connection only after it has noticed the end of the last one, and does not say whether
	// it has accepted. It ignores a connection that it has already, so each connection is offered several times.
	offers     = 10
	offerPause = 500 * time.Millisecond

	// requeueAfter is the kernel's timeout for a request. The kernel resends a request whose connection has broken only
	// when this timeout expires.
	requeueAfter = 5 * time.Second
)

// Device is a block device that is connected to a socket.
type Device struct {
	socket  string
	index   uint64 // the N of /dev/nbdN
	driver  driver
	timeout time.Duration
	export  export
	conn    *os.File // The kernel has a reference to this socket too.
}

// Connect turns device, which is /dev/nbdN, into a block device for the volume that is served at a socket.
func Connect(socket, device string) (*Device, error) {
	number, ok := strings.CutPrefix(device, "/dev/nbd")
	index, err := strconv.ParseUint(number, 10, 31)
	if !ok || err != nil {
		return nil, fmt.Errorf("%q is no device of the NBD driver: name one like /dev/nbd0", device)
	}
	k, err := openKernel(uint32(index))
	if err != nil {
		return nil, err
	}
	d := &Device{socket: socket, index: index, driver: k, timeout: ReconnectTimeout}
	if err := d.connect(); err != nil {
		return nil, fmt.Errorf("connect %s: %w", device, err)
	}
	return d, nil
}

// Tune corrects two defaults of the driver. The device also works if Tune fails.
//
// The device gets no I/O scheduler. With a scheduler, a write that a signal interrupts may go on under another tag than
// its header named, and a driver without Linux's "nbd: fix partial sending" hangs up on the reply.
func (d *Device) Tune() error {
	set := func(name, value string) error {
		return os.WriteFile(fmt.Sprintf("/sys/block/nbd%d/queue/%s", d.index, name), []byte(value), 0)
	}
	return errors.Join(set("scheduler", "none"), set("io_timeout", strconv.FormatInt(requeueAfter.Milliseconds(), 10)))
}

func (d *Device) connect() (err error) {
	if d.conn, d.export, err = d.dial(time.Now().Add(d.timeout)); err != nil {
		return err
	}
	if err := d.driver.connect(int(d.conn.Fd()), d.export, d.timeout); err != nil {
		return errors.Join(err, d.conn.Close())
	}
	return nil
}

// dial makes a connection to the volume that the device has, or is going to have.
func (d *Device) dial(deadline time.Time) (*os.File, export, error) {
	c, err := net.DialUnix("unix", nil, &net.UnixAddr{Name: d.socket, Net: "unix"})
	if err != nil {
		return nil, export{}, fmt.Errorf("%w: is the resource up, and the volume a socket (urbdadm status)?", err)
	}
	defer c.Close()
	_ = c.SetDeadline(deadline) // If this fails, the handshake fails too.
	e, err := shakeHands(c, d.export.name)
	switch {
	case err != nil:
		return nil, e, fmt.Errorf("%s: %w", d.socket, err)
	case d.export != export{} && (e.size < d.export.size || e.block > d.export.block):
		return nil, e, fmt.Errorf("%s has %d bytes in blocks of %d now, the device %d in blocks of %d", d.socket, e.size, e.block, d.export.size, d.export.block)
	}
	f, err := c.File()
	return f, e, err
}

// Keep reconnects the device whenever it has lost its connection, and passes a message about each such event to the
// function say. It returns when the device is disconnected, with an error if the server has stayed away.
func (d *Device) Keep(say func(string)) error {
	defer func() { _ = d.conn.Close() }() // The kernel has its own reference.
	for again := 0; ; again = offers {
		if err := d.awaitEnd(again); err != nil {
			return err
		}
		if !d.driver.wanted() {
			return nil
		}
		say("the connection is lost: requests wait")
		if ok, err := d.reconnect(); !ok {
			return err
		}
		say("connected again")
	}
}

// awaitEnd returns when the connection has ended. Meanwhile it repeats the offer of that connection to the kernel, as
// many times as again says.
func (d *Device) awaitEnd(again int) error {
	fd := int(d.conn.Fd())
	for {
		wait := -1
		if again > 0 {
			wait = int(offerPause.Milliseconds())
		}
		n, err := unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLRDHUP}}, wait)
		switch {
		case errors.Is(err, unix.EINTR):
		case err != nil:
			return fmt.Errorf("watch the connection: %w", err)
		case n > 0:
			return nil
		default:
			again--
			_ = d.driver.offer(fd) // If the device is gone, the kernel ends the connection.
		}
	}
}

// reconnect dials until the device has a connection, the device is disconnected, or the timeout has passed. It must not
// reconnect later: a file system that has seen I/O errors must not go on with data that another node may have changed
// since.
func (d *Device) reconnect() (ok bool, err error) {
	for deadline := time.Now().Add(d.timeout); d.driver.wanted(); time.Sleep(dialPause) {
		conn, _, err := d.dial(deadline)
		if err == nil {
			_ = d.conn.Close() // That connection has ended.
			d.conn = conn
			err = d.driver.offer(int(conn.Fd()))
			return err == nil, err
		}
		if time.Now().After(deadline) {
			return false, fmt.Errorf("no connection for %v, so I/O fails; unmount, and run nbd-client -d. The last try: %w", d.timeout, err)
		}
	}
	return false, nil
}
