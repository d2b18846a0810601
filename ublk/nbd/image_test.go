package nbd

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"net"
	"path/filepath"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// striped is an image in which holes and sectors of ones take turns. Its reads fail from badFrom on.
type striped struct{}

const stripedSize, badFrom = 1 << 30, 1 << 29

func (striped) Name() string { return "0" }
func (striped) Size() int64  { return stripedSize }

func (striped) ReadAt(b []byte, offset int64) (int, error) {
	if offset >= badFrom {
		return 0, errors.New("bad")
	}
	for i := range b {
		b[i] = byte((offset + int64(i)) / 512 % 2)
	}
	return len(b), nil
}

func (striped) Extent(offset, limit int64) (int64, bool, error) {
	if offset >= badFrom {
		return 0, false, errors.New("bad")
	}
	return min(512-offset%512, limit), offset/512%2 == 0, nil
}

// serveStriped returns a function that connects a client, and one that ends the server.
func serveStriped(t *testing.T) (connect func() *dialed, stop func()) {
	path := filepath.Join(t.TempDir(), "socket")
	l, err := net.Listen("unix", path)
	check(t, err)
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		if err := ServeImages(ctx, l, []Image{striped{}}); err != nil {
			t.Error(err)
		}
	}()
	stop = func() { cancel(); <-ended }
	t.Cleanup(stop)
	return func() *dialed {
		c, err := net.Dial("unix", path)
		check(t, err)
		check(t, c.SetDeadline(time.Now().Add(30*time.Second)))
		t.Cleanup(func() { _ = c.Close() })
		return &dialed{t, c}
	}, stop
}

func TestImage_Refusals(t *testing.T) {
	connect, _ := serveStriped(t)
	c := connect().ready(false)
	for i, x := range []struct {
		cmd   command
		flags uint16
		off   uint64
		n     uint32
		data  []byte
		want  unix.Errno
	}{
		{cmdWrite, 0, 0, 512, make([]byte, 512), unix.EPERM},
		{cmdTrim, 0, 0, 512, nil, unix.EPERM},
		{cmdZeroes, 0, 0, 512, nil, unix.EPERM},
		{cmdRead, 0, stripedSize - 1, 2, nil, unix.EINVAL},
		{cmdRead, 0, ^uint64(0) - 511, 1024, nil, unix.EINVAL},
		{cmdRead, 0, 0, 0, nil, unix.EINVAL},
		{cmdRead, 1 << 15, 0, 1, nil, unix.EINVAL},
		{cmdRead, 0, 0, largest + 1, nil, unix.EOVERFLOW},
		{cmdRead, 0, badFrom, 512, nil, unix.EIO},
		{cmdBlockStatus, 0, 0, 512, nil, unix.EINVAL}, // Nobody has asked for a context.
		{command(77), 0, 0, 512, nil, unix.EINVAL},
		{cmdFlush, 0, 0, 0, nil, 0},
		{cmdRead, 0, 511, 2, nil, 0},
	} {
		c.request(x.flags, x.cmd, uint64(i), x.off, x.n, x.data)
		if got := c.simple(uint64(i)); got != x.want {
			t.Fatalf("command %d at %d of %d bytes: %v, want %v", x.cmd, x.off, x.n, got, x.want)
		}
	}
	if got := c.recv(2); !bytes.Equal(got, []byte{0, 1}) {
		t.Errorf("the last read has got %v", got)
	}
	c.request(0, cmdWrite, 1, 0, largest+1)
	c.ends()
}

func TestImage_Extents(t *testing.T) {
	connect, _ := serveStriped(t)
	c := connect().ready(true)
	ask := func(flags uint16, off uint64, n uint32) []byte {
		c.request(flags, cmdBlockStatus, 1, off, n)
		_, payload := c.chunk(1)
		return payload
	}
	want, _ := binary.Append(nil, binary.BigEndian, []uint32{metaAllocationID, 12, stateHole | stateZero, 512, 0, 76, stateHole | stateZero})
	if got := ask(0, 500, 600); !bytes.Equal(got, want) {
		t.Errorf("got %x, want %x", got, want)
	}
	if got := ask(flagOneExtent, 500, 600); !bytes.Equal(got, want[:12]) {
		t.Errorf("one extent: got %x, want %x", got, want[:12])
	}
	if got := ask(0, 0, stripedSize); len(got) != 4+8*mostExtents {
		t.Errorf("the reply for the whole image has %d bytes", len(got))
	}
	for _, cmd := range []command{cmdBlockStatus, cmdRead} {
		c.request(0, cmd, 2, badFrom, 512)
		if kind, payload := c.chunk(2); kind != chunkError || binary.BigEndian.Uint32(payload) != uint32(unix.EIO) {
			t.Errorf("command %d on a bad place: chunk %d, %x", cmd, kind, payload)
		}
	}
}

// The server ends although one client is in its handshake and another does not take its replies.
func TestImage_LimitAndEnd(t *testing.T) {
	connect, stop := serveStriped(t)
	deaf := connect().ready(true)
	for i := range uint64(2 * imageWorkers) {
		deaf.request(0, cmdRead, i, 0, 1<<20)
	}
	var last *dialed
	for range imageClients - 1 {
		last = connect()
		last.recv(len(greeting()))
	}
	connect().ends()
	stop()
	last.ends()
}
