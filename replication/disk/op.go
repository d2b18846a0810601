package disk

// code is the system call that an operation uses at present. It changes when the operation falls back to another
// method.
type code uint8

const (
	opRead code = iota
	opWrite
	opFlush
	opDiscard    // BLOCK_URING_CMD_DISCARD, or BLKDISCARD
	opPunch      // FALLOC_FL_PUNCH_HOLE: zero, may unmap
	opZeroRange  // FALLOC_FL_ZERO_RANGE: zero, stays allocated
	opWriteZeros // zeroes written from memory
	opSurvey     // a goroutine looks for holes: see holes.go
	opNop        // an operation that is done, or failed, before it starts
)

// phase says whether an operation is in its main part, or in a flush around it.
type phase uint8

const (
	preflush phase = iota // A flush before the main part, for earlier writes.
	mainPart
	postflush // A flush after the main part, in place of FUA.
)

// op is one operation of a Device's caller. It is allocated from a slab.
type op struct {
	next *op // The next operation in the same queue, or in the free list.

	file  *File
	id    uint64
	mem   []byte
	off   uint64 // bytes
	n     uint64 // bytes
	code  code
	phase phase
	fua   bool // the main part has to be durable

	discard bool // For a Clear: the range may be deallocated on any device.
	byIoctl bool // The discard that is under way went by BLKDISCARD, which is the last way to discard.

	stage stage // The step that a discard, a Clear or a FindHole has reached.
	discarded

	issued uint64 // bytes handed to lanes, in this phase
	lanes  int    // parts in flight
	errno  int32  // the first error

	abandoned bool // The device was given up while the operation was unfinished.
	isListed  bool // The current phase is a flush in Device.flushes.
}

// begin starts a phase.
func (o *op) begin(p phase) { o.phase, o.issued = p, 0 }

// isOneCommand reports whether the current phase is submitted as one command, whatever its length.
func (o *op) isOneCommand() bool {
	return o.phase != mainPart || (o.code != opRead && o.code != opWrite && o.code != opWriteZeros)
}

// writesThrough reports whether the kernel must be asked to make the changes of the main part durable.
func (o *op) writesThrough() bool {
	return o.fua && o.file.limits.VolatileCache || o.file.limits.mayGainCache
}

// flushes reports whether the current phase can report the loss of earlier writes. A flush can, and so can a
// durable write through the page cache.
func (o *op) flushes() bool {
	return o.phase != mainPart || o.code == opFlush ||
		!o.file.direct && o.writesThrough() && (o.code == opWrite || o.code == opWriteZeros)
}

// hasPartsLeft reports whether parts remain to be issued. After an error none do.
func (o *op) hasPartsLeft() bool { return o.errno == 0 && o.issued < max(o.n, 1) }

// slab allocates operations. It grows to the largest number that was ever outstanding, which the caller bounds, and
// allocates nothing after that.
type slab struct {
	free *op
}

const slabChunk = 64

func (s *slab) get() *op {
	if s.free == nil {
		chunk := make([]op, slabChunk)
		for i := range chunk {
			s.put(&chunk[i])
		}
	}
	o := s.free
	s.free = o.next
	o.next = nil
	return o
}

func (s *slab) put(o *op) {
	*o = op{next: s.free}
	s.free = o
}

// fifo is the queue of operations with parts left to issue.
type fifo struct {
	head, tail *op
}

func (q *fifo) push(o *op) {
	o.next = nil
	if q.head == nil {
		q.head = o
	} else {
		q.tail.next = o
	}
	q.tail = o
}

func (q *fifo) pop() {
	o := q.head
	q.head = o.next
	o.next = nil
}
