package disk

import (
	"errors"
	"fmt"

	"github.com/urbd/urbd/ublk/uring"
)

// Events receives the completions of a Device.
type Events interface {
	// DiskDone reports that the operation id has ended. errno is 0, or the positive errno of the first part that
	// failed. DiskDone is called only from the ring's Dispatch, never from within a submitting method.
	DiskDone(id uint64, errno int32)
}

// Watcher is an optional extension of Events, for a caller that has to distinguish a slow disk from a dead one. Its
// methods are called like DiskDone, and before it.
type Watcher interface {
	// DiskProgress says that an operation of several parts or stages, other than a write, has done one of them.
	DiskProgress(id uint64)
	// ReadFailed says that the data device itself has failed a read, also if that was after GiveUp.
	ReadFailed(id uint64, off, n uint64)
}

// Options configure a Device.
type Options struct {
	Lanes int // The most parts in the kernel at a time. 0 means the device's queue depth, up to 256.
}

// Stats are the counters of a Device.
type Stats struct {
	Parts   uint64 // Parts that were submitted to the kernel.
	Retries uint64 // Parts that were resubmitted after a transient error.
	Errors  uint64 // Operations that failed.
}

// Device does asynchronous I/O on a volume's data and meta data, as a handler on an engine's ring. Only the ring's
// thread may call its methods. Memory that is passed to it must be off the Go heap and page aligned, and must stay
// unchanged until DiskDone.
type Device struct {
	ring   *uring.Ring
	kind   uring.Kind
	events Events
	data   *File
	meta   *File

	ops            slab
	waiting        fifo
	lanes          []lane
	free           *lane
	zeros          []byte
	trim           func(s *uring.SQE, fd int, off, n uint64) // Fills in the submission of a discard.
	scratch        *uring.Mem                                // The buffer for reading back discarded ranges. It is nil until it is needed.
	scratchUser    *op                                       // The operation that uses scratch.
	scratchWaiters fifo                                      // The operations that wait for scratch.
	surveys        surveys
	busy           int // How many operations have not been reported yet.
	closed         bool
	stats          Stats

	// writeBackFailed is true if a cache may have lost writes to the data device. The kernel may
	// have told that to an operation with FUA alone, so we fail all later flushes.
	writeBackFailed bool

	flusher  *op  // The one operation that may flush the page cache now.
	flushers fifo // The operations that wait for it.

	zeroer  *op  // The one operation that zeroes in parts now.
	zeroers fifo // The operations that wait for it.

	flushes []*op // With direct I/O: the flushes of the data device that are under way, oldest first.
}

// A lane is a slot for one part of an operation that is in the kernel.
type lane struct {
	next  *lane
	op    *op
	index uint32
	gen   uint16
	tries uint8
	call  *blockingCall // The system call that a goroutine makes for the part, or nil.
	off   uint64        // The offset from the start of the operation.
	n     uint64        // The bytes that are left.
}

const maxLanes = 256

// New attaches a data device and its meta-data device to the ring. With internal meta data, both are the same File. The
// Device closes neither.
func New(r *uring.Ring, ev Events, data, meta *File, o Options) (*Device, error) {
	zeros, err := zeroPages()
	if err != nil {
		return nil, fmt.Errorf("attach %s: %w", data.path, err)
	}
	if o.Lanes == 0 {
		o.Lanes = int(min(max(data.limits.Requests, 16), maxLanes))
	}
	d := &Device{ring: r, events: ev, data: data, meta: meta, zeros: zeros, trim: discard, lanes: make([]lane, o.Lanes)}
	if data.block && data.limits.Discard {
		if err := d.makeScratch(); err != nil {
			return nil, fmt.Errorf("attach %s: %w", data.path, err)
		}
	}
	for i := range d.lanes {
		d.lanes[i].index = uint32(i)
		d.putLane(&d.lanes[i])
	}
	d.kind = r.Attach(d)
	return d, nil
}

// Read fills mem from byte off of the data device.
func (d *Device) Read(id uint64, off uint64, mem []byte) {
	o := d.start(id, d.data, opRead, off, uint64(len(mem)))
	o.mem = mem
	d.submit(o)
}

// Write writes mem at byte off of the data device. With fua it is durable when
// it is done.
func (d *Device) Write(id uint64, off uint64, mem []byte, fua bool) {
	o := d.start(id, d.data, opWrite, off, uint64(len(mem)))
	o.mem, o.fua = mem, fua
	d.data.recent.add(off)
	d.submit(o)
}

// Flush makes all completed writes to the data device durable.
func (d *Device) Flush(id uint64) {
	d.flush(id, d.data)
}

// WriteZeroes makes n bytes from off of the data device read as zero, by
// unmapping them where mayUnmap allows it and the device can.
func (d *Device) WriteZeroes(id uint64, off, n uint64, mayUnmap, fua bool) {
	o := d.start(id, d.data, opZeroRange, off, n)
	o.fua = fua
	if mayUnmap {
		o.code = opPunch
	}
	d.chooseZeroMethod(o)
	if o.errno != 0 || !o.zeroesInParts() {
		d.submit(o)
		return
	}
	d.busy++
	d.queueZeroing(o)
	d.pump()
}

// WriteMeta writes mem at byte off of the meta-data device. If mem is nil, it only flushes. With durable, mem and all
// completed writes to that device are stable when the operation is done (REQ_PREFLUSH | REQ_FUA).
func (d *Device) WriteMeta(id uint64, off uint64, mem []byte, durable bool) {
	if mem == nil {
		d.flush(id, d.meta)
		return
	}
	o := d.start(id, d.meta, opWrite, off, uint64(len(mem)))
	o.mem, o.fua = mem, durable
	if durable && d.meta.limits.VolatileCache {
		o.begin(preflush)
	}
	d.submit(o)
}

// WriteMetaFUA writes mem at byte off of the meta-data device. It is stable when it is done, but earlier writes need not
// be (REQ_FUA).
func (d *Device) WriteMetaFUA(id uint64, off uint64, mem []byte) {
	o := d.start(id, d.meta, opWrite, off, uint64(len(mem)))
	o.mem, o.fua = mem, true
	d.submit(o)
}

// flush flushes f. On a device without a volatile cache it is a no-op.
func (d *Device) flush(id uint64, f *File) {
	o := d.start(id, f, opFlush, 0, 0)
	if !f.limits.VolatileCache {
		o.code = opNop
	}
	d.submit(o)
}

// InFlight returns how many operations were not yet reported.
func (d *Device) InFlight() int { return d.busy }

// Close takes the Device off the ring. Nothing may be in flight.
func (d *Device) Close() error {
	if d.busy > 0 {
		panic(fmt.Sprintf("disk: %s closed with %d operations in flight", d.data.path, d.busy))
	}
	if d.closed {
		return errors.New("disk: closed twice")
	}
	d.closed = true
	d.ring.Detach(d.kind)
	if d.scratch != nil {
		return d.scratch.Close()
	}
	return nil
}
