package transport

import (
	"bytes"
	"fmt"
	"runtime"
	"testing"
	"time"

	"github.com/urbd/urbd/transport/wire"
	"github.com/urbd/urbd/ublk/uring"
	"golang.org/x/sys/unix"
)

func newRing(t testing.TB) *uring.Ring {
	t.Helper()
	runtime.LockOSThread()
	r, err := uring.New(uring.Options{Entries: 64, CQEntries: 1024})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := r.Close(); err != nil {
			t.Error(err)
		}
		runtime.UnlockOSThread()
	})
	return r
}

func newMem(t testing.TB, n int) *uring.Mem {
	t.Helper()
	m, err := uring.NewMem(n, uring.MemOptions{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { m.Close() })
	return m
}

// pool is Buffers of 1 MiB each.
type pool struct {
	mem  []byte
	free []uint32
	n    int
}

func newPool(t testing.TB, n int) *pool {
	p := &pool{mem: newMem(t, n<<20).Bytes(), n: n, free: make([]uint32, 0, n)}
	for i := n; i > 0; i-- {
		p.free = append(p.free, uint32(i))
	}
	return p
}

func (p *pool) Get(n uint32) (uint32, []byte, bool) {
	if len(p.free) == 0 {
		return 0, nil, false
	}
	id := p.free[len(p.free)-1]
	p.free = p.free[:len(p.free)-1]
	return id, p.at(id)[:n], true
}

func (p *pool) Put(id uint32) {
	if id == 0 || len(p.free) == p.n {
		panic("buffer given back twice")
	}
	p.free = append(p.free, id)
}

func (p *pool) at(id uint32) []byte { return p.mem[(id-1)<<20 : id<<20] }

// got is a packet as it was told.
type got struct {
	stream wire.Stream
	packet wire.Packet
	data   []byte
}

// end is one side of a connection: a Link and all that it told.
type end struct {
	t     testing.TB
	pool  *pool
	link  *Link
	got   []got
	sent  []uint64
	downs []Down
	err   error

	keep     bool                 // buffers
	onPacket func(p *wire.Packet) // may act on the Link
}

func (e *end) Packet(l *Link, s wire.Stream, p *wire.Packet, buf uint32) {
	e.alive(l)
	g := got{stream: s, packet: *p}
	g.packet.Bytes = bytes.Clone(p.Bytes)
	g.packet.Digest = bytes.Clone(p.Digest)
	if buf != 0 {
		g.data = bytes.Clone(e.pool.at(buf)[:p.DataLen])
		if !e.keep {
			e.pool.Put(buf)
		}
	}
	e.got = append(e.got, g)
	if e.onPacket != nil {
		e.onPacket(p)
	}
}

func (e *end) Sent(l *Link, cookie uint64) {
	e.alive(l)
	e.sent = append(e.sent, cookie)
}

func (e *end) Down(l *Link, r Down, err error) {
	e.alive(l)
	e.downs, e.err = append(e.downs, r), err
}

func (e *end) alive(l *Link) {
	e.t.Helper()
	if l != e.link || len(e.downs) > 0 {
		e.t.Fatal("event of a Link that is down, or of another")
	}
}

var level101 = wire.Level{Version: 101, Features: wire.Features84}

// streams returns two connected pairs: a's data and control, b's.
func streams(t testing.TB) (a, b [2]int) {
	t.Helper()
	for i := range a {
		p, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, 0)
		if err != nil {
			t.Fatal(err)
		}
		a[i], b[i] = p[0], p[1]
	}
	return a, b
}

func start(t testing.TB, r *uring.Ring, fds [2]int, bufs int, o Options) *end {
	t.Helper()
	e := &end{t: t, pool: newPool(t, bufs)}
	e.link = New(r, e.pool, e, withCiphers(o, fds))
	if err := e.link.Start(fds[0], fds[1], level101); err != nil {
		t.Fatal(err)
	}
	return e
}

// run turns the ring until done says so.
func run(t testing.TB, r *uring.Ring, done func() bool) {
	t.Helper()
	for limit := time.Now().Add(time.Minute); !done(); {
		if time.Now().After(limit) {
			t.Fatal("nothing happens any more")
		}
		if err := r.SubmitAndWait(1, time.Second); err != nil {
			t.Fatal(err)
		}
		r.Dispatch()
	}
}

// finish drops what is left and checks that everything came back.
func finish(t testing.TB, r *uring.Ring, ends ...*end) {
	t.Helper()
	for _, e := range ends {
		if len(e.downs) == 0 {
			e.link.Drop("end of test")
		}
	}
	for _, e := range ends {
		run(t, r, func() bool { return len(e.downs) > 0 })
		if len(e.downs) != 1 {
			t.Errorf("downs %v", e.downs)
		}
		if !e.keep && len(e.pool.free) != e.pool.n {
			t.Errorf("%d of %d buffers came back", len(e.pool.free), e.pool.n)
		}
	}
	if err := r.SubmitAndWait(0, 0); err != nil {
		t.Fatal(err)
	}
	r.Dispatch()
	if n := r.Stats().Dropped; n != 0 {
		t.Errorf("%d completions came after the end", n)
	}
}

func expectDown(t testing.TB, e *end, r Down, text string) {
	t.Helper()
	if len(e.downs) != 1 || e.downs[0] != r || e.err == nil || !bytes.Contains([]byte(e.err.Error()), []byte(text)) {
		t.Errorf("down %v, %v; want %v, ...%s...", e.downs, e.err, r, text)
	}
}

func (g *got) String() string {
	return fmt.Sprintf("%v on %v, volume %d, sector %d, %d bytes", g.packet.Code, g.stream, g.packet.Volume, g.packet.Sector, len(g.data))
}
