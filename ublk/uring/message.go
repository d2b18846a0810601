package uring

import (
	"unsafe"

	"golang.org/x/sys/unix"
)

// iovec is struct iovec with a plain address. The array of them is not on the
// Go heap, so no Go pointer may be stored there; whoever owns the memory keeps
// it in place until the kernel is done.
type iovec struct {
	base uintptr
	len  uint64
}

var _ [unsafe.Sizeof(unix.Iovec{})]byte = [unsafe.Sizeof(iovec{})]byte{}

// Message is a struct msghdr and the iovecs that it lists, off-heap. It may grow until the
// kernel has seen its submission.
type Message struct {
	Hdr *unix.Msghdr // for SQE.SendMsg
	iov []iovec
	n   int
}

// NewMessage carves a message of up to n iovecs out of mem.
func NewMessage(mem *Mem, n int) Message {
	m := Message{Hdr: Carve[unix.Msghdr](mem), iov: CarveSlice[iovec](mem, n)}
	m.Hdr.Iov = (*unix.Iovec)(unsafe.Pointer(unsafe.SliceData(m.iov)))
	return m
}

// MessageSize is what NewMessage carves at most, in bytes.
func MessageSize(n int) int {
	return int(unsafe.Sizeof(unix.Msghdr{})) + n*int(unsafe.Sizeof(iovec{})) + 128
}

// Reset empties the message.
func (m *Message) Reset() {
	m.n = 0
	m.Hdr.SetIovlen(0)
}

// Drop takes the first n bytes out of the message, because they have been sent.
func (m *Message) Drop(n uint64) {
	for i := 0; i < m.n && n > 0; i++ {
		part := min(n, m.iov[i].len)
		m.iov[i], n = iovec{m.iov[i].base + uintptr(part), m.iov[i].len - part}, n-part
	}
}

// Room is how many iovecs are free.
func (m *Message) Room() int { return len(m.iov) - m.n }

// Add appends b without its first skip bytes and returns what is left of skip.
// Bytes that directly follow the last ones in memory share their iovec.
func (m *Message) Add(b []byte, skip uint64) uint64 {
	n := uint64(len(b))
	if skip >= n {
		return skip - n
	}
	base := uintptr(unsafe.Pointer(unsafe.SliceData(b))) + uintptr(skip)
	n -= skip
	if last := m.n - 1; last >= 0 && m.iov[last].base+uintptr(m.iov[last].len) == base {
		m.iov[last].len += n
		return 0
	}
	m.iov[m.n] = iovec{base, n}
	m.n++
	m.Hdr.SetIovlen(m.n)
	return 0
}
