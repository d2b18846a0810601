package nbd

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/gob"
	"testing"
	"time"
)

// next has another process's server go on where this one is; between them comes gap.
func (r *rig) next(gap func()) *rig {
	r.t.Helper()
	ctx, cancel := context.WithTimeout(r.t.Context(), 50*time.Millisecond)
	defer cancel()
	r.Quiesce(ctx)
	r.Freeze(r.t.Context())
	r.look(func() { r.done, r.deaf = true, true })
	check(r.t, <-r.drained)
	x, files, err := r.HandOver()
	check(r.t, err)
	gap()
	var b bytes.Buffer
	check(r.t, gob.NewEncoder(&b).Encode(x))
	x = new(HandoverState)
	check(r.t, gob.NewDecoder(&b).Decode(x))
	n := &rig{t: r.t, disk: r.disk, late: r.late, rand: r.rand, drained: make(chan error, 2)}
	n.Server, err = Inherit(x, files, nil)
	check(r.t, err)
	n.serve()
	return n
}

// good reads a simple reply without an error, to any request.
func (c *dialed) good() (cookie uint64) {
	c.t.Helper()
	b := c.recv(simpleSize)
	if binary.BigEndian.Uint32(b) != magicSimple || binary.BigEndian.Uint32(b[4:]) != 0 {
		c.t.Fatalf("reply %x", b)
	}
	return binary.BigEndian.Uint64(b[8:])
}

// Clients notice nothing of another engine, wherever they are.
func TestHandOver(t *testing.T) {
	for _, late := range []bool{false, true} {
		r := newRig(t, 4<<20, late)
		fill := func(b byte, n int) []byte { return bytes.Repeat([]byte{b}, n) }
		r.look(func() { copy(r.disk[3<<20:], fill(9, 1<<20)) })
		header := func(cmd command, cookie, off uint64, n uint32) []any {
			return []any{uint32(magicRequest), uint16(0), uint16(cmd), cookie, off, n}
		}

		idle, half, writer, slow := dial(t, r).ready(true), dial(t, r).ready(false), dial(t, r).ready(false), dial(t, r).ready(false)
		half.send(header(cmdFlush, 1, 0, 0)[:4]...)
		data := fill(5, 300<<10)
		writer.send(append(header(cmdWrite, 2, 0, uint32(len(data))), data[:170<<10])...)
		for i := range 30 { // more than a socket and the tags hold
			slow.request(0, cmdRead, uint64(i), 3<<20, 256<<10)
		}
		asked := dial(t, r).ready(false)
		asked.request(0, cmdFlush, 0, 0, 0)
		asked.simple(0)
		var came *dialed
		for range 2 {
			r = r.next(func() { came = dial(t, r) })
			r.Resume()
			came.ready(false)
		}

		idle.request(0, cmdRead, 7, 3<<20, 4096)
		if kind, got := idle.chunk(7); kind != chunkData || !bytes.Equal(got[8:], fill(9, 4096)) {
			t.Errorf("idle: chunk of kind %d", kind)
		}
		half.send(header(cmdFlush, 1, 0, 0)[4:]...)
		if errno := half.simple(1); errno != 0 {
			t.Error(errno)
		}
		writer.send(data[170<<10:])
		if errno := writer.simple(2); errno != 0 {
			t.Error(errno)
		}
		replies := map[uint64]bool{}
		for range 30 {
			cookie := slow.good()
			if replies[cookie] || !bytes.Equal(slow.recv(256<<10), fill(9, 256<<10)) {
				t.Fatalf("read %d came twice, or other data", cookie)
			}
			replies[cookie] = true
		}
		r.look(func() {
			if !bytes.Equal(r.disk[:len(data)], data) || r.disk[len(data)] != 0 {
				t.Error("another write is on the disk")
			}
		})
		if n := len(r.Clients()); n != 7 {
			t.Errorf("%d clients", n)
		}
		r.stop()
	}
}

// A client that has not agreed yet goes on with the next server, wherever it was.
func TestHandOverInHandshake(t *testing.T) {
	r := newRig(t, 1<<20, false)
	option := binary.BigEndian.AppendUint64(nil, magicOption)
	option = binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint32(option, uint32(optGo)), 6)
	option = append(option, make([]byte, 6)...)
	hello := binary.BigEndian.AppendUint32(nil, handFixedNewstyle|handNoZeroes)
	talk := append(hello, option...)
	for said := range len(talk) {
		c := dial(t, r)
		c.recv(18) // it is greeted
		c.send(talk[:said])
		r = r.next(func() {})
		r.Resume()
		c.send(talk[said:])
		for kind := uint32(0); kind != repAck; {
			h := c.recv(20)
			kind = binary.BigEndian.Uint32(h[12:])
			c.recv(int(binary.BigEndian.Uint32(h[16:])))
		}
		c.request(0, cmdFlush, 1, 0, 0)
		if errno := c.simple(1); errno != 0 {
			t.Errorf("after %d bytes: %v", said, errno)
		}
		check(t, c.Close())
	}
	r.stop()
}

// What one volume has in its hands when its engine ends the next one gets, once.
func TestHandOverUnanswered(t *testing.T) {
	r := newRig(t, 4<<20, false)
	r.look(func() { copy(r.disk, bytes.Repeat([]byte{7}, 4<<20)) })
	c := dial(t, r).ready(false)
	r.look(func() { r.deaf = true })
	data := bytes.Repeat([]byte{5}, 200<<10)
	c.request(flagFUA, cmdWrite, 1, 0, uint32(len(data)), data)
	c.request(0, cmdTrim, 2, 1<<20, 2500<<10)
	c.request(flagNoHole, cmdZeroes, 3, 512<<10, 300<<10)
	c.request(0, cmdRead, 4, 4<<20-100<<10, 100<<10)
	c.request(0, cmdFlush, 5, 0, 0)
	for got := 0; got < 4+1+1+2+1; {
		r.look(func() { got = len(r.log) })
	}
	was := r.log
	r = r.next(func() {})
	if len(r.log) != 0 {
		t.Errorf("before Resume came %+v", r.log)
	}
	r.Resume()
	replies := map[uint64]bool{}
	for range 5 {
		cookie := c.good()
		if replies[cookie] || cookie == 4 && !bytes.Equal(c.recv(100<<10), bytes.Repeat([]byte{7}, 100<<10)) {
			t.Errorf("reply %d came twice, or other data", cookie)
		}
		replies[cookie] = true
	}
	r.look(func() {
		if len(r.log) != len(was)+3 { // other pieces of trim and zeroing
			t.Errorf("the next one got %+v, the first one %+v", r.log, was)
		}
		if r.disk[0] != 5 || r.disk[200<<10-1] != 5 || r.disk[200<<10] != 7 || r.disk[512<<10] != 0 || r.disk[1<<20] != 0 || r.disk[1<<20+2500<<10-1] != 0 || r.disk[1<<20+2500<<10] != 7 {
			t.Error("something else is on the disk")
		}
	})
	r.stop()
}
