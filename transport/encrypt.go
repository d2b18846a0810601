package transport

import (
	"io"

	"github.com/urbd/urbd/transport/usertls"
	"github.com/urbd/urbd/ublk/uring"
	"golang.org/x/sys/unix"
)

// This file encrypts and decrypts a Link's streams in user space, for sockets on which the kernel's TLS is not used.
// The sockets then carry TLS records, which are longer than the bytes in them. The code here turns each completion of a
// send or a receive into the one that an unencrypted socket would have had, so that the rest of the Link counts only
// plain bytes.

// The room for the records of a send or a receive, by the index of the stream.
var recordsBytes = [2]int{16 * usertls.RecordRoom, 2 * usertls.RecordRoom}

// encryptionBytes is the memory that a Link with that many pairs of sockets at once needs for records.
func encryptionBytes(pairs int) int {
	return (1+pairs)*(recordsBytes[0]+recordsBytes[1]+2*4096) + 2*uring.MessageSize(1)
}

// encrypter encrypts the SENDMSGs of a sendQueue. A TLS record has a sequence number and cannot be made again. So a
// record is sent unchanged, even after its SENDMSG was cancelled or cut short.
type encrypter struct {
	cipher *usertls.Stream // The TLS state of the queue's socket. If it is nil, the encrypter does nothing.
	room   []byte
	msg    uring.Message // The message with the records, which is sent in place of the queue's message.

	parts   [][]byte // The buffers that have been added to the queue's message.
	done    int      // So many parts are encrypted. What is encrypted of the next part has been cut off it.
	records []byte   // What the socket has not taken yet.
	plain   int      // The bytes of the queue's message that those records carry.
}

func (s *encrypter) carve(mem *uring.Mem, stream int) {
	s.room, s.msg = mem.Carve(recordsBytes[stream], 4096), uring.NewMessage(mem, 1)
}

// reset mirrors uring.Message.Reset.
func (s *encrypter) reset() {
	clear(s.parts)
	s.parts, s.done = s.parts[:0], 0
}

// note mirrors uring.Message.Add.
func (s *encrypter) note(b []byte, skip uint64) {
	if s.cipher != nil && skip < uint64(len(b)) {
		s.parts = append(s.parts, b[skip:])
	}
}

// isFull reports whether a part of the queue's message is left to the next SENDMSG.
func (s *encrypter) isFull() bool { return s.done < len(s.parts) }

// encrypt adds records for what was noted, as far as they have room. The kernel must not have seen the SENDMSG.
func (s *encrypter) encrypt() {
	if s.cipher == nil {
		return
	}
	if s.plain == 0 {
		s.records = s.room[:0:len(s.room)]
	}
	records, rest, n := s.cipher.Encrypt(s.records, s.parts[s.done:])
	s.records, s.done, s.plain = records, len(s.parts)-len(rest), s.plain+n
	s.msg.Reset()
	s.msg.Add(s.records, 0)
}

// sent takes the result of a SENDMSG of records, and returns that of the queue's message.
func (s *encrypter) sent(res int32) int32 {
	if s.plain == 0 || res < 0 {
		return res
	}
	s.records = s.records[res:]
	if len(s.records) > 0 {
		return -int32(unix.EAGAIN)
	}
	res, s.plain = int32(s.plain), 0
	return res
}

// decrypter decrypts what a socket receives. One receive of it is under way at a time.
type decrypter struct {
	cipher  *usertls.Stream // With nil the decrypter does nothing.
	room    []byte
	into    [2][]byte // Where the receive is to put its bytes.
	isNop   bool      // The receive is a Nop, because the cipher has the bytes already.
	drained bool      // The last RECV left nothing in the socket.
}

// prepare begins a receive into first, and then into second. It returns the room for records, or nil if none are needed.
func (o *decrypter) prepare(first, second []byte) []byte {
	o.into = [2][]byte{first, second}
	o.isNop = o.cipher.HasMore() || o.cipher.Failure() != nil
	if o.isNop {
		return nil
	}
	return o.cipher.Room(o.room)
}

// receive prepares s as a receive into first and second. It takes at most so many bytes from the socket.
func (o *decrypter) receive(s *uring.SQE, fd int, first, second []byte, most int) {
	room := o.prepare(first, second)
	if room == nil {
		s.Nop()
		return
	}
	s.Recv(fd, room[:min(len(room), most)], unix.MSG_NOSIGNAL)
	if o.drained {
		s.PollFirst()
	}
}

// received takes the completion of a receive, and returns the completion that a RECV in clear would have had. A stream
// that has failed ends.
func (o *decrypter) received(res int32, flags uint32) (int32, uint32) {
	if o.cipher == nil || !o.isNop && res <= 0 {
		return res, flags
	}
	if !o.isNop {
		o.drained = flags&uring.CQESockNonempty == 0
		o.cipher.Received(int(res))
	}
	n := o.cipher.Decrypt(o.into[0])
	if n == len(o.into[0]) {
		n += o.cipher.Decrypt(o.into[1])
	}
	o.into, flags = [2][]byte{}, 0
	if o.cipher.HasMore() || !o.drained {
		flags = uring.CQESockNonempty
	}
	if n == 0 && o.cipher.Failure() == nil {
		return -int32(unix.EAGAIN), flags
	}
	return int32(n), flags
}

// failure says why a stream has ended. It is nil if the peer has closed it.
func (o *decrypter) failure() error {
	if o.cipher == nil || o.cipher.Failure() == io.EOF {
		return nil
	}
	return o.cipher.Failure()
}
