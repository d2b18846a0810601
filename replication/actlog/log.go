package actlog

import (
	"fmt"

	"github.com/urbd/urbd/replication/unit"
)

// This file has the activity log in memory: a cache of the extents that may be written without an update of the meta
// data. A write takes references on its extents with Begin, and drops them with End. An extent that is not in the log
// takes a free slot, or evicts the least recently used idle extent, and the write then waits for the transaction that
// stores this change (transaction.go).

// State is the answer to Begin.
type State uint8

const (
	Hot  State = iota // The extents are in the log on disk, so the write may start.
	Cold              // The write must wait for the transaction that its ticket names.
	Full              // The log lacks a slot, or the next transaction lacks room. No reference was taken.
)

func (s State) String() string { return [...]string{"Hot", "Cold", "Full"}[s] }

// Ticket identifies a transaction by counting. A write that holds a ticket may start as soon as Durable() has
// reached that ticket. Unlike the transaction number on disk, a Ticket never wraps.
type Ticket uint64

const none = -1 // no slot

// slot is one element of the cache (struct lc_element).
type slot struct {
	disk       unit.Extent // The extent that the log on disk has in this slot, or free.
	extent     unit.Extent // The slot's extent in memory. It differs from disk while a change is under way.
	refs       uint32      // The number of requests that use the slot.
	ahead      bool        // MarkAhead has chosen the extent, and its transaction is not committed yet.
	written    uint16      // How many sectors were written since the extent entered the log, up to halfExtent.
	ticket     Ticket      // The transaction that makes extent durable.
	released   Ticket      // The first transaction to be prepared after the slot's last write had ended, or 0.
	chain      int32       // The next slot with the same hash.
	prev, next int32       // The neighbours on the idle list.
}

func (s *slot) changing() bool { return s.disk != s.extent }

// Log is the activity log of one volume (struct lru_cache act_log).
//
// Each slot is free, idle, in use or changing. An idle slot has an extent that is recorded on disk, but that no
// request uses. The idle slot that was released first is reused first. A changing slot was chosen for a new extent,
// and is listed in pending or in writing.
type Log struct {
	ring  Ring
	slots []slot
	heads []int32 // The hash table that finds a slot by its extent. Its size is a power of two.

	free []uint16 // The slots without an extent. The last entry is handed out first.
	used int      // The number of slots that requests use.
	idle list     // The idle slots, with the most recently released first.

	pending [MaxUpdates]uint16 // changes for the next transaction, oldest first
	npend   int
	writing [MaxUpdates]uint16 // changes of the transaction on its way to the disk
	nwrit   int
	evicted [MaxUpdates]unit.Extent

	inFlight bool
	number   uint32 // tr_number of the next transaction
	window   int    // al_tr_cycle: first slot of the next context
	durable  Ticket // transactions committed
	flushed  Ticket // The writes that had ended before this transaction was prepared are stable.
	seq      Seq
}

// New returns an empty log with the given number of slots (option al-extents). Its first transaction has the number
// 0. New panics if slots is not in 1..ring.SlotLimit(), so the caller must check the configuration first.
func New(slots int, ring Ring) *Log {
	if slots < 1 || slots > ring.SlotLimit() {
		panic(fmt.Sprintf("actlog: %d slots in a ring of %d blocks", slots, ring.Blocks()))
	}
	l := &Log{
		ring:  ring,
		slots: make([]slot, slots),
		heads: make([]int32, tableSize(slots)),
		free:  make([]uint16, 0, slots),
	}
	l.Reset()
	return l
}

// Reset removes all extents from the log, and gives the next transaction the number 0. It does not change Durable,
// so it fulfils none of the tickets that were given out. Reset is meant for a disk that is attached again after its
// ring was replayed.
func (l *Log) Reset() {
	l.free = l.free[:0]
	for i := range l.slots {
		l.slots[i] = slot{disk: free, extent: free, chain: none, prev: none, next: none}
		l.free = append(l.free, uint16(i))
	}
	for i := range l.heads {
		l.heads[i] = none
	}
	l.idle = list{none, none}
	l.npend, l.nwrit, l.inFlight = 0, 0, false
	l.number, l.window, l.used = 0, 0, 0
}

// Slots returns the number of slots (al-extents).
func (l *Log) Slots() int { return len(l.slots) }

// Durable returns the number of transactions that were committed: every ticket
// up to it is fulfilled.
func (l *Log) Durable() Ticket { return l.durable }

// Begin takes a reference on the extents first..last, both included, for one
// write, until End.
//
// If Begin returns Hot, the write may start. If it returns Cold, the write may start once Durable has reached the
// ticket, and the caller must prepare a transaction if Pending is not 0. If it returns Full, no reference was taken,
// and the caller tries again after the next End or Committed. Waiting requests must be retried in their order of
// arrival and before newer requests. Otherwise a request that spans several extents may starve.
//
// Begin panics if the range could never fit. Mirrors drbd_al_begin_io_nonblock.
func (l *Log) Begin(first, last unit.Extent) (State, Ticket) {
	if first > last || int(last-first) >= min(MaxUpdates, len(l.slots)) {
		panic(fmt.Sprintf("actlog: extents %d..%d in one request", first, last))
	}
	var ticket Ticket
	switch i := l.find(first); {
	case i != none && first == last:
		ticket = l.hold(i)
	case !l.roomFor(first, last):
		return Full, 0
	default: // First hold the extents that are in the log, so that the missing extents cannot evict them.
		ticket = max(l.take(first, last, false), l.take(first, last, true))
	}
	if ticket > l.durable {
		return Cold, ticket
	}
	return Hot, ticket
}

// roomFor reports whether each of the extents first..last is in the log or can be added by the next transaction. An
// idle slot that holds one of these extents does not count as available.
func (l *Log) roomFor(first, last unit.Extent) bool {
	missing, idleHits := 0, 0
	for e := first; ; e++ {
		switch i := l.find(e); {
		case i == none:
			missing++
		case l.slots[i].refs == 0 && !l.slots[i].changing():
			idleHits++
		}
		if e == last {
			break
		}
	}
	return missing == 0 || missing <= MaxUpdates-l.npend && missing <= len(l.free)+l.idle.len(l.slots, missing+idleHits)-idleHits
}

// take takes a reference on each of the extents first..last that is already in the log. If missing is true, it
// instead adds and references the extents that are not in the log. It returns the highest ticket of the extents that
// it has referenced.
func (l *Log) take(first, last unit.Extent, missing bool) (ticket Ticket) {
	for e := first; ; e++ {
		if i := l.find(e); i != none && !missing {
			ticket = max(ticket, l.hold(i))
		} else if i == none && missing {
			ticket = max(ticket, l.hold(l.change(e)))
		}
		if e == last {
			return ticket
		}
	}
}

// hold takes a reference on slot i and returns the transaction that makes its
// extent durable.
func (l *Log) hold(i int32) Ticket {
	s := &l.slots[i]
	if s.refs == 0 && !s.changing() {
		l.idle.remove(l.slots, i)
	}
	if s.refs == 0 {
		l.used++
	}
	s.refs++
	return s.ticket
}

// change chooses a slot for e, and adds the slot to the next transaction (lc_prepare_for_change). It prefers a free
// slot, and otherwise takes the idle slot that was released first.
func (l *Log) change(e unit.Extent) int32 {
	var i int32
	if n := len(l.free); n > 0 {
		i, l.free = int32(l.free[n-1]), l.free[:n-1]
	} else {
		i = l.idle.tail
		l.idle.remove(l.slots, i)
		l.unhash(i)
	}
	s := &l.slots[i]
	s.extent, s.ticket, s.written = e, l.nextTicket(), 0
	l.hash(i)
	l.pending[l.npend] = uint16(i)
	l.npend++
	return i
}

// nextTicket is the ticket of the transaction that Prepare will make next.
func (l *Log) nextTicket() Ticket {
	if l.inFlight {
		return l.durable + 2
	}
	return l.durable + 1
}

// End drops the references that Begin took. The extents stay in the log until
// their slots are needed. Panics if there was no reference. Mirrors
// drbd_al_complete_io.
func (l *Log) End(first, last unit.Extent) {
	for e := first; ; e++ {
		l.put(e)
		if e == last {
			return
		}
	}
}

func (l *Log) put(e unit.Extent) {
	i := l.find(e)
	if i == none || l.slots[i].refs == 0 {
		panic(fmt.Sprintf("actlog: extent %d ended without a begin", e))
	}
	s := &l.slots[i]
	s.refs--
	if s.refs > 0 {
		return
	}
	l.used--
	s.released = l.nextTicket()
	if !s.changing() {
		l.idle.pushFront(l.slots, i)
	}
}

// Used returns how many extents requests hold (act_log->used).
func (l *Log) Used() int { return l.used }

// Idle reports whether no slot is in use and no transaction is pending or in flight. The log may then be replaced by
// a log of another size.
func (l *Log) Idle() bool {
	for i := range l.slots {
		if l.slots[i].refs > 0 {
			return false
		}
	}
	return l.npend == 0 && !l.inFlight
}
