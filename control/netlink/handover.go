package netlink

import (
	"fmt"
	"os"

	"golang.org/x/sys/unix"
)

// The port of a network namespace belongs to whoever binds it first, root or not. A
// daemon that hands over to another process therefore never lets go of it:
//
//	old                                    new
//	port, err := server.Port()
//	server ends, requests wait in port
//	  -- port, by SCM_RIGHTS ------------> ListenOn(port, handler)

// Port returns the bound socket, the caller's to close. The port stays taken, and
// requests wait, as long as anybody has it open.
func (s *Server) Port() (*os.File, error) { return duplicate(s.sock.file) }

// ListenOn serves on a bound socket that Port returned, here or in another process.
// It stays the caller's.
func ListenOn(port *os.File, h Handler) (*Server, error) {
	file, err := duplicate(port)
	if err != nil {
		return nil, err
	}
	raw, err := file.SyscallConn()
	if err != nil {
		_ = file.Close()
		return nil, err
	}
	return newServer(&socket{file: file, raw: raw}, h)
}

func duplicate(f *os.File) (*os.File, error) {
	raw, err := f.SyscallConn()
	if err != nil {
		return nil, err
	}
	var fd int
	var dup error
	if err := raw.Control(func(old uintptr) { fd, dup = unix.FcntlInt(old, unix.F_DUPFD_CLOEXEC, 0) }); err != nil {
		return nil, err
	}
	if dup != nil {
		return nil, fmt.Errorf("admin socket: %w", dup)
	}
	return os.NewFile(uintptr(fd), "netlink"), nil
}
