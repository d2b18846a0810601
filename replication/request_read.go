package replication

import (
	"cmp"

	"github.com/urbd/urbd/replication/internal/nodes"
	"github.com/urbd/urbd/replication/internal/resource"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/unit"
)

// This file starts a read, and tries another disk if the read fails.

// submitRead picks a disk for a read: ours if it has good data there, and otherwise a peer's. The option
// read-balancing may prefer a peer.
func (c *Core) submitRead(r *Request) {
	d := r.dev
	if d.mayReadLocal(r.sector, r.end()) {
		if p := d.balanced(r); p != nil {
			c.readRemote(r, p)
			return
		}
		c.readLocal(r)
		return
	}
	if p := d.readPeer(); p != nil {
		c.readRemote(r, p)
		return
	}
	c.noData(r)
}

// noData fails a request that no disk can serve, or makes it wait, as the option on-no-data-accessible says.
// It frees a request that fails, so no peer may count that request in an epoch.
func (c *Core) noData(r *Request) {
	if !c.awaitData(r) {
		r.errno = errIO
		c.finish(r)
	}
}

// awaitData has a request that no disk can serve wait in the admission queue. It returns false if the request must fail
// instead.
func (c *Core) awaitData(r *Request) bool {
	switch {
	case c.failIO || !c.inUse():
		return false
	case c.isCluster() && (c.suspended() || r.dev.cluster.awaitsFollowers):
	case c.waitsForData() && r.dev.lacksData():
		c.request("no data accessible", func(s *resource.State) { s.Susp |= SuspNoData })
	default:
		return false
	}
	c.requeue(r)
	return true
}

// lacksData reports whether the volume is a reason to suspend I/O for want of data. It decides both when a request
// begins that suspension and when the suspension ends, or the request would be tried again without end.
//
// Waiting does not help if good data are in reach on peers that may not be read from. A resync source that is about
// to detach does not count as good data, because nothing is read from it.
func (d *Device) lacksData() bool {
	return d.disk != state.UpToDate && d.upToDatePeer() == nil && !d.neverHadData() && !d.removing
}

// mayReadLocal reports whether our disk has good data in the range. It has if it is UpToDate, or if it is
// the target of a resync and the range is clean. Mirrors drbd_may_do_local_read, except beside a second
// Primary, and on a Secondary of a cluster. Another node may have answered a write of which our bitmap has not heard.
func (d *Device) mayReadLocal(from, end unit.Sector) bool {
	if d.disk == state.UpToDate {
		return true
	}
	if d.disk != state.Inconsistent || !d.store.IsOpen() || d.c.role != state.Primary && d.c.isCluster() {
		return false
	}
	first, to := unit.Outward(from, end-from)
	syncs := false // Before the resync has begun, we do not know the source's bits.
	for _, p := range d.peerDevices() {
		if p != nil && p.conn.role == state.Primary && d.c.role == state.Primary {
			return false
		}
		if p != nil && p.slot >= 0 && (!d.c.isCluster() || p.repl.IsTarget()) && p.marks().Count(first, to) > 0 {
			return false
		}
		syncs = syncs || p != nil && p.repl.Syncing() && p.repl.IsTarget() && p.disk == state.UpToDate
	}
	return syncs
}

func (c *Core) readLocal(r *Request) {
	r.local |= localPending
	r.dev.localIO(r, OpRead, false)
}

func (c *Core) readRemote(r *Request, p *PeerDevice) {
	r.epoch, r.dev.lastRead = c.epoch.number, p.conn.idx
	c.mod(r, p, toBeSentRead)
	c.tl.push(r)
	p.sendReadRequest(r)
}

// retryRead tries another disk after one failed to serve a read. It returns
// true if the read was answered.
func (c *Core) retryRead(r *Request) bool {
	d := r.dev
	r.failed = r.failed || r.local&localCompleted != 0
	c.release(r)
	r.forgetNet()
	r.local = 0
	r.tries++
	p := cmp.Or(d.readPeerExcept(nodes.Set(r.refusedBy)), d.readPeer())
	switch {
	case r.tries > maxReadTries, r.failed && p == nil:
		if c.awaitRepair(r) {
			return false
		}
		r.errno = errIO
		c.answer(r)
		return true
	case !r.failed && d.mayReadLocal(r.sector, r.end()):
		c.readLocal(r)
	case p != nil:
		c.readRemote(r, p)
	default:
		c.noData(r)
	}
	return false
}

// maxReadTries limits how often a read is sent again to peers that claim to have the data and then fail to
// deliver them.
const maxReadTries = 4

// This part chooses the disk that serves a read.

// Values of the option read-balancing (enum drbd_read_balancing).
const (
	rbPreferLocal = iota
	rbPreferRemote
	rbRoundRobin
	rbLeastPending
	rbCongestedRemote
	rb32KStriping // Each further value doubles the size of the stripes.
)

// congestedDisk is the number of requests in flight at which a disk counts as congested.
const congestedDisk = 64

// readPeer returns the peer with good data that has the fewest requests of ours pending, or nil if no peer
// may be read from. Peers with equal numbers take turns.
func (d *Device) readPeer() *PeerDevice { return d.readPeerExcept(0) }

func (d *Device) readPeerExcept(those nodes.Set) (best *PeerDevice) {
	all := d.peerDevices()
	for i := range all {
		p := all[(int(d.lastRead)+1+i)%len(all)]
		if p != nil && p.established() && p.isGoodCopy() && !p.leaving && !p.conn.net.NoRemoteRead && those&p.conn.node() == 0 &&
			(best == nil || p.pending < best.pending) {
			best = p
		}
	}
	return best
}

// balanced applies the option read-balancing to a read that our disk could serve. It returns the peer that
// is to serve the read, or nil if our disk is.
func (d *Device) balanced(r *Request) *PeerDevice {
	how := d.conf.ReadBalancing
	if how == rbPreferLocal {
		return nil
	}
	p := d.readPeer()
	if p == nil {
		return nil
	}
	var remote bool
	switch how {
	case rbPreferRemote:
		remote = true
	case rbRoundRobin:
		d.readAway = !d.readAway
		remote = d.readAway
	case rbLeastPending:
		remote = p.pending < d.local
	case rbCongestedRemote:
		remote = d.local >= congestedDisk
	default:
		remote = r.sector>>(6+how-rb32KStriping)&1 != 0
	}
	first, end := unit.Outward(r.sector, r.sectors())
	if !remote || p.slot >= 0 && p.marks().Count(first, end) > 0 { // The peer may have failed a write there.
		return nil
	}
	return p
}
