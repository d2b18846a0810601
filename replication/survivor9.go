package replication

import (
	"math/bits"

	"github.com/urbd/urbd/replication/internal/nodes"
	"github.com/urbd/urbd/replication/internal/resource"
	"github.com/urbd/urbd/replication/internal/standing"
	"github.com/urbd/urbd/replication/state"
)

// This file is the loss of one of two Primaries. Each disk may have got other ones of its last
// writes, and so gets a stamp of its own. A survivor with a good disk is the source of the others.
// One without has to choose among its servers: they go on following it until it has, or its next
// write would leave none of them whole.

// lostOneOfTwo is called when all that the lost Primaries sent is stable, and marked.
func (d *Device) lostOneOfTwo(gone nodes.Set) {
	pl := &d.place
	if pl.leads && d.disk != state.UpToDate {
		d.awaitServers(bits.TrailingZeros64(uint64(gone)) > int(d.c.cfg.NodeID))
		return
	}
	follows := pl.follows && d.leaders() != 0 && d.directLeader() == nil
	d.restamp(standing.Counted) // the count does not tell whose writes they were
	pl.follows = follows
}

// awaitServers has requests wait until the servers have lost the other Primary, too. It may be alive,
// and wait for the same: then the one that goes first waits longer, and so stays.
func (d *Device) awaitServers(first bool) {
	var patience int64
	for p := range d.members() {
		patience = max(patience, p.conn.pingInterval()+2*p.conn.pingTimeout())
	}
	if first {
		patience *= 2
	}
	d.place.choosesBy = d.c.now + max(patience, 1)
	d.askMembers()
	d.closeDoor(true)
}

// survive goes on with that, when no peer is yet to answer. It tells whether requests still wait.
func (d *Device) survive() (waits bool) {
	pl := &d.place
	by, stray := pl.choosesBy, d.strayFollower()
	pl.choosesBy = 0
	switch {
	case !pl.leads:
		return false
	case d.disk == state.UpToDate: // it has become so meanwhile
		if by != 0 || stray != nil {
			d.restamp(standing.Counted)
		}
		return false
	case by == 0 && stray != nil:
		d.awaitServers(true) // with writes on their way its stamp is not the last one
	case by != 0 && d.anyMember((*PeerDevice).servesAnother):
		if d.c.now >= by {
			d.giveWay()
			return false
		}
		pl.choosesBy = by
	case stray != nil:
		d.name(stray.theirs().Stamp)
	default:
		return false
	}
	return true
}

// giveWay leaves the servers to a Primary that we don't reach: we have no data.
func (d *Device) giveWay() {
	d.place.leads = false
	d.c.request("its servers have another Primary", func(s *resource.State) {
		for p := range d.members() {
			if p.disk == state.UpToDate {
				p.of(s).Disk = state.Consistent
			}
		}
	})
}

// strayFollower is a peer that follows us, the only Primary, under a stamp of its own; nil if there is none.
func (d *Device) strayFollower() *PeerDevice {
	if d.place.writers != 0 {
		return nil
	}
	for p := range d.members() {
		s := &p.words().heard
		if p.conn.ours() && !p.silent() && p.disk == state.UpToDate && s.Is(standing.Follows) && s.Writers == d.c.self() && s.Stamp.Line != d.place.stamp.Line {
			return p
		}
	}
	return nil
}

// servesAnother tells whether the peer's disk is whole, and takes the writes of a Primary that we don't reach.
func (p *PeerDevice) servesAnother() bool {
	theirs := p.theirs()
	return p.conn.ours() && theirs.Whole() && p.dev.c.far(theirs.Writers)
}

// doubtWriters asks the Primaries for a sign of life that another one has ceased to count.
func (d *Device) doubtWriters(dropped nodes.Set) {
	for p := range d.members() {
		if dropped&d.place.writers&p.conn.node() != 0 {
			p.conn.ping()
		}
	}
}
