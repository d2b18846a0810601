package storm

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"slices"
	"sync"
	"time"
)

const blockSize = 4096

// service is one run of an application on one node, from its open of the volume to its close.
// Services are numbered in the order in which their opens succeeded.
type service struct {
	node        *member
	number      int
	opened      time.Time
	firstAnswer time.Time // of a write that succeeded; zero if there is none
	unflushed   []*write  // answered, and not yet handed to a flush
	second      bool      // It was reported as a second writer.
}

func (s *service) String() string { return fmt.Sprintf("service %d on %s", s.number, s.node.name) }

// write is one write request. Each block that it wrote holds its id.
type write struct {
	id           uint64
	by           *service
	block, count int
	asked        time.Time
	ended        time.Time // when it succeeded or failed; zero until then
	answered     bool      // It succeeded.
	flushed      time.Time // when a flush or FUA had made it durable; zero if none has
	copies       []*member // the nodes whose lower disks held it when it was answered
}

func (w *write) String() string {
	if w == nil {
		return "zeroes"
	}
	text := fmt.Sprintf("write %d (%v, asked %s", w.id, w.by, clock(w.asked))
	if w.answered {
		text += fmt.Sprintf(", answered %s with copies on %v", clock(w.ended), w.copies)
	}
	if !w.flushed.IsZero() {
		text += ", flushed " + clock(w.flushed)
	}
	return text + ")"
}

// clock writes a time as the daemons' logs do.
func clock(t time.Time) string { return t.Format("15:04:05.000") }

// yieldsTo tells whether a block must no longer hold w once the write other has been answered.
// A nil w stands for the zeroes of a new disk.
func (w *write) yieldsTo(other *write) bool {
	switch {
	case w == nil:
		return true
	case w.by == other.by:
		return w.id < other.id
	case w.by.number < other.by.number:
		return true
	}
	return !w.ended.IsZero() && w.ended.Before(other.asked)
}

// miss is an answered write that a read did not find.
type miss struct {
	reader *service // nil if the storm has read the lower disk of disk
	disk   *member
	asked  time.Time
	block  int
	got    *write
	want   *write
}

func (m miss) String() string {
	who := fmt.Sprint(m.reader)
	if m.reader == nil {
		who = "the disk of " + m.disk.name
	}
	return fmt.Sprintf("%s, read at %s, has %v in block %d, and lacks %v", who, clock(m.asked), m.got, m.block, m.want)
}

// ledger knows every write of every service, and checks what is read. Unlike native.Load it allows for services that
// overlap, since no promoter knows of the others.
type ledger struct {
	mu         sync.Mutex
	services   []*service
	writes     []*write         // by id - 1
	answered   map[int][]*write // by block
	powerLost  time.Time        // when a node with a disk last lost its power
	misses     []miss
	violations []string // All findings other than missing writes.
}

func newLedger() *ledger { return &ledger{answered: map[int][]*write{}} }

// open notes that a node has let a service open the volume.
func (l *ledger) open(node *member) *service {
	l.mu.Lock()
	defer l.mu.Unlock()
	s := &service{node: node, number: len(l.services) + 1, opened: time.Now()}
	l.services = append(l.services, s)
	return s
}

// ask notes a write that is about to be sent, and fills data with its blocks.
func (l *ledger) ask(by *service, block int, data []byte) *write {
	l.mu.Lock()
	defer l.mu.Unlock()
	w := &write{id: uint64(len(l.writes) + 1), by: by, block: block, count: len(data) / blockSize, asked: time.Now()}
	l.writes = append(l.writes, w)
	for i := range w.count {
		stamp(data[i*blockSize:][:blockSize], w.id, block+i)
	}
	return w
}

// stamp fills a block with what the write of that id leaves there.
func stamp(data []byte, id uint64, block int) {
	for i := 0; i < len(data); i += 16 {
		binary.LittleEndian.PutUint64(data[i:], id)
		binary.LittleEndian.PutUint64(data[i+8:], uint64(block))
	}
}

// fail notes that a write got an error. It may have reached any disk nevertheless.
func (l *ledger) fail(w *write) {
	l.mu.Lock()
	defer l.mu.Unlock()
	w.ended = time.Now()
}

// answer notes that a write has succeeded. There are two writers if a later service had had
// a write answered before this one was asked for.
func (l *ledger) answer(w *write, fua bool, copies []*member) {
	l.mu.Lock()
	defer l.mu.Unlock()
	s := w.by
	w.ended, w.answered, w.copies = time.Now(), true, copies
	if s.firstAnswer.IsZero() {
		s.firstAnswer = w.ended
	}
	if fua {
		w.flushed = w.ended
	} else {
		s.unflushed = append(s.unflushed, w)
	}
	for i := range w.count {
		l.answered[w.block+i] = append(l.answered[w.block+i], w)
	}
	for _, later := range l.services[s.number:] {
		if !s.second && !later.firstAnswer.IsZero() && later.firstAnswer.Before(w.asked) {
			s.second = true
			l.violations = append(l.violations, fmt.Sprintf("two writers: %v has written since %s, and yet there is %v", later, clock(later.firstAnswer), w))
		}
	}
}

// flush is called before a service sends a flush, and succeeded after that flush has succeeded.
func (l *ledger) flush(s *service) (succeeded func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	covered := s.unflushed
	s.unflushed = nil
	return func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		for _, w := range covered {
			w.flushed = time.Now()
		}
	}
}

// losePower allows the writes so far to be missing, unless they were flushed.
func (l *ledger) losePower() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.powerLost = time.Now()
}

// judge takes the data that a read has got. read says who asked for which block, and when.
func (l *ledger) judge(read miss, data []byte) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for ; len(data) > 0; data, read.block = data[blockSize:], read.block+1 {
		var whole bool
		if read.got, whole = l.author(read.block, data[:blockSize]); !whole {
			l.violations = append(l.violations, fmt.Sprintf("block %d holds what nobody wrote there: %x...", read.block, data[:32]))
			continue
		}
		for _, w := range l.answered[read.block] {
			flushed := !w.flushed.IsZero() && w.flushed.Before(read.asked)
			due := w.ended.Before(read.asked) && (flushed || w.asked.After(l.powerLost))
			if due && read.got != w && read.got.yieldsTo(w) {
				read.want = w
				l.misses = append(l.misses, read)
			}
		}
	}
}

var zeroes = make([]byte, blockSize)

// author returns the write that left data in a block, or nil for zeroes.
func (l *ledger) author(block int, data []byte) (w *write, whole bool) {
	id := binary.LittleEndian.Uint64(data)
	if id == 0 || id > uint64(len(l.writes)) {
		return nil, bytes.Equal(data, zeroes)
	}
	var want [blockSize]byte
	stamp(want[:], id, block)
	return l.writes[id-1], bytes.Equal(data, want[:])
}

// takeFindings returns what was found since the last call.
func (l *ledger) takeFindings() (misses []miss, violations []string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	misses, violations = l.misses, l.violations
	l.misses, l.violations = nil, nil
	return misses, violations
}

// lastAnswered returns up to n answered writes, those that were asked for last first.
func (l *ledger) lastAnswered(n int) (last []*write) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, w := range slices.Backward(l.writes) {
		if len(last) == n {
			break
		}
		if w.answered {
			last = append(last, w)
		}
	}
	return last
}

// writtenByOthers tells whether one of some blocks was last written by another service than s.
func (l *ledger) writtenByOthers(s *service, block, count int) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	for i := range count {
		if all := l.answered[block+i]; len(all) > 0 && all[len(all)-1].by != s {
			return true
		}
	}
	return false
}

// describe says which write has left data in a block.
func (l *ledger) describe(block int, data []byte) string {
	l.mu.Lock()
	defer l.mu.Unlock()
	if w, whole := l.author(block, data); whole {
		return w.String()
	}
	return fmt.Sprintf("%x...", data[:32])
}
