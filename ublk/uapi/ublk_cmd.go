// Package uapi is what urbd uses of the kernel ABI of ublk,
// include/uapi/linux/ublk_cmd.h, as of kernel 7.0. Everything is in native
// byte order; sectors are 512 bytes.
package uapi

import "unsafe"

// CmdOp is a command number in ioctl encoding (UBLK_U_*), which kernels take
// since 6.4. The plain numbers of older ones are not used.
type CmdOp uint32

// ioctl encoding: direction, size of the argument, type, number.
const (
	iocRead      = 2 << 30
	iocReadWrite = 3 << 30
	ctrlCmd      = 32<<16 | 'u'<<8 // sizeof(struct ublksrv_ctrl_cmd)
	ioCmd        = 16<<16 | 'u'<<8 // sizeof(struct ublksrv_io_cmd)
)

// Control commands, sent to /dev/ublk-control.
const (
	CmdGetDevInfo        CmdOp = iocRead | ctrlCmd | 0x02
	CmdAddDev            CmdOp = iocReadWrite | ctrlCmd | 0x04
	CmdDelDev            CmdOp = iocReadWrite | ctrlCmd | 0x05
	CmdStartDev          CmdOp = iocReadWrite | ctrlCmd | 0x06
	CmdStopDev           CmdOp = iocReadWrite | ctrlCmd | 0x07
	CmdSetParams         CmdOp = iocReadWrite | ctrlCmd | 0x08
	CmdGetParams         CmdOp = iocRead | ctrlCmd | 0x09
	CmdStartUserRecovery CmdOp = iocReadWrite | ctrlCmd | 0x10
	CmdEndUserRecovery   CmdOp = iocReadWrite | ctrlCmd | 0x11
	CmdGetFeatures       CmdOp = iocRead | ctrlCmd | 0x13
	CmdDelDevAsync       CmdOp = iocRead | ctrlCmd | 0x14      // 6.9
	CmdUpdateSize        CmdOp = iocReadWrite | ctrlCmd | 0x15 // 6.16
)

// I/O commands, sent to /dev/ublkcN.
const (
	IOFetchReq          CmdOp = iocReadWrite | ioCmd | 0x20
	IOCommitAndFetchReq CmdOp = iocReadWrite | ioCmd | 0x21
)

// Feature flags, UBLK_F_*: in DevInfo.Flags a wish and its answer, from
// GET_FEATURES what the driver knows.
const (
	FUserRecovery        = 1 << 3
	FUserRecoveryReissue = 1 << 4
	FCmdIoctlEncode      = 1 << 6
	FUserRecoveryFailIO  = 1 << 9
	FUpdateSize          = 1 << 10
	FNoAutoPartScan      = 1 << 18
)

// States of a device, UBLK_S_DEV_*.
const (
	DevDead     = 0
	DevLive     = 1
	DevQuiesced = 2
	DevFailIO   = 3
)

// Operations of a descriptor, UBLK_IO_OP_*.
const (
	OpRead        = 0
	OpWrite       = 1
	OpFlush       = 2
	OpDiscard     = 3
	OpWriteSame   = 4
	OpWriteZeroes = 5
)

// Flags of a descriptor, UBLK_IO_F_*.
const (
	IOFailfastDev       = 1 << 8
	IOFailfastTransport = 1 << 9
	IOFailfastDriver    = 1 << 10
	IOMeta              = 1 << 11
	IOFUA               = 1 << 13
	IONoUnmap           = 1 << 15 // write-zeroes must keep the space allocated
)

// Results of an I/O command beside -errno, UBLK_IO_RES_*.
const (
	IOResOK          = 0
	IOResNeedGetData = 1
	IOResAbort       = -19 // -ENODEV: the tag's last completion
)

// Limits of the driver.
const (
	MaxQueueDepth = 4096
	MaxIOBufBytes = 32 << 20

	// MaxDiscardSectors keeps nr_sectors x 512 inside 32 bits, UINT_MAX >> 9.
	MaxDiscardSectors = 0xffffffff >> 9
)

// Parameter groups, UBLK_PARAM_TYPE_*.
const (
	ParamTypeBasic   = 1 << 0
	ParamTypeDiscard = 1 << 1
	ParamTypeDevt    = 1 << 2 // read only
)

// Attributes of the basic group, UBLK_ATTR_*.
const (
	AttrReadOnly      = 1 << 0
	AttrRotational    = 1 << 1
	AttrVolatileCache = 1 << 2
	AttrFUA           = 1 << 3
)

// CtrlCmd is struct ublksrv_ctrl_cmd, in the command area of a 128-byte SQE.
type CtrlCmd struct {
	DevID      uint32 // AnyDev in ADD_DEV: the lowest free id
	QueueID    uint16 // NoQueue for what is not about a queue
	Len        uint16 // bytes at Addr
	Addr       uint64
	Data       uint64 // data[0]
	DevPathLen uint16
	Pad        uint16
	Reserved   uint32
}

// AnyDev and NoQueue are the "none" of CtrlCmd.
const (
	AnyDev  = 0xffffffff
	NoQueue = 0xffff
)

// DevInfo is struct ublksrv_ctrl_dev_info.
type DevInfo struct {
	NrHWQueues    uint16
	QueueDepth    uint16
	State         uint16 // Dev*
	Pad0          uint16
	MaxIOBufBytes uint32
	DevID         uint32
	SrvPID        int32 // thread group of the server, -1 or 0 while not started
	Pad1          uint32
	Flags         uint64 // F*
	SrvFlags      uint64 // ublksrv_flags: stored and returned, ours to use
	OwnerUID      uint32
	OwnerGID      uint32
	Reserved1     uint64
	Reserved2     uint64
}

// ParamBasic is struct ublk_param_basic.
type ParamBasic struct {
	Attrs            uint32 // Attr*
	LogicalBSShift   uint8
	PhysicalBSShift  uint8
	IOOptShift       uint8
	IOMinShift       uint8
	MaxSectors       uint32
	ChunkSectors     uint32
	DevSectors       uint64
	VirtBoundaryMask uint64
}

// ParamDiscard is struct ublk_param_discard.
type ParamDiscard struct {
	Alignment             uint32 // bytes
	Granularity           uint32 // bytes, not 0
	MaxSectors            uint32 // at most MaxDiscardSectors
	MaxWriteZeroesSectors uint32 // 0: the block layer writes zero pages itself
	MaxSegments           uint16 // exactly 1
	Reserved0             uint16
}

// ParamDevt is struct ublk_param_devt.
type ParamDevt struct {
	CharMajor, CharMinor uint32
	DiskMajor, DiskMinor uint32
}

// ParamZoned is struct ublk_param_zoned.
type ParamZoned struct {
	MaxOpenZones         uint32
	MaxActiveZones       uint32
	MaxZoneAppendSectors uint32
	Reserved             [20]uint8
}

// Params is struct ublk_params as of 6.12. Len is its size, also in the question
// to GET_PARAMS; later groups follow behind it.
type Params struct {
	Len     uint32
	Types   uint32 // ParamType*
	Basic   ParamBasic
	Discard ParamDiscard
	Devt    ParamDevt
	Zoned   ParamZoned
	_       uint32 // to the size that the driver knows
}

// IODesc is struct ublksrv_io_desc: what a tag asks for.
type IODesc struct {
	OpFlags     uint32 // Op* in bits 0-7, IO* above
	NrSectors   uint32 // 512 bytes; 0 for FLUSH
	StartSector uint64
	Addr        uint64 // the tag's buffer
}

// Op returns the operation.
func (d *IODesc) Op() uint8 { return uint8(d.OpFlags) }

// IOCmd is struct ublksrv_io_cmd, in the command area of a 64-byte SQE.
type IOCmd struct {
	QID    uint16
	Tag    uint16
	Result int32
	Addr   uint64
}

// QueueMapStride is the distance of two queues' descriptor maps in the mmap
// offsets of /dev/ublkcN: the driver's deepest queue, not ours.
func QueueMapStride(page int) int { return QueueMapSize(MaxQueueDepth, page) }

// QueueMapSize is the length of one queue's descriptor map.
func QueueMapSize(depth, page int) int {
	return (depth*int(unsafe.Sizeof(IODesc{})) + page - 1) &^ (page - 1)
}

// The kernel's sizes and the offsets that matter, checked by the compiler.
var (
	_ [32]byte  = [unsafe.Sizeof(CtrlCmd{})]byte{}
	_ [8]byte   = [unsafe.Offsetof(CtrlCmd{}.Addr)]byte{}
	_ [16]byte  = [unsafe.Offsetof(CtrlCmd{}.Data)]byte{}
	_ [64]byte  = [unsafe.Sizeof(DevInfo{})]byte{}
	_ [12]byte  = [unsafe.Offsetof(DevInfo{}.DevID)]byte{}
	_ [24]byte  = [unsafe.Offsetof(DevInfo{}.Flags)]byte{}
	_ [32]byte  = [unsafe.Offsetof(DevInfo{}.SrvFlags)]byte{}
	_ [112]byte = [unsafe.Sizeof(Params{})]byte{}
	_ [8]byte   = [unsafe.Offsetof(Params{}.Basic)]byte{}
	_ [40]byte  = [unsafe.Offsetof(Params{}.Discard)]byte{}
	_ [60]byte  = [unsafe.Offsetof(Params{}.Devt)]byte{}
	_ [76]byte  = [unsafe.Offsetof(Params{}.Zoned)]byte{}
	_ [24]byte  = [unsafe.Sizeof(IODesc{})]byte{}
	_ [16]byte  = [unsafe.Offsetof(IODesc{}.Addr)]byte{}
	_ [16]byte  = [unsafe.Sizeof(IOCmd{})]byte{}
	_ [8]byte   = [unsafe.Offsetof(IOCmd{}.Addr)]byte{}
)
