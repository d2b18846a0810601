package replication

import (
	"github.com/urbd/urbd/replication/internal/peerreport"
	"github.com/urbd/urbd/replication/state"
)

// This file has the resync that follows the demotion of a Primary without quorum, which is called a recheck. DRBD makes
// such a node the target of the next UpToDate disk that it meets, even if no block is marked, and so runs its resync
// handlers. We do the same unless the volume has a record, the value by which the nodes agree on their current
// generation. Under a record there is no recheck, because the disk would be Inconsistent for a moment, and may be the
// only one with that generation.

// noteDemotion notes whether a recheck has to follow this demotion. That is so for an UpToDate disk that has neither
// quorum nor a record.
func (d *Device) noteDemotion() {
	d.cluster.rechecks = d.promise() == PromiseDRBD && !d.quorate && d.disk == state.UpToDate
}

// awaitsRecheck reports whether our disk needs a recheck, and an UpToDate peer is about to be its source.
func (d *Device) awaitsRecheck() bool {
	return d.cluster.rechecks && d.anyMember(func(p *PeerDevice) bool {
		mine, theirs := p.ourReport(), p.peerReport()
		return p.disk == state.UpToDate && peerreport.Confirms(&theirs, &mine)
	})
}

// reviewRecheck stops asking for a recheck when its resync has begun, or when the disk no longer needs one.
func (d *Device) reviewRecheck() {
	if !d.cluster.rechecks {
		return
	}
	if d.c.inUse() || d.recorded() || d.disk < state.Outdated || d.peerServes() && !d.awaitsRecheck() {
		d.cluster.rechecks = false
		d.c.markRulesDue()
	}
}
