package transport

import (
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/urbd/urbd/transport/usertls"
	"github.com/urbd/urbd/transport/wire"
	"golang.org/x/sys/unix"
)

// A Renewal moves the streams of a Link to new sockets while the Link stays up. That is how an
// encrypted connection gets new keys: a key may protect only so much data (RFC 8446, 5.5), most
// kernels cannot change the key of a socket, and a reconnect could cost quorum or set off fencing.
//
//  1. One direction of one stream has carried the limit. Both nodes count the same bytes, so
//     Due fires on both.
//  2. Their owners connect two new sockets, and Offer them.
//  3. Each node ends what it sends on each old socket with P_NEW_SOCKET, and goes on with the new
//     one. A node that receives P_NEW_SOCKET reads the new socket from then on; it waits if it
//     has not been offered that socket yet.
//
// No byte is lost or repeated, and the owner of the Link hears nothing of it. The old sockets stay
// open until the next renewal: when TLS is closed, it drops a record that TCP has not taken yet.
//
// A Renewal owns all sockets of its Link.
type Renewal struct {
	limit uint64
	due   chan struct{}
	ended chan struct{}

	mu     sync.Mutex
	fds    []int // All open sockets, as pairs of data and control, oldest first.
	closed bool

	// The rest belongs to the ring's thread.
	link    *Link
	asked   bool         // Due has fired, and the move is not complete
	offered bool         // next is valid
	next    [2]int       // The offered sockets, by the index of the stream.
	ciphers usertls.Pair // The ciphers of next. Before the first renewal they are those of the first sockets.
	moves   int          // How many of the four directions (two streams, each way) have moved to next.
}

// NewRenewal takes over the first sockets of a Link. limit is in bytes.
func NewRenewal(data, control int, ciphers usertls.Pair, limit uint64) *Renewal {
	return &Renewal{limit: limit, ciphers: ciphers, due: make(chan struct{}, 1), ended: make(chan struct{}), fds: []int{data, control}}
}

// Due receives a value when the sockets should be replaced, and the next one only after they were.
// The Link goes on with the old sockets for as long as it is offered no others.
func (n *Renewal) Due() <-chan struct{} { return n.due }

// Ended returns a channel that is closed when the sockets have been closed.
func (n *Renewal) Ended() <-chan struct{} { return n.ended }

// Offer takes over two new sockets, whose other ends the peer offers to its own Link. It may be called once for each
// value of Due, from any goroutine. The caller must run the returned function on the ring's thread.
func (n *Renewal) Offer(data, control int, ciphers usertls.Pair) (move func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.closed {
		_ = closeAll([]int{data, control}) // they carried no data
		return func() {}
	}
	n.fds = append(n.fds, data, control)
	return func() { n.link.move([2]int{data, control}, ciphers) }
}

// Close closes all sockets. The Link does that when it ends.
func (n *Renewal) Close() error {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.closed {
		return nil
	}
	n.closed = true
	close(n.ended)
	return closeAll(n.fds)
}

func (n *Renewal) sockets() []int {
	n.mu.Lock()
	defer n.mu.Unlock()
	return slices.Clone(n.fds)
}

// closeRetired closes all sockets but those in use and those that were just offered. The peer has
// read them to their end, or it would not have begun another renewal.
func (n *Renewal) closeRetired() {
	n.mu.Lock()
	defer n.mu.Unlock()
	retired := len(n.fds) - 4
	_ = closeAll(n.fds[:retired]) // nothing is left in them
	n.fds = slices.Delete(n.fds, 0, retired)
}

func closeAll(fds []int) (err error) {
	for _, fd := range fds {
		err = errors.Join(err, unix.Close(fd))
	}
	return err
}

// carried notes how many bytes one direction of a socket has carried by now, and makes the renewal due at the limit.
func (l *Link) carried(bytes uint64) {
	n := l.o.Renewal
	if n == nil || n.asked || bytes < n.limit {
		return
	}
	n.asked = true
	n.due <- struct{}{} // there is room: the last value led to an Offer
}

// move begins to use new sockets.
func (l *Link) move(next [2]int, ciphers usertls.Pair) {
	if l.phase != up {
		return
	}
	n := l.o.Renewal
	n.closeRetired()
	n.next, n.ciphers, n.offered = next, ciphers, true
	for _, s := range []wire.Stream{wire.Data, wire.Control} {
		l.put(s, &wire.Packet{Code: wire.PNewSocket, Volume: wire.VolumeNone}, nil, 0, true)
		if r := &l.read[index(s)]; r.awaitsSocket && l.phase == up {
			l.readNext(r)
			l.kick(r)
		}
	}
}

// peerMoved takes P_NEW_SOCKET.
func (l *Link) peerMoved(r *reader) {
	switch n := l.o.Renewal; {
	case n == nil || !n.asked || r.r != r.w || l.hasAhead(r) || r.decrypter.cipher != nil && r.decrypter.cipher.HasMore() || n.offered && r.fd == n.next[r.index]:
		l.fail(DownProtocol, fmt.Errorf("%v on the %v stream was not expected, or is not the last packet of its socket", wire.PNewSocket, r.stream))
	case n.offered:
		l.readNext(r)
	default:
		r.awaitsSocket = true
	}
}

func (l *Link) readNext(r *reader) {
	r.fd, r.awaitsSocket, r.before, r.received = l.o.Renewal.next[r.index], false, r.bytes, 0
	*r.decrypter = decrypter{cipher: l.o.Renewal.ciphers[r.index], room: r.decrypter.room}
	l.moved()
}

// sendNext is called when a socket has taken P_NEW_SOCKET.
func (l *Link) sendNext(q *sendQueue) {
	q.fd, q.carried = l.o.Renewal.next[index(q.stream)], 0
	q.encrypter.cipher = l.o.Renewal.ciphers[index(q.stream)]
	l.moved()
}

// moved counts a direction that has moved to its new socket. When the last of the four has moved, an earlier one may
// have reached the limit again, so all are checked.
func (l *Link) moved() {
	n := l.o.Renewal
	n.moves++
	if n.moves < 4 {
		return
	}
	n.asked, n.offered, n.moves = false, false, 0
	for i := range l.read {
		l.carried(max(l.send[i].carried, l.read[i].bytes-l.read[i].before))
	}
}
