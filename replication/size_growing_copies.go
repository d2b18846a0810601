package replication

import (
	"github.com/urbd/urbd/replication/internal/nodes"
	"github.com/urbd/urbd/replication/state"
)

// This file keeps a resize from stopping the applications under quorum-minimum-redundancy. When a volume grows, all
// disks but one are Inconsistent until they have the new space. They keep every answered write and get each new one, so
// the Primary goes on counting them as copies.

// noteCopiesBeforeResize remembers which peers have all data. It runs when we vote on a resize, because a
// peer may get the commit, and say that it is Inconsistent, before we get the commit.
func (d *Device) noteCopiesBeforeResize() {
	for p := range d.members() {
		if d.c.role == state.Primary && p.conn.sendsReports() && p.disk == state.UpToDate {
			d.growingCopies |= p.conn.node()
		}
	}
}

// reviewGrowingCopies keeps only the peers that may still be waiting for the new space.
func (d *Device) reviewGrowingCopies() {
	if d.growingCopies == 0 {
		return
	}
	var kept nodes.Set
	for p := range d.members() {
		theirs := &p.exchange().heard
		done := !d.beingResized() && theirs.Size == d.size && theirs.Disk == state.UpToDate && p.disk == state.UpToDate
		if d.c.role == state.Primary && p.disk >= state.Inconsistent && !done {
			kept |= p.conn.node()
		}
	}
	d.keepGrowingCopies(kept)
}

// keepGrowingCopies stops counting the peers that are not in kept.
func (d *Device) keepGrowingCopies(kept nodes.Set) {
	if d.growingCopies&^kept != 0 {
		d.growingCopies &= kept
		d.c.soon(0, func() bool { return true }, d.c.followQuorum) // The caller may be in the middle of a request.
	}
}

// diskAsCopy returns the state that the peer's disk has for the count of copies.
func (p *PeerDevice) diskAsCopy() state.Disk {
	if p.disk == state.Inconsistent && p.dev.growingCopies&p.conn.node() != 0 {
		return state.UpToDate
	}
	return p.disk
}
