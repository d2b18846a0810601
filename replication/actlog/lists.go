package actlog

import (
	"math/bits"

	"github.com/urbd/urbd/replication/unit"
)

// list is a doubly linked list through the slots.
type list struct{ head, tail int32 }

func (l *list) pushFront(slots []slot, i int32) {
	slots[i].prev, slots[i].next = none, l.head
	if l.head == none {
		l.tail = i
	} else {
		slots[l.head].prev = i
	}
	l.head = i
}

func (l *list) pushBack(slots []slot, i int32) {
	slots[i].prev, slots[i].next = l.tail, none
	if l.tail == none {
		l.head = i
	} else {
		slots[l.tail].next = i
	}
	l.tail = i
}

func (l *list) remove(slots []slot, i int32) {
	s := &slots[i]
	if s.prev == none {
		l.head = s.next
	} else {
		slots[s.prev].next = s.next
	}
	if s.next == none {
		l.tail = s.prev
	} else {
		slots[s.next].prev = s.prev
	}
	s.prev, s.next = none, none
}

// len returns the length of the list, but stops counting at limit.
func (l *list) len(slots []slot, limit int) (n int) {
	for i := l.head; i != none && n < limit; i = slots[i].next {
		n++
	}
	return n
}

// tableSize returns the size of the hash table, a power of two that keeps the chains short.
func tableSize(slots int) int { return 1 << bits.Len(uint(slots)) }

func (l *Log) bucket(e unit.Extent) *int32 { return &l.heads[int(e)&(len(l.heads)-1)] }

// find returns the slot that stands for e, or none.
func (l *Log) find(e unit.Extent) int32 {
	i := *l.bucket(e)
	for i != none && l.slots[i].extent != e {
		i = l.slots[i].chain
	}
	return i
}

func (l *Log) hash(i int32) {
	head := l.bucket(l.slots[i].extent)
	l.slots[i].chain, *head = *head, i
}

func (l *Log) unhash(i int32) {
	p := l.bucket(l.slots[i].extent)
	for *p != i {
		p = &l.slots[*p].chain
	}
	*p = l.slots[i].chain
}
