package actlog

import (
	"bytes"
	"encoding/binary"
	"errors"
	"slices"
	"testing"

	"github.com/urbd/urbd/replication/unit"
	"pgregory.net/rapid"
)

// machine is a log, its disk, and the requests that use it.
type machine struct {
	l        *Log
	area     []byte
	block    [BlockSize]byte // of the transaction in flight
	at       int             // where it goes
	named    []unit.Extent   // what the disk named when the transaction was prepared
	requests []request
}

type request struct {
	first, last unit.Extent
	ticket      Ticket
}

func (m *machine) begin(t *rapid.T) {
	first := unit.Extent(rapid.IntRange(0, 40).Draw(t, "first"))
	last := first + unit.Extent(rapid.IntRange(0, min(3, m.l.Slots()-1)).Draw(t, "more"))
	before := m.l.Pending()
	switch state, ticket := m.l.Begin(first, last); state {
	case Hot, Cold:
		if (state == Hot) != (ticket <= m.l.Durable()) {
			t.Fatalf("%v with ticket %d at %d", state, ticket, m.l.Durable())
		}
		m.requests = append(m.requests, request{first, last, ticket})
	case Full:
		if m.l.Pending() != before {
			t.Fatal("a refused request changed the log")
		}
		m.mustBeFull(t, first, last)
	}
}

// mustBeFull counts by hand whether the request was rightly refused.
func (m *machine) mustBeFull(t *rapid.T, first, last unit.Extent) {
	usable, missing := 0, 0
	for i := range m.l.slots {
		s := &m.l.slots[i]
		if s.refs == 0 && !s.changing() && (s.extent < first || s.extent > last) {
			usable++
		}
	}
	for e := first; e <= last; e++ {
		if m.l.find(e) == none {
			missing++
		}
	}
	if missing <= usable && missing+m.l.Pending() <= MaxUpdates {
		t.Fatalf("refused %d..%d: %d missing, %d slots usable, %d pending", first, last, missing, usable, m.l.Pending())
	}
}

func (m *machine) end(t *rapid.T) {
	if len(m.requests) == 0 {
		t.Skip("no request")
	}
	i := rapid.IntRange(0, len(m.requests)-1).Draw(t, "request")
	m.l.End(m.requests[i].first, m.requests[i].last)
	m.requests = slices.Delete(m.requests, i, i+1)
}

func (m *machine) prepare(t *rapid.T) {
	if m.l.InFlight() {
		t.Skip("in flight")
	}
	m.named = named(m.l)
	m.at = m.l.Prepare(m.block[:]) * BlockSize
	for e := range m.l.Evicted {
		if !slices.Contains(m.named, e) {
			t.Fatalf("evicted extent %d was not named", e)
		}
	}
}

func (m *machine) commit(t *rapid.T) {
	if !m.l.InFlight() {
		t.Skip("nothing in flight")
	}
	copy(m.area[m.at:], m.block[:])
	m.l.Committed()
	m.named = named(m.l)
}

// crash reads the ring as it may be after a power cut: the block in flight not
// written, written, or torn.
func (m *machine) crash(t *rapid.T) {
	area := slices.Clone(m.area)
	whole := false // a torn block is whole if the rest had not changed
	if m.l.InFlight() {
		cut := rapid.SampledFrom([]int{0, 512, 2048, BlockSize}).Draw(t, "written")
		copy(area[m.at:], m.block[:cut])
		whole = bytes.Equal(area[m.at:][:BlockSize], m.block[:])
	}
	r, err := Replay(area, m.l.ring)
	if err != nil {
		t.Fatalf("Replay: %v", err)
	}
	for _, q := range m.requests {
		for e := q.first; e <= q.last; e++ {
			if q.ticket <= m.l.Durable() && !slices.Contains(r.Extents, e) {
				t.Fatalf("extent %d has a write in flight and is not replayed", e)
			}
		}
	}
	if !whole && !slices.Equal(r.Extents, m.named) {
		t.Fatalf("replayed %v, the disk names %v", r.Extents, m.named)
	}
}

// check counts the slots of each place and compares with the requests.
func (m *machine) check(t *rapid.T) {
	refs := map[unit.Extent]uint32{}
	for _, q := range m.requests {
		for e := q.first; e <= q.last; e++ {
			refs[e]++
		}
	}
	changing, idle, used := 0, 0, 0
	for i := range m.l.slots {
		switch s := &m.l.slots[i]; {
		case s.extent == free:
			continue
		case s.refs != refs[s.extent] || m.l.find(s.extent) != int32(i):
			t.Fatalf("extent %d: %d references, want %d", s.extent, s.refs, refs[s.extent])
		case s.changing():
			changing++
		case s.refs == 0:
			idle++
		default:
			used++
		}
	}
	if changing != m.l.npend+m.l.nwrit || idle != m.l.idle.len(m.l.slots, 1<<30) ||
		changing+idle+used+len(m.l.free) != m.l.Slots() {
		t.Fatalf("%d changing, %d idle, %d used, %d free of %d", changing, idle, used, len(m.l.free), m.l.Slots())
	}
}

// TestCrashes: whatever happens, each extent with a write that was allowed to
// start is named by what can be read after a crash, and nothing else than what
// the last stable transaction named.
func TestCrashes(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		ring := rapid.SampledFrom([]Ring{DefaultRing, {2, 4}, {3, 5}}).Draw(t, "ring")
		slots := rapid.SampledFrom([]int{1, 4, 7, 67, 1237}).Draw(t, "slots")
		m := &machine{l: New(slots, ring), area: emptyRing(ring)}
		if rapid.Bool().Draw(t, "wrap") { // a ring in use whose numbers are about to wrap
			m.l.ContinueAt(uint32(-ring.Blocks() - 4))
			for range ring.Blocks() {
				commit(m.l, m.area)
			}
		}
		t.Repeat(map[string]func(*rapid.T){
			"begin":   m.begin,
			"begin2":  m.begin,
			"end":     m.end,
			"prepare": m.prepare,
			"commit":  m.commit,
			"crash":   m.crash,
			"":        m.check,
		})
	})
}

// TestPipelining: changes gather for the next transaction while one is in
// flight, each with its own ticket.
func TestPipelining(t *testing.T) {
	l, block := New(4, DefaultRing), make([]byte, BlockSize)
	_, a := l.Begin(1, 1)
	l.Prepare(block)
	_, b := l.Begin(2, 2)
	_, a2 := l.Begin(1, 1)
	if a != 1 || b != 2 || a2 != 1 {
		t.Fatalf("tickets %d, %d, %d; want 1, 2, 1", a, b, a2)
	}
	if got := l.Committed(); got != 1 || l.Pending() != 1 {
		t.Fatalf("durable %d, pending %d", got, l.Pending())
	}
	if state, _ := l.Begin(1, 2); state != Cold {
		t.Fatalf("extent 2 is not durable yet, Begin = %v", state)
	}
}

// TestNarrow: a request must not evict what it is about to use.
func TestNarrow(t *testing.T) {
	l, area := New(2, DefaultRing), emptyRing(DefaultRing)
	writeTo(t, l, area, 5)
	writeTo(t, l, area, 9)
	if state, _ := l.Begin(4, 5); state != Cold || l.Pending() != 1 {
		t.Fatalf("%v, %d pending", state, l.Pending())
	}
	if state, _ := l.Begin(9, 9); state != Full {
		t.Fatalf("9 was evicted and there is no slot, Begin = %v", state)
	}
}

func TestMisusePanics(t *testing.T) {
	block := make([]byte, BlockSize)
	for name, f := range map[string]func(*Log){
		"end":     func(l *Log) { l.End(3, 3) },
		"commit":  func(l *Log) { l.Committed() },
		"wide":    func(l *Log) { l.Begin(0, MaxUpdates) },
		"reverse": func(l *Log) { l.Begin(2, 1) },
		"slots":   func(*Log) { New(DefaultRing.SlotLimit()+1, DefaultRing) },
		"prepare": func(l *Log) { l.Prepare(block); l.Prepare(block) },
	} {
		t.Run(name, func(t *testing.T) {
			defer func() {
				if recover() == nil {
					t.Error("no panic")
				}
			}()
			f(New(67, DefaultRing))
		})
	}
}

func TestSlotLimit(t *testing.T) {
	for blocks, want := range map[uint32]int{8: 6433, 71: 64330, 72: 65249, 73: MaxSlots, 8192: MaxSlots} {
		if got := (Ring{1, blocks}).SlotLimit(); got != want {
			t.Errorf("%d blocks: %d slots, want %d", blocks, got, want)
		}
	}
}

// TestReset: a log that starts over gives tickets that were not given before.
func TestReset(t *testing.T) {
	l, area := New(3, DefaultRing), emptyRing(DefaultRing)
	writeTo(t, l, area, 1)
	l.Begin(2, 2)
	l.Reset()
	if state, ticket := l.Begin(1, 1); state != Cold || ticket != 2 || l.Number() != 0 {
		t.Errorf("%v, ticket %d, number %d", state, ticket, l.Number())
	}
}

// TestReplayRings: rings that tools and crashes leave behind.
func TestReplayRings(t *testing.T) {
	ring := DefaultRing
	written := func(numbers ...uint32) []byte { // transaction n names extent n+1 in its own slot
		area := emptyRing(ring)
		for _, n := range numbers {
			l := New(67, ring)
			l.ContinueAt(n)
			writeTo(t, l, area, unit.Extent(n+1))
		}
		return area
	}
	broken := func(area []byte, blocks ...int) []byte {
		for _, i := range blocks {
			area[i*BlockSize+2000] ^= 1
		}
		return area
	}
	var corrupt *CorruptError
	for _, c := range []struct {
		name    string
		area    []byte
		extents []unit.Extent
		err     error
		corrupt bool
	}{
		{"initialised", emptyRing(ring), nil, nil, false},
		{"first transaction torn", broken(emptyRing(ring), 0), nil, nil, false},
		{"another initialised block torn", broken(emptyRing(ring), 3), nil, nil, true},
		{"first and another torn", broken(emptyRing(ring), 0, 3), nil, nil, true},
		{"nothing valid", make([]byte, 8*BlockSize), nil, ErrNoTransaction, false},
		{"newest torn", broken(written(3, 4, 5), 5), []unit.Extent{5}, nil, false},
		{"oldest torn", broken(written(3, 4, 5), 3), []unit.Extent{6}, nil, false},
		{"number wraps", written(0xfffffffe, 0xffffffff, 0), []unit.Extent{1}, nil, false},
		{"around the end", written(6, 7, 8, 9), []unit.Extent{10}, nil, false},
	} {
		r, err := Replay(c.area, ring)
		switch {
		case c.corrupt:
			if !errors.As(err, &corrupt) || corrupt.Block != 3 {
				t.Errorf("%s: error %v, want block 3 to be corrupt", c.name, err)
			}
		case !errors.Is(err, c.err):
			t.Errorf("%s: error %v, want %v", c.name, err, c.err)
		case !slices.Equal(r.Extents, c.extents):
			t.Errorf("%s: extents %v, want %v", c.name, r.Extents, c.extents)
		}
	}
}

func TestReplayPMEM(t *testing.T) {
	area := make([]byte, 8*BlockSize)
	for i := range area {
		area[i] = 0xff
	}
	binary.BigEndian.PutUint32(area, magicPMEM)
	putExtent(area[4:], 7)
	putExtent(area[400:], 3)
	if r, err := Replay(area, DefaultRing); err != nil || !slices.Equal(r.Extents, []unit.Extent{3, 7}) {
		t.Errorf("Replay = %+v, %v", r, err)
	}
}

// FuzzReplay: any area gives an answer; a ring that is repaired where it was
// fuzzed (checksums made right) exercises what lies behind the checksum.
func FuzzReplay(f *testing.F) {
	l, area := New(67, DefaultRing), emptyRing(DefaultRing)
	f.Add(slices.Clone(area[:2*BlockSize]), true)
	for e := range unit.Extent(4) {
		writeTo(f, l, area, e*3)
	}
	f.Add(slices.Clone(area[:3*BlockSize]), true)
	f.Add([]byte{0x6a, 0xa6, 0x67, 0xa6, 0, 0, 0, 9}, false)
	f.Fuzz(func(t *testing.T, data []byte, repair bool) {
		area := emptyRing(DefaultRing)
		copy(area, data)
		for i := 0; repair && i < len(area); i += BlockSize {
			binary.BigEndian.PutUint32(area[i+offMagic:], magic)
			binary.BigEndian.PutUint32(area[i+offCRC:], checksum(area[i:][:BlockSize]))
		}
		r, err := Replay(area, DefaultRing)
		if err != nil && len(r.Extents) > 0 {
			t.Fatal("extents beside an error")
		}
		if !slices.IsSorted(r.Extents) || slices.Contains(r.Extents, free) {
			t.Fatalf("extents %v", r.Extents)
		}
	})
}

func TestNoAllocations(t *testing.T) {
	l, block := New(DefaultSlots, DefaultRing), make([]byte, BlockSize)
	e := unit.Extent(0)
	if n := testing.AllocsPerRun(5000, func() {
		l.Begin(e, e+1)
		l.Prepare(block)
		for range l.Evicted {
			e += 0
		}
		l.Committed()
		l.Begin(e, e)
		l.End(e, e)
		l.End(e, e+1)
		e += 2
	}); n != 0 {
		t.Errorf("%v allocations", n)
	}
}

func BenchmarkBeginEndHot(b *testing.B) {
	l, block := New(DefaultSlots, DefaultRing), make([]byte, BlockSize)
	l.Begin(7, 7)
	l.Prepare(block)
	l.Committed()
	l.End(7, 7)
	b.ReportAllocs()
	for b.Loop() {
		l.Begin(7, 7)
		l.End(7, 7)
	}
}

func BenchmarkTransaction(b *testing.B) {
	l, block := New(DefaultSlots, DefaultRing), make([]byte, BlockSize)
	b.ReportAllocs()
	for e := unit.Extent(0); b.Loop(); e++ {
		l.Begin(e, e)
		l.Prepare(block)
		for range l.Evicted {
			continue
		}
		l.Committed()
		l.End(e, e)
	}
}
