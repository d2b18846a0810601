package pair

import (
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/ublk"
)

// open opens the device as an application does. A node that is Secondary refuses
// (kernel DRBD), or has a read-only device, which is as much as urbd can do.
func (n *Node) open(flags int) (*os.File, error) {
	if n.Kind == Urbd && ublk.IsReadOnly(n.Minor) {
		return nil, unix.EROFS
	}
	return os.OpenFile(n.Device(), flags|unix.O_DIRECT, 0)
}

// ErrorName is an I/O error as it can be compared. That a node is not Primary has one
// name, whether it has no device yet or one that cannot be opened.
func ErrorName(err error) string {
	var no syscall.Errno
	switch {
	case errors.Is(err, os.ErrNotExist), errors.Is(err, unix.EROFS), errors.Is(err, unix.EMEDIUMTYPE):
		return "not-primary"
	case errors.As(err, &no):
		return unix.ErrnoName(no)
	}
	return err.Error()
}

// Write writes b at from. b is aligned.
func (n *Node) Write(from uint64, b []byte) error {
	f, err := n.open(os.O_RDWR)
	if err != nil {
		return err
	}
	defer f.Close()
	_, err = f.WriteAt(b, int64(from))
	return err
}

// Read returns a checksum of s.
func (n *Node) Read(s Span) (string, error) {
	f, err := n.open(os.O_RDONLY)
	if err != nil {
		return "", err
	}
	defer f.Close()
	b := Aligned(int(s.Length))
	_, err = f.ReadAt(b, int64(s.From))
	return fmt.Sprintf("%08x", crc32.Checksum(b, crc32.MakeTable(crc32.Castagnoli))), err
}

// Discard discards the range s.
func (n *Node) Discard(s Span) error { return n.ranged(unix.BLKDISCARD, s) }

// Zero writes zeroes without sending them.
func (n *Node) Zero(s Span) error { return n.ranged(unix.BLKZEROOUT, s) }

func (n *Node) ranged(request uint, s Span) error {
	f, err := n.open(os.O_RDWR)
	if err != nil {
		return err
	}
	defer f.Close()
	return blockRange(f, request, s.From, s.Length)
}

// Flush makes what was written durable.
func (n *Node) Flush() error {
	f, err := n.open(os.O_RDWR)
	if err != nil {
		return err
	}
	defer f.Close()
	return f.Sync()
}
