package replication

import (
	"bytes"

	"github.com/urbd/urbd/replication/actlog"
	"github.com/urbd/urbd/replication/internal/interval"
	"github.com/urbd/urbd/replication/internal/transfer"
	"github.com/urbd/urbd/replication/unit"
	"github.com/urbd/urbd/transport/wire"
)

// This file defines a request that is done for a peer, and the pool that such requests come from. The requests of our
// own resyncs and verifies use the same type. receiver_io.go carries them out.

// digest is the hash of a block, kept until it is compared with another one.
type digest struct {
	n uint8
	b [wire.MaxDigest]byte
}

// prKind is what a peer request is for.
type prKind uint8

const (
	prWrite     prKind = iota // A write of the peer's applications.
	prRead                    // A read of the peer's applications.
	prRSRead                  // A resync request of the peer, which is our target.
	prRequest                 // A resync request of ours that is not answered yet.
	prRSWrite                 // The answer to such a request, which is being written.
	prCSum                    // A resync request of ours, whose block is being read for its checksum.
	prOVRequest               // VerifyS: we have asked the peer for the digest of a block.
	prOVCompare               // VerifyS: the digest has arrived, and our own block is being read.
	prOVRead                  // VerifyT: a block is being read for its digest.
	prOVResult                // VerifyT: the digest was sent, and we wait for the result.
	prCompare                 // A read for a peer's comparison. Its flags are those of the P_COMPARE.
)

// maxPeerRequests limits how many requests of peers may be in flight. Their data streams are paused before
// the limit is reached.
const maxPeerRequests = 8192

// peerReqReserve is how many requests CanReceive keeps free. It is more than the number of packets that one
// batch of a stream can bring.
const peerReqReserve = 1024

// peerReq is one operation that is done for a peer. Mirrors struct drbd_peer_request.
type peerReq struct {
	idx        uint32
	gen        uint32
	p          *PeerDevice
	lifetime   *transfer.Lifetime // The resync that has asked for the block, or the verify that it belongs to. Otherwise nil.
	kind       prKind
	op         Op
	proof      proof // For a verify; see resync_crc.go.
	used       bool
	orphan     bool // The request's connection has ended.
	sent       bool // The request's answer has been handed to the link.
	active     bool // The request's range is in dev.active, under the handle iv.
	csum       bool // It is a resync request of the peer that came with a checksum.
	thin       bool // It is a resync request of the peer that may be answered by P_RS_DEALLOCATED.
	kept       bool // It is a resync request for a block that the target keeps; see verify_findings.go.
	isOffer    bool // It is a resync request by which the target offers its own copy; see resync_stored_sum.go.
	mapFirst   bool // A thin request for which the map of holes is asked before the range is read.
	held       bool // It is a resync request that waits in favour of the applications; see pace.
	overtaken  bool // A later write has made its data worthless.
	wantAL     bool
	listed     int // Its index in Connection.got. This is only a hint, because the list may have moved.
	inAL       bool
	flags      uint32 // dp_flags
	sector     unit.Sector
	bytes      uint32
	id         uint64 // The block_id to echo in the answer.
	dagtag     uint64 // The dagtag of a write that other nodes get too, or 0.
	crashDirty uint64 // For a resync request of ours: see DiskIO.CrashDirty.
	epoch      uint32 // The serial number of its receive epoch.
	askedAt    int64  // When we made this request of a resync or verify, Event.Now.
	buf        BufID
	ticket     actlog.Ticket
	iv         int32
	next       int32 // The next request that waits.

	rewritten bool // The block was written meanwhile, so a comparison of checksums may be out of date.
}

func (r *peerReq) sectors() unit.Sector { return unit.SectorsOf(uint64(r.bytes)) }

func (r *peerReq) end() unit.Sector { return r.sector + r.sectors() }

func (r *peerReq) span() transfer.Span { return transfer.Span{From: r.sector, End: r.end()} }

// isStale reports whether the answer to a request of a resync or a verify no longer counts, and must clear no bit.
func (r *peerReq) isStale() bool { return r.overtaken || r.lifetime.HasEnded() }

// peerReqPool holds the peer requests of a resource. Like requestPool it allocates them in slabs.
type peerReqPool struct {
	reqs       []*peerReq // All requests that have ever been used.
	digests    []digest   // The digest of each request, by its index. Allocated at the first use.
	free       []uint32
	slab       []peerReq // Requests that are allocated and have never been used.
	head, tail int32     // The list of waiting requests, in the order of their arrival.
}

func (q *peerReqPool) init() { q.head, q.tail = -1, -1 }

// left returns how many more requests can be taken.
func (q *peerReqPool) left() int { return maxPeerRequests - len(q.reqs) + len(q.free) }

func (q *peerReqPool) add() {
	if len(q.slab) == 0 {
		q.slab = make([]peerReq, requestSlab)
	}
	r := &q.slab[0]
	q.slab = q.slab[1:]
	r.idx = uint32(len(q.reqs))
	q.reqs, q.free = append(q.reqs, r), append(q.free, r.idx)
}

// CanReceive reports whether another batch of packets may be read from the data stream of a connection. No
// peer gets more than its share of the requests, because a peer that does not read our answers could
// otherwise use them all up.
func (c *Core) CanReceive(conn ConnIndex) bool {
	n := c.conns[conn]
	return c.preqs.left() > peerReqReserve && (n == nil || n.held == 0 && n.requests*c.nconn < maxPeerRequests-peerReqReserve)
}

func (c *Core) takePeerReq(p *PeerDevice, kind prKind) *peerReq {
	q := &c.preqs
	if q.left() == 0 {
		panic("replication: out of peer requests: the shell read on though CanReceive said no")
	}
	if len(q.free) == 0 {
		q.add()
	}
	p.conn.requests++
	n := len(q.free) - 1
	r := q.reqs[q.free[n]]
	q.free = q.free[:n]
	*r = peerReq{idx: r.idx, gen: (r.gen + 1) & genMask, p: p, kind: kind, used: true, next: -1}
	return r
}

// freePeerReq frees a peer request. Use putPeerReq if its connection may have ended.
func (c *Core) freePeerReq(r *peerReq) {
	if !r.used {
		panic("replication: peer request freed twice")
	}
	c.releasePeerReq(r)
	r.used = false
	r.p.conn.requests--
	if r.buf != 0 {
		c.out.Free = append(c.out.Free, r.buf)
		r.buf = 0
	}
	c.preqs.free = append(c.preqs.free, r.idx)
}

// releasePeerReq releases a peer request's range and its extents in the activity log.
func (c *Core) releasePeerReq(r *peerReq) {
	d := r.p.dev
	if r.active {
		r.active = false
		d.active.Remove(r.iv)
		c.mayProceed = true
	}
	if r.inAL {
		r.inAL = false
		d.store.EndWrite(unit.ExtentOf(r.sector), unit.ExtentOf(r.end()-1))
		c.mayProceed = true
	}
}

func (c *Core) findPeerReq(id IOID) *peerReq {
	if id.index() >= uint32(len(c.preqs.reqs)) {
		return nil
	}
	r := c.preqs.reqs[id.index()]
	if !r.used || r.gen != id.gen() {
		return nil
	}
	return r
}

// take makes the range of a peer request busy.
func (r *peerReq) take(kind interval.Kind) {
	r.iv = r.p.dev.active.Add(r.sector, r.end(), kind, r.idx)
	r.active = true
}

func (q *peerReqPool) push(r *peerReq) {
	r.next = -1
	if q.tail >= 0 {
		q.reqs[q.tail].next = int32(r.idx)
	} else {
		q.head = int32(r.idx)
	}
	q.tail = int32(r.idx)
}

func (s *digest) bytes() []byte { return s.b[:s.n] }

func (s *digest) is(sum []byte) bool { return s.n > 0 && bytes.Equal(s.b[:s.n], sum) }

// keep stores a digest for the request r.
func (q *peerReqPool) keep(r *peerReq, sum []byte) {
	if q.digests == nil {
		q.digests = make([]digest, maxPeerRequests)
	}
	s := &q.digests[r.idx]
	s.n = uint8(copy(s.b[:], sum))
}

// discardRuns holds the discards of a resync, which are merged into runs.
type discardRuns struct {
	waiting []*peerReq
	busy    int // How many runs are in flight on the disk.
}
