package replication

import (
	"github.com/urbd/urbd/replication/actlog"
	"github.com/urbd/urbd/replication/unit"
)

// Request is one operation of ublk from its descriptor to the end of its life,
// which may be long after it was completed: it stays in the transfer log until
// the peers reported it stable. Mirrors struct drbd_request.
type Request struct {
	idx  uint32
	gen  uint32
	dev  *Device
	tag  uint16
	op   Op
	fua  bool
	may  bool // may unmap
	done bool // completed to ublk, the tag is not ours any more
	used bool

	inAL   bool // holds references on its extents
	inTL   bool
	active bool // its range is in dev.active, as iv
	hold   bool // completion waits for the superblock
	good   bool // a peer whose disk was UpToDate has it; one that is being synchronised does not count
	ahead  bool // our disk has it already, a peer has refused it: it is to be tried again
	alone  bool // we went on without the peers that it was sent to
	failed bool // a read that the local disk could not serve
	theirs bool // a flush that was left to the peers
	frozen bool // it was kept while I/O was suspended
	lacked bool // a peer did not get it that has been removed since
	tries  uint8

	local rq
	net   [MaxPeers]rq

	sector unit.Sector
	bytes  uint32
	epoch  uint32
	dagtag uint64
	ticket actlog.Ticket
	start  int64
	behind uint32 // session of the peer that has refused it and whose write is not here yet
	buf    BufID  // payload of a read that a peer answered
	errno  int32
	folded *folded // nil: it stands for itself alone

	prev, next int32 // transfer log
	link       int32 // door, alWait: one at a time
	iv         int32
}

func (r *Request) sectors() unit.Sector { return unit.SectorsOf(uint64(r.bytes)) }

func (r *Request) end() unit.Sector { return r.sector + r.sectors() }

func (r *Request) isWrite() bool {
	return r.op == OpWrite || r.op == OpDiscard || r.op == OpWriteZeroes
}

// requestPool holds the requests of a resource. Their memory comes in slabs, as more of them
// are on their way at once than ever before: most resources never need a second one.
type requestPool struct {
	reqs []*Request // those that were used
	free []uint32   // of them
	slab []Request  // those that come next
	most int        // how many there may be

	spare []*folded
}

// requestsKept is how many requests that were completed may wait for their
// barrier acks before new writes wait at the door.
const requestsKept = 4096

const requestSlab = 256

// grow allows n more requests.
func (p *requestPool) grow(n uint32) { p.most += int(n) }

// left is how many are free.
func (p *requestPool) left() int { return p.most - len(p.reqs) + len(p.free) }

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
		panic("replication: out of requests: the door let in too many")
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

// blockID is what names a request on the wire: unique among unfinished ones,
// never all ones.
func (r *Request) blockID() uint64 { return uint64(r.gen)<<32 | uint64(r.idx) }

func (c *Core) byBlockID(id uint64, sector unit.Sector) *Request {
	r := c.reqs.find(uint32(id>>32), uint32(id))
	if r == nil || r.sector != sector {
		return nil
	}
	return r
}

// sentTo tells whether a request was sent over the connection as it is now: one
// that was kept while I/O was suspended waits to be sent again.
func (r *Request) sentTo(n *Connection) bool { return r.net[n.idx]&(netQueued|netSent) != 0 }

// kept tells whether the request waits, until I/O goes on, for a peer to be back or to be
// given up.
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

// localIO lists the disk effect of a request.
func (d *Device) localIO(r *Request, op Op, fua bool) {
	d.local++
	buf, may := BufRef{BufTag, d.vol, uint32(r.tag)}, r.may
	if op != OpRead && op != OpWrite {
		buf = BufRef{}
		op, may = d.conf.discardBy(op, may)
	}
	d.c.out.Disk = append(d.c.out.Disk, DiskIO{Vol: d.vol, Op: op, FUA: fua, MayUnmap: may, Sector: r.sector,
		Bytes: r.bytes, Buf: buf, ID: makeID(idRequest, 0, r.gen, r.idx)})
}
