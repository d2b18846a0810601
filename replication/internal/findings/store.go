package findings

import (
	"encoding/binary"

	"github.com/urbd/urbd/replication/internal/nodes"
	"github.com/urbd/urbd/replication/unit"
)

// This file stores a list in the few bytes that the superblock has for it.
//
// Each run begins with a head byte. Numbers in the form of binary.AppendUvarint follow: the distance from the last
// run, the length unless the head has it, and the sets found and kept unless they are those of the last run. A zero in
// place of a head ends the list.
const (
	isRun       = 0x80
	hasSets     = 0x40
	inSectors   = 0x20 // Distance and length count sectors. Otherwise they count blocks.
	shortLength = 0x1f // These bits are the length, or 0 if it follows.

	shortestRun = 2 // bytes
)

// Load returns the list that a superblock has. Bytes that BeginStore cannot have written give an empty list.
func Load(stored []byte) List {
	l := List{runs: decode(stored), stored: decode(stored)}
	l.noteIfWatching()
	return l
}

// BeginFlush reports whether the data must be flushed before all that is kept can be stored. If so, the caller
// flushes them and then calls EndFlush. Only one flush is asked for at a time.
func (l *List) BeginFlush() bool {
	if l.flushing || !l.runs.anyIn(0, End, func(r run) bool { return r.flush > l.flushed }) {
		return false
	}
	l.flushing = true
	l.flushes++
	return true
}

// EndFlush takes the result of the flush.
func (l *List) EndFlush(ok bool) {
	l.flushing = false
	if ok {
		l.flushed = l.flushes
	}
}

// BeginStore fills room with the list, for a superblock that is about to be written.
func (l *List) BeginStore(room []byte) {
	var all runs
	for _, r := range l.runs {
		r.kept = r.kept.If(r.flush <= l.flushed)
		all = all.with(r)
	}
	count, encoded := len(all), encode(all)
	for len(encoded) > len(room) && len(all) > 1 {
		all = all.reduced(min(len(all)-1, len(room)/shortestRun))
		encoded = encode(all)
	}
	if len(encoded) > len(room) {
		all, encoded = nil, nil // Not even one run fits.
	}
	clear(room)
	copy(room, encoded)
	l.storing, l.widened = all, len(all) < count
	l.noteIfWatching()
}

// EndStore notes that the superblock of the last BeginStore is stable.
func (l *List) EndStore() {
	l.stored = l.storing
	l.noteIfWatching()
}

func encode(s runs) (b []byte) {
	var last run
	for _, r := range s {
		head, distance, length := byte(isRun), r.from-last.end, r.end-r.from
		if (distance|length)%unit.SectorsPerBit == 0 {
			distance, length = distance/unit.SectorsPerBit, length/unit.SectorsPerBit
		} else {
			head |= inSectors
		}
		numbers := []uint64{uint64(distance)}
		if length <= shortLength {
			head |= byte(length)
		} else {
			numbers = append(numbers, uint64(length))
		}
		if r.found != last.found || r.kept != last.kept {
			head |= hasSets
			numbers = append(numbers, uint64(r.found), uint64(r.kept))
		}
		b = append(b, head)
		for _, n := range numbers {
			b = binary.AppendUvarint(b, n)
		}
		last = r
	}
	return b
}

func decode(b []byte) (s runs) {
	isValid := true
	number := func() uint64 {
		n, size := binary.Uvarint(b)
		isValid = isValid && size > 0 && n < uint64(End)
		b = b[max(size, 0):]
		return n
	}
	var r run
	for len(b) > 0 && b[0] != 0 {
		head := b[0]
		b = b[1:]
		distance, length := unit.Sector(number()), unit.Sector(head&shortLength)
		if length == 0 {
			length = unit.Sector(number())
		}
		if head&inSectors == 0 {
			distance, length = distance*unit.SectorsPerBit, length*unit.SectorsPerBit
		}
		if head&hasSets != 0 {
			r.found = nodes.Set(number())
			r.kept = nodes.Set(number())
		}
		r.from = r.end + distance
		r.end = r.from + length
		if !isValid || head&isRun == 0 || r.end > End {
			return nil
		}
		s = s.with(r)
	}
	return s
}
