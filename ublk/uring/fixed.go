package uring

import (
	"fmt"
	"math/bits"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

// fixedSlots is how many buffers a ring can have registered.
const fixedSlots = 4096

// region is memory whose disk operations use registered buffers, so that the kernel looks up and pins its pages once,
// and not for each operation. The region has a slot for each stride. Only the part of a stride that has been used is
// registered, so registering populates no further pages, apart from rounding.
type region struct {
	ring   *Ring
	mem    *Mem
	stride int
	slot   int      // The slot of the first stride in the ring's table of registered buffers.
	used   []uint32 // by stride: bytes that an operation wanted
	have   []uint32 // by stride: bytes that are registered
	failed bool     // the kernel refused one: nothing more is registered
}

// Fix makes repeated disk operations on m use registered buffers, one for each stride bytes. Mem.GiveBack and Mem.Close
// unregister them, and so have to be called on the ring's thread from then on. If there are no free slots, or the
// kernel refuses, operations go on without registered buffers.
func (r *Ring) Fix(m *Mem, stride int) {
	n := (len(m.b) + stride - 1) / stride
	slot, ok := r.freeSlots(n)
	if !ok || !r.fixTable() {
		return
	}
	m.fixed = &region{ring: r, mem: m, stride: stride, slot: slot, used: make([]uint32, n), have: make([]uint32, n)}
	r.regions = append(r.regions, m.fixed)
}

// freeSlots finds n slots in a row.
func (r *Ring) freeSlots(n int) (slot int, ok bool) {
	for again := true; again; {
		again = false
		for _, x := range r.regions {
			if slot < x.slot+len(x.have) && x.slot < slot+n {
				slot, again = x.slot+len(x.have), true
			}
		}
	}
	return slot, slot+n <= fixedSlots
}

// fixTable makes the table of slots, once.
func (r *Ring) fixTable() bool {
	if !r.fixing {
		reg := rsrcRegister{nr: fixedSlots, flags: rsrcRegisterSparse}
		r.fixing = sysRegister(r.fd, regBuffers2, unsafe.Pointer(&reg), uint32(unsafe.Sizeof(reg))) == 0
	}
	return r.fixing
}

// Fixed returns the registered buffer that b lies in, for ReadFixed and WriteFixed. Memory is registered when it is
// used for the second time.
func (r *Ring) Fixed(b []byte) (index uint16, ok bool) {
	at := uintptr(unsafe.Pointer(unsafe.SliceData(b)))
	for _, x := range r.regions {
		off := at - uintptr(x.mem.Addr())
		if off >= uintptr(len(x.mem.b)) {
			continue
		}
		i := int(off) / x.stride
		end := int(off)%x.stride + len(b)
		if end > x.stride {
			return 0, false
		}
		if uint32(end) <= x.have[i] || x.want(i, uint32(end)) {
			return uint16(x.slot + i), true
		}
		return 0, false
	}
	return 0, false
}

// want registers the first n bytes of stride i, rounded up to a power of two, if an earlier operation has used as many.
// It reports whether they are registered now.
func (x *region) want(i int, n uint32) bool {
	page := uint32(unix.Getpagesize())
	n = max(1<<bits.Len32(n-1), page)
	if x.used[i] < n {
		x.used[i] = n
		return false
	}
	if x.failed {
		return false
	}
	from := i * x.stride
	to := min(from+min(int(n), x.stride), len(x.mem.b))
	if errno := x.ring.setBuffer(x.slot+i, x.mem.b[from:to]); errno != 0 {
		x.failed = true
		return false
	}
	x.have[i] = uint32(to - from)
	return true
}

// drop unregisters the buffers of n bytes from off. If registered pages were returned to the system, the kernel would
// go on using the old pages, which the process no longer sees.
func (x *region) drop(off, n int) error {
	for i := off / x.stride; i < len(x.have) && i*x.stride < off+n; i++ {
		if x.have[i] > 0 {
			if errno := x.ring.setBuffer(x.slot+i, nil); errno != 0 {
				return fmt.Errorf("io_uring: let go of registered buffer %d: %w", x.slot+i, errno)
			}
		}
		x.have[i], x.used[i] = 0, 0
	}
	return nil
}

// close is drop of all, for good. What can't be dropped goes with the ring.
func (x *region) close() {
	if x.ring.fd >= 0 {
		_ = x.drop(0, len(x.mem.b))
	}
	for i, y := range x.ring.regions {
		if x == y {
			x.ring.regions = append(x.ring.regions[:i], x.ring.regions[i+1:]...)
			return
		}
	}
}

// rsrcUpdate2 is struct io_uring_rsrc_update2.
type rsrcUpdate2 struct {
	offset uint32
	resv   uint32
	data   uint64
	tags   uint64
	nr     uint32
	resv2  uint32
}

var _ [32]byte = [unsafe.Sizeof(rsrcUpdate2{})]byte{}

// setBuffer registers b in a slot, nil empties it. Operations under way keep what was
// there.
func (r *Ring) setBuffer(slot int, b []byte) syscall.Errno {
	r.wait.buf = unix.Iovec{}
	if len(b) > 0 {
		r.wait.buf.Base = unsafe.SliceData(b)
		r.wait.buf.SetLen(len(b))
	}
	up := rsrcUpdate2{offset: uint32(slot), data: uint64(uintptr(unsafe.Pointer(&r.wait.buf))), nr: 1}
	return sysUpdate(r.fd, regBuffersUpdate, unsafe.Pointer(&up), uint32(unsafe.Sizeof(up)))
}
