package nbd

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"sync"

	"golang.org/x/sys/unix"
)

// This file serves images, which clients can only read. It has plain goroutines, and needs no io_uring.

// An Image is an export whose data do not change. Its methods are called from several goroutines.
type Image interface {
	Name() string
	Size() int64
	io.ReaderAt // The buffer that it gets begins at a page.

	// Extent says that the next length bytes from offset on, at most limit, are a hole that reads as zeroes, or may hold data.
	Extent(offset, limit int64) (length int64, isHole bool, err error)
}

const (
	imageClients = 64   // Further connections are closed at once.
	imageWorkers = 32   // So many requests of one client are under way, each with a buffer of its own.
	mostExtents  = 1024 // A client asks again for what a reply leaves out.
)

// images is an offer. The empty name stands for the first image.
type images []Image

func (all images) named(name string) Image {
	for _, image := range all {
		if name == "" || name == image.Name() {
			return image
		}
	}
	return nil
}

func (all images) find(name string) *Export {
	image := all.named(name)
	if image == nil {
		return nil
	}
	return &Export{Size: uint64(image.Size()), Block: 1, Preferred: 4096, MaxIO: largest, ReadOnly: true}
}

func (all images) listed() (names []string) {
	for _, image := range all {
		names = append(names, image.Name())
	}
	return names
}

// ServeImages serves the clients of a listener until ctx ends or the listener fails. When it returns, it has closed the
// listener and all connections, and no image is being read. Every error of an image is EIO to the client.
func ServeImages(ctx context.Context, l net.Listener, all []Image) error {
	var clients sync.WaitGroup
	defer clients.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer l.Close()
	context.AfterFunc(ctx, func() { l.Close() })
	slots := make(chan struct{}, imageClients)
	for {
		conn, err := l.Accept()
		if err != nil && ctx.Err() != nil {
			return nil
		} else if err != nil {
			return err
		}
		select {
		case slots <- struct{}{}:
		default:
			conn.Close()
			continue
		}
		clients.Go(func() {
			stop := context.AfterFunc(ctx, func() { conn.Close() })
			serveImageClient(conn, all)
			stop()
			<-slots
			conn.Close()
		})
	}
}

// imageClient is the connection of a client that has chosen an image.
type imageClient struct {
	conn  net.Conn
	image Image
	agreed
	sending sync.Mutex // It is held for a whole reply.
}

// serveImageClient returns when the client has left or has broken the protocol, and all its requests are answered.
func serveImageClient(conn net.Conn, all images) {
	c := &imageClient{conn: conn}
	h := &handshake{c: conn, stage: greets, offer: all, admit: func(name string) error {
		c.image = all.named(name)
		return nil
	}}
	if h.run() != nil {
		return
	}
	c.agreed = h.got
	var workers sync.WaitGroup
	defer workers.Wait()
	requests := make(chan header)
	defer close(requests)
	for range imageWorkers {
		// Only the pages that a read has touched take memory.
		buffer, err := unix.Mmap(-1, 0, largest, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANONYMOUS|unix.MAP_NORESERVE)
		if err != nil {
			return
		}
		workers.Go(func() {
			for r := range requests {
				c.answer(r, buffer)
			}
			_ = unix.Munmap(buffer) // It fails only for memory that is not mapped.
		})
	}
	for in, raw := bufio.NewReader(conn), make([]byte, requestSize); ; {
		if _, err := io.ReadFull(in, raw); err != nil {
			return
		}
		r, ok := parseHeader(raw)
		if !ok || r.cmd == cmdDisconnect || r.cmd == cmdWrite && r.n > largest {
			return
		}
		if r.cmd == cmdWrite {
			if _, err := in.Discard(int(r.n)); err != nil {
				return
			}
		}
		requests <- r
	}
}

// check returns the errno of a request that cannot be done.
func (c *imageClient) check(r header) unix.Errno {
	size := uint64(c.image.Size())
	switch {
	case r.cmd == cmdWrite || r.cmd == cmdTrim || r.cmd == cmdZeroes:
		return unix.EPERM
	case r.flags&^c.allowedFlags(r.cmd) != 0:
		return unix.EINVAL
	case r.cmd == cmdFlush:
		return 0
	case r.cmd != cmdRead && (r.cmd != cmdBlockStatus || !c.allocation):
		return unix.EINVAL
	case r.n == 0 || r.off > size || uint64(r.n) > size-r.off:
		return unix.EINVAL
	case r.cmd == cmdRead && r.n > largest:
		return unix.EOVERFLOW
	}
	return 0
}

func (c *imageClient) answer(r header, buffer []byte) {
	errno := c.check(r)
	switch {
	case errno == 0 && r.cmd == cmdRead:
		data := buffer[:r.n]
		n, err := c.image.ReadAt(data, int64(r.off))
		switch {
		case n < len(data) || err != nil && !errors.Is(err, io.EOF):
			c.sendResult(r, unix.EIO)
		case c.structured:
			c.send(binary.BigEndian.AppendUint64(chunk(nil, r.cookie, chunkData, 8+r.n), r.off), data)
		default:
			c.send(simple(nil, r.cookie, 0), data)
		}
	case errno == 0 && r.cmd == cmdBlockStatus:
		if extents, err := c.extents(r); err != nil {
			c.sendResult(r, unix.EIO)
		} else {
			c.send(chunk(nil, r.cookie, chunkStatus, uint32(len(extents))), extents)
		}
	default:
		c.sendResult(r, errno)
	}
}

// extents returns the payload of a reply to NBD_CMD_BLOCK_STATUS.
func (c *imageClient) extents(r header) ([]byte, error) {
	most := mostExtents
	if r.flags&flagOneExtent != 0 {
		most = 1
	}
	b := binary.BigEndian.AppendUint32(nil, metaAllocationID)
	for offset, end := int64(r.off), int64(r.off)+int64(r.n); offset < end && most > 0; most-- {
		length, isHole, err := c.image.Extent(offset, end-offset)
		if err != nil {
			return nil, err
		}
		var state uint32
		if isHole {
			state = stateHole | stateZero
		}
		b = binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint32(b, uint32(length)), state)
		offset += length
	}
	return b, nil
}

// sendResult sends a reply without data.
func (c *imageClient) sendResult(r header, errno unix.Errno) {
	if c.structured && errno != 0 {
		c.send(errorChunk(nil, r.cookie, int32(errno)))
	} else {
		c.send(simple(nil, r.cookie, int32(errno)))
	}
}

func (c *imageClient) send(parts ...[]byte) {
	c.sending.Lock()
	defer c.sending.Unlock()
	if _, err := (*net.Buffers)(&parts).WriteTo(c.conn); err != nil {
		c.conn.Close() // Nothing may follow half a reply.
	}
}
