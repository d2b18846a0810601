package replication

import (
	"github.com/urbd/urbd/replication/internal/nodes"
	"github.com/urbd/urbd/replication/internal/uuid9"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/uuid"
	"github.com/urbd/urbd/transport/wire"
)

// The generations of a volume are kept in one place, whatever dialect is spoken: ours, and
// those toward our peers, in Device.ids, the rest in the superblock. DRBD 9's rules work on
// all of them together, a uuid9.Table.
//
// A dagtag is how far the writes of a node have got, in sectors. By it a Primary tells its
// peers which of them all have: P_PEER_ACK.

// generations puts them together.
func (d *Device) generations() *uuid9.Table {
	t := &uuid9.Table{Self: int(d.c.cfg.NodeID), Slots: int(d.super.MaxPeers), Current: d.ids.Current(), Exposed: d.ids.Exposed,
		Primary: d.c.role == state.Primary, History: d.super.History}
	t.History[0], t.History[1] = d.ids.History()[0], d.ids.History()[1]
	for i := range t.Peers {
		r := &d.super.Peers[i]
		t.Peers[i] = uuid9.Record{Bitmap: r.BitmapUUID, Dagtag: r.BitmapDagtag, Slot: int(r.BitmapIndex)}
	}
	for _, p := range d.pds() {
		if p != nil {
			t.Peers[p.conn.peer].Bitmap = p.gen().Bitmap
		}
	}
	return t
}

// keepGenerations takes them apart again. The caller has the superblock written.
func (d *Device) keepGenerations(t *uuid9.Table) {
	for i := range t.Peers {
		d.super.Peers[i].BitmapUUID, d.super.Peers[i].BitmapDagtag = t.Peers[i].Bitmap, t.Peers[i].Dagtag
	}
	d.super.History = t.History
	if d.ids.Current() != t.Current {
		d.ids.Expose(t.Exposed)
	}
	d.ids.Take(t.Current, [2]uint64{t.History[0], t.History[1]}, func(peer int) uint64 {
		if peer < 0 {
			return d.bitmapUUID(peer)
		}
		return t.Peers[peer].Bitmap
	})
	d.meta.dirty = true
}

// cluster is what the rules want to know of the others.
func (d *Device) cluster() *uuid9.Cluster {
	c := &uuid9.Cluster{Dagtag: d.c.nine.dagtag}
	for _, p := range d.pds() {
		if p == nil {
			continue
		}
		peer := nodes.Of(int(p.conn.peer))
		c.Configured |= peer
		if p.disk < state.Inconsistent || p.disk == state.DUnknown || p.disk == state.Outdated {
			c.Lacking |= peer
		}
	}
	return c
}

// sendUUIDs110 tells the peer of our generations; a node without a disk tells what its
// applications see.
func (p *PeerDevice) sendUUIDs110(extra uuid.Flags) {
	d, n := p.dev, p.conn
	if !n.usable() {
		return
	}
	if d.bm == nil || d.disk < state.Negotiating {
		p.sendExposed()
		return
	}
	u := p.say9(extra)
	if extra&uuid.FlagSkipInitialSync != 0 {
		p.words().said = &uuid9.Said{Current: u.Current, History: u.History} // the peer adopts it, and does not say so
	}
	p.sendOn(wire.Data, wire.PUUIDs110).Packet.UUIDs110 = u
}

// sendExposed tells the generation that applications see.
func (p *PeerDevice) sendExposed() {
	k := &p.sendOn(wire.Data, wire.PCurrentUUID).Packet
	if k.UUID, k.Nodes = p.dev.ids.Exposed, ^uint64(0); p.dev.c.cluster.is {
		k.Nodes = uint64(p.dev.weak())
	}
}

// say9 is what the peer is about to hear of our generations.
func (p *PeerDevice) say9(extra uuid.Flags) *wire.UUIDs110 {
	d, n := p.dev, p.conn
	p.sent = p.announced(extra)
	t := d.generations()
	u := &wire.UUIDs110{Current: t.Current, DirtyBits: p.sent.DirtyBits, Flags: uint64(p.sent.Flags), History: t.History, HistoryLen: len(t.History)}
	for i := range t.Peers {
		if r := t.Peers[i]; i == t.Self || r.Slot >= 0 {
			u.BitmapMask |= 1 << i
			u.Bitmap[i] = r.Bitmap
		}
	}
	if first, i := d.firstDay(); first != 0 {
		u.BitmapMask, u.Bitmap[i] = u.BitmapMask|1<<i, first
		u.Flags |= wire.UUIDFlagHasUnalloc | uint64(i)<<wire.UUIDUnallocShift
	}
	if u.Bitmap[t.Self] = 0; extra&uuid.FlagSkipInitialSync != 0 {
		u.Bitmap[n.peer] = 0
	}
	if n.ours() && u.DirtyBits == 0 && p.weight() > 0 {
		u.Flags |= uint64(uuid9.BitsUntold)
	}
	if d.c.resuming && d.crashed && !d.c.cluster.is { // the peer is yet to hear that we are Primary
		u.Flags |= wire.UUIDFlagPrimaryLostQuorum
	}
	if p.met {
		u.Flags |= wire.UUIDFlagReconnect
	}
	if stable := t.Primary || n.role != state.Primary; stable {
		u.Flags |= wire.UUIDFlagStable
	} else {
		u.NodeMask = 1 << n.peer
	}
	if d.c.cluster.is {
		p.clusterFlags(u)
	}
	if t.Primary && !p.established() {
		u.NodeMask = uint64(^(n.c.near9() | nodes.Of(t.Self)))
	}
	p.words().told = uuid9.Said{Current: u.Current, Bitmaps: u.Bitmap, History: u.History, Flags: uuid9.Flags(u.Flags)}
	return u
}

// tellEnd9 tells the source of our generation before it hears that the resync has ended.
func (p *PeerDevice) tellEnd9() {
	if p.conn.nine() {
		p.sendUUIDs(0)
	}
}

// hearOfOthers follows what a peer counts for others: where it has our data and counts for
// nobody, neither do we.
func (d *Device) hearOfOthers(p *PeerDevice) {
	was := d.ids.Own
	t := d.generations()
	t.Hear(int(p.conn.peer), p.words().said)
	if d.keepGenerations(t); d.ids.Own != was {
		d.meta.sync(nil)
	}
}

// finishSource9 counts for the target no longer, which has told that it has our data.
func (p *PeerDevice) finishSource9() {
	if d := p.dev; p.conn.nine() && p.words().said != nil && d.disk >= state.Inconsistent {
		d.hearOfOthers(p)
	}
}

// finishTarget9 adopts the data of the source.
func (p *PeerDevice) finishTarget9() {
	d := p.dev
	t := d.generations()
	t.FinishTarget(p.words().said, t.Current, 0)
	d.keepGenerations(t)
}

// tag9 gives a write its dagtag.
func (c *Core) tag9(r *Request) {
	c.nine.dagtag += uint64(r.sectors())
	r.dagtag = c.nine.dagtag
}

// sendTag9 tells the peer how far the writes before this one got, if it can't know.
func (n *Connection) sendTag9(r *Request) {
	if !n.nine() {
		return
	}
	if before := r.dagtag - uint64(r.sectors()); !n.link.tagged || n.link.dagtag != before {
		n.send(wire.Data).Packet = wire.Packet{Code: wire.PDagtag, Dagtag: before}
	}
	n.link.tagged, n.link.dagtag = true, r.dagtag
}

// ackPeer9 tells the peer who has writes that it has reported stable: count of them, the first
// in place first of the transfer log. Those that the same nodes have are told of together.
func (c *Core) ackPeer9(n *Connection, first int32, count uint32) {
	if !n.nine() {
		return
	}
	k := wire.Packet{Code: wire.PPeerAck}
	for i := first; count > 0; i = c.tl.at(i).next {
		r := c.tl.at(i)
		if !r.isWrite() || !r.net[n.idx].inFlight() {
			continue
		}
		has := uint64(0)
		if r.net[n.idx]&netOK != 0 {
			has |= 1 << n.peer
		}
		if r.local&(localOK|localPending) != 0 { // a disk that fails to do it is told of by its state
			has |= 1 << c.cfg.NodeID
		}
		if has != k.Nodes && k.Dagtag != 0 {
			n.peerAck(k.Nodes, k.Dagtag)
		}
		k.Nodes, k.Dagtag = has, r.dagtag
		count--
	}
	n.peerAck(k.Nodes, k.Dagtag)
}

// awaitsEnd9 tells whether a resync may not end yet: as source before the target says so, as
// target before the source says that it has begun. What it wrote until then and did not send
// is told before that.
func (p *PeerDevice) awaitsEnd9() bool {
	switch began := state.Repl(p.lastConn); {
	case !p.conn.nine():
		return false
	case p.repl.IsSource():
		return p.rs.said == state.Diskless
	default:
		return began != state.SyncSource && began != state.PausedSyncS
	}
}

// tellRole tells the role of a resource that has no volume to tell it with.
func (n *Connection) tellRole() {
	if len(n.c.vols) == 0 && n.usable() {
		n.send(wire.Data).Packet = wire.Packet{Code: wire.PState, Volume: wire.VolumeNone, State: wire.StateWord(0).WithRole(uint8(n.c.role))}
	}
}
