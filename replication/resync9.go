package replication

import (
	"github.com/urbd/urbd/replication/unit"
	"github.com/urbd/urbd/transport/wire"
)

// region9 is what a kernel locks for a resync request, in sectors.
const region9 = 128 << 20 / unit.SectorSize

// putOff9 refuses a resync request for now if writes of applications are on their way to the
// region: the target takes none of them before it has the answer, which would come behind them.
// Kernels that have level 122 lock no region, and stall if a refusal comes after the answer to a later request.
func (c *Core) putOff9(r *peerReq) bool {
	p, n := r.p, r.p.conn
	if c.cluster.is && n.ours() && !r.orphan && n.usable() {
		p.tell(!p.dev.place.leads) // of which data the answer is
		return false
	}
	if !n.nine() || n.ours() || r.orphan || n.version >= 122 || n.has(wire.FFResyncDagtag) {
		return false
	}
	from, busy := r.sector/region9*region9, false
	c.tl.walk(func(q *Request) bool {
		busy = q.dev == p.dev && q.isWrite() && q.net[n.idx]&netPending != 0 && q.sector < from+region9 && q.end() > from
		return !busy
	})
	if busy {
		p.unacked--
		p.rs.inFlight--
		p.sendAck(wire.PRSCancel, r.sector, r.bytes, r.id)
		c.putPeerReq(r)
	}
	return busy
}
