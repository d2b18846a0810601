package replication

import (
	"github.com/urbd/urbd/replication/internal/nodes"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/uuid"
	"github.com/urbd/urbd/transport/wire"
)

// This file is a kernel node in a cluster. It has no stamps, and compares generations at certain
// moments only, counting on its peer to come to the same. So do we then, and keep the result as the
// course of the next resync: that begins when our side of it can.

// decideAsKernel compares what both have told.
func (p *PeerDevice) decideAsKernel(role state.Role) {
	w := p.words()
	disk, err := p.peerDiskOf(w.claim.To84())
	if _, ok := p.kin(); !ok || err != nil || p.repl > state.Established {
		return
	}
	switch p.meeting(disk, role).Action {
	case uuid.BecomeSource:
		w.course = courseGive
	case uuid.BecomeTarget:
		w.course, w.stale = courseTake, false
	case uuid.Stay:
		p.doubts = p.doubts && p.established()
	}
}

// mirror follows a P_STATE; before and was are disk and replication by the one before.
func (p *PeerDevice) mirror(meets bool, before state.Disk, was state.Repl, role state.Role) {
	d, w := p.dev, p.words()
	w.bereft = w.claim == state.Consistent && (w.bereft || before == state.UpToDate)
	attaches := w.claim == state.Negotiating && before != w.claim
	if attaches && d.attached() {
		p.say9(0) // it compares with what it hears next
	}
	forced := role == state.Primary && before < state.UpToDate && w.claim == state.UpToDate && d.disk == state.Inconsistent && !was.Syncing()
	if meets || attaches || forced {
		p.decideAsKernel(role)
	}
	if is := state.Repl(p.lastConn); is == state.WFBitMapT && was != is && p.repl == state.Established {
		w.course = courseGive
	}
	if w.claim == state.Inconsistent {
		p.doubts = false // it gets all from somebody
	}
}

// hearKernel follows a P_UUIDS110.
func (p *PeerDevice) hearKernel(u *wire.UUIDs110) {
	d, w := p.dev, p.words()
	if w.heard.Writers = 0; u.Flags&wire.UUIDFlagStable == 0 {
		w.heard.Writers = nodes.Set(u.NodeMask)
	}
	if u.Flags&wire.UUIDFlagInconsistent == 0 || u.Flags&(wire.UUIDFlagSyncTarget|wire.UUIDFlagSkipInitialSync) != 0 || w.heard.Shown == 0 {
		p.kernelShows(u.Current, u.Flags&wire.UUIDFlagNewDatagen != 0, nodes.Set(u.NodeMask))
	}
	switch {
	case !p.established() || !d.attached():
	case u.Flags&wire.UUIDFlagGotStable != 0 && d.stable() && p.repl == state.Established:
		p.sendUUIDs(uuid.Flags(wire.UUIDFlagResync))
		p.compareAgain(false)
	case u.Flags&wire.UUIDFlagResync != 0:
		p.compareAgain(u.Flags&wire.UUIDFlagDisklessPrimary != 0)
	}
}

// compareAgain decides over a connection that stands: by generations alone, or by disks, too.
func (p *PeerDevice) compareAgain(byDisks bool) {
	if w := p.words(); byDisks || !uuid.Same(w.told.Current, w.said.Current) {
		p.decideAsKernel(p.conn.role)
	}
}

// kernelShows takes the generation that the peer's applications see, which it may have just begun.
func (p *PeerDevice) kernelShows(gen uint64, begun bool, weak nodes.Set) {
	d, w := p.dev, p.words()
	w.heard.Shown = gen
	if begun && p.conn.role == state.Primary && (d.place.follows || d.place.leads) && weak&d.c.self() == 0 && !uuid.Same(gen, d.shownOrOwn()) {
		p.followGeneration(gen, w.claim == state.UpToDate)
		d.syncHeld(func(bool) {}) // it does not wait for us
	}
}

// followDiskless keeps up with a Secondary without a disk. It goes on to the generation of its good
// peers without a word, and does not tell it at a promotion either.
func (p *PeerDevice) followDiskless() {
	d, w := p.dev, p.words()
	if p.conn.ours() || w.claim > state.Failed || p.conn.role == state.Primary || d.disk != state.UpToDate {
		return
	}
	if was := w.heard.Shown; was == 0 || uuid.Same(was, uuid.JustCreated) || d.descent().Stems(was) {
		w.heard.Shown = d.ids.Current()
	}
}

// tellLost tells kernels how far we got in the writes of a Primary that has gone, and compares with
// what they say of it: who got more gives the other what that may lack.
func (c *Core) tellLost() {
	for _, n := range c.connections() {
		if n == nil || n.ours() || !n.usable() || !n.link.joined {
			continue
		}
		l := &n.link
		l.owed.Each(func(id int) {
			if w := c.connOf(uint8(id)); w != nil {
				n.send(wire.Data).Packet = wire.Packet{Code: wire.PPeerDagtag, NodeID: uint32(id), Dagtag: w.got.dagtag}
			}
		})
		l.owed = 0
		if w := c.connOf(l.lost); l.lostAt != 0 && w != nil && !w.link.joined {
			more := int64(w.got.dagtag - l.lostAt)
			l.lostAt = 0
			n.pds(func(p *PeerDevice) { p.reconcile(more) })
		}
	}
}

// mourn9 is the end of a connection over which writes may have come.
func (n *Connection) mourn9() {
	wrote := false
	n.pds(func(p *PeerDevice) { wrote = wrote || p.dev.place.writers&n.node() != 0 && p.dev.attached() })
	n.lostWriter()
	for _, o := range n.c.connections() {
		if o != nil && o != n && wrote && o.link.joined {
			o.link.owed |= n.node()
		}
	}
}

// onPeerDagtag is a kernel's word on how far it got in the writes of a node that it has lost. It
// counts unless that node answers us.
func (c *Core) onPeerDagtag(n *Connection, _ *PeerDevice, ev *Event) error {
	w := c.connOf(uint8(ev.Packet.NodeID))
	if w == nil || !n.link.joined {
		return nil
	}
	n.link.lost, n.link.lostAt = w.peer, ev.Packet.Dagtag
	if w.usable() && w.link.joined {
		w.afterPing(func() { n.link.lostAt = 0 })
	}
	return nil
}

func (p *PeerDevice) reconcile(more int64) {
	d, w := p.dev, p.words()
	if p.repl != state.Established || min(d.disk, w.claim) < state.Consistent || w.said == nil || !uuid.Same(w.said.Current, d.ids.Current()) {
		return
	}
	switch {
	case more > 0:
		w.course = courseGive
	case more < 0:
		w.course, w.stale = courseTake, false
	default:
		p.doubts = false
	}
	d.c.unsettle()
}
