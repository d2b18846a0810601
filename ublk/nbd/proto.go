package nbd

import (
	"encoding/binary"

	"golang.org/x/sys/unix"
)

// Numbers of the NBD protocol (doc/proto.md of the NetworkBlockDevice project).
const (
	magicServer     = 0x4e42444d41474943 // "NBDMAGIC"
	magicOption     = 0x49484156454f5054 // "IHAVEOPT"
	magicReply      = 0x0003e889045565a9 // to an option
	magicRequest    = 0x25609513
	magicSimple     = 0x67446698
	magicStructured = 0x668e33ef
)

// Flags of the handshake, ours and the client's.
const (
	handFixedNewstyle = 1 << 0
	handNoZeroes      = 1 << 1
)

// option is what a client asks for before it uses an export.
type option uint32

const (
	optExportName    option = 1
	optAbort         option = 2
	optList          option = 3
	optInfo          option = 6
	optGo            option = 7
	optStructured    option = 8
	optListMeta      option = 9
	optSetMeta       option = 10
	maxOption               = 64 << 10 // bytes of an option's data
	maxName                 = 4096     // bytes of a string, by the protocol
	metaAllocation          = "base:allocation"
	metaAllocationID        = 1
)

// Replies to an option.
const (
	repAck         = 1
	repServer      = 2
	repInfo        = 3
	repMeta        = 4
	repUnsupported = 1<<31 + 1
	repPolicy      = 1<<31 + 2
	repInvalid     = 1<<31 + 3
	repUnknown     = 1<<31 + 6
	repShutdown    = 1<<31 + 7
)

// Kinds of information in a repInfo.
const (
	infoExport    = 0
	infoName      = 1
	infoBlockSize = 3
)

// Flags of an export.
const (
	expHasFlags  = 1 << 0
	expReadOnly  = 1 << 1
	expFlush     = 1 << 2
	expFUA       = 1 << 3
	expTrim      = 1 << 5
	expZeroes    = 1 << 6
	expDF        = 1 << 7
	expMultiConn = 1 << 8
	expFastZero  = 1 << 11
)

// command is what a request is for.
type command uint16

const (
	cmdRead        command = 0
	cmdWrite       command = 1
	cmdDisconnect  command = 2
	cmdFlush       command = 3
	cmdTrim        command = 4
	cmdZeroes      command = 6
	cmdBlockStatus command = 7
)

// Flags of a request.
const (
	flagFUA          = 1 << 0
	flagNoHole       = 1 << 1
	flagDontFragment = 1 << 2
	flagOneExtent    = 1 << 3
	flagFastZero     = 1 << 4
)

// Chunks of a structured reply.
const (
	chunkDone   = 1 << 0 // flag: the last one
	chunkNone   = 0
	chunkData   = 1
	chunkStatus = 5
	chunkError  = 1<<15 + 1
)

// States of an extent in base:allocation.
const (
	stateHole = 1 << 0
	stateZero = 1 << 1
)

const (
	requestSize = 28
	simpleSize  = 16
	chunkSize   = 20
)

// header is the 28 bytes that begin a request.
type header struct {
	flags  uint16
	cmd    command
	cookie uint64 // the client's, comes back with the reply
	off    uint64
	n      uint32
}

// parseHeader reads a header; false: it is none.
func parseHeader(b []byte) (header, bool) {
	return header{
		flags: binary.BigEndian.Uint16(b[4:]), cmd: command(binary.BigEndian.Uint16(b[6:])),
		cookie: binary.BigEndian.Uint64(b[8:]), off: binary.BigEndian.Uint64(b[16:]), n: binary.BigEndian.Uint32(b[24:]),
	}, binary.BigEndian.Uint32(b) == magicRequest
}

// wireError is the protocol's number of an errno: it has nine, EIO stands for all
// others.
func wireError(errno int32) uint32 {
	switch e := unix.Errno(errno); e {
	case 0, unix.EPERM, unix.EIO, unix.ENOMEM, unix.EINVAL, unix.ENOSPC, unix.EOVERFLOW, unix.ENOTSUP, unix.ESHUTDOWN:
		return uint32(e)
	}
	return uint32(unix.EIO)
}
