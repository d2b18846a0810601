package link

import (
	"bufio"
	"errors"
	"io"
	"net"
	"time"

	"github.com/urbd/urbd/internal/release"
	"github.com/urbd/urbd/transport/ktls"
	"github.com/urbd/urbd/transport/tcpstate"
)

// This file has both ends of the handshake in which a server and a witness authenticate each other. The callers set the
// deadlines.
//
// A server is a node with a disk, and is the client in this handshake. A site is a tenant of the witness, and has a
// secret token. A link is one server's connection for one resource, and its ID names the site, the resource and the
// server. The server has only the link's key, which the witness derives from the token and the ID. The server sends the
// ID in clear, and both then prove that they have the key. The TLS runs in user space, although its package is ktls.

const (
	magic = "urbdwit1"

	// CallMagic is what a witness sends when it dials a server. The usual handshake follows, which the server begins.
	CallMagic = "urbdcall"

	purpose = "witness link"
)

// HandshakeTimeout is how long a connection may take from its start to the Welcome. It leaves TCP the time for several
// retransmissions.
const HandshakeTimeout = 10 * time.Second

// These are the values of the witness's first byte.
const (
	siteIsKnown   = 'y'
	siteIsUnknown = 'n'
)

// ErrNoWitness says that another kind of program has answered.
var ErrNoWitness = errors.New("the program at that address is no witness")

var (
	errBadMagic         = errors.New("the caller is no server of urbd")
	errOtherKey         = errors.New("the caller does not have the key of the link that it names")
	errHandshakeTooLong = errors.New("the other end has sent too much before it has proved anything")
)

// maxHandshakeBytes is how many bytes the other end may send before it has authenticated, which takes less than 1 KiB.
// crypto/tls alone would buffer hundreds of KiB.
const maxHandshakeBytes = 4 << 10

// unauthenticated is a connection whose other end may be anybody.
type unauthenticated struct {
	net.Conn
	left          int           // The bytes that may still be read.
	proved        *bufio.Reader // Nil until the handshake has succeeded. It saves a system call for each TLS record.
	awaitsVerdict bool          // The witness's first byte has not been read.
}

func (c *unauthenticated) Read(b []byte) (int, error) {
	if c.proved != nil {
		return c.proved.Read(b)
	}
	if c.awaitsVerdict {
		c.awaitsVerdict = false
		if err := readVerdict(c.Conn); err != nil {
			return 0, err
		}
	}
	if c.left == 0 {
		return 0, errHandshakeTooLong
	}
	n, err := c.Conn.Read(b[:min(len(b), c.left)])
	c.left -= n
	return n, err
}

func readVerdict(from io.Reader) error {
	var verdict [1]byte
	switch _, err := io.ReadFull(from, verdict[:]); {
	case err != nil:
		return err
	case verdict[0] == siteIsUnknown:
		return ErrUnknownToken
	case verdict[0] != siteIsKnown:
		return ErrNoWitness
	}
	return nil
}

// prove does the handshake, and returns the encrypted connection. wrongKey is the error if the other end has another key.
func (c *unauthenticated) prove(k Key, isWitness bool, wrongKey error) (net.Conn, error) {
	c.left = maxHandshakeBytes
	secure, err := ktls.Derive(c, k.secret[:], purpose, isWitness)
	if err != nil {
		return nil, err
	}
	if !secure.PeerKnows(k.secret[:]) {
		return nil, wrongKey
	}
	c.proved = bufio.NewReaderSize(c.Conn, 1024)
	// Lost packets are retransmitted without exponential backoff, so that a short outage makes no ping time out.
	if tcp, ok := c.Conn.(*net.TCPConn); ok {
		if raw, err := tcp.SyscallConn(); err == nil {
			_ = raw.Control(func(fd uintptr) { tcpstate.RepeatSteadily(int(fd)) }) // It fails only for a closed socket.
		}
	}
	return secure.Conn, nil
}

// AuthenticateToWitness is the server's end of the handshake. It returns the encrypted connection to a witness that has
// the key.
func AuthenticateToWitness(c net.Conn, k Key) (net.Conn, error) {
	if _, err := c.Write(append([]byte(magic), k.bytes()...)); err != nil {
		return nil, err
	}
	return (&unauthenticated{Conn: c, awaitsVerdict: true}).prove(k, false, ErrUnknownToken)
}

// ReadID begins the witness's end of the handshake: it reads which link a caller claims. AuthenticateCaller or Reject
// follows.
func ReadID(c io.Reader) (ID, error) {
	var b [idLen]byte
	if _, err := io.ReadFull(c, b[:len(magic)]); err != nil {
		return ID{}, err
	}
	if string(b[:len(magic)]) != magic {
		return ID{}, errBadMagic
	}
	_, err := io.ReadFull(c, b[:])
	return idFrom(b[:]), err
}

// AuthenticateCaller returns the encrypted connection to a caller that has the key.
func AuthenticateCaller(c net.Conn, k Key) (net.Conn, error) {
	if _, err := c.Write([]byte{siteIsKnown}); err != nil {
		return nil, err
	}
	return (&unauthenticated{Conn: c}).prove(k, true, errOtherKey)
}

// Reject tells a caller that its site is unknown. It waits for the caller to close, because TCP would otherwise reset
// the connection, and the answer could be lost.
func Reject(c net.Conn) {
	if _, err := c.Write([]byte{siteIsUnknown}); err == nil {
		_, _ = io.CopyN(io.Discard, c, maxHandshakeBytes) // However it ends, the caller is gone afterwards.
	}
}

// greet sends a Hello, and returns the answer unless that is a refusal.
func greet(secure net.Conn, hello Hello) (w Welcome, err error) {
	hello.Greeting = OwnGreeting
	if _, err := secure.Write(MessageFrame(hello)); err != nil {
		return w, err
	}
	if err := ReadMessage(secure, &w); err != nil {
		return w, err
	}
	if err := release.Accept("the witness", w.Release); err != nil {
		return w, err
	}
	if w.Refusal != "" {
		return w, w.Refusal
	}
	return w, nil
}
