package transport

import "golang.org/x/sys/unix"

// This file reads ahead in a data stream whose payloads are each too small to be worth a goroutine (offload.go), such
// as the requests of 128 KiB that a block device makes. While many bytes wait in the socket, the offload goroutine
// fills one buffer with decrypted bytes, and the ring's thread hands the other buffer to the parser. That costs the
// thread one copy, in place of the socket's copy and the decryption.

// aheadBytes is the size of each buffer.
const aheadBytes = 512 << 10

type ahead struct {
	buffers [2][]byte // The goroutine fills the first buffer.
	filled  int       // The number of bytes that the goroutine has put there.
	ready   []byte    // The part of the second buffer that the parser has not got yet.

	threshold uint32 // Reading ahead begins when so many bytes wait in the socket.
	isUsed    bool   // The buffers take memory.
	isReading bool
	isAwaited bool // The reader has nothing else to do.
}

// readAhead begins to fill a buffer if that pays, and reports whether it has. Nothing else may be receiving the data stream.
func (l *Link) readAhead(r *reader) bool {
	a := &l.ahead
	if !r.peek || l.receiving.failure != 0 || r.order != nil || len(r.payload) > offloadBytes {
		return false
	}
	if waiting, _ := unix.IoctlGetUint32(r.fd, unix.SIOCINQ); waiting < a.threshold || !l.receiving.takes(int(waiting)) { // An error shows in the RECV.
		return false
	}
	a.isReading, a.isUsed = true, true
	l.receiveOffloaded(a.buffers[0], 0, opAhead)
	return true
}

// readAheadEnded handles the end of the goroutine's work. An error or the stream's end is left to a receive that does
// not read ahead.
func (l *Link) readAheadEnded(r *reader) {
	a := &l.ahead
	a.filled, a.isReading = int(max(l.receiving.ended(), 0)), false
	l.receiving.stalled = a.filled == 0
	if !a.isAwaited {
		return
	}
	a.isAwaited, r.flying = false, false
	switch l.phase {
	case up:
		l.parse(r)
	case flushing, lingering:
		l.receive(r)
	}
}

// takeAhead gives the parser bytes that were read ahead, and reports whether there were any.
func (l *Link) takeAhead(r *reader) bool {
	a := &l.ahead
	if r != &l.read[0] || len(a.ready)+a.filled == 0 {
		return false
	}
	if len(a.ready) == 0 {
		a.ready, a.filled = a.buffers[0][:a.filled], 0
		a.buffers[0], a.buffers[1] = a.buffers[1], a.buffers[0]
		l.readAhead(r)
	}
	room, _ := r.room()
	n := copy(room, a.ready)
	a.ready = a.ready[n:]
	l.got(r, n)
	return true
}

// giveBackAhead returns the memory of empty buffers to the system. They are the beginning of the Link's memory.
func (l *Link) giveBackAhead() {
	if a := &l.ahead; a.isUsed && !a.isReading && len(a.ready)+a.filled == 0 {
		a.isUsed = l.mem.GiveBack(0, 2*aheadBytes) != nil
	}
}

// hasAhead reports whether bytes were read that the parser has not got. It waits for the goroutine, which never waits itself.
func (l *Link) hasAhead(r *reader) bool {
	a := &l.ahead
	return r == &l.read[0] && (len(a.ready)+a.filled > 0 || a.isReading && l.receiving.ended() > 0)
}
