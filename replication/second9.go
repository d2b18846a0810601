package replication

import (
	"github.com/urbd/urbd/replication/internal/standing"
	"github.com/urbd/urbd/replication/internal/uuid9"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/uuid"
)

// This file is a Primary without data beside one that has them, and goes on meanwhile: it was just
// promoted, its engine is a new one, or both lost their servers and the other has met one again.

// keepUp has applications see the generation that the other Primary shows, if they have seen none yet
// or it follows theirs. A server that is still in theirs would else begin a second line.
func (d *Device) keepUp() {
	if d.place.leads || d.disk == state.UpToDate {
		return
	}
	for p := range d.members() {
		if shown := p.theirs().Shown; p.leads() && (d.place.closed || p.goesOnFromOurs(shown)) {
			d.ids.Expose(shown)
		}
	}
}

// goesOnFromOurs tells whether the peer began a generation after the one that we show, or took back.
func (p *PeerDevice) goesOnFromOurs(gen uint64) bool {
	d, peer := p.dev, int(p.conn.peer)
	return uuid9.IsChild(gen, d.ids.Exposed, peer) || d.tookBack() && uuid9.IsChild(gen, d.unseen, peer)
}

// tookBack tells whether we began a generation after the present one, and lost the servers before one had it for sure.
func (d *Device) tookBack() bool {
	return d.disk != state.UpToDate && d.unseenIsNext()
}

// unseenIsNext tells whether the generation that nobody saw anything of follows the present one.
func (d *Device) unseenIsNext() bool {
	return uuid9.IsChild(d.unseen, d.ids.Exposed, int(d.c.cfg.NodeID))
}

// catchUp has applications that wait for data see what the other Primary has written to the peer. A
// generation that stems from ours has all that they were told is written.
func (p *PeerDevice) catchUp() {
	d, c := p.dev, p.dev.c
	if !c.cluster.is || !p.conn.net.TwoPrimaries || !c.resuming && (d.place.leads || d.disk == state.UpToDate) {
		return
	}
	if others := p.theirs().Writers &^ c.self(); others != 0 && (c.resuming || !c.far(others)) && p.outruns() {
		d.ids.Expose(p.words().said.Current)
	}
}

// beginAgain begins a generation once more that we took back when the servers were lost, if the other
// Primary had followed: it can use no server before that is in it, whether we write or not.
func (d *Device) beginAgain() {
	if !d.place.leads || !d.tookBack() {
		return
	}
	if d.anyMember(func(p *PeerDevice) bool { return p.conn.role == state.Primary && uuid.Same(p.theirs().Shown, d.unseen) }) {
		d.awaitsTurn()
	}
}

// aboutToServe tells whether the peer follows a Primary that has begun a generation, of which only one
// of the two has told us yet.
func (p *PeerDevice) aboutToServe() bool {
	theirs := p.theirs()
	return theirs.Is(standing.Follows) && p.dev.anyMember(func(q *PeerDevice) bool {
		shown, leader := q.theirs().Shown, int(q.conn.peer)
		return q.leads() && theirs.Writers.Has(leader) && (uuid9.IsChild(shown, theirs.Gen, leader) || uuid9.IsChild(theirs.Gen, shown, leader))
	})
}

// secondLine tells whether we would go on in one generation while the other Primary does in another.
func (d *Device) secondLine(gen uint64) bool {
	return !d.place.leads && d.anyMember(func(p *PeerDevice) bool {
		return p.conn.ours() && p.leads() && !uuid.Same(p.theirs().Shown, gen)
	})
}

// oneOfTwo tells whether another node is Primary, with data or without, or has only just ceased to be.
func (d *Device) oneOfTwo() bool {
	return d.place.writers != 0 || d.anyMember(func(p *PeerDevice) bool { return p.conn.role == state.Primary })
}
