package transport

import (
	"slices"

	"github.com/urbd/urbd/transport/lanes"
	"github.com/urbd/urbd/ublk/uring"
	"golang.org/x/sys/unix"
)

// This file adds and removes lanes while a Link spreads its streams over several network paths (load-balance-paths). A
// lane is the pair of sockets, data and control, of one path. Each stream is cut into numbered chunks, and a chunk may
// take any lane. spreadsend.go cuts the streams, and spreadrecv.go puts the chunks back in order. The lanes.Bundle
// connects new lanes in the background, and signals each change through an eventfd, the bell.

// spread is the additional state of a Link with Options.Lanes.
type spread struct {
	bundle *lanes.Bundle
	places [lanes.Most]lane
	lanes  []*lane // the lanes in use, oldest first
	bell   []byte
}

// spreadBytes is the memory that a spread needs: incoming and outgoing chunk headers, and the count of the bundle's
// eventfd.
const spreadBytes = (2*lanes.Most + 2 + 1) * lanes.HeaderLen

type lane struct {
	*lanes.Lane
	place   int
	flows   [2]flow // data, control
	leaving bool    // The lane gets no more chunks from us.
	shut    bool    // We have shut down its sockets for writing, which tells the peer.
}

// startSpread follows the setup of both streams.
func (l *Link) startSpread() {
	word := func() []byte { return l.mem.Carve(lanes.HeaderLen, 1) }
	s := &spread{bundle: l.o.Lanes, bell: word()}
	for i := range l.send {
		l.send[i].cut = &cutter{spread: s, header: word()}
		l.send[i].batchBytes = min(l.send[i].batchBytes, chunkBytes)
		l.read[i].order = &order{}
		for place := range s.places {
			s.places[place].flows[i].header = word()
			if l.o.mayEncrypt() {
				s.places[place].flows[i].decrypter.room = l.mem.Carve(recordsBytes[i], 4096)
			}
		}
	}
	l.send[0].cut.number, l.read[0].order.number = s.bundle.Sent, s.bundle.Received
	l.spread = s
	l.sendFlags &^= unix.MSG_WAITALL // Without the flag, even the send of a ping posts a completion.
	l.bellRang()
}

// bellRang takes up new lanes, and waits for the bundle's eventfd again.
func (l *Link) bellRang() {
	s := l.spread
	if l.phase != up {
		return
	}
	for place, come := range s.bundle.Lanes() {
		if n := &s.places[place]; come != nil && n.Lane == nil {
			*n = lane{Lane: come, place: place, flows: n.flows}
			for i, f := range n.flows { // Only their memory stays.
				n.flows[i] = flow{header: f.header, decrypter: decrypter{cipher: come.Ciphers[i], room: f.decrypter.room}}
			}
			s.lanes = append(s.lanes, n)
			l.receiveHeader(n, 0)
			l.receiveHeader(n, 1)
		}
	}
	l.retire()
	l.ring.SQE().Read(s.bundle.Bell, s.bell, 0, 0).SetToken(l.token(opBell, 0))
	l.inflight++
}

// retire continues the removal of the lanes that either end no longer wants. The last lane stays, because its end is
// that of the connection.
func (l *Link) retire() {
	s := l.spread
	for _, n := range slices.Clone(s.lanes) {
		if !n.leaving && (!n.Wanted() || n.flows[0].ended || n.flows[1].ended) {
			n.leaving = slices.ContainsFunc(s.lanes, func(o *lane) bool { return o != n && !o.leaving })
		}
		if n.leaving && l.phase == up {
			l.leave(n)
		}
	}
}

// leave shuts down our side of a lane after our last chunk on it, and closes the lane after the peer's last chunk.
func (l *Link) leave(n *lane) {
	s := l.spread
	if l.send[0].cut.lane == n || l.send[1].cut.lane == n {
		if l.keepalive.busy {
			l.expedite()
		}
		return
	}
	if !n.shut {
		n.shut = true
		for _, fd := range n.Sockets {
			_ = unix.Shutdown(fd, unix.SHUT_WR) // a dead socket shows in its RECV
		}
	}
	if n.flows[0].ended && n.flows[1].ended {
		s.lanes = slices.DeleteFunc(s.lanes, func(o *lane) bool { return o == n })
		n.Lane = nil
		if err := s.bundle.Release(n.place); err != nil {
			l.fail(DownNetwork, err)
		}
	}
}

// sockets returns all open sockets of the Link.
func (l *Link) sockets() (fds []int) {
	if l.o.Renewal != nil {
		return l.o.Renewal.sockets()
	}
	if l.spread == nil {
		return []int{l.read[0].fd, l.read[1].fd}
	}
	for _, n := range l.spread.lanes {
		fds = append(fds, n.Sockets[:]...)
	}
	return fds
}

func (l *Link) headerToken(n *lane, stream int) uring.Token {
	return l.token(opHeader, uint32(2*n.place+stream))
}
