package replication

import (
	"github.com/urbd/urbd/replication/internal/twopc"
	"github.com/urbd/urbd/replication/state"
)

// This file handles applications that use a Secondary, as DRBD's auto-promote does. The shell, the code that does the
// core's I/O, may not learn that a block device was opened, so the first request stands for the open. The volume stops
// admitting requests, and the core sends the shell an AccessQuery. The shell promotes the node or admits a reader if it
// can, and then answers with CmdAdmit.
//
// A peer must not be promoted while a volume is open here. The core does not know of all opens, so it asks the shell
// for openers before it consents to a peer's promotion.

// admitOnSecondary admits a request on a Secondary, or asks the shell about it. The caller has checked that
// nothing else holds the request back.
func (d *Device) admitOnSecondary(r *Request) bool {
	c := d.c
	switch {
	case r.op == OpFlush: // Nothing has been written, so there is nothing to flush.
		c.finish(r)
	case r.op == OpRead && c.reading && c.mayRead().OK() && (r.isAdmitted || c.users.staleness == NotStale):
		// While there are stale users, the shell is asked about each read, because it may come from a new mount.
		if !d.confirmRead(r) {
			return false
		}
		c.submit(r)
	default:
		d.frozen++
		c.out.AccessQuery = append(c.out.AccessQuery, AccessQuery{Vol: int(d.vol), Write: r.isWrite()})
		return false
	}
	return true
}

// answerAccessQuery admits requests again when the shell has answered. After a refusal, it fails all waiting requests
// that need the same kind of access.
func (d *Device) answerAccessQuery(cmd *Command) {
	c := d.c
	d.frozen--
	c.mayProceed = true
	if k := cmd.Refused; k != nil && !c.inUse() {
		d.admission.filter(c, func(r *Request) bool {
			if r.isWrite() != k.Write {
				return true
			}
			r.errno = errIO
			c.finish(r)
			cmd.Failed++
			return false
		})
	} else if c.users.staleness != NotStale {
		d.admission.filter(c, func(r *Request) bool {
			r.isAdmitted = true
			return true
		})
	}
	c.reply(cmd.ID, state.SSSuccess, "")
}

// beginReading lets applications read, and keeps the peers from becoming Primary. A peer that is Primary is
// pinged first, because it prevents reading only if it is alive. Mirrors drbd_open without FMODE_WRITE.
func (c *Core) beginReading(cmd *Command) {
	until := c.now
	for _, n := range c.connections() {
		if n != nil && n.usable() && n.role == state.Primary && !c.inUse() {
			n.checkAlive()
			until = max(until, n.pingDeadline()+1e8)
		}
	}
	c.readersAwaitingPing++
	c.whenOrAt(until, c.primariesAnswered, func() {
		c.readersAwaitingPing--
		rv := c.mayRead()
		if rv.OK() && !c.inUse() && !((c.drbd9.free() || c.voteAwaitsOpeners()) && c.orphansDone()) {
			// We may have agreed to a promotion, or the writes of a lost Primary are still reaching our disk.
			rv = state.SSInTransientState
		}
		c.reading = c.reading || rv.OK()
		for _, n := range c.connections() {
			if n != nil && rv.OK() {
				n.consent.outdated = true
			}
		}
		c.reply(cmd.ID, rv, "")
	})
}

// primariesAnswered reports whether no connected Primary owes us the answer to a ping.
func (c *Core) primariesAnswered() bool {
	for _, n := range c.connections() {
		if n != nil && n.usable() && n.role == state.Primary && n.session.IsPinging(c.now) {
			return false
		}
	}
	return true
}

// openerRounds is how often the shell is asked for one decision. If openers keep coming for that
// long, the volumes count as open.
const openerRounds = 4

// mustAskOpeners reports whether we have to ask the shell for openers before we answer a peer that wants to
// become Primary.
func (n *Connection) mustAskOpeners() bool {
	c := n.c
	return c.cfg.AskOpeners && !n.consent.deciding && !c.inUse() && !n.net.TwoPrimaries
}

// askOpeners asks the shell whether anybody has a volume open, and calls decide when readerInWay
// knows the answer. The connection may have ended by then.
func (n *Connection) askOpeners(decide func()) {
	q := &n.consent
	q.waiting = append(q.waiting, decide)
	q.rounds = 0
	if len(q.waiting) > 1 {
		q.outdated = true // The shell may have checked before this request came.
		return
	}
	n.queryOpeners()
}

func (n *Connection) queryOpeners() {
	n.consent.rounds++
	n.consent.outdated = false
	n.c.out.AccessQuery = append(n.c.out.AccessQuery, AccessQuery{Promotion: true, Peer: n.peer})
}

// onOpeners handles the shell's answer to the question whether a volume is open.
func (c *Core) onOpeners(cmd *Command) {
	c.reply(cmd.ID, state.SSSuccess, "")
	n := c.connOf(cmd.Peer)
	if n == nil || len(n.consent.waiting) == 0 {
		return // The peer was deleted in the meantime.
	}
	q := &n.consent
	if cmd.Openers != OpenersSome && q.outdated && q.rounds < openerRounds {
		n.queryOpeners()
		return
	}
	open := cmd.Openers == OpenersSome || q.outdated
	if !open && cmd.Openers == OpenersNone {
		c.reading, c.users = false, secondaryUsers{}
	}
	waiting := q.waiting
	*q = consent{deciding: true, open: open}
	for _, decide := range waiting {
		decide()
	}
	*q = consent{}
}

// voteAwaitsOpeners reports whether the running transaction is a promotion to which we have not consented
// yet. A reader is admitted meanwhile, because our vote may be waiting for that reader to finish.
func (c *Core) voteAwaitsOpeners() bool {
	t := &c.drbd9.twoPC
	if !t.Busy() || len(t.Out) > 0 {
		return false
	}
	running := t.Votes().ID
	n := c.connOf(uint8(running.Initiator))
	return n != nil && len(n.consent.waiting) > 0 && n.consent.vote == running
}

// askOpenersForVote is askOpeners for our vote in a transaction. decide is not called if the
// transaction has ended meanwhile.
func (n *Connection) askOpenersForVote(id twopc.ID, decide func()) {
	n.consent.vote = id
	n.askOpeners(func() {
		if n.c.drbd9.twoPC.Votes().ID == id {
			decide()
		}
	})
}

// This part keeps a peer from leaving a Primary whose last user has gone. DRBD demotes within the last close, and the shell
// hears of that close a moment later. A peer that left in that moment would become Outdated for nothing.

// closeCheckTimeout is how long a peer's disconnect waits for the shell at most, in ns.
const closeCheckTimeout = 5e9

// deferDisconnect reports whether the peer has to retry its disconnect, because the shell has yet to check for a last
// close. Our vote cannot wait for the shell instead, because the demotion needs a transaction of its own.
func (n *Connection) deferDisconnect() bool {
	c, l := n.c, &n.link
	if c.role != state.Primary || !c.isPromotedByOpen || l.disconnectDue != 0 && c.now >= l.disconnectDue {
		l.disconnectDue = 0
		return false
	}
	if l.disconnectDue == 0 {
		l.disconnectDue = c.now + closeCheckTimeout
		c.out.AccessQuery = append(c.out.AccessQuery, AccessQuery{Disconnect: true, Peer: n.peer})
	}
	return true
}

// onCloseChecked lets the peer's next try go through.
func (c *Core) onCloseChecked(cmd *Command) {
	c.reply(cmd.ID, state.SSSuccess, "")
	if n := c.connOf(cmd.Peer); n != nil {
		n.link.disconnectDue = min(n.link.disconnectDue, c.now)
	}
}

// This part decides whether applications may use a Secondary.

// mayWrite checks whether an open for writing would promote us, as far as we know without asking the peers.
func (c *Core) mayWrite() state.RV {
	if c.inUse() {
		return state.SSSuccess
	}
	if _, rv := c.states().MayPromote(false, false); !rv.OK() {
		return rv
	}
	if c.staleness() != NotStale {
		return state.SSDeviceInUse
	}
	return c.mayGoOn(toWrite)
}

// mayRead checks that we have good data and that no other node is changing them. Mirrors ro_open_cond.
func (c *Core) mayRead() state.RV {
	if c.inUse() {
		return state.SSSuccess
	}
	for _, n := range c.connections() {
		if n != nil && n.usable() && n.role == state.Primary {
			return state.SSTwoPrimaries
		}
	}
	for _, d := range c.vols {
		if !d.hasData() {
			return state.SSNoUpToDateDisk
		}
	}
	return c.mayGoOn(toRead)
}

// access is what an opener wants to do with a volume.
type access bool

const (
	toRead  access = false
	toWrite access = true
)

// disconnectKind says how the last connection to a peer has ended.
type disconnectKind uint8

const (
	endedByFault         disconnectKind = iota // The connection broke or was forced down, or it is still up.
	endedBesidePrimary                         // It ended in order beside a Primary, and our disks were not outdated for it.
	endedBesideSecondary                       // It ended in order, and the peer was Secondary.
)

// noteOrderlyDisconnect notes that the connection ends by agreement. It reports whether our disks have to be
// outdated, because the peer goes on as Primary.
func (n *Connection) noteOrderlyDisconnect() (outdates bool) {
	switch {
	case n.role != state.Primary:
		n.lastDisconnect = endedBesideSecondary
	case n.isUrbdPair():
		n.lastDisconnect = endedBesidePrimary
	default:
		return true
	}
	return false
}

// mayGoOn checks whether an open may promote this node, or read from it, while some peers are absent.
func (c *Core) mayGoOn(want access) state.RV {
	switch {
	case c.noQuorum:
		return state.SSNoQuorum
	case c.countsVotes():
		return state.SSSuccess
	case c.uncovered()&^c.fenceable().If(bool(want)) != 0: // A promotion runs the fence-peer handler.
		return state.SSNeedConnection
	}
	for _, d := range c.vols {
		for _, p := range d.peerDevices() {
			if p != nil && !p.established() && !p.conn.obeysPairRule() && !p.dispensable(want) {
				return state.SSNeedConnection
			}
		}
	}
	return state.SSSuccess
}

// dispensable reports whether an open may go on without this absent peer under "quorum off". DRBD 9 goes on without any
// peer. But whoever wrote a configuration for 8.4 did not expect auto-promote, and a peer that we have not met
// since up may be days ahead of us.
func (p *PeerDevice) dispensable(want access) bool {
	switch {
	case p.conn.usable(): // The handshake is about to tell us more.
		return false
	case p.disk <= state.Outdated:
		return true
	case p.dev.store.IsOpen() && (p.slot < 0 || p.gen().Bitmap != 0):
		// The peer has no disk, or we have gone on without it before.
		return true
	}
	n := p.conn
	if !n.levelIsKnown() {
		// A reader cannot make the copies diverge, and a node without a disk has no copy that could be old. So in both
		// cases we rely on the nodes that we have met.
		return (want == toRead || !p.dev.store.IsOpen()) && p.dev.c.hasMetCluster()
	}
	failOver := n.lastDisconnect == endedByFault && n.state != state.StandAlone
	return n.expectsAutoPromote() && (failOver || n.lastDisconnect == endedBesideSecondary)
}

// hasMetCluster reports whether this node has been connected to some node of DRBD 9's kind since up.
func (c *Core) hasMetCluster() bool {
	for _, n := range c.connections() {
		if n != nil && n.link.met {
			return true
		}
	}
	return false
}

// readerInWay reports whether the peer's promotion would change data that somebody has open on this node.
func (c *Core) readerInWay(n *Connection) bool {
	return (c.reading || n.consent.open) && !c.inUse() && !n.net.TwoPrimaries
}
