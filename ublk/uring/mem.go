package uring

import (
	"fmt"
	"unsafe"

	"golang.org/x/sys/unix"
)

// MemOptions say how a Mem is backed.
type MemOptions struct {
	Populate    bool // fault every page in now
	Lock        bool // mlock now (implies Populate)
	LockOnFault bool // mlock each page when it is first touched (MLOCK_ONFAULT)
	DontFork    bool // not in forked children (MADV_DONTFORK)
	HugePages   bool // ask for transparent huge pages before the first touch
	SmallPages  bool // forbid them: a touch takes 4 KiB, not 2 MiB
}

// Mem is page-aligned anonymous memory outside of the Go heap. The kernel may
// hold its address for as long as the Mem is open. It is zero at first.
type Mem struct {
	b     []byte
	used  int // what Carve handed out
	fixed *region
}

// NewMem maps size bytes, rounded up to whole pages.
func NewMem(size int, o MemOptions) (*Mem, error) {
	page := unix.Getpagesize()
	size = (size + page - 1) &^ (page - 1)
	b, err := unix.Mmap(-1, 0, size, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANONYMOUS|unix.MAP_NORESERVE)
	if err != nil {
		return nil, fmt.Errorf("map %d bytes: %w", size, err)
	}
	m := &Mem{b: b}
	if err := m.set(o); err != nil {
		_ = unix.Munmap(b) // the first error says more
		return nil, err
	}
	return m, nil
}

// set applies o to the whole mapping.
func (m *Mem) set(o MemOptions) error {
	if o.DontFork {
		if err := unix.Madvise(m.b, unix.MADV_DONTFORK); err != nil {
			return fmt.Errorf("keep %d bytes out of children: %w", len(m.b), err)
		}
	}
	// A kernel without transparent huge pages says EINVAL to both.
	if o.HugePages {
		_ = unix.Madvise(m.b, unix.MADV_HUGEPAGE)
	}
	if o.SmallPages {
		_ = unix.Madvise(m.b, unix.MADV_NOHUGEPAGE)
	}
	if o.Lock || o.LockOnFault {
		if err := m.lock(!o.Lock); err != nil {
			return fmt.Errorf("lock %d bytes: %w (raise RLIMIT_MEMLOCK or give CAP_IPC_LOCK)", len(m.b), err)
		}
	}
	if o.Populate {
		return m.Populate(0, len(m.b))
	}
	return nil
}

// lock is mlock2(2).
func (m *Mem) lock(onFault bool) error {
	const mlockOnFault = 1 // MLOCK_ONFAULT
	flags := uintptr(0)
	if onFault {
		flags = mlockOnFault
	}
	if _, _, errno := unix.Syscall(unix.SYS_MLOCK2, uintptr(m.Addr()), uintptr(len(m.b)), flags); errno != 0 {
		return errno
	}
	return nil
}

// Bytes returns all of it.
func (m *Mem) Bytes() []byte { return m.b }

// Addr returns the address of the first byte.
func (m *Mem) Addr() unsafe.Pointer { return unsafe.Pointer(unsafe.SliceData(m.b)) }

// Carve returns the next n bytes at a multiple of align, a power of two, and
// never takes them back. Panics when they don't fit: sizes are fixed at start.
func (m *Mem) Carve(n, align int) []byte {
	at := (m.used + align - 1) &^ (align - 1)
	if at+n > len(m.b) {
		panic(fmt.Sprintf("uring: carve %d bytes at %d of %d", n, at, len(m.b)))
	}
	m.used = at + n
	return m.b[at : at+n : at+n]
}

// Carve returns the next T of m, zero.
func Carve[T any](m *Mem) *T {
	var t T
	return (*T)(unsafe.Pointer(unsafe.SliceData(m.Carve(int(unsafe.Sizeof(t)), 64))))
}

// CarveSlice returns the next n T of m, zero. T must not hold Go pointers
// that nothing else keeps alive: the collector does not look here.
func CarveSlice[T any](m *Mem, n int) []T {
	var t T
	return unsafe.Slice((*T)(unsafe.Pointer(unsafe.SliceData(m.Carve(n*int(unsafe.Sizeof(t)), 64)))), n)
}

// Populate faults in n bytes from off, both whole pages.
func (m *Mem) Populate(off, n int) error {
	const madvPopulateWrite = 23 // MADV_POPULATE_WRITE, kernel 5.14
	if err := unix.Madvise(m.b[off:off+n], madvPopulateWrite); err != nil {
		return fmt.Errorf("populate %d bytes: %w", n, err)
	}
	return nil
}

// GiveBack returns the pages of n bytes from off to the system, both whole
// pages. They read as zero and are faulted in again by the next touch. Nothing
// in the kernel may be using them.
func (m *Mem) GiveBack(off, n int) error {
	const madvDontneedLocked = 24 // MADV_DONTNEED_LOCKED, kernel 5.18: mlockall may be in force
	if m.fixed != nil {
		if err := m.fixed.drop(off, n); err != nil {
			return err
		}
	}
	if err := unix.Madvise(m.b[off:off+n], madvDontneedLocked); err != nil {
		return fmt.Errorf("give back %d bytes: %w", n, err)
	}
	return nil
}

// Resident returns how many bytes are in memory now.
func (m *Mem) Resident() (int, error) {
	page := unix.Getpagesize()
	vec := make([]byte, len(m.b)/page)
	if len(vec) == 0 {
		return 0, nil
	}
	_, _, errno := unix.Syscall(unix.SYS_MINCORE, uintptr(m.Addr()), uintptr(len(m.b)), uintptr(unsafe.Pointer(&vec[0])))
	if errno != 0 {
		return 0, fmt.Errorf("mincore: %w", errno)
	}
	n := 0
	for _, v := range vec {
		n += int(v&1) * page
	}
	return n, nil
}

// Close unmaps. All slices of it are dead; the kernel must hold none.
func (m *Mem) Close() error {
	if m.b == nil {
		return nil
	}
	if m.fixed != nil {
		m.fixed.close()
		m.fixed = nil
	}
	b := m.b
	m.b = nil
	return unix.Munmap(b)
}
