package usertls

import (
	"encoding/binary"
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"sync/atomic"
)

// Carrier is the connection on which a tls.Conn is made. At first it passes everything to Conn, but never reads beyond the
// end of a record, as crypto/tls would: what follows the handshake has to stay in the socket for the socket's next owner.
// NewStream replaces Conn with two buffers.
type Carrier struct {
	net.Conn
	framing framing

	in []byte // What was received, and crypto/tls has not read yet.

	mu         sync.Mutex // It guards out, because crypto/tls also writes while it reads: an alert, or a KeyUpdate.
	out        []byte     // The buffer of Stream.Encrypt while that runs, and nil otherwise.
	hasRefused atomic.Bool
}

// errWouldBlock says that the buffer is empty. After a timeout, crypto/tls can go on in the middle of a record.
var errWouldBlock = os.ErrDeadlineExceeded

var errCannotAnswer = errors.New("the peer has asked for a TLS key update, which urbd does not answer")

func (c *Carrier) Read(b []byte) (int, error) {
	if c.Conn != nil {
		return c.framing.read(c.Conn, b)
	}
	if len(c.in) == 0 {
		return 0, errWouldBlock
	}
	n := copy(b, c.in)
	c.in = c.in[n:]
	return n, nil
}

func (c *Carrier) Write(b []byte) (int, error) {
	if c.Conn != nil {
		return c.Conn.Write(b)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if cap(c.out)-len(c.out) < len(b) {
		c.hasRefused.Store(true)
		return 0, errCannotAnswer
	}
	c.out = append(c.out, b...)
	return len(b), nil
}

// swapOut makes b the buffer to which Write appends, and returns the former buffer.
func (c *Carrier) swapOut(b []byte) []byte {
	c.mu.Lock()
	defer c.mu.Unlock()
	b, c.out = c.out, b
	return b
}

// framing follows the boundaries of the records that are read from a connection.
type framing struct {
	header    [headerBytes]byte
	headerLen int // How much of header has been read.
	bodyLeft  int // How much of the record's body has not been read.
}

// read reads from r once, and at most to the end of the current record.
func (f *framing) read(r io.Reader, b []byte) (int, error) {
	if f.bodyLeft > 0 {
		n, err := r.Read(b[:min(len(b), f.bodyLeft)])
		f.bodyLeft -= n
		return n, err
	}
	n, err := r.Read(b[:min(len(b), headerBytes-f.headerLen)])
	f.headerLen += copy(f.header[f.headerLen:], b[:n])
	if f.headerLen == headerBytes {
		f.headerLen, f.bodyLeft = 0, int(binary.BigEndian.Uint16(f.header[3:]))
	}
	return n, err
}
