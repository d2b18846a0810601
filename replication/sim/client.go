package sim

import (
	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/compare"
	"github.com/urbd/urbd/replication/unit"
)

// Submit gives an application's request to the block device. It returns nil if all tags are in use, the node is dead,
// or the node's old requests still wait for Reissue. The optional callback then runs when the request is answered.
func (v *Volume) Submit(op replication.Op, sector unit.Sector, n512 int, fua bool, then func(*operation)) *operation {
	tag := v.freeTag()
	if tag < 0 || v.n.Core == nil || v.n.exposed != nil {
		return nil
	}
	o := &operation{vol: v.num, node: v.n.ID, op: op, fua: fua, sector: sector, n512: n512, changes: v.n.w.changes, then: then}
	o.oneOfTwo = op == replication.OpFlush && v.n.isOneOfTwoPrimaries()
	v.begun(o)
	v.n.w.order.begin(o)
	v.n.w.requests++
	t := &v.tags[tag]
	t.busy, t.op = true, o
	for i := range n512 {
		switch {
		case op == replication.OpWrite:
			t.mem[i] = o.valueOf(sector + unit.Sector(i))
		case i < len(t.mem):
			t.mem[i] = 0xbad
		}
	}
	v.n.tracef("%v %d+%d tag %d fua %v", op, sector, n512, tag, fua)
	v.n.w.Cover["request "+op.String()]++
	v.n.step(&replication.Event{Kind: replication.EvRequest, Vol: v.num, Tag: uint16(tag), Op: op, Sector: sector,
		Bytes: uint32(n512) * 512, FUA: fua, MayUnmap: v.n.w.rng.Chance(0.5)})
	return o
}

// Reissue gives a new engine the requests that were unanswered when the previous engine died.
func (n *Node) Reissue() {
	n.exposed = nil
	for _, v := range n.vols {
		for i := range v.tags {
			if t := &v.tags[i]; t.busy {
				n.tracef("reissued tag %d: %v %d+%d", i, t.op.op, t.op.sector, t.op.n512)
				n.w.Cover["reissued "+t.op.op.String()]++
				n.step(&replication.Event{Kind: replication.EvRequest, Vol: v.num, Tag: uint16(i), Op: t.op.op,
					Sector: t.op.sector, Bytes: uint32(t.op.n512) * 512, FUA: t.op.fua})
			}
		}
	}
}

func (v *Volume) freeTag() int {
	for i := range v.tags {
		if !v.tags[i].busy {
			return i
		}
	}
	return -1
}

// Busy returns how many requests of applications are not answered.
func (v *Volume) Busy() (n int) {
	for i := range v.tags {
		if v.tags[i].busy {
			n++
		}
	}
	return n
}

// complete answers a request.
func (n *Node) complete(c *replication.Completion) {
	if c.Tag == compare.Tag {
		n.replacing.written(c.Errno)
		return
	}
	v := n.volume(c.Vol)
	t := &v.tags[c.Tag]
	if !t.busy {
		n.w.failf("node %d: tag %d of volume %d was answered twice", n.ID, c.Tag, c.Vol)
	}
	o := t.op
	o.Done, o.Errno = true, c.Errno
	if c.Buf.Kind != replication.BufNone {
		copy(t.mem, n.memory(c.Buf, o.n512))
	}
	n.tracef("answer tag %d: %v %d+%d errno %d", c.Tag, o.op, o.sector, o.n512, c.Errno)
	if c.Errno != 0 {
		n.w.Cover["errno "+o.op.String()]++
	}
	if o.op == replication.OpFlush && o.Errno == 0 {
		v.flushedHere(o)
	}
	if o.op == replication.OpWrite && o.Errno == 0 {
		v.endSuspicions(o)
	}
	if n.w.answering != nil {
		n.w.answering(v, o, t.mem)
	}
	v.ended(o, t.mem)
	n.w.order.end(o, n.w.noDiskCaches())
	for i := range min(o.n512, len(t.mem)) {
		t.mem[i] = poison
	}
	t.busy, t.op = false, nil
	if o.then != nil {
		o.then(o)
	}
}

// wantsFUA reports whether a random request gets FUA. For write-zeroes and discard requests the sector number decides,
// because it is already random.
func wantsFUA(op replication.Op, at unit.Sector, rng *Rand) bool {
	if op == replication.OpWriteZeroes || op == replication.OpDiscard {
		return at%5 == 0
	}
	return op == replication.OpWrite && rng.Chance(0.1)
}
