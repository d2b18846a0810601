package ublktest

import (
	"fmt"
	"os"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/ublk/queue"
	"github.com/urbd/urbd/ublk/uapi"
	"github.com/urbd/urbd/ublk/uring"
)

// Null answers everything at once and keeps nothing.
type Null struct{}

// Open does nothing.
func (Null) Open(*uring.Ring) error { return nil }

// Request succeeds.
func (Null) Request(q *queue.Queue, r *queue.Request) { q.Complete(r.Tag, 0) }

// Close does nothing.
func (Null) Close() error { return nil }

// RAM keeps the data in memory that the caller owns, across servers.
type RAM struct {
	Data []byte // as long as the disk
}

// Open does nothing.
func (*RAM) Open(*uring.Ring) error { return nil }

// Close does nothing.
func (*RAM) Close() error { return nil }

// Request copies.
func (t *RAM) Request(q *queue.Queue, r *queue.Request) {
	if r.Op == uapi.OpFlush {
		q.Complete(r.Tag, 0)
		return
	}
	at := t.Data[r.Sector<<9:][:uint64(r.Sectors)<<9]
	switch r.Op {
	case uapi.OpRead:
		copy(r.Data, at)
	case uapi.OpWrite:
		copy(at, r.Data)
	case uapi.OpDiscard, uapi.OpWriteZeroes:
		clear(at)
	default:
		q.Complete(r.Tag, -int32(unix.EOPNOTSUPP))
		return
	}
	q.Complete(r.Tag, 0)
}

// File serves a file or block device through the ring.
type File struct {
	Path   string
	Direct bool // O_DIRECT

	f    *os.File
	ring *uring.Ring
	kind uring.Kind
	out  map[uring.Token]pending // a test's convenience; an engine has a table
	next uint32
}

type pending struct {
	q *queue.Queue
	r *queue.Request
}

// Open opens the file.
func (t *File) Open(r *uring.Ring) (err error) {
	flags := os.O_RDWR
	if t.Direct {
		flags |= unix.O_DIRECT
	}
	if t.f, err = os.OpenFile(t.Path, flags, 0); err != nil {
		return err
	}
	t.ring, t.kind, t.out = r, r.Attach(t), map[uring.Token]pending{}
	return nil
}

// Close closes it.
func (t *File) Close() error {
	if t.f == nil {
		return nil
	}
	return t.f.Close()
}

// Request submits the operation.
func (t *File) Request(q *queue.Queue, r *queue.Request) {
	fd, off, n := int(t.f.Fd()), int64(r.Sector)<<9, int64(r.Sectors)<<9
	s := t.ring.SQE()
	switch r.Op {
	case uapi.OpRead:
		s.Read(fd, r.Data, off, 0)
	case uapi.OpWrite:
		flags := 0
		if r.FUA() {
			flags = unix.RWF_DSYNC
		}
		s.Write(fd, r.Data, off, flags)
	case uapi.OpFlush:
		s.Fsync(fd, true)
	case uapi.OpDiscard:
		s.Fallocate(fd, unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, off, n)
	case uapi.OpWriteZeroes:
		mode := uint32(unix.FALLOC_FL_PUNCH_HOLE | unix.FALLOC_FL_KEEP_SIZE)
		if r.NoUnmap() {
			mode = unix.FALLOC_FL_ZERO_RANGE
		}
		s.Fallocate(fd, mode, off, n)
	default:
		panic(fmt.Sprintf("ublktest: %v", r))
	}
	t.next++
	tok := uring.MakeToken(t.kind, r.Op, r.Gen, t.next)
	s.SetToken(tok)
	t.out[tok] = pending{q, r}
}

// Complete answers.
func (t *File) Complete(tok uring.Token, res int32, _ uint32) {
	p := t.out[tok]
	delete(t.out, tok)
	if res >= 0 && p.r.Data != nil && int(res) != len(p.r.Data) {
		res = -int32(unix.EIO) // a file shorter than the disk
	}
	p.q.Complete(p.r.Tag, min(res, 0))
}
