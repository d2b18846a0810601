package enginetest

import (
	"fmt"

	"github.com/urbd/urbd/replication/engine"
	"github.com/urbd/urbd/ublk/uring"
	"golang.org/x/sys/unix"
)

// Disk is a fake backing device. Each operation is a NOP on the ring, so it takes one turn of the loop, as the fastest
// disk would.
type Disk struct {
	Data  []byte            // If it is nil, the disk stores nothing.
	Meta  []byte            // may be nil
	Fail  func(op Op) int32 // If set, it returns the errno of each operation. It runs on the engine's thread.
	Trace func(op Op)       // If set, it is called for each operation.
	Hold  bool              // operations stay in flight until Release

	ring   *uring.Ring
	kind   uring.Kind
	ev     engine.DiskEvents
	flight []flight
	free   []uint32
	n      int
	held   []uint32
}

// Op is an operation on a Disk.
type Op struct {
	Name string // read, write, flush, discard, zero, meta
	Off  uint64
	N    uint64
	FUA  bool // or durable
}

type flight struct {
	id    uint64
	errno int32
}

// Open is an engine.OpenDisk.
func (d *Disk) Open(r *uring.Ring, ev engine.DiskEvents) (engine.Disk, error) {
	d.ring, d.ev = r, ev
	d.kind = r.Attach(d)
	return d, nil
}

// start puts an operation in flight and tells whether it works.
func (d *Disk) start(id uint64, op Op) bool {
	f := flight{id: id}
	if d.Trace != nil {
		d.Trace(op)
	}
	switch {
	case d.Fail != nil && d.Fail(op) != 0:
		f.errno = d.Fail(op)
	case op.Name == "meta" && d.Meta != nil && op.Off+op.N > uint64(len(d.Meta)),
		op.Name != "meta" && d.Data != nil && op.Off+op.N > uint64(len(d.Data)):
		f.errno = int32(unix.EIO)
	}
	var i uint32
	if len(d.free) > 0 {
		i = d.free[len(d.free)-1]
		d.free = d.free[:len(d.free)-1]
		d.flight[i] = f
	} else {
		i = uint32(len(d.flight))
		d.flight = append(d.flight, f)
	}
	d.n++
	if d.Hold {
		d.held = append(d.held, i)
	} else {
		d.nop(i)
	}
	return f.errno == 0
}

func (d *Disk) nop(i uint32) {
	d.ring.SQE().Nop().SetToken(uring.MakeToken(d.kind, 0, 0, i))
}

// Release completes the operations that Hold has delayed. Call it on the engine's thread.
func (d *Disk) Release() {
	d.Hold = false
	for _, i := range d.held {
		d.nop(i)
	}
	d.held = d.held[:0]
}

// Complete is uring.Handler.
func (d *Disk) Complete(t uring.Token, _ int32, _ uint32) {
	f := d.flight[t.Index()]
	d.free = append(d.free, t.Index())
	d.n--
	d.ev.DiskDone(f.id, f.errno)
}

// Read is engine.Disk.
func (d *Disk) Read(id, off uint64, mem []byte) {
	if d.start(id, Op{"read", off, uint64(len(mem)), false}) && d.Data != nil {
		copy(mem, d.Data[off:])
	}
}

// Write is engine.Disk.
func (d *Disk) Write(id, off uint64, mem []byte, fua bool) {
	if d.start(id, Op{"write", off, uint64(len(mem)), fua}) && d.Data != nil {
		copy(d.Data[off:], mem)
	}
}

// Flush is engine.Disk.
func (d *Disk) Flush(id uint64) { d.start(id, Op{Name: "flush"}) }

// Discard is engine.Disk.
func (d *Disk) Discard(id, off, n uint64, fua bool) {
	if d.start(id, Op{"discard", off, n, fua}) && d.Data != nil {
		clear(d.Data[off : off+n])
	}
}

// WriteZeroes is engine.Disk.
func (d *Disk) WriteZeroes(id, off, n uint64, _, fua bool) {
	if d.start(id, Op{"zero", off, n, fua}) && d.Data != nil {
		clear(d.Data[off : off+n])
	}
}

// WriteMeta is engine.Disk.
func (d *Disk) WriteMeta(id, off uint64, mem []byte, durable bool) {
	if d.start(id, Op{"meta", off, uint64(len(mem)), durable}) && d.Meta != nil {
		copy(d.Meta[off:], mem)
	}
}

// WriteMetaFUA is engine.Disk.
func (d *Disk) WriteMetaFUA(id, off uint64, mem []byte) { d.WriteMeta(id, off, mem, true) }

// InFlight is engine.Disk.
func (d *Disk) InFlight() int { return d.n }

// Close is engine.Disk.
func (d *Disk) Close() error {
	if d.n > 0 {
		return fmt.Errorf("enginetest: closed with %d operations in flight", d.n)
	}
	d.ring.Detach(d.kind)
	return nil
}
