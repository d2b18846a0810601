package replication

import (
	"github.com/urbd/urbd/replication/internal/nodes"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/uuid"
)

// This file keeps the last writes of a pair's Primary that has crashed. Under protocol A or B, and with local flushes,
// those may be on its own disk only, although both disks have the same generation. DRBD's handshake does not always
// make that disk the source. We cannot change the handshake, because the peer runs it too. So one of the nodes corrects
// its own generations, and they reconnect.

// isAheadAfterCrash reports whether our disk may have flushed writes that the peer's disk lacks, while the
// generations do not show it. It is false if the peer may have writes of its own, if applications use the peer's
// data, or if the administrator has given ours up.
func (p *PeerDevice) isAheadAfterCrash(peerRole state.Role) bool {
	d, n := p.dev, p.conn
	said, _ := d.gens.Heard(int(n.peer))
	answeredAlone := d.crashed && (n.net.Protocol != ProtocolC || d.c.cfg.LocalFlush)
	meeting := !p.established() || d.disk == state.Negotiating
	peerWroteNothing := uuid.Same(said.Current, d.gens.Current()) && said.Flags&uuid.FlagCrashedPrimary == 0 &&
		(said.Bitmap == 0 || said.DirtyBits == 0)
	return answeredAlone && meeting && d.shownDisk() >= state.Consistent && peerWroteNothing &&
		peerRole != state.Primary && !d.c.inUse() && !n.discardOnce
}

// beginGenerationAfterCrash begins the generation that we would have begun if we had lost the peer before we crashed.
// The next handshake then makes us the source. We do not begin it at the attach, because it would turn every failover
// into a split brain.
func (p *PeerDevice) beginGenerationAfterCrash() {
	d, n := p.dev, p.conn
	n.connectAnew("the peer may lack our last writes before the crash: connecting anew")
	d.newCurrentFor(nodes.Of(int(n.peer)), d.c.random(), nil)
}

// yieldsToCrashedPrimary drops a bitmap UUID that stands for no writes of ours, and reconnects, if the peer is of our
// generation and has crashed as a Primary. Under protocol A or B it may have answered writes that never reached us. The
// bitmap UUID would make us the source, and the resync would undo those writes. Our bits stay, so the resync from the
// peer covers them too.
//
// This has to happen before we vote on the connection. In DRBD 8.4's dialect there is no such
// moment: the peer has outdated its disk by the time we hear of its crash.
func (p *PeerDevice) yieldsToCrashedPrimary() bool {
	d, n := p.dev, p.conn
	peerDisk, err := p.peerDiskOf(p.exchange().connectState.Disk())
	said, known := d.gens.Heard(int(n.peer))
	if err != nil || !known || d.c.isCluster() || p.established() || n.net.Protocol == ProtocolC || min(d.disk, peerDisk) < state.Consistent {
		return false
	}
	peerMayHaveMore := said.Flags&uuid.FlagCrashedPrimary != 0 && said.Bitmap == 0 && uuid.Same(said.Current, d.gens.Current())
	wroteNothing := !d.c.inUse() && !d.crashed && (p.onlyNewSpace() || p.untouchedSinceResync)
	if !peerMayHaveMore || !wroteNothing || p.gen().Bitmap == 0 {
		return false
	}
	d.gens.DropBitmap(int(n.peer))
	d.store.Sync(nil)
	n.connectAnew("the peer has crashed as Primary and is to be the source: connecting anew")
	return true
}
