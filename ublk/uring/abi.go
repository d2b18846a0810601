package uring

import "unsafe"

// params is struct io_uring_params, include/uapi/linux/io_uring.h.
type params struct {
	sqEntries    uint32
	cqEntries    uint32
	flags        uint32
	sqThreadCPU  uint32
	sqThreadIdle uint32
	features     uint32
	wqFD         uint32
	resv         [3]uint32
	sqOff        sqOffsets
	cqOff        cqOffsets
}

// sqOffsets is struct io_sqring_offsets.
type sqOffsets struct {
	head, tail, ringMask, ringEntries, flags, dropped, array, resv1 uint32
	userAddr                                                        uint64
}

// cqOffsets is struct io_cqring_offsets.
type cqOffsets struct {
	head, tail, ringMask, ringEntries, overflow, cqes, flags, resv1 uint32
	userAddr                                                        uint64
}

// SQE is struct io_uring_sqe. Fill it with one of its operation methods, then
// with SetToken; a field that no method names stays zero. With Options.SQE128
// another 64 bytes follow in memory, reachable through Cmd alone.
type SQE struct {
	opcode   uint8
	flags    uint8
	ioprio   uint16
	fd       int32
	off      uint64 // also addr2, and cmd_op in its low half
	addr     uint64
	len      uint32
	opFlags  uint32 // rw_flags, msg_flags, fsync_flags, poll32_events, ...
	userData uint64
	bufIndex uint16 // also buf_group
	pers     uint16
	fileIdx  uint32 // also splice_fd_in, addr_len
	addr3    uint64
	pad      uint64
}

// cqe is struct io_uring_cqe.
type cqe struct {
	userData uint64
	res      int32
	flags    uint32
}

// geteventsArg is struct io_uring_getevents_arg.
type geteventsArg struct {
	sigmask     uint64
	sigmaskSz   uint32
	minWaitUsec uint32
	ts          uint64 // address of a timespec
}

// timespec is struct __kernel_timespec.
type timespec struct {
	sec, nsec int64
}

// rsrcRegister is struct io_uring_rsrc_register.
type rsrcRegister struct {
	nr    uint32
	flags uint32
	resv2 uint64
	data  uint64
	tags  uint64
}

// The kernel's sizes and the offsets that matter, checked by the compiler.
var (
	_ [120]byte = [unsafe.Sizeof(params{})]byte{}
	_ [40]byte  = [unsafe.Offsetof(params{}.sqOff)]byte{}
	_ [80]byte  = [unsafe.Offsetof(params{}.cqOff)]byte{}
	_ [40]byte  = [unsafe.Sizeof(sqOffsets{})]byte{}
	_ [40]byte  = [unsafe.Sizeof(cqOffsets{})]byte{}
	_ [64]byte  = [unsafe.Sizeof(SQE{})]byte{}
	_ [28]byte  = [unsafe.Offsetof(SQE{}.opFlags)]byte{}
	_ [32]byte  = [unsafe.Offsetof(SQE{}.userData)]byte{}
	_ [48]byte  = [unsafe.Offsetof(SQE{}.addr3)]byte{}
	_ [16]byte  = [unsafe.Sizeof(cqe{})]byte{}
	_ [24]byte  = [unsafe.Sizeof(geteventsArg{})]byte{}
	_ [16]byte  = [unsafe.Sizeof(timespec{})]byte{}
	_ [32]byte  = [unsafe.Sizeof(rsrcRegister{})]byte{}
)

// IORING_SETUP_*.
const (
	setupCQSize       = 1 << 3
	setupSubmitAll    = 1 << 7
	setupTaskrunFlag  = 1 << 9
	setupSQE128       = 1 << 10
	setupSingleIssuer = 1 << 12
	setupDeferTaskrun = 1 << 13
	setupNoSQArray    = 1 << 16
)

// IORING_FEAT_*.
const (
	featSingleMmap   = 1 << 0
	featNoDrop       = 1 << 1
	featSubmitStable = 1 << 2
	featExtArg       = 1 << 8
)

// sqCQOverflow in the flags of the SQ ring says that the kernel keeps completions
// for which the CQ ring had no room (IORING_SQ_CQ_OVERFLOW).
const sqCQOverflow = 1 << 1

// sqTaskrun there says that completions wait for the thread to enter the kernel
// (IORING_SQ_TASKRUN).
const sqTaskrun = 1 << 2

// IORING_ENTER_*.
const (
	enterGetEvents = 1 << 0
	enterExtArg    = 1 << 3
)

// Mmap offsets of a ring's file.
const (
	offRings = 0
	offSQEs  = 0x10000000
)

// IORING_REGISTER_*.
const (
	regBuffers2      = 15
	regBuffersUpdate = 16
	regWorkersCPUs   = 17
)

const rsrcRegisterSparse = 1

// IORING_OP_*.
const (
	opNop           = 0
	opFsync         = 3
	opReadFixed     = 4
	opWriteFixed    = 5
	opPollAdd       = 6
	opSendMsg       = 9
	opRecvMsg       = 10
	opTimeout       = 11
	opTimeoutRemove = 12
	opAsyncCancel   = 14
	opConnect       = 16
	opFallocate     = 17
	opRead          = 22
	opWrite         = 23
	opSend          = 26
	opRecv          = 27
	opURingCmd      = 46
)

// IOSQE_*.
const (
	sqeLink           = 1 << 2
	sqeAsync          = 1 << 4
	sqeCQESkipSuccess = 1 << 6
)

// recvPollFirst is IORING_RECVSEND_POLL_FIRST, which rides in SQE.ioprio.
const recvPollFirst = 1 << 0

const (
	fsyncDatasync = 1      // IORING_FSYNC_DATASYNC
	cancelAll     = 1 << 0 // IORING_ASYNC_CANCEL_ALL
	cancelFD      = 1 << 1 // IORING_ASYNC_CANCEL_FD
)

// CQESockNonempty in the flags of a completion says that the socket has more to read (IORING_CQE_F_SOCK_NONEMPTY).
const CQESockNonempty = 1 << 2
