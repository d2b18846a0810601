package usertls

import (
	"crypto/cipher"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
)

const (
	headerBytes = 5        // The type, the version and the length of what follows.
	recordBytes = 16 << 10 // The most that a record carries.

	// RecordRoom is enough for any record.
	RecordRoom = headerBytes + recordBytes + 256

	typeAlert = 21
	typeData  = 23
	version   = 0x0303
)

// Pair has the streams of a connection: data and control. Both are nil if the kernel encrypts, or nobody does.
type Pair [2]*Stream

// Key protects one direction of a stream, from its first record on.
type Key struct {
	AEAD cipher.AEAD
	IV   [12]byte

	count uint64 // The records so far.
	nonce [12]byte
}

// nextNonce returns the nonce of the next record (5.3).
func (k *Key) nextNonce() []byte {
	k.nonce = k.IV
	binary.BigEndian.PutUint64(k.nonce[4:], binary.BigEndian.Uint64(k.IV[4:])^k.count)
	if k.count++; k.count == 0 {
		panic("usertls: a key has protected 2^64 records")
	}
	return k.nonce[:]
}

// Stream is both directions of a connection. One goroutine may encrypt while another one does all the rest.
type Stream struct {
	send Key
	_    [64]byte // The directions share no cache line.

	receive Key
	records []byte // What was received, and is not decrypted yet.
	plain   []byte // What is left of a record that was decrypted where it lay.
	failure error
}

// New returns the stream of a handshake that has just ended.
func New(send, receive Key) *Stream { return &Stream{send: send, receive: receive} }

// Encrypt appends records with the bytes of parts to dst, as long as that has RecordRoom. It returns the parts that are left,
// whose first one it may have shortened, and how many bytes the records carry.
func (s *Stream) Encrypt(dst []byte, parts [][]byte) (records []byte, rest [][]byte, n int) {
	for len(parts) > 0 && cap(dst)-len(dst) >= RecordRoom {
		header := dst[len(dst):][:headerBytes]
		body := header[headerBytes:headerBytes]
		for len(parts) > 0 && len(body) < recordBytes {
			piece := parts[0][:min(len(parts[0]), recordBytes-len(body))]
			body = append(body, piece...)
			if parts[0] = parts[0][len(piece):]; len(parts[0]) == 0 {
				parts = parts[1:]
			}
		}
		n += len(body)
		body = append(body, typeData)
		header[0] = typeData
		binary.BigEndian.PutUint16(header[1:], version)
		binary.BigEndian.PutUint16(header[3:], uint16(len(body)+s.send.AEAD.Overhead()))
		body = s.send.AEAD.Seal(body[:0], s.send.nextNonce(), body, header)
		dst = dst[:len(dst)+headerBytes+len(body)]
	}
	return dst, parts, n
}

// Room returns the part of buffer into which the next bytes have to be received. HasMore has to be false. The buffer has
// RecordRoom or more, and is the stream's from now on.
func (s *Stream) Room(buffer []byte) []byte {
	s.records = buffer[:copy(buffer, s.records)]
	return buffer[len(s.records):]
}

// Received says that Room has got n bytes.
func (s *Stream) Received(n int) { s.records = s.records[:len(s.records)+n] }

// Decrypt fills b with what has passed its check, as far as the records that were received go. It may use all of b.
func (s *Stream) Decrypt(b []byte) (n int) {
	for n < len(b) && s.HasMore() {
		if len(s.plain) > 0 {
			copied := copy(b[n:], s.plain)
			s.plain, n = s.plain[copied:], n+copied
			continue
		}
		size := s.firstBytes()
		header, body := s.records[:headerBytes], s.records[headerBytes:size]
		if s.records = s.records[size:]; len(b)-n >= len(body) {
			n += len(s.open(b[n:n], header, body))
		} else {
			s.plain = s.open(body[:0], header, body)
		}
	}
	return n
}

// firstBytes returns the size of the first record, or 0 unless all of it is there.
func (s *Stream) firstBytes() int {
	if len(s.records) < headerBytes {
		return 0
	}
	switch size := headerBytes + int(binary.BigEndian.Uint16(s.records[3:])); {
	case s.records[0] != typeData || size > RecordRoom:
		s.fail(changed(errors.New("they are no record of TLS 1.3")))
	case size <= len(s.records):
		return size
	}
	return 0
}

// open decrypts a record into dst, and returns its data (5.2).
func (s *Stream) open(dst, header, body []byte) []byte {
	inner, err := s.receive.AEAD.Open(dst, s.receive.nextNonce(), body, header)
	for len(inner) > 0 && inner[len(inner)-1] == 0 { // That is padding.
		inner = inner[:len(inner)-1]
	}
	switch last := len(inner) - 1; {
	case err != nil:
		s.fail(changed(err))
	case last >= 0 && last <= recordBytes && inner[last] == typeData:
		return inner[:last]
	case last == 2 && inner[last] == typeAlert && inner[1] == 0: // close_notify
		s.fail(io.EOF)
	case last == 2 && inner[last] == typeAlert:
		s.fail(fmt.Errorf("the peer has sent alert %d of TLS", inner[1]))
	default:
		s.fail(errors.New("the peer has sent a record of TLS without data, such as a change of keys"))
	}
	return nil
}

func changed(err error) error { return fmt.Errorf("encrypted data were changed on their way: %w", err) }

func (s *Stream) fail(err error) { s.failure, s.records = err, nil }

// HasMore reports whether Decrypt has work without further bytes.
func (s *Stream) HasMore() bool { return len(s.plain) > 0 || s.firstBytes() > 0 }

// Failure says why no bytes follow those that Decrypt has given: io.EOF if the peer has said so. It is nil while the stream
// goes on.
func (s *Stream) Failure() error {
	if len(s.plain) > 0 {
		return nil
	}
	return s.failure
}
