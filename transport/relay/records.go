package relay

import (
	"net"
	"os"
	"sync"
)

// Records is the connection on which a tls.Conn has to be made that a relay is to take over. Until Start it is just Conn.
// From then on crypto/tls reads and writes memory, and the relay moves many records with one system call.
type Records struct {
	net.Conn
	isRelayed bool
	received  []byte // What crypto/tls has not read yet. It belongs to the goroutine that receives.

	mu     sync.Mutex // crypto/tls also writes while it reads: an alert, or its answer to a change of keys.
	sealed []byte     // What crypto/tls has written, and TCP has not been given yet.
}

func (r *Records) Read(b []byte) (int, error) {
	if !r.isRelayed {
		return r.Conn.Read(b)
	}
	if len(r.received) == 0 {
		return 0, os.ErrDeadlineExceeded // After this error, and no other, crypto/tls can go on within a record.
	}
	n := copy(b, r.received)
	r.received = r.received[n:]
	return n, nil
}

func (r *Records) Write(b []byte) (int, error) {
	if !r.isRelayed {
		return r.Conn.Write(b)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.sealed = append(r.sealed, b...)
	return len(b), nil
}

// collectIn has the records collected in room, behind those that are waiting.
func (r *Records) collectIn(room []byte) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.sealed = append(room[:0], r.sealed...)
}

// take returns the records that were collected.
func (r *Records) take() (sealed []byte) {
	r.mu.Lock()
	defer r.mu.Unlock()
	sealed, r.sealed = r.sealed, nil
	return sealed
}
