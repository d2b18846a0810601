package actlog

import (
	"bytes"
	"encoding/binary"

	"github.com/urbd/urbd/replication/unit"
)

// Pending returns the number of slot changes that wait for Prepare.
func (l *Log) Pending() int { return l.npend }

// InFlight reports whether a prepared transaction is not committed yet. Prepare
// has to wait for it.
func (l *Log) InFlight() bool { return l.inFlight }

// Prepare encodes the pending changes as one transaction into dst, which has to
// hold BlockSize bytes, and returns the block of the activity log area that dst
// goes to.
//
// The caller first makes the bitmap pages of the Evicted extents stable, and their data if EvictsUnflushed. It then
// writes dst with FUA, and finally calls Committed.
//
// Without pending changes, the transaction only repeats unchanged slots (the context). To initialise a ring at
// attach or after a move, the caller prepares and commits Ring.Blocks() such transactions (drbd_al_initialize).
// Prepare panics while another transaction is in flight. Mirrors __al_write_transaction.
func (l *Log) Prepare(dst []byte) (block int) {
	if l.inFlight {
		panic("actlog: two transactions in flight")
	}
	l.inFlight = true
	l.writing, l.nwrit, l.npend = l.pending, l.npend, 0
	for n, i := range l.writing[:l.nwrit] {
		l.evicted[n] = l.slots[i].disk
	}
	l.encode(dst[:BlockSize])
	l.window += ContextEntries
	if l.window >= len(l.slots) {
		l.window = 0
	}
	return l.ring.BlockOf(l.number)
}

// Evicted calls yield for each extent that the transaction in flight removes
// from the log: bits that were set in them have to be on disk first.
func (l *Log) Evicted(yield func(unit.Extent) bool) {
	for _, e := range l.evicted[:l.nwrit] {
		if e != free && !yield(e) {
			return
		}
	}
}

// Extends reports whether the transaction in flight adds extents to a log that has some on disk already.
func (l *Log) Extends() bool {
	return l.nwrit > 0 && l.slots[len(l.slots)-1].disk != free // The last slot is the first to be handed out.
}

// EvictsUnflushed reports whether the transaction in flight removes an extent whose writes may still be in a volatile
// cache. The data have to be flushed before that transaction.
//
// The slot that was released first is reused first. So one flush serves until all slots that were idle at that time are
// used up, however many transactions that takes.
func (l *Log) EvictsUnflushed() bool {
	for n, i := range l.writing[:l.nwrit] {
		if l.evicted[n] != free && l.slots[i].released > l.flushed {
			return true
		}
	}
	return false
}

// NoteFlush notes that a flush of the data begins for the transaction in flight. If the flush fails, the caller must
// prepare no further transaction.
func (l *Log) NoteFlush() { l.flushed = l.durable + 1 }

// unusedEntries read as noSlot or free.
var unusedEntries = bytes.Repeat([]byte{0xff}, BlockSize-offUpdateSlot)

// encode builds the block of the transaction in flight. It lists the newest update first. The context shows the
// slots as they were before these updates.
func (l *Log) encode(b []byte) {
	be := binary.BigEndian
	clear(b[:offUpdateSlot])
	copy(b[offUpdateSlot:BlockSize], unusedEntries)
	be.PutUint32(b[offMagic:], magic)
	be.PutUint32(b[offNumber:], l.number)
	be.PutUint16(b[offType:], typeUpdate)
	be.PutUint16(b[offUpdates:], uint16(l.nwrit))
	be.PutUint16(b[offContextSize:], uint16(len(l.slots)))
	be.PutUint16(b[offContextStart:], uint16(l.window))
	l.seq.put(b)
	for n := range l.nwrit {
		i := l.writing[l.nwrit-1-n]
		be.PutUint16(b[offUpdateSlot+2*n:], i)
		putExtent(b[offUpdateExtent+4*n:], l.slots[i].extent)
	}
	for n := range min(ContextEntries, len(l.slots)-l.window) {
		putExtent(b[offContext+4*n:], l.slots[l.window+n].disk)
	}
	be.PutUint32(b[offCRC:], checksum(b))
}

// Committed ends the transaction in flight: its block is stable. All tickets up
// to the returned one are fulfilled. Mirrors lc_committed.
func (l *Log) Committed() Ticket {
	if !l.inFlight {
		panic("actlog: no transaction in flight")
	}
	for _, i := range l.writing[:l.nwrit] {
		s := &l.slots[i]
		s.disk = s.extent
		switch {
		case s.refs > 0:
		case s.ahead:
			l.idle.pushBack(l.slots, int32(i))
		default:
			l.idle.pushFront(l.slots, int32(i))
		}
		s.ahead = false
	}
	l.inFlight, l.nwrit = false, 0
	l.number = l.ring.after(l.number)
	l.durable++
	return l.durable
}

// Number returns the tr_number of the next transaction.
func (l *Log) Number() uint32 { return l.number }

// ContinueAt sets the tr_number of the next transaction. If the ring on disk is kept, its numbering must continue,
// because Replay would take lower numbers for older transactions. A ring of initialised blocks must start at 0,
// because Replay accepts a torn first transaction only at that position.
func (l *Log) ContinueAt(number uint32) { l.number = number }
