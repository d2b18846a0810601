package restore

import (
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"slices"
	"syscall"
)

// This file is a minimal NBD client, with which a restore writes to a volume that the daemon serves on a Unix socket
// instead of a block device.

// These are the few constants of the NBD protocol that a restore needs.
const (
	nbdMagic      = 0x4e42444d41474943
	optionMagic   = 0x49484156454f5054
	requestMagic  = 0x25609513
	replyMagic    = 0x67446698
	clientFlags   = 3 // NBD_FLAG_C_FIXED_NEWSTYLE and NBD_FLAG_C_NO_ZEROES
	optExportName = 1

	cmdRead        = 0
	cmdWrite       = 1
	cmdDisconnect  = 2
	cmdFlush       = 3
	cmdWriteZeroes = 6
)

// mostUnanswered is the number of requests that are under way at a time. Their replies fit into any socket's buffer, so one
// goroutine can both send and receive.
const mostUnanswered = 32

// A socket is a volume that the daemon serves by NBD.
type socket struct {
	ctx        context.Context
	path       string
	conn       net.Conn
	unwatch    func() bool
	sent       uint64
	unanswered int
}

// openSocket connects to a volume's NBD socket. The connection ends with ctx, because the volume's I/O may be suspended.
func openSocket(ctx context.Context, path string, size int64) (VolumeTarget, error) {
	conn, err := new(net.Dialer).DialContext(ctx, "unix", path)
	if err != nil {
		return nil, err
	}
	s := &socket{ctx: ctx, path: path, conn: conn, unwatch: context.AfterFunc(ctx, func() { conn.Close() })}
	has, err := s.greet()
	if err = s.explain(err); err == nil && has < size {
		err = tooSmall(path, has, size)
	}
	if err != nil {
		s.Close()
		return nil, err
	}
	return s, nil
}

func (s *socket) explain(err error) error {
	switch {
	case err == nil:
		return nil
	case s.ctx.Err() != nil:
		return context.Cause(s.ctx)
	}
	return fmt.Errorf("%s: %w. Check the volume with 'urbdadm health'", s.path, err)
}

func (s *socket) greet() (size int64, _ error) {
	var hello struct {
		Magic, OptionMagic uint64
		Flags              uint16
	}
	if err := binary.Read(s.conn, binary.BigEndian, &hello); err != nil {
		return 0, err
	}
	if hello.Magic != nbdMagic || hello.OptionMagic != optionMagic {
		return 0, syscall.EPROTO
	}
	choice := struct {
		Flags              uint32
		Magic              uint64
		Option, NameLength uint32
	}{clientFlags, optionMagic, optExportName, 0}
	if err := binary.Write(s.conn, binary.BigEndian, choice); err != nil {
		return 0, err
	}
	var export struct {
		Size  int64
		Flags uint16
	}
	err := binary.Read(s.conn, binary.BigEndian, &export)
	return export.Size, err
}

func (s *socket) send(command uint16, offset, length int64, data []byte) error {
	s.sent++
	head := binary.BigEndian.AppendUint32(nil, requestMagic)
	head = binary.BigEndian.AppendUint32(head, uint32(command)) // The upper half is the flags.
	head = binary.BigEndian.AppendUint64(head, s.sent)
	head = binary.BigEndian.AppendUint64(head, uint64(offset))
	head = binary.BigEndian.AppendUint32(head, uint32(length))
	_, err := (&net.Buffers{head, data}).WriteTo(s.conn)
	s.unanswered++
	return s.explain(err)
}

// await reads replies until at most so many requests have none.
func (s *socket) await(unanswered int) error {
	for ; s.unanswered > unanswered; s.unanswered-- {
		var reply [16]byte
		_, err := io.ReadFull(s.conn, reply[:])
		switch errno := binary.BigEndian.Uint32(reply[4:]); {
		case err != nil:
			return s.explain(err)
		case binary.BigEndian.Uint32(reply[:]) != replyMagic:
			return s.explain(syscall.EPROTO)
		case errno != 0:
			return s.explain(syscall.Errno(errno))
		}
	}
	return nil
}

func (s *socket) request(command uint16, offset, length int64, data []byte) error {
	if err := s.await(mostUnanswered - 1); err != nil {
		return err
	}
	return s.send(command, offset, length, data)
}

// ReadAt must not be called while a write has no reply.
func (s *socket) ReadAt(p []byte, offset int64) (done int, _ error) {
	const longest = 1 << 20
	for part := range slices.Chunk(p, longest) {
		if err := s.send(cmdRead, offset+int64(done), int64(len(part)), nil); err != nil {
			return done, err
		}
		if err := s.await(0); err != nil {
			s.unanswered = 0 // The reply to a read that has failed has no data.
			return done, err
		}
		if _, err := io.ReadFull(s.conn, part); err != nil {
			return done, s.explain(err)
		}
		done += len(part)
	}
	return done, nil
}

func (s *socket) Write(data []byte, offset int64) error {
	return s.request(cmdWrite, offset, int64(len(data)), data)
}

func (s *socket) Zero(offset, length int64) error {
	return s.request(cmdWriteZeroes, offset, length, nil)
}

// Finish waits for all writes first, because a flush covers only those that have been answered.
func (s *socket) Finish() error {
	if err := s.await(0); err != nil {
		return err
	}
	if err := s.send(cmdFlush, 0, 0, nil); err != nil {
		return err
	}
	return s.await(0)
}

// Close waits until the daemon has let the client go, so that the volume is free when the command ends.
func (s *socket) Close() error {
	if s.send(cmdDisconnect, 0, 0, nil) == nil {
		_, _ = io.Copy(io.Discard, s.conn) // Whatever it says, the connection is over.
	}
	s.unwatch()
	return s.conn.Close()
}
