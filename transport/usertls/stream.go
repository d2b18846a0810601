package usertls

import (
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
)

const (
	headerBytes = 5        // A record's header has the type, the version and the length of the body.
	recordBytes = 16 << 10 // The most data that a record carries.

	// RecordRoom is enough for any record.
	RecordRoom = headerBytes + recordBytes + 256
)

// Pair has the streams of a connection: data and control. Both are nil if the kernel encrypts, or nobody does.
type Pair [2]*Stream

// Stream is both directions of a connection. One goroutine may call Encrypt while another one calls the other methods.
type Stream struct {
	tls     *tls.Conn
	carrier *Carrier

	gathered []byte // Encrypt joins small parts here, so that they share a record.

	// crypto/tls does not tell whether it has more data, so the Stream reads one byte ahead.
	ahead    [1]byte
	hasAhead bool
	failure  error
}

// NewStream takes over a connection whose handshake has just ended. The connection must have been made on a *Carrier, with
// DynamicRecordSizingDisabled, and must not be used afterwards. The socket below stays open.
func NewStream(c *tls.Conn) *Stream {
	carrier := c.NetConn().(*Carrier)
	carrier.Conn = nil
	return &Stream{tls: c, carrier: carrier, gathered: make([]byte, 0, recordBytes)}
}

// Encrypt appends records with the bytes of parts to dst, as long as dst has RecordRoom. It returns the parts that are left,
// whose first one it may have shortened, and how many bytes it has taken.
//
// Once the receiving side has met a fatal error, crypto/tls makes no more records. The bytes are then lost as on a broken
// connection, and Failure reports the error.
func (s *Stream) Encrypt(dst []byte, parts [][]byte) (records []byte, rest [][]byte, n int) {
	for len(parts) > 0 && cap(dst)-len(dst) >= RecordRoom {
		data := s.gathered
		for len(parts) > 0 && len(data) < recordBytes {
			piece := parts[0][:min(len(parts[0]), recordBytes-len(data))]
			if len(piece) == recordBytes {
				data = piece // A piece that fills the record needs no copy.
			} else {
				data = append(data, piece...)
			}
			parts[0] = parts[0][len(piece):]
			if len(parts[0]) == 0 {
				parts = parts[1:]
			}
		}
		s.carrier.swapOut(dst)
		_, _ = s.tls.Write(data)
		dst = s.carrier.swapOut(nil)
		n += len(data)
	}
	return dst, parts, n
}

// Room returns the memory into which the next bytes have to be received. HasMore has to be false. The buffer belongs to the
// stream from now on.
func (s *Stream) Room(buffer []byte) []byte {
	s.carrier.in = buffer[:0]
	return buffer
}

// Received says that n bytes have arrived in the memory that Room has returned.
func (s *Stream) Received(n int) {
	s.carrier.in = s.carrier.in[:n]
	s.hasAhead = s.read(s.ahead[:]) > 0
}

// Decrypt fills b with authenticated data, as far as complete records have been received, and returns the number of bytes.
func (s *Stream) Decrypt(b []byte) int {
	if !s.hasAhead || len(b) == 0 {
		return 0
	}
	b[0] = s.ahead[0]
	n := 1 + s.read(b[1:])
	s.hasAhead = n == len(b) && s.read(s.ahead[:]) > 0
	return n
}

// read reads from crypto/tls until b is full, the received bytes are used up, or the stream fails.
func (s *Stream) read(b []byte) (n int) {
	for n < len(b) && s.failure == nil {
		more, err := s.tls.Read(b[n:])
		n += more
		switch {
		case err != nil && err != errWouldBlock:
			s.failure = explain(err)
		case s.carrier.hasRefused.Load(): // crypto/tls would go on reading, but never write again.
			s.failure = errCannotAnswer
		case err == errWouldBlock:
			return n
		}
	}
	return n
}

// explain says whether the peer or the network has caused an error of crypto/tls.
func explain(err error) error {
	if err == io.EOF {
		return err
	}
	if op, ok := errors.AsType[*net.OpError](err); ok && op.Op == "remote error" {
		return fmt.Errorf("the peer has sent a TLS alert: %w", op.Err)
	}
	return fmt.Errorf("encrypted data were changed on their way: %w", err)
}

// HasMore reports whether Decrypt has data without further bytes being received.
func (s *Stream) HasMore() bool { return s.hasAhead }

// Failure says why no bytes follow those that Decrypt has returned. It is io.EOF if the peer has sent close_notify, and nil
// while the stream goes on.
func (s *Stream) Failure() error {
	if s.hasAhead {
		return nil
	}
	return s.failure
}
