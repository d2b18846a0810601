package main

import (
	"errors"
	"net"
	"os"
	"time"

	systemd "github.com/coreos/go-systemd/v22/daemon"
	"golang.org/x/sys/unix"
)

// notify tells systemd, if we run under it.
func notify(state string) error {
	_, err := systemd.SdNotify(false, state)
	return err
}

// barrierTimeout is how long systemd may take to read the notifications.
const barrierTimeout = 5 * time.Second

// notifyDone waits until systemd has read the earlier notifications. If the sender ended before that, systemd could no
// longer tell which unit they belong to. Mirrors sd_notify_barrier.
func notifyDone() error {
	name := os.Getenv("NOTIFY_SOCKET")
	if name == "" {
		return nil
	}
	conn, err := net.DialUnix("unixgram", nil, &net.UnixAddr{Name: name, Net: "unixgram"})
	if err != nil {
		return err
	}
	defer conn.Close()
	r, w, err := os.Pipe()
	if err != nil {
		return err
	}
	defer r.Close()
	err = sendWithFile(conn, "BARRIER=1", w)
	_ = w.Close() // systemd has its own descriptor.
	if err != nil {
		return err
	}
	if err := r.SetReadDeadline(time.Now().Add(barrierTimeout)); err != nil {
		return err
	}
	if _, err := r.Read(make([]byte, 1)); !isEOF(err) {
		return err
	}
	return nil
}

// sendWithFile does what WriteMsgUnix refuses to do on a connected datagram socket.
func sendWithFile(conn *net.UnixConn, text string, f *os.File) error {
	raw, err := conn.SyscallConn()
	if err != nil {
		return err
	}
	if err := conn.SetWriteDeadline(time.Now().Add(barrierTimeout)); err != nil {
		return err
	}
	var sent error
	err = raw.Write(func(fd uintptr) bool {
		sent = unix.Sendmsg(int(fd), []byte(text), unix.UnixRights(int(f.Fd())), nil, 0)
		return sent != unix.EAGAIN
	})
	return errors.Join(err, sent)
}
