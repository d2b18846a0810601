package disk

import (
	"fmt"
	"sync"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/ublk/uring"
)

// This file submits operations to io_uring. An operation is split into parts that the device takes in one piece, and
// each part in the kernel occupies a lane. The number of lanes limits the queue depth, and operations wait for a free
// lane in the order of their arrival. complete.go takes the completions.

// maxTries limits how often a part is submitted after transient errors.
const maxTries = 200

// triesWithoutSpace is how often a part is submitted to a file system that says it is full.
const triesWithoutSpace = 4

// zeroPages is memory that is only ever read: the system backs it with its
// page of zeroes.
var zeroPages = sync.OnceValues(func() ([]byte, error) {
	m, err := uring.NewMem(maxPart, uring.MemOptions{})
	if err != nil {
		return nil, err
	}
	return m.Bytes(), nil
})

// start allocates an operation. One that reaches beyond the end of the device fails with EIO.
func (d *Device) start(id uint64, f *File, c code, off, n uint64) *op {
	o := d.ops.get()
	o.id, o.file, o.code, o.off, o.n, o.phase = id, f, c, off, n, mainPart
	size := uint64(f.Size())
	if off > size || n > size-off {
		o.errno = int32(unix.EIO)
	}
	return o
}

// submit queues o, and issues as many parts as there are free lanes.
func (d *Device) submit(o *op) {
	d.busy++
	if o.errno != 0 || (o.n == 0 && o.code != opFlush) {
		o.code = opNop
	}
	d.queue(o)
	d.pump()
}

// queue lets o wait for a lane. Operations that flush the page cache run one at a time. The kernel reports a failed
// write-back to only one of them, so another one could succeed without the data before we hear of the failure.
func (d *Device) queue(o *op) {
	if d.flushesPageCache(o) {
		if d.flusher != nil && d.flusher != o {
			d.flushers.push(o)
			return
		}
		d.flusher = o
	}
	d.waiting.push(o)
}

// flushesPageCache reports whether the current phase of o writes back what the page cache has of the data device.
func (d *Device) flushesPageCache(o *op) bool {
	return !o.file.direct && o.file == d.data && o.flushes()
}

// nextFlusher gives the turn to the oldest operation that waits to flush the page cache.
func (d *Device) nextFlusher() {
	d.flusher = d.flushers.head
	if d.flusher != nil {
		d.flushers.pop()
		d.waiting.push(d.flusher)
	}
}

// pump fills free lanes, oldest operation first.
func (d *Device) pump() {
	for d.free != nil && d.waiting.head != nil {
		o := d.waiting.head
		d.issue(o)
		if o.code == opNop || !o.hasPartsLeft() {
			d.waiting.pop()
		}
	}
}

// issue puts the next part of o on a lane.
func (d *Device) issue(o *op) {
	l := d.getLane()
	l.op, l.off, l.n = o, o.issued, o.n-o.issued
	if o.isOneCommand() {
		l.off, l.n = 0, o.n
	} else {
		l.n = min(l.n, uint64(o.file.limits.MaxIO))
	}
	o.issued += max(l.n, 1)
	o.lanes++
	d.noteFlush(o)
	d.send(l)
}

// send submits a lane's part, or what is left of it.
func (d *Device) send(l *lane) {
	o := l.op
	s := d.ring.SQE()
	fd, at := o.file.fd, int64(o.off+l.off)
	switch {
	case o.phase != mainPart || o.code == opFlush:
		s.Fsync(fd, true)
	case o.code == opRead:
		mem := o.mem[l.off : l.off+l.n]
		if i, ok := d.ring.Fixed(mem); ok {
			s.ReadFixed(fd, mem, at, 0, i)
		} else {
			s.Read(fd, mem, at, 0)
		}
	case o.code == opWrite:
		mem := o.mem[l.off : l.off+l.n]
		if i, ok := d.ring.Fixed(mem); ok {
			s.WriteFixed(fd, mem, at, o.flags(), i)
		} else {
			s.Write(fd, mem, at, o.flags())
		}
	case o.code == opWriteZeros:
		s.Write(fd, d.zeros[:l.n], at, o.flags())
	case o.code == opDiscard && o.file.noTrimCmd.Load():
		o.byIoctl = true
		if l.inGoroutine(s, trimByIoctl(o.off, o.n)) != nil {
			s.Nop()
			o.fail(int32(unix.EINVAL)) // The discard goes on by writing zeroes.
		}
	case o.code == opSurvey:
		if l.inGoroutine(s, d.surveys.running.run) != nil {
			s.Nop()
		}
	case o.code == opDiscard:
		d.trim(s, fd, o.off, o.n)
	case o.code == opPunch:
		s.Fallocate(fd, unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, at, int64(d.zeroedAtOnce(l)))
	case o.code == opZeroRange:
		s.Fallocate(fd, unix.FALLOC_FL_ZERO_RANGE|unix.FALLOC_FL_KEEP_SIZE, at, int64(d.zeroedAtOnce(l)))
	case o.code == opNop:
		s.Nop()
	default:
		panic(fmt.Sprintf("disk: operation %d", o.code))
	}
	if l.tries > 0 {
		s.Async()
	}
	s.SetToken(uring.MakeToken(d.kind, 0, l.gen, l.index))
	d.stats.Parts++
}

// flags returns the flags of a write. A write with RWF_DSYNC completes inline, whereas a flush needs a worker thread.
func (o *op) flags() int {
	if o.writesThrough() {
		return unix.RWF_DSYNC
	}
	return 0
}

// discard fills in a BLOCK_URING_CMD_DISCARD (Linux 6.12). The field addr has the offset in bytes. The field addr3,
// where the command area starts, has the length.
func discard(s *uring.SQE, fd int, off, n uint64) {
	const blockURingCmdDiscard = 0x1200 // _IO(0x12, 0)
	const addr = 16 - 48                // from addr3
	cmd := s.URingCmd(fd, blockURingCmdDiscard).Cmd()
	*(*uint64)(cmd) = n
	*(*uint64)(unsafe.Add(cmd, addr)) = off
}

func (d *Device) getLane() *lane {
	l := d.free
	d.free = l.next
	l.next = nil
	return l
}

func (d *Device) putLane(l *lane) {
	l.op, l.tries = nil, 0
	l.gen++
	l.next = d.free
	d.free = l
}
