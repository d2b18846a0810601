package replication

import (
	"github.com/urbd/urbd/replication/internal/peerreport"
	"github.com/urbd/urbd/replication/internal/uuid9"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/uuid"
)

// This file has the resyncs of a cluster that are due, but wait for another resync. Either the target has another
// source at present, or the source is a target itself. Both nodes know of such a resync by their status reports, and
// administrators see it as PausedSyncS and PausedSyncT, as in DRBD. The nodes exchange their bitmaps only when its turn
// has come, so the target keeps consistent data until then.

// replOrWaitingResync returns the replication state, or the paused state of a resync that waits for its turn.
func (p *PeerDevice) replOrWaitingResync() state.Repl {
	if p.repl != state.Established || !p.dev.c.isCluster() {
		return p.repl
	}
	switch w := p.exchange(); {
	case p.needsItsData() || p.queuesUs():
		return state.PausedSyncT
	case w.heard.Says(peerreport.Waits) && p.dev.disk == state.UpToDate, w.sent.Queued != 0:
		return state.PausedSyncS
	}
	return p.repl
}

// needsItsData reports whether our disk is Inconsistent, and the peer is going to be its source unless
// another node makes it UpToDate first.
func (p *PeerDevice) needsItsData() bool {
	d, w := p.dev, p.exchange()
	if d.disk != state.Inconsistent || !w.heard.Says(peerreport.KnowsFlags) || w.heard.Disk != state.UpToDate || p.disk < state.Consistent {
		return false
	}
	relation, ok := p.relation()
	return ok && (relation == uuid9.Older || relation == uuid9.Same) && w.heard.Size == d.size && !w.resyncFailed && !d.hasHadPass()
}

// queuedGeneration returns the peer's generation if we are being synchronised with a newer one, and the peer
// has nobody but us to get that from. Otherwise it returns 0.
func (p *PeerDevice) queuedGeneration() uint64 {
	w, from := p.exchange(), p.dev.source()
	if from == nil || from == p || !from.repl.Syncing() || !w.heard.Says(peerreport.KnowsFlags) || w.heard.Disk < state.Inconsistent {
		return 0
	}
	upstream := from.exchange()
	endsUpToDate := from.disk == state.UpToDate && !upstream.heard.Says(peerreport.SinglePass)
	hasOwnSource := w.heard.Disk == state.Inconsistent && w.heard.Is(peerreport.Declines) || w.heard.Is(peerreport.Follows) || w.heard.Is(peerreport.Primary)
	if !endsUpToDate || hasOwnSource || w.peerUUIDs == nil || upstream.peerUUIDs == nil || w.peerUUIDs.RelationTo(upstream.peerUUIDs) != uuid9.Older {
		return 0
	}
	return w.heard.Gen
}

// queuesUs reports whether the peer is being synchronised with a newer generation than ours, which it is going
// to pass on to us.
func (p *PeerDevice) queuesUs() bool {
	queued := p.exchange().heard.Queued
	return queued != 0 && p.dev.attached() && uuid.Same(queued, p.dev.gens.Current())
}

// isQueuedForNewerData reports whether a peer's resync shows that our disk is Outdated. A Primary and a record
// know better than that peer whether the newer generation was ever used.
func (d *Device) isQueuedForNewerData() bool {
	return d.anyMember((*PeerDevice).queuesUs) && d.leaders() == 0 && !d.recordCountsOnUs()
}
