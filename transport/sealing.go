package transport

import (
	"io"

	"github.com/urbd/urbd/transport/sealed"
	"github.com/urbd/urbd/ublk/uring"
	"golang.org/x/sys/unix"
)

// This file stands between a Link and a socket whose stream the kernel does not encrypt. It turns the completions of
// records into those that a socket in clear would have had, so that the rest of the Link counts only plain bytes.

// The room for the records of a send or a receive, by the index of the stream.
var recordsBytes = [2]int{16 * sealed.RecordRoom, 2 * sealed.RecordRoom}

// sealingBytes is the memory that a Link with that many pairs of sockets at once needs for records.
func sealingBytes(pairs int) int {
	return (1+pairs)*(recordsBytes[0]+recordsBytes[1]+2*4096) + 2*uring.MessageSize(1)
}

// sealer encrypts the SENDMSGs of a sendQueue. A record has its place in the stream once it is made, so it is sent
// as it is, also after its SENDMSG was cancelled or cut short.
type sealer struct {
	cipher *sealed.Stream // Of the queue's socket. With nil the sealer does nothing.
	room   []byte
	msg    uring.Message // It has the records, and takes the place of the queue's.

	parts   [][]byte // What has been put into the queue's message, and is not sealed yet.
	records []byte   // What the socket has not taken yet.
	plain   int      // The bytes of the queue's message that are sealed.
	isFull  bool     // The rest of that message is left to the next SENDMSG.
}

func (s *sealer) carve(mem *uring.Mem, stream int) {
	s.room, s.msg = mem.Carve(recordsBytes[stream], 4096), uring.NewMessage(mem, 1)
}

// note is told of what uring.Message.Add is.
func (s *sealer) note(b []byte, skip uint64) {
	if s.cipher != nil && !s.isFull && skip < uint64(len(b)) {
		s.parts = append(s.parts, b[skip:])
	}
}

// seal adds records for what was noted. The kernel must not have seen the SENDMSG.
func (s *sealer) seal() {
	if s.cipher == nil {
		return
	}
	if s.plain == 0 {
		s.records = s.room[:0:len(s.room)]
	}
	var n int
	s.records, n = s.cipher.Seal(s.records, s.parts)
	s.plain += n
	for _, part := range s.parts {
		n -= len(part)
	}
	clear(s.parts)
	s.parts, s.isFull = s.parts[:0], s.isFull || n < 0
	s.msg.Reset()
	s.msg.Add(s.records, 0)
}

// sent takes the result of a SENDMSG of records, and returns that of the queue's message.
func (s *sealer) sent(res int32) int32 {
	if s.plain == 0 || res < 0 {
		return res
	}
	if s.records = s.records[res:]; len(s.records) > 0 {
		return -int32(unix.EAGAIN)
	}
	res, s.plain, s.isFull = int32(s.plain), 0, false
	return res
}

// opener decrypts what a socket receives. One receive of it is in the ring at a time.
type opener struct {
	cipher  *sealed.Stream // With nil the opener does nothing.
	room    []byte
	into    [2][]byte // Where the receive is to put its bytes.
	isNop   bool      // The cipher had them already.
	drained bool      // The last RECV left nothing in the socket.
}

// receive makes s a receive into first, and then into second.
func (o *opener) receive(s *uring.SQE, fd int, first, second []byte) {
	o.into = [2][]byte{first, second}
	if o.isNop = o.cipher.HasMore() || o.cipher.Failure() != nil; o.isNop {
		s.Nop()
		return
	}
	if s.Recv(fd, o.room, unix.MSG_NOSIGNAL); o.drained {
		s.PollFirst()
	}
}

// received takes the completion of that, and returns the one of a RECV in clear. A stream that has failed ends.
func (o *opener) received(res int32, flags uint32) (int32, uint32) {
	if o.cipher == nil || !o.isNop && res <= 0 {
		return res, flags
	}
	if !o.isNop {
		o.drained = flags&uring.CQESockNonempty == 0
		o.cipher.Feed(o.room[:res])
	}
	n := o.cipher.Open(o.into[0])
	if n == len(o.into[0]) {
		n += o.cipher.Open(o.into[1])
	}
	if o.into, flags = [2][]byte{}, 0; o.cipher.HasMore() || !o.drained {
		flags = uring.CQESockNonempty
	}
	if n == 0 && o.cipher.Failure() == nil {
		return -int32(unix.EAGAIN), flags
	}
	return int32(n), flags
}

// failure says why a stream has ended. It is nil if the peer has closed it.
func (o *opener) failure() error {
	if o.cipher == nil || o.cipher.Failure() == io.EOF {
		return nil
	}
	return o.cipher.Failure()
}
