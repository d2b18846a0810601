package engine

import (
	"fmt"

	"github.com/urbd/urbd/replication"
)

// io is an operation that a disk has. Its number is what the disk is given.
type io struct {
	id    replication.IOID
	vol   *volume
	buf   replication.BufID // taken for it, 0: none
	meta  bool
	busy  bool
	zero  bool   // the core wants to know whether it is all zeroes
	sum   string // the core wants its digest
	bytes uint32
	begun int64     // when the disk was given it
	seen  int64     // when it was first found in flight, 0: not yet
	lost  *lostDisk // it was given up with this disk
	hung  uint32    // and refers to this payload buffer
	next  uint32    // free list, index + 1
}

// ios are the operations of all disks. It grows to the largest number ever
// outstanding.
type ios struct {
	all  []io
	free uint32
}

func (s *ios) get(x io) uint64 {
	x.busy = true
	if s.free == 0 {
		s.all = append(s.all, x)
		return uint64(len(s.all) - 1)
	}
	i := s.free - 1
	s.free = s.all[i].next
	s.all[i] = x
	return uint64(i)
}

// put takes an operation back and returns what it was.
func (s *ios) put(id uint64) io {
	x := s.all[id]
	if !x.busy {
		panic(fmt.Sprintf("engine: disk operation %d ended twice", id))
	}
	s.all[id] = io{next: s.free}
	s.free = uint32(id) + 1
	return x
}

// starved are the disk operations that wait for a buffer, oldest first. It
// grows to the largest number that ever waited.
type starved struct {
	ring []replication.DiskIO // a power of two
	head uint32
	n    uint32
}

func (s *starved) empty() bool { return s.n == 0 }

func (s *starved) front() *replication.DiskIO { return &s.ring[s.head] }

func (s *starved) pop() {
	s.head = (s.head + 1) & uint32(len(s.ring)-1)
	s.n--
}

func (s *starved) push(d *replication.DiskIO) {
	if int(s.n) == len(s.ring) {
		s.grow()
	}
	s.ring[(s.head+s.n)&uint32(len(s.ring)-1)] = *d
	s.n++
}

func (s *starved) grow() {
	bigger := make([]replication.DiskIO, max(2*len(s.ring), 64))
	n := copy(bigger, s.ring[s.head:])
	copy(bigger[n:], s.ring[:s.head])
	s.ring, s.head = bigger, 0
}
