package usertls

import (
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
)

const (
	recordBytes = 16 << 10 // The most that a record carries.

	// RecordRoom is enough for any record.
	RecordRoom = recordBytes + 256
)

// Pair has the streams of a connection: data and control. Both are nil if the kernel encrypts, or nobody does.
type Pair [2]*Stream

// Stream is the connection on which a tls.Conn has to be made. Until TakeOver it is just Conn. From then on crypto/tls
// reads and writes memory. A Stream is for one goroutine.
type Stream struct {
	net.Conn
	tls *tls.Conn

	gathered     []byte // Small parts, which share a record.
	records      []byte // Where crypto/tls writes, during Encrypt.
	isEncrypting bool

	fed      []byte  // What crypto/tls has not read yet.
	ahead    [1]byte // The byte that Decrypt has read to learn whether there are more.
	hasAhead bool
	failure  error
}

// TakeOver ends the use of Conn. c was made on s, has done its handshake, and is no longer the caller's.
func (s *Stream) TakeOver(c *tls.Conn) { s.tls = c }

// Read is for crypto/tls.
func (s *Stream) Read(b []byte) (int, error) {
	if s.tls == nil {
		return s.Conn.Read(b)
	}
	if len(s.fed) == 0 {
		return 0, os.ErrDeadlineExceeded // After this error, and no other, crypto/tls can go on within a record.
	}
	n := copy(b, s.fed)
	s.fed = s.fed[n:]
	return n, nil
}

// Write is for crypto/tls. That also writes while it reads: an alert, or its answer to a change of keys, for which no peer asks.
// Such a record is lost, so no later one could be decrypted.
func (s *Stream) Write(b []byte) (int, error) {
	switch {
	case s.tls == nil:
		return s.Conn.Write(b)
	case !s.isEncrypting:
		s.failure = errors.New("the peer has asked for a change of keys within TLS")
		return 0, io.ErrClosedPipe
	}
	s.records = append(s.records, b...)
	return len(b), nil
}

// Encrypt appends records with the bytes of parts to dst, as long as that has RecordRoom. It returns how many bytes the
// records carry. Once Decrypt has failed, they may go nowhere.
func (s *Stream) Encrypt(dst []byte, parts [][]byte) (records []byte, n int) {
	s.records, s.isEncrypting = dst, true
	for _, part := range parts {
		for len(part) > 0 && cap(s.records)-len(s.records) >= RecordRoom {
			piece := part[:min(len(part), recordBytes-len(s.gathered))]
			part, n = part[len(piece):], n+len(piece)
			if len(piece) == recordBytes {
				s.record(piece)
			} else if s.gathered = append(s.gathered, piece...); len(s.gathered) == recordBytes {
				s.record(s.gathered)
			}
		}
	}
	if len(s.gathered) > 0 {
		s.record(s.gathered)
	}
	records, s.records, s.isEncrypting = s.records, nil, false
	return records, n
}

func (s *Stream) record(b []byte) {
	_, _ = s.tls.Write(b) // It fails only after a read has, and the owner learns of that at the end of what it has received.
	s.gathered = s.gathered[:0]
}

// Feed gives the stream bytes that were received. They are the stream's until HasMore is false, and it has to be false now.
func (s *Stream) Feed(records []byte) { s.fed = records }

// Decrypt fills b with what has passed the check of crypto/tls, as far as the records that were fed go.
func (s *Stream) Decrypt(b []byte) (n int) {
	if s.hasAhead && len(b) > 0 {
		b[0], n, s.hasAhead = s.ahead[0], 1, false
	}
	if n += s.read(b[n:]); n == len(b) && !s.hasAhead {
		s.hasAhead = s.read(s.ahead[:]) > 0
	}
	return n
}

func (s *Stream) read(b []byte) (n int) {
	for n < len(b) && s.failure == nil {
		more, err := s.tls.Read(b[n:])
		n += more
		switch {
		case err == os.ErrDeadlineExceeded:
			return n
		case err == io.EOF:
			s.failure = err
		case err != nil:
			s.failure = fmt.Errorf("encrypted data were changed on their way: %w", err)
		}
	}
	return n
}

// HasMore reports whether Decrypt has bytes without a further Feed.
func (s *Stream) HasMore() bool { return s.hasAhead }

// Failure says why no bytes follow those that Decrypt has: io.EOF if the peer has said so. It is nil while the stream goes on.
func (s *Stream) Failure() error { return s.failure }
