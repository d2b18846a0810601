package replication

import (
	"github.com/urbd/urbd/replication/internal/nodes"
	"github.com/urbd/urbd/replication/internal/resource"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/unit"
	"github.com/urbd/urbd/transport/wire"
)

// This file deals with the space by which a volume grows in DRBD 9's dialect. That space may differ between the disks,
// so one disk has to be its resync source. The room of a disk is the largest size that the volume could have on it;
// size.go lists the other sizes. In a cluster, a disk follows a Primary if it has that Primary's data and gets its
// writes.

// This part synchronises the space by which a volume has grown. There is no handshake for that: both ends of
// a connection work out the same direction by themselves.

// syncNewSpace begins the resyncs of the new space. A Primary with a disk is the source; of two Primaries it
// is the one with the lower node-id. Without a Primary we get the space from the nodes in from, and give it
// to the nodes in to.
func (d *Device) syncNewSpace(primaries, from, to nodes.Set) {
	if self := int(d.c.cfg.NodeID); primaries.Has(self) {
		from = primaries & (nodes.Of(self) - 1)
		to = ^from
	} else if primaries != 0 {
		from, to = primaries, 0
	}
	for _, p := range d.peerDevices() {
		if p == nil || p.slot < 0 || d.c.isCluster() && (p.conn.sendsReports() || d.source() != nil) {
			continue
		}
		switch peer, ready := int(p.conn.peer), p.repl == state.Established && p.disk.HasData() && d.disk.HasData(); {
		case ready && from.Has(peer) && p.disk == state.UpToDate:
			p.resyncAfterGrow(false)
			p.startTarget9()
		case ready && to.Has(peer) && (d.disk == state.UpToDate || from != 0):
			p.resyncAfterGrow(true)
		}
	}
	d.grewInCluster()
}

// selfIfPrimary returns the set of this node if it is Primary, and the empty set otherwise. A promotion that
// a peer has agreed to counts as made.
func (d *Device) selfIfPrimary() nodes.Set {
	for _, p := range d.peerDevices() {
		if p != nil && (d.c.inUse() || p.conn.granted) {
			return nodes.Of(int(d.c.cfg.NodeID))
		}
	}
	return 0
}

// claimForAbsent starts a bitmap for each peer that is away or has no usable disk, so that the peer gets the
// new space when it is back.
func (d *Device) claimForAbsent() {
	for _, p := range d.peerDevices() {
		if p != nil && p.slot >= 0 && !(p.established() && p.disk.HasData()) {
			p.claimBitmap()
		}
	}
}

// followedSizes9 tells the peers of a size that we took from a P_SIZES, outside a transaction, and
// synchronises the new space. This happens when the last disk that had to grow becomes visible, or when we
// had missed a commit.
func (p *PeerDevice) followedSizes9(change sizeChange, dds uint16) {
	d := p.dev
	grew := change == sizeGrew && dds&wire.DDSFNoResync == 0
	if !p.established() {
		p.grew = p.grew || grew // A connect transaction that is retried sends the sizes again, and they then look unchanged.
	}
	p.noteGrowthWhileAttaching(grew)
	if change == sizeShrunk || change == sizeGrew {
		d.repeatHandshakes(p)
	}
	var told nodes.Set
	primaries := d.selfIfPrimary()
	for _, q := range d.peerDevices() {
		if q == nil || change == sizeUnchanged || !q.established() || !q.conn.usable() {
			continue
		}
		if q.repl == state.WFBitMapS && d.c.isCluster() && q.conn.sendsReports() {
			// The peer may have changed its size before our bitmap arrived, and would wait for the rest of it.
			q.conn.connectAnew("the size changed during an exchange of bitmaps: connecting anew")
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
		d.grewInCluster()
	}
}

// repeatHandshakes breaks the connections to urbd nodes that are still being made, after our disk has changed its
// size outside a transaction. Those peers go by the size that we told them, so one side would send bits and blocks
// past the other's end. except is the peer with which the new size was worked out, or nil.
func (d *Device) repeatHandshakes(except *PeerDevice) {
	for _, q := range d.peerDevices() {
		if q != nil && q != except && q.introduced && q.conn.usable() && !q.conn.link.joined && q.conn.sendsReports() {
			q.conn.connectAnew("the size of the volume has changed during the handshake: connecting anew")
		}
	}
}

// grewInCluster has the urbd nodes of a cluster synchronise new space as they do any other difference. Of the disks
// that a Primary writes to, one stays UpToDate: the Primary's own, or else the one with the lowest node-id.
func (d *Device) grewInCluster() {
	if !d.c.isCluster() || d.disk <= state.Inconsistent || d.cluster.leads {
		return
	}
	if !d.cluster.follows {
		d.restamp(d.cluster.stamp.Rank)
		return
	}
	if d.getsNewSpace() {
		d.c.request("resync of new space", func(s *resource.State) { d.of(s).Move(state.Inconsistent) })
	}
}

// getsNewSpace reports whether our disk follows a Primary and is not the disk that stays UpToDate when the
// volume grows.
func (d *Device) getsNewSpace() bool {
	return d.cluster.follows && d.anyMember(func(p *PeerDevice) bool {
		return p.conn.sendsReports() && p.disk == state.UpToDate && (p.leads() || p.conn.peer < d.c.cfg.NodeID)
	})
}

// missesSourceOfNewSpace reports whether our disk would stay UpToDate in a growth only because it is not connected to
// the disk that has to give it the new space. Both disks would keep the stamp of their diskless Primary.
func (d *Device) missesSourceOfNewSpace(dds uint16) bool {
	if dds&(wire.DDSFForced|wire.DDSFNoResync) != 0 || d.disk != state.UpToDate || !d.cluster.follows || d.cluster.leads || d.getsNewSpace() {
		return false
	}
	for _, p := range d.peerDevices() {
		if p == nil || p.client() || p.established() || p.conn.peer > d.c.cfg.NodeID {
			continue
		}
		if _, isKnown := d.diskOutside(^p.conn.node()); isKnown {
			return true
		}
	}
	return false
}

// resizeWaits reports whether a resize must be retried later because a generation is being begun. A disk that
// becomes Inconsistent for the resize must not be ahead of the disk that stays UpToDate. If the Primary died
// at that moment, the first disk would outdate the second, and no good disk would be left. Once we have voted
// for the resize, the generation waits for the resize instead.
//
// A resize also waits for a detach that has been agreed on, because that counts on the other disks staying good.
func (d *Device) resizeWaits() bool {
	if d.leaving || d.anyMember(func(p *PeerDevice) bool { return p.leaving }) {
		return true
	}
	return d.getsNewSpace() && (d.aheadOfFollowers() || d.anyMember((*PeerDevice).isBeginningGeneration))
}

// completeResize sends our size to each peer that reports a smaller one. It runs whenever the cluster commits
// a change. The sizes differ if the initiator of a resize was lost after we got its commit and before the
// peer did.
func (d *Device) completeResize() {
	if !d.c.isCluster() || !d.attached() {
		return
	}
	for p := range d.members() {
		if w := p.exchange(); w.hasReport && w.heard.Size != 0 && w.heard.Size < d.size {
			p.sendSizes(false, 0)
		}
	}
}

// This part keeps the disks of a cluster at one size without a command.
//
// A kernel grows as soon as all of its peers have told it that they have room. But nodes hear that at
// different times, and some never do. One of them would grow alone, perhaps in the middle of a resync. So
// among urbd nodes the one that finds room everywhere begins the transaction that resize would begin.

// growsByTransaction reports whether all connected peers are urbd, and so will not grow by themselves.
func (d *Device) growsByTransaction() bool {
	for _, n := range d.c.connections() {
		if n != nil && n.state == state.Connected && n.growsByItself() {
			return false
		}
	}
	return true
}

// growIfAllHaveRoom proposes a resize if sizes have been announced since it last compared them, all disks are
// connected and UpToDate, and each has room for more.
func (d *Device) growIfAllHaveRoom() {
	if !d.cluster.sizesTold || d.disk != state.UpToDate || d.bitmapInUse() || d.store.IsMoving() || d.sizing != (sizing9{}) || !d.growsByTransaction() {
		return
	}
	room := minNonZero(d.offer(), d.userSize)
	for _, p := range d.peerDevices() {
		switch {
		case p == nil || p.client():
		case !p.established() || p.disk != state.UpToDate:
			return
		default:
			room = min(room, p.peerSize)
		}
	}
	d.cluster.sizesTold = false
	if room > d.size && d.anyMember(func(p *PeerDevice) bool { return !p.client() }) {
		d.proposeGrowth()
	}
}

// proposeGrowth proposes a resize that no administrator waits for.
func (d *Device) proposeGrowth() {
	d.sizing.own = &proposal{cmd: &Command{Kind: CmdResize, Vol: int(d.vol), Size: d.userSize}, then: d.growthEnded, isUnasked: true}
	d.prepareWhenFree(d.sizing.own)
}

// A growth that was refused is proposed again growthTries times. The pause, in nanoseconds, doubles each time.
const (
	growthTries = 14
	growthPause = 50e6
)

// growthEnded handles the result of a resize that proposeGrowth has proposed. If a node has refused, for
// example because it is in a resync with a third node, the resize is proposed again later.
func (d *Device) growthEnded(rv state.RV, _ string) {
	cs := &d.cluster
	if rv.OK() || cs.growthRefused == growthTries {
		cs.growthRefused = 0
		return
	}
	cs.growthRefused++
	d.c.whenOrAt(d.c.now+int64(growthPause)<<cs.growthRefused, func() bool { return false }, func() {
		cs.sizesTold = true
		d.c.markRulesDue()
	})
}

// followServers gives a diskless volume the size of the UpToDate disks in reach. Another disk may be larger, because it
// is new or has grown alone, but no UpToDate disk could do a write to that space. The volume does not shrink while it
// is in use. Nor does it shrink from the size of the last committed resize, because a smaller UpToDate disk may merely
// have yet to hear of that commit.
func (d *Device) followServers() {
	size := d.servedSize()
	if d.disk != state.Diskless || size == 0 {
		return
	}
	if mayShrink := !d.c.inUse() && d.size != d.cluster.agreedSize; size > d.size || size < d.size && mayShrink {
		d.setSize(size)
	}
}

// fitUnusedDisk shrinks a disk that never had data to the size of the peers that have some. Their size may
// be limited by a node that we do not reach, and only disks of one size can be synchronised.
func (d *Device) fitUnusedDisk() {
	if !d.hasNewDisk() || d.disk < state.Inconsistent || d.disk == state.UpToDate || d.source() != nil || d.c.inUse() || d.store.IsMoving() || d.beingResized() {
		return
	}
	size := d.sizeOfUsedDisks()
	if size == 0 || size >= d.size {
		return
	}
	d.changeSize(size, false)
	d.repeatHandshakes(nil)
	for p := range d.members() {
		p.sendSizes(false, 0)
	}
}

// sizeOfUsedDisks returns the largest size among the peers whose disks are not new, or 0 if there is none. A status
// report from the handshake does not count, because the peer may have grown since. A resize that was committed counts
// even if the peer has not told its new size yet.
//
// A new disk shrinks to this size, and does not outgrow it once its resync has begun, because it would ask for blocks
// that its source does not have. A kernel does not say that its disk is new.
func (d *Device) sizeOfUsedDisks() (size unit.Sector) {
	for p := range d.members() {
		theirs := &p.exchange().heard
		isRecent := p.exchange().hasReport && state.Repl(p.peerRepl) >= state.Established
		if isRecent && theirs.Disk >= state.Inconsistent && !d.isGenerationOfNewDisks(theirs.Gen) {
			size = max(size, theirs.Size, p.exchange().agreedSize)
		}
	}
	return size
}
