package nbd

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// dialed is a client that sends what it is told to, byte by byte.
type dialed struct {
	t testing.TB
	net.Conn
}

func dial(t testing.TB, r *rig) *dialed {
	t.Helper()
	c, err := net.Dial("unix", r.Path())
	check(t, err)
	check(t, c.SetDeadline(time.Now().Add(30*time.Second)))
	t.Cleanup(func() { _ = c.Close() })
	return &dialed{t, c}
}

func (c *dialed) send(parts ...any) {
	c.t.Helper()
	var b []byte
	for _, p := range parts {
		switch p := p.(type) {
		case string:
			b = append(b, p...)
		case []byte:
			b = append(b, p...)
		default:
			var err error
			b, err = binary.Append(b, binary.BigEndian, p)
			check(c.t, err)
		}
	}
	_, err := c.Write(b)
	check(c.t, err)
}

func (c *dialed) recv(n int) []byte {
	c.t.Helper()
	b := make([]byte, n)
	_, err := io.ReadFull(c, b)
	check(c.t, err)
	return b
}

// ends waits until the server closes.
func (c *dialed) ends() {
	c.t.Helper()
	rest, err := io.ReadAll(c)
	if err != nil && !errors.Is(err, unix.ECONNRESET) {
		c.t.Errorf("the server did not close: %v after %d bytes", err, len(rest))
	}
}

// option asks, and returns the replies' kinds and data.
func (c *dialed) option(opt option, data ...any) (kinds []uint32, all [][]byte) {
	c.t.Helper()
	var b bytes.Buffer
	for _, d := range data {
		if s, ok := d.(string); ok {
			d = []byte(s)
		}
		check(c.t, binary.Write(&b, binary.BigEndian, d))
	}
	c.send(uint64(magicOption), uint32(opt), uint32(b.Len()), b.Bytes())
	for {
		h := c.recv(20)
		if binary.BigEndian.Uint64(h) != magicReply || binary.BigEndian.Uint32(h[8:]) != uint32(opt) {
			c.t.Fatalf("reply %x to option %d", h, opt)
		}
		kind := binary.BigEndian.Uint32(h[12:])
		kinds = append(kinds, kind)
		all = append(all, c.recv(int(binary.BigEndian.Uint32(h[16:]))))
		if kind == repAck || kind >= 1<<31 {
			return kinds, all
		}
	}
}

// ready shakes hands up to the first request.
func (c *dialed) ready(structured bool) *dialed {
	c.t.Helper()
	if !bytes.Equal(c.recv(18), greeting()) {
		c.t.Fatal("greeting")
	}
	c.send(uint32(handFixedNewstyle | handNoZeroes))
	if structured {
		c.option(optStructured)
		c.option(optSetMeta, uint32(0), uint32(1), uint32(len(metaAllocation)), metaAllocation)
	}
	kinds, _ := c.option(optGo, uint32(0), uint16(0))
	if kinds[len(kinds)-1] != repAck {
		c.t.Fatalf("GO: %x", kinds)
	}
	return c
}

func (c *dialed) request(flags uint16, cmd command, cookie, off uint64, n uint32, data ...any) {
	c.t.Helper()
	c.send(append([]any{uint32(magicRequest), flags, uint16(cmd), cookie, off, n}, data...)...)
}

// simple reads a simple reply.
func (c *dialed) simple(cookie uint64) (errno unix.Errno) {
	c.t.Helper()
	b := c.recv(simpleSize)
	if binary.BigEndian.Uint32(b) != magicSimple || binary.BigEndian.Uint64(b[8:]) != cookie {
		c.t.Fatalf("reply %x, want one to %x", b, cookie)
	}
	return unix.Errno(binary.BigEndian.Uint32(b[4:]))
}

// chunk reads a structured reply of one chunk.
func (c *dialed) chunk(cookie uint64) (kind uint16, data []byte) {
	c.t.Helper()
	b := c.recv(chunkSize)
	if binary.BigEndian.Uint32(b) != magicStructured || binary.BigEndian.Uint16(b[4:]) != chunkDone || binary.BigEndian.Uint64(b[8:]) != cookie {
		c.t.Fatalf("chunk %x, want the last one to %x", b, cookie)
	}
	return binary.BigEndian.Uint16(b[6:]), c.recv(int(binary.BigEndian.Uint32(b[16:])))
}

func TestRefusals(t *testing.T) {
	r := newRig(t, 1<<20, false)
	defer r.stop()
	c := dial(t, r).ready(false)
	sector := bytes.Repeat([]byte{1}, 512)
	for i, x := range []struct {
		cmd  command
		off  uint64
		n    uint32
		data []byte
		want unix.Errno
	}{
		{cmdRead, 1, 512, nil, unix.EINVAL},
		{cmdRead, 0, 511, nil, unix.EINVAL},
		{cmdRead, 1 << 20, 512, nil, unix.EINVAL},
		{cmdRead, ^uint64(0) - 511, 1024, nil, unix.EINVAL},
		{cmdRead, 0, 1 << 20, nil, unix.EOVERFLOW}, // half of 16 tags of 64 KiB
		{cmdWrite, 1 << 20, 512, sector, unix.ENOSPC},
		{cmdWrite, 3, 512, sector, unix.EINVAL},
		{cmdWrite, 0, 512, sector, 0},
		{cmdWrite, 0, 0, nil, 0},
		{cmdFlush, 0, 0, nil, 0},
		{cmdTrim, 0, 1 << 20, nil, 0},
		{cmdZeroes, 512, 1 << 20, nil, unix.ENOSPC},
		{cmdBlockStatus, 0, 512, nil, unix.EINVAL}, // nobody asked for a context
		{command(77), 0, 512, nil, unix.EINVAL},
	} {
		c.request(0, x.cmd, uint64(i), x.off, x.n, x.data)
		if got := c.simple(uint64(i)); got != x.want {
			t.Errorf("command %d at %d of %d bytes: %v, want %v", x.cmd, x.off, x.n, got, x.want)
		}
	}
	r.look(func() {
		for _, q := range r.log {
			if q.Bytes == 0 && q.Op != OpFlush {
				t.Errorf("the volume was given %+v", q)
			}
		}
	})
}

func TestStructured(t *testing.T) {
	r := newRig(t, 1<<20, true)
	defer r.stop()
	c := dial(t, r).ready(true)
	data := make([]byte, 300<<10) // five pieces
	for i := range data {
		data[i] = byte(rand.Uint32())
	}
	c.request(flagFUA, cmdWrite, 1, 4096, uint32(len(data)), data)
	if errno := c.simple(1); errno != 0 {
		t.Fatal(errno)
	}
	r.look(func() {
		for _, q := range r.log {
			if !q.FUA {
				t.Errorf("a piece without FUA: %+v", q)
			}
		}
	})
	c.request(0, cmdRead, 2, 4096, uint32(len(data)))
	if kind, got := c.chunk(2); kind != chunkData || binary.BigEndian.Uint64(got) != 4096 || !bytes.Equal(got[8:], data) {
		t.Errorf("read: chunk of kind %d", kind)
	}
	c.request(0, cmdBlockStatus, 3, 0, 1<<20)
	want := binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint32([]byte{0, 0, 0, metaAllocationID}, 1<<20), 0)
	if kind, got := c.chunk(3); kind != chunkStatus || !bytes.Equal(got, want) {
		t.Errorf("block status: kind %d, %x", kind, got)
	}
	c.request(0, cmdRead, 4, 1, 512)
	if kind, got := c.chunk(4); kind != chunkError || !bytes.Equal(got, []byte{0, 0, 0, byte(unix.EINVAL), 0, 0}) {
		t.Errorf("refused read: kind %d, %x", kind, got)
	}
	c.request(0, cmdRead, 5, 0, 0)
	if kind, got := c.chunk(5); kind != chunkNone || len(got) != 0 {
		t.Errorf("empty read: kind %d, %x", kind, got)
	}
}

// A client that sends nonsense, or leaves in the middle, ends alone.
func TestBadClients(t *testing.T) {
	r := newRig(t, 1<<20, true)
	defer r.stop()
	good := dial(t, r).ready(false)
	for _, bad := range []func(c *dialed){
		func(c *dialed) { c.send("GET / HTTP/1.0\r\n\r\n"); c.ends() },
		func(c *dialed) { c.send(uint32(1), uint64(magicOption), uint32(optGo), uint32(1<<30)); c.ends() },
		func(c *dialed) {
			c.send(uint32(1), uint64(magicOption), uint32(optExportName), uint32(3), "foo")
			c.ends()
		},
		func(c *dialed) { c.recv(18); c.send(uint32(1)); c.option(optAbort); c.ends() },
		func(c *dialed) { c.ready(false).send(bytes.Repeat([]byte("x"), 100)); c.ends() },
		func(c *dialed) { c.ready(false).request(0, cmdDisconnect, 0, 0, 0); c.ends() },
		func(c *dialed) { c.ready(false).send(uint32(magicRequest)) },
		func(c *dialed) { c.ready(false).request(0, cmdWrite, 0, 0, 200<<10, make([]byte, 70<<10)) },
		func(c *dialed) { c.ready(false).request(0, cmdWrite, 0, 0, 200<<10, make([]byte, 1<<10)) },
		func(c *dialed) { c.ready(false).request(0, cmdWrite, 0, 1, 200<<10, make([]byte, 90<<10)) },
		func(c *dialed) { // replies that nobody reads
			c.ready(false)
			for i := range 40 {
				c.request(0, cmdRead, uint64(i), 0, 128<<10)
			}
		},
	} {
		c := dial(t, r)
		bad(c)
		check(t, c.Close())
		good.request(0, cmdWrite, 9, 8192, 512, make([]byte, 512))
		if errno := good.simple(9); errno != 0 {
			t.Fatal(errno)
		}
	}
	check(t, good.Close())
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	release, users := r.Claim(ctx)
	if users != nil {
		t.Fatalf("clients that are gone still count: %v", users)
	}
	release()
	r.look(func() {
		if n := len(r.q.free); n != 16 {
			t.Errorf("%d of 16 tags are free", n)
		}
	})
}

func TestClaim(t *testing.T) {
	r := newRig(t, 1<<20, false)
	defer r.stop()
	c := dial(t, r).ready(false)
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
	defer cancel()
	_, users := r.Claim(ctx)
	if len(users) != 1 || users[0].PID != unix.Getpid() {
		t.Errorf("users: %v", users)
	}
	check(t, c.Close())
	release, users := r.Claim(t.Context())
	if users != nil {
		t.Fatalf("users: %v", users)
	}
	late := dial(t, r)
	late.recv(18)
	late.send(uint32(handFixedNewstyle))
	if kinds, _ := late.option(optInfo, uint32(0), uint16(0)); kinds[len(kinds)-1] != repAck {
		t.Errorf("INFO of a claimed export: %x", kinds)
	}
	if kinds, _ := late.option(optGo, uint32(0), uint16(0)); kinds[0] != repShutdown {
		t.Errorf("GO of a claimed export: %x", kinds)
	}
	release()
	dial(t, r).ready(false)
}

// Ten thousand clients come and go, some at once, and leave nothing behind.
func TestManyConnects(t *testing.T) {
	r := newRig(t, 1<<20, false)
	defer r.stop()
	each := 1250
	if os.Getenv("URBD_GUEST") == "1" { // emulated, 30 times slower
		each = 50
	}
	open := func() int {
		files, err := os.ReadDir("/proc/self/fd")
		check(t, err)
		return len(files)
	}
	before := open()
	var all sync.WaitGroup
	for range 8 {
		all.Go(func() {
			for i := range each {
				c := &dialed{t, nil}
				var err error
				if c.Conn, err = net.Dial("unix", r.Path()); err != nil {
					t.Error(err)
					return
				}
				c.ready(false)
				c.request(0, cmdRead, uint64(i), 0, 512)
				c.simple(uint64(i))
				c.recv(512)
				_ = c.Close()
			}
		})
	}
	all.Wait()
	release, users := r.Claim(t.Context())
	if users != nil {
		t.Fatalf("clients that are gone still count: %v", users)
	}
	release()
	// The goroutine of a handshake closes its copy of the socket when it returns, which may be after the client has gone.
	for end := time.Now().Add(10 * time.Second); open() > before; time.Sleep(time.Millisecond) {
		if time.Now().After(end) {
			t.Fatalf("%d files are open, %d were before", open(), before)
		}
	}
}

// A volume that has grown is larger for who connects next; the others may use all of it.
func TestResize(t *testing.T) {
	r := newRig(t, 1<<20, false)
	defer r.stop()
	old := dial(t, r).ready(false)
	old.request(0, cmdRead, 1, 1<<20, 512)
	if errno := old.simple(1); errno != unix.EINVAL {
		t.Errorf("behind the end: %v", errno)
	}
	r.look(func() { r.disk = append(r.disk, make([]byte, 1<<20)...) })
	r.Resize(2 << 20)
	c := dial(t, r)
	c.recv(18)
	c.send(uint32(handFixedNewstyle | handNoZeroes))
	_, replies := c.option(optGo, uint32(0), uint16(0))
	if size := binary.BigEndian.Uint64(replies[0][2:]); size != 2<<20 {
		t.Errorf("the next client sees %d bytes", size)
	}
	for i, c := range []*dialed{c, old} {
		c.request(0, cmdWrite, 2, 1<<20+uint64(i)<<9, 512, make([]byte, 512))
		if errno := c.simple(2); errno != 0 {
			t.Errorf("client %d: %v", i, errno)
		}
	}
}

// What an engine that died had in its hands is lost to its clients; the next one serves
// those that come again.
func TestNextQueue(t *testing.T) {
	r := newRig(t, 1<<20, false)
	r.q.mail.post((*Queue).end)
	for range 2 {
		check(t, <-r.drained)
	}
	c := dial(t, r)
	r.done = false
	done := make(chan struct{})
	go func() {
		defer close(done)
		c.ready(false)
		c.request(0, cmdFlush, 1, 0, 0)
		c.simple(1)
	}()
	r.serve()
	r.Resume()
	<-done
	r.stop()
}

// Who goes as the protocol says, or with nothing under way, is no loss.
func TestLossIsTold(t *testing.T) {
	r := newRig(t, 1<<20, false)
	defer r.stop()
	lost := make(chan error, 1)
	r.NotifyLoss(func(_ Client, why error) { lost <- why })
	for _, row := range []struct {
		do   func(c *dialed)
		want string
	}{
		{func(*dialed) {}, "<nil>"},
		{func(c *dialed) { c.request(0, cmdDisconnect, 0, 0, 0) }, "<nil>"},
		{func(c *dialed) { c.send(bytes.Repeat([]byte("x"), 100)) }, "no request"},
		{func(c *dialed) { c.request(0, cmdWrite, 0, 0, 4096, make([]byte, 512)) }, "hung up"},
	} {
		c := dial(t, r).ready(false)
		row.do(c)
		check(t, c.Close())
		release, _ := r.Claim(t.Context())
		release()
		var why error
		if len(lost) > 0 {
			why = <-lost
		}
		if !strings.Contains(fmt.Sprint(why), row.want) {
			t.Errorf("%v, want %q", why, row.want)
		}
	}
}
