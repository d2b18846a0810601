package replication

import (
	"github.com/urbd/urbd/replication/internal/resource"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/uuid"
)

// A resync of DRBD 9 has no generation of its own: the target begins when bitmaps are merged,
// and ends it, which the source hears by its generations and then its state.

// enterSource9 enters SyncSource. Bits toward a peer of our generation get a bitmap UUID: the
// target may find that it has all, and be lost before we hear so. What we write then it lacks.
func (p *PeerDevice) enterSource9() {
	p.claimBitmap()
	p.dev.c.request("start resync", func(s *resource.State) {
		p.of(s).Move(state.SyncSource)
		p.of(s).Disk = state.Inconsistent
	})
	p.served = !p.dev.c.inUse()
	p.beginWithholding()
	p.sendState()
}

// startTarget9 enters SyncTarget if the handler allows it. A disk that was never used takes the
// generation that the source counts from: if the resync breaks off, it can go on.
func (p *PeerDevice) startTarget9() {
	d := p.dev
	if said := p.words().said; said != nil && uuid.Same(d.ids.Current(), uuid.JustCreated) {
		if d.c.cluster.is {
			defer d.ids.Expose(d.ids.Exposed) // applications see a peer's data
		}
		if since := said.Toward(int(d.c.cfg.NodeID)).Bitmap; since != 0 {
			d.ids.SetCurrent(since, d.c.role == state.Primary)
		} else if d.c.cluster.is {
			d.ids.SetCurrent(said.Current, d.c.role == state.Primary)
		}
	}
	p.beforeResync("before-resync-target", func() {
		if d.disk >= state.Inconsistent {
			p.enterTarget()
			p.sendState() // or the source would never take the resync for ended
		}
	})
}

// mayBegin9 notes that a full sync of us may begin when all bits are set: there is no
// P_SYNC_UUID to wait for. The source has yet to say that it has begun; what it last said may be
// of the resync before.
func (p *PeerDevice) mayBegin9(target bool) {
	if target {
		p.syncUUID, p.lastConn = uuid.JustCreated, uint8(state.Established)
	}
}
