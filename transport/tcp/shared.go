package tcp

import (
	"context"
	"encoding/binary"
	"net"
	"time"

	"github.com/urbd/urbd/transport/wire"
)

// Peers at one address that connect to one port of ours cannot be told apart by what DRBD sends, because node-ids come
// later, and only on the data stream. So over such a shared path
//
//   - we accept only a socket that names its node-id in the first packet,
//   - we name ours, since the peer may have the same trouble,
//   - we make both streams ourselves, if the peer brings none that we accept.
//
// The node-id stands in the length field of the first packet, which DRBD ignores. It only routes the socket, and proves
// nothing: the handshake checks node-ids as always.

// named is the length of a first packet that names node 0.
const named = 0x100

// namesItself reports whether the peer may be unable to tell us by our address.
func (a *attempt) namesItself() bool { return a.path.Shared || a.p.roams() }

// nameSender puts a node-id into a first packet.
func nameSender(first []byte, node uint8) {
	binary.BigEndian.PutUint16(first[wire.FirstHeaderLen-2:], named+uint16(node))
}

// mostUnsorted bounds the connections of a listener whose first packet has not arrived. It allows two for each possible
// node.
const mostUnsorted = 2 * wire.MaxNodes

// dispatchByName waits for the first packet of c, which stays unread, and hands c to the waiter for the node that it
// names.
func (l *listener) dispatchByName(c *net.TCPConn, timeout time.Duration) {
	var first [wire.FirstHeaderLen]byte
	n := peek(context.Background(), c, first[:], timeout)
	h, err := wire.DecodeHeader(first[:n], wire.Level{}, wire.Data)
	l.all.mu.Lock()
	defer l.all.mu.Unlock()
	l.unsorted--
	for w, path := range l.expecting(c) {
		switch {
		case err != nil:
		case h.Length == 0: // One of the peers at this address is up, but has not named itself, so we dial now.
			w.again()
		case h.Length == named+uint32(w.p.PeerNodeID) && w.offer(socket{c, path}):
			return
		}
	}
	_ = c.Close()
}
