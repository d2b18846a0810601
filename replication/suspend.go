package replication

import (
	"github.com/urbd/urbd/replication/internal/resource"
	"github.com/urbd/urbd/replication/state"
)

// suspendIO is suspend-io: new requests wait from now on. It is answered when
// none is under way any more, so that who asked may take a snapshot of the
// backing device. Mirrors drbd_adm_suspend_io.
func (c *Core) suspendIO(cmd *Command) {
	c.request("suspend-io", func(s *resource.State) { s.Susp |= SuspUser })
	c.when(func() bool { return c.susp&SuspUser == 0 || c.quiet() }, func() {
		if c.susp&SuspUser == 0 {
			c.reply(cmd.ID, state.SSInterrupted, "I/O was resumed before it had come to rest")
			return
		}
		c.reply(cmd.ID, state.SSSuccess, "")
	})
}

// quiet tells whether every request in our hands waits at a door, or was kept
// because its peer has gone: ap_bio_cnt is 0.
func (c *Core) quiet() bool {
	waiting := 0
	for _, d := range c.vols {
		waiting += d.upper - d.door.n
	}
	c.tl.walk(func(r *Request) bool {
		if !r.done && r.kept() && r.local&localPending == 0 {
			waiting--
		}
		return true
	})
	return waiting == 0
}

// failFrozen is what secondary --force does first: requests that wait because
// I/O is suspended fail, and so does what comes from now on, until somebody is
// promoted again.
//
// A write that our disk has and a peer may lack is to applications what one is
// that was under way when a Primary crashed, and to the next handshake, too: a
// peer that did not go on without us gets it, one that did overwrites it. Mirrors
// resource->fail_io.
func (c *Core) failFrozen() {
	c.failIO, c.kick = true, true
	c.tl.walk(func(r *Request) bool {
		if r.kept() && r.isWrite() && r.local&(localPending|localOK) != 0 {
			r.dev.countAsCrashed()
		}
		return true
	})
	for _, d := range c.vols {
		if d.newUUID && !c.cluster.is {
			d.dropDueGeneration()
		}
	}
	c.request("secondary --force", func(s *resource.State) { s.Susp &^= SuspNoData | SuspFencing | SuspQuorum })
	c.tl.walk(func(r *Request) bool {
		if !r.kept() {
			return true
		}
		r.eachKept(func(p *PeerDevice) { c.mod(r, p, connectionLostWhilePending) })
		return true
	})
}

// countAsCrashed has the next handshake synchronise what is marked, although the generations are
// equal. In a pair it must not say RECONNECT then, by which DRBD 9's rules find nothing to do.
func (d *Device) countAsCrashed() {
	d.crashed = true
	for _, p := range d.pds() {
		if p != nil && !d.c.cluster.is {
			p.met = false
		}
	}
}

// dropDueGeneration is for a Primary of a pair that gives up its role before it has begun the
// generation that the loss of its peer made due. Bits stand for answered writes that the peer has
// not reported stable. Under protocol C the peer has them, unless it has lost power. Under A and B
// it may never have got them, and the generation has to begin after all.
func (d *Device) dropDueGeneration() {
	d.newUUID = false
	for _, p := range d.pds() {
		switch {
		case p == nil || p.weight() == 0:
		case p.conn.net.Protocol == ProtocolC:
			d.countAsCrashed()
		default:
			d.newUUID = true
		}
	}
}

// frozenAreKnown tells whether the transfer log says which requests are kept. For a pair it does
// not while a connection has broken and the shell has yet to report it down.
func (c *Core) frozenAreKnown() bool {
	for _, n := range c.connections() {
		if n != nil && n.running && (n.state.Lost() || n.state == state.Disconnecting) {
			return c.cluster.is || !c.suspended()
		}
	}
	return true
}
