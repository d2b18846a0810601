package uring

import (
	"unsafe"

	"golang.org/x/sys/unix"
)

// Each operation method fills a cleared SQE and returns it, so that the token
// and modifiers can follow: ring.SQE().Write(fd, buf, off, 0).SetToken(t).
// Slices and pointers given here are read by the kernel until the completion:
// they must be off-heap or pinned. Results are those of the system call of the
// same name: a count or 0, or a negative errno.

// SetToken says whose completion this is.
func (s *SQE) SetToken(t Token) *SQE { s.userData = uint64(t); return s }

// Link starts the next SQE only after this one succeeded (IOSQE_IO_LINK). Take
// room for the whole chain with Ring.Reserve first.
func (s *SQE) Link() *SQE { s.flags |= sqeLink; return s }

// Async sends the operation to a worker thread at once.
func (s *SQE) Async() *SQE { s.flags |= sqeAsync; return s }

// SkipSuccess suppresses the completion unless the operation fails.
func (s *SQE) SkipSuccess() *SQE { s.flags |= sqeCQESkipSuccess; return s }

// rw fills what most operations share.
func (s *SQE) rw(op uint8, fd int, addr unsafe.Pointer, n int, off uint64) *SQE {
	s.opcode = op
	s.fd = int32(fd)
	s.addr = uint64(uintptr(addr))
	s.len = uint32(n)
	s.off = off
	return s
}

// Nop completes with 0.
func (s *SQE) Nop() *SQE { return s.rw(opNop, -1, nil, 0, 0) }

// Read reads len(buf) bytes at byte offset off. flags: RWF_*.
func (s *SQE) Read(fd int, buf []byte, off int64, flags int) *SQE {
	s.opFlags = uint32(flags)
	return s.rw(opRead, fd, unsafe.Pointer(unsafe.SliceData(buf)), len(buf), uint64(off))
}

// Write writes buf at byte offset off. flags: RWF_*, RWF_DSYNC for a FUA write.
func (s *SQE) Write(fd int, buf []byte, off int64, flags int) *SQE {
	s.opFlags = uint32(flags)
	return s.rw(opWrite, fd, unsafe.Pointer(unsafe.SliceData(buf)), len(buf), uint64(off))
}

// ReadFixed is Read into memory of the registered buffer index.
func (s *SQE) ReadFixed(fd int, buf []byte, off int64, flags int, index uint16) *SQE {
	s.Read(fd, buf, off, flags)
	s.opcode, s.bufIndex = opReadFixed, index
	return s
}

// WriteFixed is Write from memory of the registered buffer index.
func (s *SQE) WriteFixed(fd int, buf []byte, off int64, flags int, index uint16) *SQE {
	s.Write(fd, buf, off, flags)
	s.opcode, s.bufIndex = opWriteFixed, index
	return s
}

// Fsync makes the file's data durable, and its metadata too unless datasync.
// It always runs on a worker thread.
func (s *SQE) Fsync(fd int, datasync bool) *SQE {
	if datasync {
		s.opFlags = fsyncDatasync
	}
	return s.rw(opFsync, fd, nil, 0, 0)
}

// Fallocate works on n bytes from off. mode: FALLOC_FL_*. It always runs on a
// worker thread.
func (s *SQE) Fallocate(fd int, mode uint32, off, n int64) *SQE {
	s.rw(opFallocate, fd, nil, int(mode), uint64(off))
	s.addr = uint64(n)
	return s
}

// Send sends buf. flags: MSG_*; with MSG_WAITALL the kernel continues a partial
// send by itself.
func (s *SQE) Send(fd int, buf []byte, flags int) *SQE {
	s.opFlags = uint32(flags)
	return s.rw(opSend, fd, unsafe.Pointer(unsafe.SliceData(buf)), len(buf), 0)
}

// SendMsg sends msg. msg, its iovecs and what they point to stay until the
// completion, which says that all was copied into the socket, no more.
func (s *SQE) SendMsg(fd int, msg *unix.Msghdr, flags int) *SQE {
	s.opFlags = uint32(flags)
	return s.rw(opSendMsg, fd, unsafe.Pointer(msg), 1, 0)
}

// Recv receives into buf. 0 means that the peer closed.
func (s *SQE) Recv(fd int, buf []byte, flags int) *SQE {
	s.opFlags = uint32(flags)
	return s.rw(opRecv, fd, unsafe.Pointer(unsafe.SliceData(buf)), len(buf), 0)
}

// PollFirst has a Recv wait for data before it tries: for sockets that are known to
// be empty.
func (s *SQE) PollFirst() *SQE {
	s.ioprio |= recvPollFirst
	return s
}

// RecvMsg receives into msg.
func (s *SQE) RecvMsg(fd int, msg *unix.Msghdr, flags int) *SQE {
	s.opFlags = uint32(flags)
	return s.rw(opRecvMsg, fd, unsafe.Pointer(msg), 1, 0)
}

// Connect connects to a raw socket address of n bytes.
func (s *SQE) Connect(fd int, addr unsafe.Pointer, n int) *SQE {
	return s.rw(opConnect, fd, addr, 0, uint64(n))
}

// PollAdd waits for events (POLLIN, ...); the result is what came.
func (s *SQE) PollAdd(fd int, events uint32) *SQE {
	s.opFlags = events
	return s.rw(opPollAdd, fd, nil, 0, 0)
}

// Cancel cancels all submissions that carry t. The result is their number or
// -ENOENT; each cancelled one completes with -ECANCELED by itself.
func (s *SQE) Cancel(t Token) *SQE {
	s.opFlags = cancelAll
	s.rw(opAsyncCancel, -1, nil, 0, 0)
	s.addr = uint64(t)
	return s
}

// CancelFD cancels all submissions on fd, as Cancel does.
func (s *SQE) CancelFD(fd int) *SQE {
	s.opFlags = cancelAll | cancelFD
	return s.rw(opAsyncCancel, fd, nil, 0, 0)
}

// Timeout completes with -ETIME after ts, or with 0 once count other
// completions came (count 0: never). It ends the thread's wait whatever its flags
// say: see Timer for one that doesn't. A loop's own deadline belongs into
// SubmitAndWait instead.
func (s *SQE) Timeout(ts *unix.Timespec, count uint32) *SQE {
	return s.rw(opTimeout, -1, unsafe.Pointer(ts), 1, uint64(count))
}

// TimeoutRemove ends the Timeout that carries t.
func (s *SQE) TimeoutRemove(t Token) *SQE {
	s.rw(opTimeoutRemove, -1, nil, 0, 0)
	s.addr = uint64(t)
	return s
}

// URingCmd is a driver's own command; fill its argument through Cmd.
func (s *SQE) URingCmd(fd int, cmdOp uint32) *SQE {
	return s.rw(opURingCmd, fd, nil, 0, uint64(cmdOp))
}

// Cmd returns the command area: 16 bytes, 80 in a ring of 128-byte SQEs.
func (s *SQE) Cmd() unsafe.Pointer { return unsafe.Pointer(&s.addr3) }
