package replication

import (
	"github.com/urbd/urbd/replication/internal/nodes"
	"github.com/urbd/urbd/replication/internal/resource"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/transport/wire"
)

// Space by which a volume grew is synchronised without a handshake: both ends of a connection come
// to the same direction by themselves.

// syncNewSpace begins these resyncs. Primaries with a disk are the sources, of two the lower
// node-id. If there is none, we get the space from some peers and give it to others.
func (d *Device) syncNewSpace(primaries, from, to nodes.Set) {
	if self := int(d.c.cfg.NodeID); primaries.Has(self) {
		from = primaries & (nodes.Of(self) - 1)
		to = ^from
	} else if primaries != 0 {
		from, to = primaries, 0
	}
	for _, p := range d.pds() {
		if p == nil || p.slot < 0 || d.c.cluster.is && (p.conn.ours() || d.source() != nil) {
			continue
		}
		switch peer, ready := int(p.conn.peer), p.repl == state.Established && p.disk.HasData() && d.disk.HasData(); {
		case ready && from.Has(peer) && p.disk == state.UpToDate:
			d.c.request("resync of new space", func(s *resource.State) { p.of(s).Move(state.WFSyncUUID) })
			p.startTarget9()
		case ready && to.Has(peer) && (d.disk == state.UpToDate || from != 0):
			p.resyncAfterGrow(true)
		}
	}
	d.grew9()
}

// selfIfPrimary is our part of the primaries. A promotion that was agreed on counts as made.
func (d *Device) selfIfPrimary() nodes.Set {
	for _, p := range d.pds() {
		if p != nil && (d.c.inUse() || p.conn.granted) {
			return nodes.Of(int(d.c.cfg.NodeID))
		}
	}
	return 0
}

// claimForAbsent has peers that are away, or without their disks, get the new space when they are back.
func (d *Device) claimForAbsent() {
	for _, p := range d.pds() {
		if p != nil && p.slot >= 0 && !(p.established() && p.disk.HasData()) {
			p.claimBitmap()
		}
	}
}

// followedSizes9 passes on a size that we came to by a peer's P_SIZES, without a transaction: the
// last disk to grow has come into sight, or we had missed a commit.
func (p *PeerDevice) followedSizes9(change sizeChange, dds uint16) {
	d := p.dev
	grew := change == sizeGrew && dds&wire.DDSFNoResync == 0
	if !p.established() {
		p.grew = p.grew || grew // a connect transaction that is tried again tells the sizes again
	}
	var told nodes.Set
	primaries := d.selfIfPrimary()
	for _, q := range d.pds() {
		if q == nil || change == sizeUnchanged || !q.established() || !q.conn.usable() {
			continue
		}
		q.sendSizes(false, dds)
		told |= nodes.Of(int(q.conn.peer))
		if q.conn.role == state.Primary && q.disk.HasData() {
			primaries |= nodes.Of(int(q.conn.peer))
		}
	}
	if lower := nodes.Of(int(d.c.cfg.NodeID)) - 1; grew && told != 0 {
		d.syncNewSpace(primaries, told&lower, told&^lower)
	} else if grew {
		d.grew9()
	}
}

// grew9 has new space made equal among ours in a cluster, as any other difference is. Of the disks that
// a Primary writes to one stays good: its own, or that with the lowest node-id.
func (d *Device) grew9() {
	if !d.c.cluster.is || d.disk <= state.Inconsistent || d.place.leads {
		return
	}
	if !d.place.follows {
		d.restamp(d.place.stamp.Rank)
		return
	}
	if d.getsNewSpace() {
		d.c.request("resync of new space", func(s *resource.State) { d.of(s).Move(state.Inconsistent) })
	}
}

// getsNewSpace tells whether our disk follows a Primary, and is not the one that stays good.
func (d *Device) getsNewSpace() bool {
	return d.place.follows && d.anyMember(func(p *PeerDevice) bool {
		return p.conn.ours() && p.disk == state.UpToDate && (p.leads() || p.conn.peer < d.c.cfg.NodeID)
	})
}

// resizeWaits tells whether a resize has to be tried again, since a generation is being begun. A disk that
// gives way must not be ahead of the one that stays good: if their Primary died then, it would outdate
// that one, and none were left. From our vote on it is the generation that waits: see place.yields.
func (d *Device) resizeWaits() bool {
	return d.getsNewSpace() && (d.aheadOfFollowers() || d.anyMember((*PeerDevice).turns))
}

// completeResize tells our size to peers that have a smaller one when the cluster makes its next
// change: the initiator of a resize was lost between their commit and ours.
func (d *Device) completeResize() {
	if !d.c.cluster.is || !d.attached() {
		return
	}
	for p := range d.members() {
		if w := p.words(); w.hears && w.heard.Size != 0 && w.heard.Size < d.size {
			p.sendSizes(false, 0)
		}
	}
}
