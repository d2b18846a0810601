package transport

import (
	"fmt"

	"github.com/urbd/urbd/transport/digest"
	"github.com/urbd/urbd/transport/wire"
)

const (
	// direct is the size from which the rest of a payload is received straight into its buffer, in bytes. A smaller
	// rest comes through the receive buffer.
	direct = 16 << 10
	// large is the size of a payload after which the next one is expected to be large too. Only the next header is
	// received then, so that none of its payload has to be copied. The tail of a split request does not end that
	// expectation, unless it is at most direct.
	large = 64 << 10
	// peekBytes hold such a header, with a digest, behind a barrier and a dagtag.
	peekBytes = 192
	// bareBetween is how many packets without a payload are expected between large ones.
	bareBetween = 4
)

// verdict is the result of parsing the received bytes.
type verdict uint8

const (
	more    verdict = iota // nothing complete: receive into room
	ready                  // packet and payload are there: take
	starved                // no buffer for the payload
)

// parser makes packets of the bytes of one stream. It does no I/O:
//
//	room ──► receive ──► filled ──► next ──ready──► pkt, take
//	  ▲                               │
//	  └────────────── more ◄──────────┘
type parser struct {
	stream  wire.Stream
	level   wire.Level
	buffers Buffers
	digest  *digest.Digest // The digest that bulk data carry, or nil.

	buf  []byte // the receive buffer; [r, w) is not parsed yet
	r, w int
	into bool // The last call of room returned a part of payload, and not of buf.
	peek bool // The last payload was large, so only the next header is received into buf.
	bare int  // How many packets without a payload have come since then.

	pkt     wire.Packet
	sum     [wire.MaxDigest]byte
	bulk    bool // pkt is decoded, and waits for its pkt.DataLen bytes of bulk data.
	id      uint32
	payload []byte // The buffer for those bytes, or nil if the parser has none yet.
	got     int    // How many bytes of payload have arrived.
}

// room returns the memory for the next receive, which is never empty. all says that the receive should fill it
// completely.
func (q *parser) room() (b []byte, all bool) {
	if rest := q.payload[q.got:]; q.bulk && q.r == q.w && (len(rest) > direct || q.peek) {
		q.into, q.r, q.w = true, 0, 0
		return rest, true
	}
	q.into = false
	q.w = copy(q.buf, q.buf[q.r:q.w])
	q.r = 0
	if q.peek && !q.bulk {
		return q.buf[q.w:min(q.w+peekBytes, len(q.buf))], false
	}
	return q.buf[q.w:], false
}

// beyond is room for the header that follows, when room is the rest of a payload.
func (q *parser) beyond() []byte { return q.buf[:peekBytes] }

// filled says that the first n bytes of room, and then of beyond, are there.
func (q *parser) filled(n int) {
	if q.into {
		own := min(n, len(q.payload)-q.got)
		q.got, n = q.got+own, n-own
	}
	q.w += n
}

// next looks for a packet. Its error is a *wire.Error and final.
func (q *parser) next() (verdict, error) {
	if !q.bulk {
		if ok, err := q.packet(); !ok || err != nil {
			return more, err
		}
		q.bulk = q.pkt.DataLen > 0
	}
	if q.bulk && !q.fetch() {
		if q.payload == nil {
			return starved, nil
		}
		return more, nil
	}
	return ready, q.verify()
}

// packet decodes what precedes the bulk data of the next packet, if all of it
// is there.
func (q *parser) packet() (ok bool, err error) {
	b := q.buf[q.r:q.w]
	if wire.DecodeWrite(b, &q.level, q.stream, &q.pkt) {
		q.r += wire.WriteLen
		return true, nil
	}
	h, err := wire.DecodeHeader(b, q.level, q.stream)
	if err != nil {
		if err == wire.ErrShort {
			err = nil
		}
		return false, err
	}
	if h.Code == wire.PAuthChallenge || h.Code == wire.PAuthResponse {
		return false, &wire.Error{Code: h.Code, Reason: "came after the handshake: cram-hmac-alg is set on the peer only"}
	}
	n, err := q.level.FixedLen(h)
	if err != nil || len(b) < int(h.Len)+n {
		return false, err
	}
	body := b[h.Len : int(h.Len)+n]
	if err := wire.DecodeFixed(h, body, n, q.level, &q.pkt); err != nil {
		return false, err
	}
	q.r += int(h.Len) + n
	if q.pkt.DataLen > 0 { // The receive buffer is reused while the bulk data arrive.
		q.pkt.Digest = q.sum[:copy(q.sum[:], q.pkt.Digest)]
	}
	return true, nil
}

// fetch moves received bytes into the payload and tells whether it is complete.
func (q *parser) fetch() bool {
	if q.payload == nil {
		id, mem, ok := q.buffers.Get(q.pkt.DataLen)
		if !ok {
			return false
		}
		q.id, q.payload, q.got = id, mem[:q.pkt.DataLen], 0
	}
	n := copy(q.payload[q.got:], q.buf[q.r:q.w])
	q.r += n
	q.got += n
	return q.got == len(q.payload)
}

// verify checks the digest of a complete packet.
func (q *parser) verify() error {
	if q.digest == nil || !hasDigest(q.pkt.Code) || q.digest.Matches(q.pkt.Digest, q.payload) {
		return nil
	}
	return &wire.Error{Code: q.pkt.Code, IsDamaged: true, Reason: fmt.Sprintf("Digest integrity check FAILED: %ds +%d", q.pkt.Sector, q.pkt.DataLen)}
}

// take hands out the payload's buffer of a ready packet, 0 if it has none.
func (q *parser) take() (id uint32) {
	switch n := len(q.payload); {
	case q.stream != wire.Data:
	case n >= large || q.peek && n > direct:
		q.peek, q.bare = true, 0
	case n > 0 || q.bare == bareBetween:
		q.peek = false
	default:
		q.bare++
	}
	id = q.id
	q.bulk, q.id, q.payload, q.got = false, 0, nil, 0
	return id
}

// drop gives back what is half received and forgets everything else.
func (q *parser) drop() {
	if q.payload != nil {
		q.buffers.Put(q.take())
	}
	q.bulk, q.peek, q.r, q.w = false, false, 0, 0
}

// integrity makes alg the algorithm of the bulk data that follow.
func (q *parser) integrity(c wire.Code, alg string) error {
	d, err := newDigest(alg)
	if err != nil {
		return &wire.Error{Code: c, Reason: fmt.Sprintf("peer data-integrity-alg %s not supported", alg)}
	}
	q.digest, q.level.DigestLen = d, digestLen(d)
	return nil
}
