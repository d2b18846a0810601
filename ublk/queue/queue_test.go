package queue

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"unsafe"

	"golang.org/x/sys/unix"
	"pgregory.net/rapid"

	"github.com/urbd/urbd/ublk/uapi"
	"github.com/urbd/urbd/ublk/uring"
)

// driver stands in for ublk_drv: it holds the descriptors and what was armed.
type driver struct {
	q     *Queue
	descs []uapi.IODesc
	armed map[uint16]command
	log   []command
}

type command struct {
	op uapi.CmdOp
	uapi.IOCmd
	t uring.Token
}

func (d *driver) command(op uapi.CmdOp, c uapi.IOCmd, t uring.Token) {
	if _, twice := d.armed[c.Tag]; twice {
		panic("driver: -EBUSY")
	}
	cmd := command{op, c, t}
	d.armed[c.Tag] = cmd
	d.log = append(d.log, cmd)
}

// finish ends the tag's command with res.
func (d *driver) finish(tag uint16, res int32) {
	cmd, ok := d.armed[tag]
	if !ok {
		panic("driver: tag is not armed")
	}
	delete(d.armed, tag)
	(*completions)(d.q).Complete(cmd.t, res, 0)
}

// deliver hands the tag out with a request, its WRITE data in the buffer.
func (d *driver) deliver(tag uint16, desc uapi.IODesc, data []byte) {
	desc.Addr = d.armed[tag].Addr
	d.descs[tag] = desc
	if desc.Op() == uapi.OpWrite {
		copy(d.buffer(tag, len(data)), data)
	}
	d.finish(tag, uapi.IOResOK)
}

// buffer is the memory at the address the tag was armed with.
func (d *driver) buffer(tag uint16, n int) []byte {
	p := d.armed[tag].Addr
	return unsafe.Slice((*byte)(*(*unsafe.Pointer)(unsafe.Pointer(&p))), n)
}

// sink records.
type sink struct {
	got     []uint16
	drained int
	err     error
}

func (s *sink) Request(_ *Queue, r *Request) { s.got = append(s.got, r.Tag) }
func (s *sink) Drained(_ *Queue, err error)  { s.drained++; s.err = err }

func newQueue(t testing.TB, cfg Config) (*Queue, *driver, *sink) {
	t.Helper()
	s := &sink{}
	d := &driver{descs: make([]uapi.IODesc, cfg.Depth), armed: map[uint16]command{}}
	q, err := build(s, cfg, d.descs)
	if err != nil {
		t.Fatal(err)
	}
	q.port, d.q = d, q
	t.Cleanup(func() {
		if err := q.Close(); err != nil {
			t.Error(err)
		}
	})
	return q, d, s
}

var small = Config{Depth: 4, MaxIOBytes: 8192, Reserve: 1}

func TestLifecycle(t *testing.T) {
	q, d, s := newQueue(t, small)
	q.FetchAll()
	if len(d.armed) != 4 || q.count(armed) != 4 {
		t.Fatalf("%d tags armed", len(d.armed))
	}
	for tag, c := range d.armed {
		if c.op != uapi.IOFetchReq || c.Addr == 0 || c.Addr%4096 != 0 || c.t.Op() != 0x20 || c.t.Index() != uint32(tag) {
			t.Errorf("fetch of tag %d: %+v", tag, c)
		}
	}

	payload := []byte(strings.Repeat("w", 512))
	d.deliver(2, uapi.IODesc{OpFlags: uapi.OpWrite | uapi.IOFUA, NrSectors: 1, StartSector: 77}, payload)
	r := q.Request(2)
	if !slices.Equal(s.got, []uint16{2}) || r.Sector != 77 || r.Sectors != 1 || !r.FUA() || r.Op != uapi.OpWrite || string(r.Data) != string(payload) {
		t.Fatalf("delivered %v: %v", s.got, r)
	}
	if q.count(owned) != 1 || q.count(armed) != 3 {
		t.Errorf("owned %d, in kernel %d", q.count(owned), q.count(armed))
	}
	q.Complete(2, 0)
	if c := d.armed[2]; c.op != uapi.IOCommitAndFetchReq || c.Result != 512 {
		t.Errorf("commit: %+v", c)
	}

	d.deliver(2, uapi.IODesc{OpFlags: uapi.OpFlush, StartSector: ^uint64(0)}, nil)
	if r.Sector != 0 {
		t.Errorf("a flush has no place: %v", r)
	}
	for tag := range uint16(4) {
		if tag != 2 {
			d.finish(tag, uapi.IOResAbort)
		}
	}
	if s.drained != 0 {
		t.Fatal("drained while a request is ours")
	}
	q.Complete(2, -int32(unix.EIO))
	if c := d.armed[2]; c.Result != -int32(unix.EIO) {
		t.Errorf("failed commit: %+v", c)
	}
	d.finish(2, uapi.IOResAbort)
	if s.drained != 1 || s.err != nil {
		t.Errorf("drained %d times, %v", s.drained, s.err)
	}
}

func TestResults(t *testing.T) {
	q, d, _ := newQueue(t, small)
	q.FetchAll()
	for _, tt := range []struct {
		op      uint32
		sectors uint32
		res     int32
		want    int32
	}{
		{uapi.OpRead, 16, 0, 8192},
		{uapi.OpWrite, 8, 4096, 4096},
		{uapi.OpFlush, 0, 0, 0},
		{uapi.OpDiscard, uapi.MaxDiscardSectors, 0, 0},
		{uapi.OpWriteZeroes | uapi.IONoUnmap, 1 << 22, 0, 0},
		{uapi.OpWriteZeroes, 8, -int32(unix.EOPNOTSUPP), -int32(unix.EOPNOTSUPP)},
		{uapi.OpRead, 1, -int32(unix.EIO), -int32(unix.EIO)},
	} {
		d.deliver(1, uapi.IODesc{OpFlags: tt.op, NrSectors: tt.sectors}, nil)
		if r := q.Request(1); moves(r.Op) != (r.Data != nil) || r.NoUnmap() != (tt.op&uapi.IONoUnmap != 0) {
			t.Errorf("%v: %d bytes of data", r, len(r.Data))
		}
		q.Complete(1, tt.res)
		if got := d.armed[1].Result; got != tt.want {
			t.Errorf("op %#x of %d sectors, %d: committed %d, want %d", tt.op, tt.sectors, tt.res, got, tt.want)
		}
	}
}

func TestRefusals(t *testing.T) {
	q, d, s := newQueue(t, small)
	q.FetchAll()
	d.finish(3, -int32(unix.EINVAL))
	d.finish(1, uapi.IOResNeedGetData)
	if !errors.Is(q.Err(), unix.EINVAL) {
		t.Errorf("Err = %v", q.Err())
	}
	d.deliver(0, uapi.IODesc{OpFlags: uapi.OpFlush}, nil) // served on
	q.Complete(0, 0)
	d.finish(0, uapi.IOResAbort)
	d.finish(2, uapi.IOResAbort)
	if s.drained != 1 || !errors.Is(s.err, unix.EINVAL) {
		t.Errorf("drained %d times, %v", s.drained, s.err)
	}
}

func TestPanics(t *testing.T) {
	for name, f := range map[string]func(q *Queue, d *driver){
		"fetch twice":           func(q *Queue, _ *driver) { q.FetchAll() },
		"complete while armed":  func(q *Queue, _ *driver) { q.Complete(1, 0) },
		"short read":            func(q *Queue, _ *driver) { q.Complete(0, 512) },
		"complete twice":        func(q *Queue, _ *driver) { q.Complete(0, 0); q.Complete(0, 0) },
		"completion of a ghost": func(q *Queue, _ *driver) { (*completions)(q).Complete(uring.MakeToken(0, 0, 9, 1), 0, 0) },
		"request beyond buffer": func(_ *Queue, d *driver) {
			d.deliver(1, uapi.IODesc{OpFlags: uapi.OpRead, NrSectors: 17}, nil)
		},
	} {
		t.Run(name, func(t *testing.T) {
			q, d, _ := newQueue(t, small)
			q.FetchAll()
			d.deliver(0, uapi.IODesc{OpFlags: uapi.OpRead, NrSectors: 16}, nil)
			defer func() {
				if recover() == nil {
					t.Error("no panic")
				}
			}()
			f(q, d)
		})
	}
}

func TestGiveBack(t *testing.T) {
	const size = 8192
	q, d, _ := newQueue(t, Config{Depth: 8, MaxIOBytes: size, Reserve: 2})
	q.FetchAll()
	want := func(what string, n int) {
		t.Helper()
		if got, err := q.Resident(); err != nil || got != n*size {
			t.Errorf("%s: %d buffers resident, %v; want %d", what, got/size, err, n)
		}
	}
	want("at first", 2)
	data := make([]byte, size)
	for tag := range uint16(8) {
		d.deliver(tag, uapi.IODesc{OpFlags: uapi.OpWrite, NrSectors: size / 512}, data)
	}
	want("all in use", 8)
	for _, tag := range []uint16{0, 2, 3, 6} {
		q.Complete(tag, 0)
	}
	freed, err := q.GiveBack()
	if err != nil || freed != 3*size {
		t.Errorf("gave back %d, %v", freed, err)
	}
	want("four of eight idle", 5)
	if freed, err := q.GiveBack(); freed != 0 || err != nil {
		t.Errorf("gave back %d again, %v", freed, err)
	}
	d.deliver(2, uapi.IODesc{OpFlags: uapi.OpWrite, NrSectors: 1}, []byte("back again"))
	if string(q.Request(2).Data[:10]) != "back again" {
		t.Error("a buffer that was given back lost its next write")
	}
}

// TestModel lets the driver and the server do anything legal, against a map of
// who has each tag.
func TestModel(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		cfg := Config{Depth: uint16(rapid.IntRange(1, 8).Draw(rt, "depth")), MaxIOBytes: 4096}
		s := &sink{}
		d := &driver{descs: make([]uapi.IODesc, cfg.Depth), armed: map[uint16]command{}}
		q, err := build(s, cfg, d.descs)
		if err != nil {
			rt.Fatal(err)
		}
		defer q.Close()
		q.port, d.q = d, q
		q.FetchAll()
		ours, stopping := map[uint16]bool{}, false
		pick := func(rt *rapid.T, m []uint16) uint16 {
			if len(m) == 0 {
				rt.Skip("none")
			}
			slices.Sort(m)
			return rapid.SampledFrom(m).Draw(rt, "tag")
		}
		rt.Repeat(map[string]func(*rapid.T){
			"deliver": func(rt *rapid.T) {
				if stopping {
					rt.Skip("stopping")
				}
				tag := pick(rt, keys(d.armed))
				d.deliver(tag, uapi.IODesc{OpFlags: uapi.OpRead, NrSectors: 8}, nil)
				ours[tag] = true
			},
			"complete": func(rt *rapid.T) {
				tag := pick(rt, keys(ours))
				delete(ours, tag)
				q.Complete(tag, 0)
			},
			"stop": func(*rapid.T) { stopping = true },
			"abort": func(rt *rapid.T) {
				if !stopping {
					rt.Skip("serving")
				}
				d.finish(pick(rt, keys(d.armed)), uapi.IOResAbort)
			},
			"": func(rt *rapid.T) {
				if q.count(owned) != len(ours) || q.count(armed) != len(d.armed) {
					rt.Fatalf("owned %d of %d, in kernel %d of %d", q.count(owned), len(ours), q.count(armed), len(d.armed))
				}
				if home := len(ours)+len(d.armed) == 0; home != (s.drained == 1) {
					rt.Fatalf("all home %v, drained %d", home, s.drained)
				}
			},
		})
	})
}

func keys[V any](m map[uint16]V) []uint16 {
	var k []uint16
	for i := range m {
		k = append(k, i)
	}
	return k
}

// null answers everything at once.
type null struct{}

func (null) Request(q *Queue, r *Request) { q.Complete(r.Tag, 0) }
func (null) Drained(*Queue, error)        {}

// lastPort remembers one command.
type lastPort struct{ t uring.Token }

func (p *lastPort) command(_ uapi.CmdOp, _ uapi.IOCmd, t uring.Token) { p.t = t }

func TestNoAllocation(t *testing.T) {
	descs := make([]uapi.IODesc, 1)
	descs[0] = uapi.IODesc{OpFlags: uapi.OpWrite, NrSectors: 8}
	q, err := build(null{}, Config{Depth: 1, MaxIOBytes: 4096}, descs)
	if err != nil {
		t.Fatal(err)
	}
	defer q.Close()
	p := &lastPort{}
	q.port = p
	q.FetchAll()
	if n := testing.AllocsPerRun(1000, func() { (*completions)(q).Complete(p.t, 0, 0) }); n != 0 {
		t.Errorf("%v allocations per request", n)
	}
}

func BenchmarkRequest(b *testing.B) {
	descs := make([]uapi.IODesc, 1)
	descs[0] = uapi.IODesc{OpFlags: uapi.OpWrite, NrSectors: 8}
	q, err := build(null{}, Config{Depth: 1, MaxIOBytes: 4096}, descs)
	if err != nil {
		b.Fatal(err)
	}
	defer q.Close()
	p := &lastPort{}
	q.port = p
	q.FetchAll()
	b.ReportAllocs()
	for b.Loop() {
		(*completions)(q).Complete(p.t, 0, 0)
	}
}

// count returns how many tags are in the place p.
func (q *Queue) count(p tagState) (n int) {
	for i := range q.reqs {
		if q.reqs[i].state == p {
			n++
		}
	}
	return n
}
