package nbd

import (
	"encoding/binary"
	"testing"

	"golang.org/x/sys/unix"
)

// Requests that came before NBD_CMD_DISC are answered before the server closes. There are
// more of them than tags.
func TestDisconnectComesLast(t *testing.T) {
	for _, late := range []bool{false, true} {
		r := newRig(t, 1<<20, late)
		c := dial(t, r).ready(false)
		const writes = 40
		var all []any
		for i := range uint64(writes) {
			all = append(all, uint32(magicRequest), uint16(0), uint16(cmdWrite), i, i*testBlock, uint32(testBlock), make([]byte, testBlock))
		}
		c.send(append(all, uint32(magicRequest), uint16(0), uint16(cmdDisconnect), uint64(0), uint64(0), uint32(0))...)
		answered := map[uint64]bool{}
		for range writes {
			b := c.recv(simpleSize)
			if errno := binary.BigEndian.Uint32(b[4:]); errno != 0 {
				t.Errorf("a write failed with %d", errno)
			}
			answered[binary.BigEndian.Uint64(b[8:])] = true
		}
		if len(answered) != writes {
			t.Errorf("%d of %d writes were answered", len(answered), writes)
		}
		c.ends()
		r.stop()
	}
}

// A request with a flag that is unknown, or not of its command, is refused and not done.
func TestRequestFlags(t *testing.T) {
	r := newRig(t, 1<<20, false)
	defer r.stop()
	c := dial(t, r).ready(false)
	done := 0
	for i, x := range []struct {
		cmd   command
		flags uint16
		want  unix.Errno
	}{
		{cmdRead, 0x4000, unix.EINVAL},
		{cmdRead, flagDontFragment, unix.EINVAL}, // it needs structured replies
		{cmdWrite, 0x4000, unix.EINVAL},
		{cmdWrite, flagNoHole, unix.EINVAL},
		{cmdWrite, flagFUA, 0},
		{cmdFlush, flagOneExtent, unix.EINVAL},
		{cmdTrim, flagFastZero, unix.EINVAL},
		{cmdTrim, flagFUA, 0},
		{cmdZeroes, flagFUA | flagNoHole, 0},
		{cmdZeroes, flagFastZero, unix.ENOTSUP},
	} {
		var data []byte
		if x.cmd == cmdWrite {
			data = make([]byte, testBlock)
		}
		c.request(x.flags, x.cmd, uint64(i), 0, testBlock, data)
		if got := c.simple(uint64(i)); got != x.want {
			t.Errorf("command %d with flags %#x: %v, want %v", x.cmd, x.flags, got, x.want)
		}
		if x.want == 0 {
			done++
		}
	}
	r.look(func() {
		if len(r.log) != done {
			t.Errorf("the volume was given %d requests, want %d: %+v", len(r.log), done, r.log)
		}
	})

	c = dial(t, r).ready(true)
	c.request(flagDontFragment, cmdRead, 1, 0, testBlock)
	if kind, _ := c.chunk(1); kind != chunkData {
		t.Errorf("a read in one piece gets a chunk of kind %d", kind)
	}
	c.request(flagOneExtent, cmdBlockStatus, 2, 0, testBlock)
	if kind, _ := c.chunk(2); kind != chunkStatus {
		t.Errorf("the status of one extent gets a chunk of kind %d", kind)
	}
}
