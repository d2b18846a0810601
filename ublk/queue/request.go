package queue

import (
	"fmt"

	"github.com/urbd/urbd/ublk/uapi"
	"github.com/urbd/urbd/ublk/uring"
)

// Request is what a tag asks for, copied from its descriptor at delivery. It is
// ours, buffer and all, until Queue.Complete.
type Request struct {
	Tag     uint16
	Gen     uint16 // counts the tag's deliveries, so that a late answer is recognised
	Op      uint8  // uapi.Op*
	Flags   uint32 // uapi.IO*
	Sector  uint64 // first, 512 bytes
	Sectors uint32 // 512 bytes; 0 for FLUSH
	Data    []byte // READ: to be filled; WRITE: the payload; else nil. Off-heap.

	state tagState
	buf   []byte     // the tag's buffer, whole
	bufID int        // of the pool, -1 for memory from elsewhere
	own   *uring.Mem // that it has by Renew
}

// tagState says who has a tag.
type tagState uint8

const (
	idle  tagState = iota // not fetched yet
	armed                 // with the kernel
	owned                 // with us
	gone                  // aborted: never to be used again
)

// FUA reports whether the write must be durable at its completion.
func (r *Request) FUA() bool { return r.Flags&uapi.IOFUA != 0 }

// NoUnmap reports whether WRITE_ZEROES must keep the space allocated.
func (r *Request) NoUnmap() bool { return r.Flags&uapi.IONoUnmap != 0 }

func (r *Request) String() string {
	return fmt.Sprintf("tag %d %s flags %#x sector %d sectors %d", r.Tag, opName(r.Op), r.Flags, r.Sector, r.Sectors)
}

func opName(op uint8) string {
	names := [...]string{
		uapi.OpRead: "READ", uapi.OpWrite: "WRITE", uapi.OpFlush: "FLUSH",
		uapi.OpDiscard: "DISCARD", uapi.OpWriteSame: "WRITE_SAME", uapi.OpWriteZeroes: "WRITE_ZEROES",
	}
	if int(op) < len(names) {
		return names[op]
	}
	return fmt.Sprintf("op %d", op)
}

// moves reports whether the operation has data.
func moves(op uint8) bool { return op == uapi.OpRead || op == uapi.OpWrite }

// load fills r from its descriptor.
func (r *Request) load(d *uapi.IODesc) {
	r.Gen++
	r.Op, r.Flags = d.Op(), d.OpFlags&^0xff
	r.Sector, r.Sectors = d.StartSector, d.NrSectors
	if r.Op == uapi.OpFlush {
		r.Sector = 0 // the block layer leaves all ones in a flush
	}
	r.Data = nil
	r.state = owned
	if moves(r.Op) {
		if uint64(r.Sectors)<<9 > uint64(len(r.buf)) {
			panic(fmt.Sprintf("ublk: %v does not fit its buffer of %d bytes", r, len(r.buf)))
		}
		r.Data = r.buf[:r.Sectors<<9]
	}
}

// result turns res, which is 0 or a negative errno, into the result that the driver expects. After a successful read or
// write that is the full byte count, because kernels differ in how they treat a short one. Other operations get 0,
// because a byte count would overflow at 2 GiB.
func (r *Request) result(res int32) int32 {
	switch {
	case res < 0:
		return res
	case res != 0 && (!moves(r.Op) || int(res) != len(r.Data)):
		panic(fmt.Sprintf("ublk: %v completed with %d", r, res))
	case moves(r.Op):
		return int32(len(r.Data))
	}
	return 0
}
