package replication

import (
	"slices"

	"github.com/urbd/urbd/replication/internal/nodes"
	"github.com/urbd/urbd/replication/internal/resource"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/unit"
)

// This file keeps a Primary's writes in mind, and their extents in the activity log, until it tells
// who else has them: P_PEER_ACK. If it goes before, nobody else counts as having them.

// onDagtag is the peer's word on how far its writes have got.
func (c *Core) onDagtag(n *Connection, _ *PeerDevice, ev *Event) error {
	n.got.dagtag = ev.Packet.Dagtag
	return nil
}

// got9 notes a write of the peer, which other nodes may get, too.
func (p *PeerDevice) got9(r *peerReq) {
	d, n, pl := p.dev, p.conn, &p.dev.place
	at := n.got.dagtag
	if n.ours() {
		at = p.words().heard.Stamp.At
	}
	if !pl.follows && !pl.leads && d.disk > state.Inconsistent && !p.continues(r, at) {
		d.c.request("a write to other data", func(s *resource.State) { d.of(s).Move(state.Inconsistent) })
	}
	if pl.pending++; pl.pending == 1 {
		pl.sure, pl.sureIn = pl.stamp.At, pl.stamp.Line
	}
	if pl.writers |= n.node(); pl.leads || pl.writers != n.node() || p.countsTwo() {
		at = pl.stamp.At + 1 // of two Primaries both count
	}
	pl.stamp.At, r.dagtag, r.listed = at, n.got.dagtag, len(n.got.list)
	n.got.list = append(n.got.list, gotWrite{dagtag: r.dagtag, at: at, line: pl.stamp.Line, dev: d, from: r.sector, n: r.sectors()})
	if from := d.source(); from != nil && from != p {
		from.spoil(r.sector, r.end())
	}
	if pl.watches {
		d.c.unsettle()
	}
}

// countsTwo tells whether the peer has last said that another one writes, too. That one may have
// ended, but how far the peer had got then lacks its writes.
func (p *PeerDevice) countsTwo() bool {
	return p.conn.ours() && p.words().heard.Writers&^p.conn.node() != 0
}

// count9 follows how far the peer's writes have got, whether or not we can do this one.
func (p *PeerDevice) count9(sectors unit.Sector) {
	p.conn.got.dagtag += uint64(sectors)
	if p.dev.c.cluster.is {
		s := &p.words().heard
		s.Stamp.At++
		s.Sure++
	}
}

// continues tells whether a write is the next one for the data that we have: it was on its way when
// we ceased to follow.
func (p *PeerDevice) continues(r *peerReq, at uint64) bool {
	before := p.theirs().Stamp
	if before.At = at - 1; !p.conn.ours() {
		before.At = at - uint64(r.sectors())
	}
	return p.dev.place.stamp.Same(before) || p.conn.ours() && !p.words().hears
}

// wrote9 leaves the extents of a write that is done in the activity log. Of one that failed the
// Primary is not going to tell.
func (n *Connection) wrote9(r *peerReq, ok bool) {
	if r.dagtag == 0 {
		return
	}
	q := n.got.list[n.got.first:]
	i, found := r.listed-n.got.first, true
	if uint(i) >= uint(len(q)) || q[i].dagtag != r.dagtag {
		i, found = slices.BinarySearchFunc(q, r.dagtag, func(w gotWrite, tag uint64) int { return int(int64(w.dagtag - tag)) })
	}
	switch {
	case !found:
	case !ok:
		q[i].over(n, 0)
		n.got.list = slices.Delete(n.got.list, n.got.first+i, n.got.first+i+1)
	case r.inAL:
		q[i].al, r.inAL = r.p.dev.al, false
	}
}

// onPeerAck is the Primary's word on who has its writes, up to one.
func (c *Core) onPeerAck(n *Connection, _ *PeerDevice, ev *Event) error {
	q := &n.got
	for q.first < len(q.list) && int64(q.list[q.first].dagtag-ev.Packet.Dagtag) <= 0 {
		q.list[q.first].over(n, nodes.Set(ev.Packet.Nodes))
		q.first++
	}
	if q.first > len(q.list)/2 {
		q.list = q.list[:copy(q.list, q.list[q.first:])]
		q.first = 0
	}
	return nil
}

// over marks a write for all that are not among those who have it.
func (w *gotWrite) over(writer *Connection, has nodes.Set) {
	d := w.dev
	for _, p := range d.pds() {
		switch {
		case p == nil:
		case !(has &^ w.void).Has(int(p.conn.peer)):
			p.lacksThirds(w)
		case p.conn != writer && p.repl == state.VerifyS:
			p.rewritten(w)
		case p.conn != writer && p.rs.active && p.repl == state.SyncTarget && p.level() && !w.early:
			p.setInSync(w.from, w.n) // or a block that is written all the time would never be
		}
	}
	d.markAbsent(w.from, w.n)
	d.place.pending--
	d.c.kick = d.c.kick || d.place.leads // see roomForWrite
	if d.place.sure, d.place.sureIn = w.at, w.line; d.place.watches {
		d.c.unsettle()
	}
	w.endAL()
}

// lostWriter marks what the peer sent last, now that it can't tell who has it.
func (n *Connection) lostWriter() {
	n.before = n.c.nine.dagtag
	for _, w := range n.got.list[n.got.first:] {
		w.over(n, n.node()) // it keeps count itself
	}
	n.got.list, n.got.first = n.got.list[:0], 0
}
