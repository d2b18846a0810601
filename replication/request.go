package replication

import (
	"strings"

	"github.com/urbd/urbd/replication/actlog"
	"github.com/urbd/urbd/replication/internal/session"
	"github.com/urbd/urbd/replication/internal/transfer"
	"github.com/urbd/urbd/replication/unit"
)

// This file defines a request of an application, its state machine, and the pool that requests come from. A request
// comes from ublk, the kernel's driver for block devices in user space, which names it and its buffer by a tag. It
// passes request_admission.go, is started by request_write.go, request_read.go or request_flush.go, and ends in
// request_lifecycle.go.

// Request is one operation of ublk. It may live long after it was completed, because it stays in the
// transfer log until the peers have reported it stable. Mirrors struct drbd_request.
type Request struct {
	idx      uint32 // Its index in the pool.
	gen      uint32 // Counts the reuses of that index, so that a late answer is recognised. It is no data generation.
	dev      *Device
	tag      uint16
	op       Op
	fua      bool
	mayUnmap bool // A write of zeroes may unmap its blocks.
	done     bool // The request was completed to ublk, so its tag is no longer ours.
	used     bool

	inAL         bool // The request holds references on its extents in the activity log.
	inTL         bool // The request is in the transfer log.
	active       bool // Its range is in dev.active, under the handle iv.
	hold         bool // Its completion waits for the superblock or for a new generation.
	peerHasIt    bool // A peer with an UpToDate disk has done the request. A resync target does not count.
	lostConflict bool // Our disk has the write, but another Primary has refused it, so it must be retried.
	mustFail     bool // The request was retried without quorum, so no generation or record covers it.
	alone        bool // We went on without the peers that it was sent to, or without the cache that held it.
	failed       bool // This is a read that the local disk could not serve.
	leftToPeers  bool // This is a flush that was left to the peers.
	frozen       bool // The request was kept while I/O was suspended.
	lacked       bool // A peer that has since been removed did not get the write.
	wasRefused   bool // A peer has refused the write in favour of its own.
	inTurn       bool // This is a large range that counts in the present turn; see request_range.go.
	isAdmitted   bool // The shell has answered an AccessQuery while this read waited.
	tries        uint8
	repairWaits  uint8  // How often this read has waited for a repair.
	refusedBy    uint32 // A bit for each node-id that could not serve this read.

	local rq           // The state on our disk.
	net   [MaxPeers]rq // The state toward each peer, by ConnIndex.

	sector unit.Sector
	bytes  uint32
	rest   uint32 // The bytes behind these that were cut off a large range, and follow before the tag is answered.
	epoch  uint32
	dagtag uint64        // The write's position in the stream of our writes; see cluster_peer_ack.go.
	ticket actlog.Ticket // The transaction of the activity log that the write has waited for, or 0.
	start  int64         // When the request came, in the time of Event.Now.
	// readRound is the round of confirmations that a read on a Secondary waits for, or 0; see record_read.go.
	readRound uint64
	// winnerComesIn is the session with a peer that has refused this write in favour of its own. It is nil unless that
	// winning write has yet to arrive.
	winnerComesIn *session.Session
	buf           BufID // The data of a read that a peer has answered.
	errno         int32
	folded        *folded // Earlier writes that this request stands for, or nil; see request_log_fold.go.

	prev, next int32 // The neighbours in the transfer log.
	link       int32 // The next request in Device.admission or alWait. A request is in only one of them.
	iv         int32
}

func (r *Request) sectors() unit.Sector { return unit.SectorsOf(uint64(r.bytes)) }

func (r *Request) end() unit.Sector { return r.sector + r.sectors() }

func (r *Request) span() transfer.Span { return transfer.Span{From: r.sector, End: r.end()} }

func (r *Request) isWrite() bool {
	return r.op == OpWrite || r.op == OpDiscard || r.op == OpWriteZeroes
}

// requestPool holds the requests of a resource. It allocates a slab whenever more requests are in flight
// than ever before. Most resources never need a second slab.
type requestPool struct {
	reqs  []*Request // All requests that have ever been used.
	free  []uint32   // The indices of the free ones among them.
	slab  []Request  // Requests that are allocated and have never been used.
	limit int        // The limit on the number of requests.

	spare []*folded
}

// requestsKept is how many completed requests may wait for their barrier acks before new writes are no longer admitted.
const requestsKept = 4096

const requestSlab = 256

// grow allows n more requests.
func (p *requestPool) grow(n uint32) { p.limit += int(n) }

// left returns how many more requests can be taken.
func (p *requestPool) left() int { return p.limit - len(p.reqs) + len(p.free) }

func (p *requestPool) take() *Request {
	if len(p.free) == 0 {
		p.add()
	}
	n := len(p.free) - 1
	r := p.reqs[p.free[n]]
	p.free = p.free[:n]
	*r = Request{idx: r.idx, gen: (r.gen + 1) & genMask, used: true, prev: -1, next: -1, link: -1}
	return r
}

func (p *requestPool) add() {
	if p.left() == 0 {
		panic("replication: out of requests: too many were admitted")
	}
	if len(p.slab) == 0 {
		p.slab = make([]Request, requestSlab)
	}
	r := &p.slab[0]
	p.slab = p.slab[1:]
	r.idx = uint32(len(p.reqs))
	p.reqs, p.free = append(p.reqs, r), append(p.free, r.idx)
}

func (p *requestPool) put(r *Request) {
	if !r.used {
		panic("replication: request freed twice")
	}
	if r.buf != 0 {
		panic("replication: a request ended with its buffer")
	}
	r.used = false
	p.free = append(p.free, r.idx)
}

// find returns the request that an id names, or nil if it is gone.
func (p *requestPool) find(gen, idx uint32) *Request {
	if idx >= uint32(len(p.reqs)) {
		return nil
	}
	r := p.reqs[idx]
	if !r.used || r.gen != gen {
		return nil
	}
	return r
}

// blockID returns the number that names a request on the wire. It is unique among unfinished requests, and
// never has all bits set.
func (r *Request) blockID() uint64 { return uint64(r.gen)<<32 | uint64(r.idx) }

func (c *Core) byBlockID(id uint64, sector unit.Sector) *Request {
	r := c.reqs.find(uint32(id>>32), uint32(id))
	if r == nil || r.sector != sector {
		return nil
	}
	return r
}

// sentTo reports whether the request was sent over the present session of the connection. That is not so for
// a request that was kept while I/O was suspended, and waits to be sent again.
func (r *Request) sentTo(n *Connection) bool { return r.net[n.idx]&(netQueued|netSent) != 0 }

// kept reports whether the request is kept while I/O is suspended, until a peer is back or is given up.
func (r *Request) kept() bool {
	for i := range r.dev.c.connections() {
		if r.net[i]&completionSusp != 0 {
			return true
		}
	}
	return false
}

func (r *Request) keepNoMore() {
	for i := range r.dev.c.connections() {
		r.net[i] &^= completionSusp
	}
}

// localIO lists the effect that does the request on the backing device.
func (d *Device) localIO(r *Request, op Op, fua bool) {
	d.local++
	buf, may := BufRef{BufTag, d.vol, uint32(r.tag)}, r.mayUnmap
	if op != OpRead && op != OpWrite {
		buf = BufRef{}
		op, may = d.conf.discardBy(op, may)
	}
	d.c.out.Disk = append(d.c.out.Disk, DiskIO{Vol: d.vol, Op: op, FUA: fua, MayUnmap: may, Sector: r.sector,
		Bytes: r.bytes, Buf: buf, ID: makeID(idRequest, 0, r.gen, r.idx)})
}

// This part has the state machine of a request: its state bits, its events, and the table of what each event
// does.

// rq is the state of a request: its local part and, once per peer, its network
// part. Names and meaning are those of enum drbd_req_state_bits.
type rq uint16

const (
	localPending rq = 1 << iota
	localCompleted
	localOK
	localAborted
	postponed      // Another Primary has refused the write, so it is retried when our disk has done it.
	completionSusp // Toward a peer: the request is kept while I/O is suspended.

	netPending // An answer of the peer is outstanding.
	netQueued  // TCP has not taken the packet yet.
	netSent
	netOK
	netDone // The barrier was acknowledged, or the request was given up.
	netSIS  // The peer has cleared its bits for the write ("set in sync").

	expRecvAck
	expWriteAck
	expBarrAck

	ackedStable // The peer's ack said that the write needs no flush.

	netMask = netPending | netQueued | netSent | netOK | netDone | netSIS
)

// reqEvent is what can happen to a request. Names are those of enum
// drbd_req_event.
type reqEvent uint8

const (
	toBeSentWrite reqEvent = iota
	toBeSentRead
	queueForSendOOS
	handedOverToNetwork
	recvAckedByPeer
	writeAckedByPeer
	writeAckedByPeerAndSIS
	conflictResolved
	postponeWrite
	negAcked
	barrierAcked
	dataReceived
	connectionLostWhilePending
	resend
	reqEvents
)

var reqEventNames = [reqEvents]string{"TO_BE_SENT", "TO_BE_SENT", "QUEUE_FOR_SEND_OOS", "HANDED_OVER_TO_NETWORK",
	"RECV_ACKED_BY_PEER", "WRITE_ACKED_BY_PEER", "WRITE_ACKED_BY_PEER_AND_SIS", "CONFLICT_RESOLVED", "POSTPONE_WRITE", "NEG_ACKED",
	"BARRIER_ACKED", "DATA_RECEIVED", "CONNECTION_LOST_WHILE_PENDING", "RESEND"}

func (e reqEvent) String() string { return reqEventNames[e] }

// reqRule is what an event does to the network part of a request: the bits it
// needs to be of any effect, the bits it clears and the bits it sets.
type reqRule struct {
	need       rq // At least one of these bits must be set. 0 means no condition.
	clear, set rq
}

// reqRules is the state machine of a request toward one peer. Changes that depend on more than the bits are
// in modSpecial. Mirrors __req_mod.
var reqRules = [reqEvents]reqRule{
	toBeSentWrite:              {set: netPending | netQueued | expBarrAck},
	toBeSentRead:               {set: netPending | netQueued},
	queueForSendOOS:            {set: netDone},
	handedOverToNetwork:        {need: netQueued, clear: netQueued, set: netSent},
	recvAckedByPeer:            {need: netPending, clear: netPending, set: netOK},
	writeAckedByPeer:           {need: netPending, clear: netPending, set: netOK},
	writeAckedByPeerAndSIS:     {need: netPending, clear: netPending, set: netOK | netSIS},
	conflictResolved:           {need: netPending, clear: netPending, set: netOK}, // The peer counts the write in its epoch.
	postponeWrite:              {need: netPending, clear: netPending},
	negAcked:                   {need: netMask, clear: netOK | netPending},
	barrierAcked:               {need: netMask, clear: completionSusp, set: netDone},
	dataReceived:               {need: netPending, clear: netPending, set: netOK | netDone},
	connectionLostWhilePending: {need: netMask, clear: netOK | netPending | netQueued | completionSusp, set: netDone},
	resend:                     {need: netMask, clear: completionSusp},
}

// inFlight reports whether a write was sent or queued, and the peer has not yet reported it stable.
func (s rq) inFlight() bool { return s&expBarrAck != 0 && s&netDone == 0 }

// onItsWay reports whether a write already counts as done for the peer under protocol A or B, although the
// peer has not yet said that it is on its disk.
func (s rq) onItsWay() bool {
	return s&(netOK|netDone|expBarrAck|expWriteAck) == netOK|expBarrAck
}

// String names the bits of the network part of a request.
func (s rq) String() string {
	var names []string
	for i, name := range [...]string{"pending", "queued", "sent", "ok", "done", "sis"} {
		if s&(netPending<<i) != 0 {
			names = append(names, name)
		}
	}
	if names == nil {
		return "-"
	}
	return strings.Join(names, "|")
}
