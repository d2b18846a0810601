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

// bufRingEntry is struct io_uring_buf. In entry 0 resv is the ring's tail.
type bufRingEntry struct {
	addr uint64
	len  uint32
	bid  uint16
	resv uint16
}

// bufReg is struct io_uring_buf_reg.
type bufReg struct {
	ringAddr    uint64
	ringEntries uint32
	bgid        uint16
	flags       uint16
	resv        [3]uint64
}

// rsrcRegister is struct io_uring_rsrc_register.
type rsrcRegister struct {
	nr    uint32
	flags uint32
	resv2 uint64
	data  uint64
	tags  uint64
}

// rsrcUpdate is struct io_uring_rsrc_update.
type rsrcUpdate struct {
	offset uint32
	resv   uint32
	data   uint64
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
	_ [16]byte  = [unsafe.Sizeof(bufRingEntry{})]byte{}
	_ [40]byte  = [unsafe.Sizeof(bufReg{})]byte{}
	_ [32]byte  = [unsafe.Sizeof(rsrcRegister{})]byte{}
	_ [16]byte  = [unsafe.Sizeof(rsrcUpdate{})]byte{}
)

// IORING_SETUP_*.
const (
	setupCQSize       = 1 << 3
	setupRDisabled    = 1 << 6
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
	regBuffers       = 0
	regUnregBufs     = 1
	regFilesUpdate   = 6
	regEnableRings   = 12
	regFiles2        = 13
	regBuffers2      = 15
	regBuffersUpdate = 16
	regUnregFiles    = 3
	regWorkersCPUs   = 17
	regWorkers       = 19
	regPbufRing      = 22
	regUnregPbuf     = 23
)

const rsrcRegisterSparse = 1

// IORING_OP_*.
const (
	opNop           = 0
	opReadv         = 1
	opWritev        = 2
	opFsync         = 3
	opReadFixed     = 4
	opWriteFixed    = 5
	opPollAdd       = 6
	opPollRemove    = 7
	opSendMsg       = 9
	opRecvMsg       = 10
	opTimeout       = 11
	opTimeoutRemove = 12
	opAccept        = 13
	opAsyncCancel   = 14
	opLinkTimeout   = 15
	opConnect       = 16
	opFallocate     = 17
	opClose         = 19
	opRead          = 22
	opWrite         = 23
	opSend          = 26
	opRecv          = 27
	opShutdown      = 34
	opURingCmd      = 46
)

// IOSQE_*.
const (
	sqeFixedFile      = 1 << 0
	sqeLink           = 1 << 2
	sqeHardLink       = 1 << 3
	sqeAsync          = 1 << 4
	sqeBufferSelect   = 1 << 5
	sqeCQESkipSuccess = 1 << 6
)

// Flags that ride in SQE.ioprio.
const (
	recvPollFirst   = 1 << 0 // IORING_RECVSEND_POLL_FIRST
	recvMultishot   = 1 << 1 // IORING_RECV_MULTISHOT
	acceptMultishot = 1 << 0 // IORING_ACCEPT_MULTISHOT
)

const (
	fsyncDatasync = 1      // IORING_FSYNC_DATASYNC
	pollMultishot = 1      // IORING_POLL_ADD_MULTI, in len
	cancelAll     = 1 << 0 // IORING_ASYNC_CANCEL_ALL
	cancelFD      = 1 << 1 // IORING_ASYNC_CANCEL_FD
)

// Flags of a completion, IORING_CQE_F_*.
const (
	CQEBuffer       = 1 << 0 // a provided buffer was used, see BufferID
	CQEMore         = 1 << 1 // the submission lives on, more completions follow
	CQESockNonempty = 1 << 2
	CQENotif        = 1 << 3
	cqeBufferShift  = 16
)

// BufferID returns the provided buffer that a completion with CQEBuffer used.
func BufferID(flags uint32) uint16 { return uint16(flags >> cqeBufferShift) }
