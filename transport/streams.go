package transport

import (
	"fmt"

	"github.com/urbd/urbd/transport/usertls"
	"github.com/urbd/urbd/transport/wire"
	"github.com/urbd/urbd/ublk/uring"
	"golang.org/x/sys/unix"
)

// This file has the two loops of a Link, for each of its streams. In the first, receive submits a RECV to io_uring,
// received takes its completion, and parse delivers the complete packets and calls receive again. In the second,
// transmit submits a SENDMSG, sent takes its completion, and resume sends what was queued meanwhile. Large payloads
// take a detour through a goroutine (offload.go).

// receive submits the RECV of a stream.
func (l *Link) receive(r *reader) {
	var b []byte
	flags := unix.MSG_NOSIGNAL
	if l.phase == up {
		var all bool
		if b, all = r.room(); all {
			flags |= unix.MSG_WAITALL
		}
	} else {
		b = r.buf // The bytes are discarded.
	}
	if r.order != nil {
		if b = b[:min(len(b), l.nextChunk(r))]; len(b) == 0 {
			return
		}
	}
	bulk := 0
	if l.phase == up && r.into {
		bulk = len(b)
	}
	switch {
	case r.stream != wire.Data:
	case l.ahead.isReading || bulk > 0 && l.readAhead(r):
		l.ahead.isAwaited, r.flying, r.ticket = true, true, 0
		return
	case l.receiving.takes(bulk):
		r.flying, r.ticket = true, 0
		l.receiveOffloaded(b, offloadTimeout, opOffloadReceived)
		return
	}
	if len(b) >= offloadBytes { // The socket has stalled. Only its next bytes are waited for here.
		flags &^= unix.MSG_WAITALL
	}
	s := l.ring.SQE()
	var beyond []byte
	if l.phase == up && r.into && r.behind && !r.drained && r.order == nil {
		beyond = r.beyond()
	}
	switch {
	case r.decrypter.cipher != nil:
		r.decrypter.receive(s, r.fd, b, beyond, len(b)+usertls.RecordRoom)
	case beyond != nil:
		r.both.Reset()
		r.both.Add(b, 0)
		r.both.Add(beyond, 0)
		s.RecvMsg(r.fd, r.both.Hdr, unix.MSG_NOSIGNAL) // It must not wait for all bytes, because no header may follow.
	default:
		s.Recv(r.fd, b, flags)
	}
	s.SetToken(l.token(opRecv, r.index))
	if r.drained && r.decrypter.cipher == nil {
		s.PollFirst()
	}
	l.inflight++
	r.flying, r.ticket = true, l.ring.Stats().SQEs+uint64(l.ring.Pending())
}

// received takes the completion of a RECV in clear.
func (l *Link) received(r *reader, res int32, flags uint32) {
	r.flying, r.drained = false, flags&uring.CQESockNonempty == 0
	r.lateAcks()
	if r.order != nil && res > 0 && l.phase != closing {
		l.chunkReceived(r, uint32(res))
	}
	switch {
	case l.phase == closing:
	case again(res):
		l.receive(r)
	case res < 0:
		l.endOf(r, DownNetwork, fmt.Errorf("receive on the %v stream: %w", r.stream, unix.Errno(-res)))
	case res == 0 && r.decrypter.failure() != nil:
		l.endOf(r, DownNetwork, fmt.Errorf("receive on the %v stream: %w", r.stream, r.decrypter.failure()))
	case res == 0:
		l.endOf(r, DownEOF, fmt.Errorf("peer closed the %v stream", r.stream))
	case l.phase != up:
		l.receive(r)
	default:
		l.got(r, int(res))
		if r.into {
			r.behind = !r.drained
		}
		l.parse(r)
	}
}

// got says that the parser's room has n more bytes.
func (l *Link) got(r *reader, n int) {
	r.bytes += uint64(n)
	l.carried(r.bytes - r.before)
	r.filled(n)
}

// again reports whether a result only means that the operation has to be repeated.
func again(res int32) bool {
	return res == -int32(unix.EINTR) || res == -int32(unix.EAGAIN)
}

// endOf handles the end of one incoming stream. The other stream goes on to its own end, for at most StopTimeout,
// because a peer that closes both may have sent something on each before. The first reason counts.
func (l *Link) endOf(r *reader, why Down, err error) {
	r.ended = true
	if l.phase == flushing || l.read[1-r.index].ended {
		l.fail(why, err)
	}
	l.endSoon(why, err)
}

// endSoon leaves StopTimeout for what is on its way.
func (l *Link) endSoon(why Down, err error) {
	if l.phase == up && !l.ending {
		l.ending, l.reason, l.err = true, why, err
		l.startTimer()
	}
}

// parse delivers the complete packets, and submits a receive when there are no more.
func (l *Link) parse(r *reader) {
	for n := 0; l.phase == up && !l.held(r); n++ {
		if n == l.o.RecvBatch {
			l.kick(r)
			return
		}
		switch v, err := r.next(); {
		case err != nil:
			l.fail(DownProtocol, err)
		case v == more && l.takeAhead(r):
		case v == more:
			l.receive(r)
			return
		case v == starved:
			l.paused = true
		default:
			l.deliver(r)
		}
	}
}

// held reports whether a stream must not be read now.
func (l *Link) held(r *reader) bool { return l.paused && r.stream == wire.Data || r.awaitsSocket }

// kick makes the ring's next Dispatch call parse.
func (l *Link) kick(r *reader) {
	if r.kicked {
		return
	}
	r.kicked = true
	l.ring.SQE().Nop().SetToken(l.token(opKick, r.index))
	l.inflight++
}

// deliver passes the packet that is ready to Events.Packet.
func (l *Link) deliver(r *reader) {
	if r.pkt.Code == wire.PNewSocket {
		l.peerMoved(r)
		return
	}
	var err error
	if p := &r.pkt; p.Code == wire.PProtocol || p.Code == wire.PProtocolUpdate {
		err = r.integrity(p.Code, p.Protocol.IntegrityAlg)
	}
	if r.peek {
		l.gather.came = l.ring.Stats().Enters
	}
	l.events.Packet(l, r.stream, &r.pkt, r.take())
	if err != nil {
		l.fail(DownProtocol, err)
	}
}

// transmit submits a SENDMSG of what is queued.
func (l *Link) transmit(q *sendQueue) {
	q.prepare()
	if q.stream == wire.Data && l.sending.takes(q.bulk) {
		q.flying, q.ticket = true, 0
		l.sending.timeout = offloadTimeout
		l.startOffload(&l.sending, opOffloadSent)
		return
	}
	l.ring.SQE().SendMsg(q.fd, q.wire(), l.sendFlags).SetToken(l.token(opSend, uint32(index(q.stream))))
	st := l.ring.Stats()
	q.ticket = st.SQEs + uint64(l.ring.Pending())
	q.flying = true
	l.inflight++
}

// sent takes the completion of a SENDMSG in clear.
func (l *Link) sent(q *sendQueue, res int32) {
	if res > 0 {
		l.taken(q, uint64(res))
	}
	q.flying = false
	if res > 0 || again(res) || l.phase > flushing {
		l.resume(q)
		return
	}
	q.broken = true
	if !l.ending { // If the Link is ending already, the error is no news, and the peer's last packets are still read.
		l.fail(DownNetwork, fmt.Errorf("send on the %v stream: %w", q.stream, unix.Errno(-res)))
	}
}

// resume sends what was queued meanwhile.
func (l *Link) resume(q *sendQueue) {
	switch {
	case l.phase > flushing:
	case q.n > 0:
		l.transmit(q)
	default:
		l.flushed()
	}
}

// taken notes that the socket has taken n more bytes, and calls Events.Sent for the packets that are complete.
func (l *Link) taken(q *sendQueue, n uint64) {
	if q.cut != nil {
		n = l.chunkTaken(q.cut, n)
	}
	n += q.skip
	for q.n > 0 {
		first := q.at(0)
		size, cookie, last := first.bytes(), first.cookie, first.last
		if n < size {
			break
		}
		n -= size
		q.carried += size
		q.pop()
		if last {
			l.sendNext(q)
		}
		if cookie != 0 {
			l.events.Sent(l, cookie)
		}
	}
	q.skip = n
	l.carried(q.carried)
}
