package replication

import (
	"fmt"

	"github.com/urbd/urbd/replication/internal/nodes"
	"github.com/urbd/urbd/replication/internal/store"
	"github.com/urbd/urbd/replication/internal/twopc"
	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/unit"
	"github.com/urbd/urbd/replication/uuid"
	"github.com/urbd/urbd/transport/wire"
)

// This file works out the size of a volume, handles the P_SIZES in which peers tell their sizes, and decides which node
// of a pair is the source of new space. The room of a disk is the largest size that the volume could have on it. A node
// claims new space by taking a bitmap UUID toward its peer, which makes it the source of the next resync.
//
// These are the sizes, all in sectors:
//
//	Device.size           the present size of the volume on this node
//	store.Size()          the size in the superblock, which may lag behind during a resize
//	Device.maxSize        what the backing device can hold beside its meta data and checksums
//	Device.room()         maxSize without the part that is not zeroed yet (size_zeroes.go)
//	Device.offer()        the room, or the present size if the block device cannot grow
//	DiskConf.DiskSize     our option size, or 0 if it sets no limit
//	Device.userSize       that option as it was agreed with the peers
//	PeerDevice.peerSize   the room that the peer offers (DSize in its P_SIZES)
//	PeerDevice.peerHad    the present size of the peer's volume, as far as we know (CSize)
//	exchange9.agreedSize  the result of a resize that the peer's status report does not show yet

// These are return codes of drbd_adm_resize (enum drbd_ret_code), and not results of a state change.
const (
	errResizeResync   state.RV = 130
	errImplicitShrink state.RV = 170
)

// newSize returns the size that all disks and the option size allow. user is the value of that option. If assume is
// true, an unconnected peer counts as large enough. Otherwise a volume does not grow while its peer is away, as in DRBD
// 9. Mirrors drbd_new_dev_size of 8.4, except that 8.4 uses the room that an absent peer told it last. Two nodes can
// then grow separately, and never synchronise their new space.
func (d *Device) newSize(user unit.Sector, assume bool) unit.Sector {
	peer := unit.Sector(0)
	connected := false
	for _, p := range d.peerDevices() {
		if p == nil || p.conn.state != state.Connected {
			continue
		}
		connected = true
		if p.peerSize != 0 && (peer == 0 || p.peerSize < peer) {
			peer = p.peerSize
		}
	}
	mine, la := d.offer(), d.lastAgreedSize()
	if !connected && assume {
		peer = mine
	}
	var s unit.Sector
	switch {
	case peer != 0 && mine != 0:
		s = min(peer, mine)
	case la != 0:
		s = minNonZero(la, minNonZero(mine, peer))
	default:
		s = max(mine, peer)
	}
	hasAgreedSize := la != 0 || d.source() != nil // A resync may begin before a new disk has stored its size.
	if hasAgreedSize && !assume && d.c.isCluster() {
		s = minNonZero(s, d.sizeWithoutTransaction())
	}
	if user != 0 && user <= s {
		s = user
	}
	if served := d.servedSize(); served != 0 && d.c.inUse() && d.disk != state.UpToDate && d.c.isCluster() {
		s = min(s, max(served, d.size)) // Applications must get no space that the good disks do not have.
	}
	return s
}

// lastAgreedSize returns the size that the volume last had on our disk, or 0 if the disk has stored none yet. During a
// resize Device.size and the superblock disagree: the superblock is late in a plain resize, and Device.size is late
// while the meta data move. The bitmap always changes first, so Device.size counts only if the bitmap matches it.
func (d *Device) lastAgreedSize() unit.Sector {
	if d.disk > state.Attaching && d.store.Size() != 0 && d.store.IsOpen() && d.store.Bits() == unit.BitsFor(d.size) {
		return d.size
	}
	return d.store.Size()
}

// servedSize returns the smallest volume size among the connected peers with an UpToDate disk, or 0 if there is none.
func (d *Device) servedSize() (size unit.Sector) {
	for p := range d.members() {
		if p.disk == state.UpToDate {
			size = minNonZero(size, p.peerHad)
		}
	}
	return size
}

// sizeWithoutTransaction returns how far a volume of a cluster may grow without a resize transaction, or 0 for no
// limit. The limit is the largest size that a connected node has already. A peer with a new disk, one that was never
// used, may have sized it without a node that is away. So its size counts only if our disk is new too, and no used disk
// is connected.
//
// There is no limit if every known disk has told its room and a peer runs kernel DRBD, which then grows by itself. Nor
// is there one if ours is the only known disk.
func (d *Device) sizeWithoutTransaction() unit.Sector {
	var told nodes.Set
	most := d.size
	if d.disk <= state.Attaching { // After the attach, the superblock may still have the size from before a shrink.
		most = max(most, d.store.Size())
	}
	for _, p := range d.peerDevices() {
		if p != nil && p.conn.state == state.Connected && p.peerSize != 0 {
			told |= nodes.Of(int(p.conn.peer))
			if !p.hasNewDisk || d.hasNewDisk() && d.sizeOfUsedDisks() == 0 {
				most = max(most, p.peerHad)
			}
		}
	}
	if _, some := d.diskOutside(told); !some && (told == 0 || !d.growsByTransaction()) {
		return 0
	}
	return most
}

// hasNewDisk reports whether our disk still has the generation with which it was created. A disk of day 0 keeps that
// generation until its first resync has ended.
func (d *Device) hasNewDisk() bool {
	return d.store.IsOpen() && d.isGenerationOfNewDisks(d.gens.Current())
}

// isGenerationOfNewDisks reports whether gen is one with which disks are created.
func (d *Device) isGenerationOfNewDisks(gen uint64) bool {
	return uuid.Same(gen, uuid.JustCreated) || d.isDayZero(gen)
}

// diskOutside finds another node that is known to have a disk and is not in the given set.
func (d *Device) diskOutside(these nodes.Set) (node int, found bool) {
	for _, p := range d.peerDevices() {
		if p != nil && p.client() {
			these |= p.conn.node()
		}
	}
	for id := range md.MaxNodes {
		// Configured voters count too, because our disk may be a replacement that has never met the voter's disk.
		isVoter := d.recorded() && d.record.rules.Newest().Voters.Has(id) && d.c.connOf(uint8(id)) != nil
		if id != int(d.c.cfg.NodeID) && !these.Has(id) && (d.hasMetDiskOf(id) || isVoter) {
			return id, true
		}
	}
	return 0, false
}

func minNonZero[T unit.Sector | int64](a, b T) T {
	if a == 0 || b != 0 && b < a {
		return b
	}
	return a
}

// determineSize gives the volume the size that is agreed on now, in the bitmap, in the superblock and toward
// applications. The bits of new space are set unless noResync is true. Mirrors drbd_determine_dev_size.
func (d *Device) determineSize(assume, noResync bool) sizeChange {
	d.cluster.sizesTold = true
	return d.changeSize(d.newSize(d.userSize, assume), noResync)
}

// changeSize does the work of determineSize for a size that is already known.
func (d *Device) changeSize(s unit.Sector, noResync bool) sizeChange {
	if s == d.size && d.store.IsOpen() && d.store.Bits() == unit.BitsFor(s) {
		return sizeUnchanged
	}
	from := d.size
	if d.store.IsOpen() {
		d.writeSize(store.Resize{From: from, To: s, IsClean: noResync})
	}
	d.setSize(s)
	switch {
	case from == 0:
		return sizeGrewFromZero
	case s > from:
		return sizeGrew
	case s < from:
		return sizeShrunk
	}
	return sizeUnchanged
}

// writeSize writes the bitmap, and then the superblock with the new size that needs this bitmap. If the volume grows,
// writes wait until the superblock is stable. A crash could otherwise bring back the old size, and lose an answered
// write to the new space.
func (d *Device) writeSize(r store.Resize) {
	grows := r.From != 0 && r.To > r.From
	if grows {
		d.gens.BeginStoring()
	}
	d.store.Resize(r, d.crashedWithoutLog(), func(ok bool) {
		if grows {
			d.syncAndRelease(func(bool) {})
		} else if ok {
			d.store.Sync(nil)
		}
	})
}

// setSize is the only function that changes Device.size.
func (d *Device) setSize(s unit.Sector) {
	d.c.markRulesDue()
	if s != d.size {
		d.c.out.Trace = append(d.c.out.Trace, Transition{Kind: StSize, Vol: int(d.vol), Conn: -1,
			Why: fmt.Sprintf("%d -> %d sectors", d.size, s)})
		d.grewFrom, d.size = d.size, s
		d.ready.zeroedFrom = max(d.ready.zeroedFrom, s)
	}
}

// mustClaim reports whether we have to claim new space. That is so if we grew during a handshake that found equal
// generations, because no node would synchronise the new space otherwise. Outdated disks count too, because such a
// handshake makes them UpToDate.
func (p *PeerDevice) mustClaim(peerRole state.Role, peerDisk state.Disk) bool {
	said, _ := p.dev.gens.Heard(int(p.conn.peer))
	return p.grew && min(p.dev.shownDisk(), peerDisk) >= state.Outdated && p.gen().Bitmap == 0 &&
		said.Bitmap == 0 && p.claimsNewSpace(peerRole)
}

// syncsGrowthInPlace reports whether the volume has grown during this handshake, has no other bits, and can
// have the new space synchronised over this connection. Otherwise a claim needs a new handshake.
func (p *PeerDevice) syncsGrowthInPlace() bool {
	d, n := p.dev, p.conn
	return p.grew && !p.established() && n.isUrbdPair() && n.usesTransactions() && n.invalidatesByBitmap() &&
		(d.disk == state.UpToDate || d.disk == state.Outdated) && p.gen().Bitmap == 0 && p.hasNoBitsInOldSpace()
}

// syncGrowth follows a handshake for which syncsGrowthInPlace held. If the new space is ours to claim, it asks
// the peer for a resync of our bits. If that is refused, the claim takes effect in a new handshake.
func (p *PeerDevice) syncGrowth(peerRole state.Role, peerDisk state.Disk) {
	n := p.conn
	if !n.usable() || peerDisk < state.Outdated || !p.claimsNewSpace(peerRole) {
		return
	}
	p.claimBitmap()
	p.claimsGrowth = true
	session := n.session
	n.c.agree(n, p, twopc.Request{Want: twopc.WantFullSyncSource, ByBitmap: true}, func(rv state.RV) {
		if session.HasEnded() {
			return
		}
		p.claimsGrowth = false
		if rv.OK() && p.mayFullSync(true).OK() {
			p.startInvalidated(true, true)
		} else if rv.OK() || p.repl == state.Established {
			n.connectAnew("the volume grew: connecting anew")
		}
	})
}

// yieldClaim drops our claim to new space that both nodes have claimed, and reports whether it did. With a bitmap UUID
// on each side the disks would look equal, and no node would synchronise the space. Only a Secondary whose bits are all
// for new space gives way. It does so if the peer has dirty bits of its own or is Primary. If neither is true, the node
// without RESOLVE_CONFLICTS, DRBD's flag for breaking ties, gives way.
func (p *PeerDevice) yieldClaim(peerRole state.Role) bool {
	d := p.dev
	said, _ := d.gens.Heard(int(p.conn.peer))
	first := said.DirtyBits > 0 || peerRole == state.Primary || !p.conn.resolve
	if d.c.inUse() || !first || !p.onlyNewSpace() || said.Bitmap == 0 || !uuid.Same(d.gens.Current(), said.Current) {
		return false
	}
	d.gens.DropBitmap(int(p.conn.peer))
	d.store.Sync(nil)
	return true
}

// claimsNewSpace reports whether we, and not the peer, should claim new space. The Primary claims it. If the roles are
// equal and both nodes grew, only one of them claims it, because two claims would make the disks look equal again.
//
// A disk that has grown in the course of its attach, beside a connected peer, claims the space only if neither node is
// Primary. Beside a Primary no claim is needed, because the peer began a generation when our previous disk went away.
func (p *PeerDevice) claimsNewSpace(peerRole state.Role) bool {
	mine, peers := p.dev.c.role == state.Primary, peerRole == state.Primary
	if p.established() && p.dev.disk == state.Negotiating {
		return !p.dev.c.inUse() && !peers
	}
	return mine && !peers || mine == peers && (p.conn.resolve || p.peerHad >= p.dev.size)
}

// onlyNewSpace reports whether all bits toward the peer are for space by which the volume grew, and the
// bitmap UUID only claims that space. We then have no changes of our own that would be a split brain with a
// peer that went on as Primary.
func (p *PeerDevice) onlyNewSpace() bool {
	g := p.gen()
	return p.dev.gens.Claimed(&g) && p.hasNoBitsInOldSpace()
}

// hasNoBitsInOldSpace reports whether the volume has grown, and has no bits toward the peer below its former size.
func (p *PeerDevice) hasNoBitsInOldSpace() bool {
	d := p.dev
	return d.grewFrom > 0 && d.grewFrom < d.size && p.slot >= 0 && p.marks().Count(0, unit.BitOf(d.grewFrom)) == 0
}

// peerResized notes that p has answered our resize or has gone. When no peer is left to wait for, it answers
// the command. p may be nil.
func (d *Device) peerResized(p *PeerDevice) {
	w := d.wanted
	if w == nil {
		return
	}
	if p != nil && p.owesSizes {
		p.owesSizes = false
		w.peers--
	}
	if w.peers > 0 {
		return
	}
	d.wanted = nil
	rv, text := d.resizeOutcome(w.cmd)
	d.c.reply(w.cmd.ID, rv, text)
}

// resizeOutcome returns the answer to a resize, and names the peer that keeps the volume below the size that
// was asked for. If that peer is Primary the answer is an error, because the administrator should know the
// reason.
func (d *Device) resizeOutcome(cmd *Command) (state.RV, string) {
	if d.disk < state.Negotiating {
		return state.SSNoLocalDisk, "the disk was lost meanwhile"
	}
	want := d.offer()
	if d.userSize != 0 {
		want = min(want, d.userSize)
	}
	for _, p := range d.peerDevices() {
		if p == nil || !p.established() || d.size >= want {
			continue
		}
		if p.disk < state.Inconsistent {
			return state.SSSuccess, fmt.Sprintf("the volume stays at %d sectors until %s has a disk", d.size, p.conn.name())
		}
		if p.peerSize == 0 || p.peerSize > d.size {
			continue
		}
		text := fmt.Sprintf("the volume stays at %d sectors: that is what %s offers", d.size, p.conn.name())
		if p.conn.role != state.Primary {
			return state.SSSuccess, text
		}
		return state.SSNotSupported, text + ", which is Primary: its backing device has not grown, or its device is in use and its kernel can't resize it (UPDATE_SIZE, Linux 6.16)"
	}
	return state.SSSuccess, ""
}

// This part handles P_SIZES, with which two nodes tell each other the size of a volume.

// onSizes takes the peer's P_SIZES. Mirrors receive_sizes of 8.4.
func (c *Core) onSizes(n *Connection, p *PeerDevice, ev *Event) error {
	d, s := p.dev, p.correctLateSizes(ev.Packet.Sizes)
	if s.MaxBioSize < unit.SectorSize {
		return fmt.Errorf("max_bio_size %d", s.MaxBioSize)
	}
	// The peer's volume may be larger than what our disk offers, because checksums or space that is not zeroed yet take
	// up the rest. The shell is then asked to release that room, and the nodes connect again.
	if p.needsChecksumRoom(s) {
		p.releaseChecksumRoom(s)
		return nil
	}
	if p.needsHeldRoom(s) {
		p.releaseRoomForPeer(s)
		return nil
	}
	roomBefore, optionBefore := p.peerSize, d.conf.DiskSize
	p.peerSize, p.peerHad, p.hasNewDisk = s.DSize, s.CSize, s.DDSFlags&wire.DDSFNewDisk != 0 && n.tellsOfNewDisks()
	p.peerMax = min(s.MaxBioSize, wire.MaxBioSize) &^ (unit.SectorSize - 1)
	block, shown := s.Limits.LogicalBlockSize, d.blockInUse()
	if shown != 0 && block > shown && s.DSize == 0 {
		fitting := *s // A node without a disk may repeat the block size of a third node, but does not need it.
		fitting.Limits.LogicalBlockSize = shown
		s = &fitting
	} else if shown != 0 && block > shown {
		// The peer is not refused for good, because the reason ends when our device is no longer in use.
		n.giveUp(state.CauseBlockSize, fmt.Sprintf("The peer needs a logical block size of %d, our device is in use with %d", block, shown))
		return nil
	}
	p.peerLim = limitsOf(s)
	p.acceptStateAfterSizes()
	if d.disk < state.Negotiating {
		if s.CSize != 0 { // The packet answers our resize, but our disk has failed meanwhile.
			p.resizing = false
			d.peerResized(p)
		}
		return c.sizeWithoutDisk(p, s)
	}
	// In a handshake the smaller value of the option size wins. Later the peer sends the option only as part of a
	// resize, and we adopt it.
	user := d.conf.DiskSize
	if !p.established() {
		user = minNonZero(user, s.USize)
	} else if s.USize != 0 {
		user, d.conf.DiskSize = s.USize, s.USize
	}
	if s.DSize == 0 && s.USize == 0 {
		user = d.conf.DiskSize
	}
	was := d.userSize
	d.userSize = user
	next := d.newSize(user, false)
	// The volume must not shrink below data that are in use, unless a connected peer with a disk asks for that.
	needsMore := func(q *PeerDevice) bool { return q.needsMoreThan(next) }
	losesData := next < d.size && (d.disk >= state.Outdated || c.isCluster() && d.anyMember(needsMore))
	if losesData && (!p.established() || p.disk == state.Diskless) {
		d.userSize, d.conf.DiskSize = was, optionBefore
		p.refuseSize(sizeMismatch{
			objection: objection{state.CausePeerDiskTooSmall, fmt.Sprintf("The peer's disk size is too small! (%d < %d sectors)", next, d.size)},
			mayGrow:   p.reportsChecksums(s) && s.DSize < d.size && minNonZero(d.size, user) == d.size,
		})
		return nil
	}
	if losesData && p.shrinksOnlyByTransaction() { // The packet is older than a growth, or the peer has missed that growth.
		d.userSize, d.conf.DiskSize, p.peerSize = was, optionBefore, roomBefore
		return nil
	}
	local := d.maxSize
	dds := s.DDSFlags &^ wire.DDSFOfSender
	// A CSize of 0 means that the peer is resizing in DRBD 8.4's dialect. Our disk is measured before we answer.
	if s.CSize == 0 && p.established() && c.cfg.AskSize && !n.usesTransactions() {
		p.asked = asked{true, dds}
		c.out.Resize = append(c.out.Resize, d.askedOfShell(user, dds))
		return nil
	}
	change := d.determineSize(dds&wire.DDSFForced != 0, dds&wire.DDSFNoResync != 0)
	if n.usesTransactions() {
		p.followedSizes9(change, dds)
		return nil
	}
	if p.established() && (s.CSize != d.size || local != d.maxSize) {
		p.sendSizes(false, dds)
	}
	p.resizedByPeer(change, dds&wire.DDSFNoResync == 0)
	if s.CSize != 0 {
		d.peerResized(p)
	}
	return nil
}

// needsMoreThan reports whether the peer is Primary or has a good disk, and its volume is larger than size. Our disk
// then keeps its size even if it is Inconsistent, because it gets that peer's blocks.
func (p *PeerDevice) needsMoreThan(size unit.Sector) bool {
	sendsBlocks := p.disk == state.UpToDate || p.conn.role == state.Primary
	return sendsBlocks && max(p.peerReport().Size, p.exchange().agreedSize) > size
}

// sizeWithoutDisk adopts the peer's size on a node that has no disk.
func (c *Core) sizeWithoutDisk(p *PeerDevice, s *wire.Sizes) error {
	d := p.dev
	next := s.CSize
	if next == 0 {
		next = s.USize
	}
	if next == 0 {
		next = s.DSize
	}
	if s.DSize == 0 && d.size != 0 {
		return nil // The peer has no disk either.
	}
	if next < d.size && c.role == state.Primary {
		p.refuseSize(sizeMismatch{
			objection: objection{state.CausePeerDeviceSmaller, fmt.Sprintf("The peer's device is smaller (%d < %d sectors) than ours in use", next, d.size)},
			mayGrow:   c.isCluster() && p.conn.sendsReports() && minNonZero(s.DSize, s.USize) >= d.size || p.reportsChecksums(s) && s.DSize < d.size,
		})
		return nil
	}
	if c.isCluster() && d.size != 0 && (c.inUse() || d.peerServes()) {
		c.markRulesDue() // The peer's disk may not be a good one, so followServers decides.
	} else if next != 0 {
		d.setSize(next)
	}
	needsFlush := d.store.IsOpen() && d.limits.VolatileCache // A disk that we are giving up keeps its cache until it has gone.
	d.limits = limitsOf(s)
	d.limits.VolatileCache = needsFlush
	return nil
}

func limitsOf(s *wire.Sizes) QueueLimits {
	q := s.Limits
	return QueueLimits{LogicalBlock: q.LogicalBlockSize, PhysicalBlock: q.PhysicalBlockSize, IOMin: q.IOMin, IOOpt: q.IOOpt,
		MaxBIO: s.MaxBioSize, Discard: q.DiscardEnabled != 0}
}

// resizedByPeer starts the resync of space that is new on both nodes, in DRBD 8.4's dialect. It runs when the peer's
// P_SIZES has been applied, and change is what that did to our size. The node that got the resize command has grown
// before it sent its own P_SIZES, and p.resizing tells it that this packet is the answer. sync is false under
// --assume-clean.
func (p *PeerDevice) resizedByPeer(change sizeChange, sync bool) {
	if p.established() && p.conn.asksRole() {
		p.deferred = deferredResize{true, change, sync}
		return
	}
	pending := p.resizing
	p.resizing = false
	if !p.established() {
		p.grew = change == sizeGrew && sync
		return
	}
	p.noteGrowthWhileAttaching(change == sizeGrew && sync)
	if sync && (pending && change != sizeShrunk || change == sizeGrew) && p.repl == state.Established && p.disk.HasData() && p.dev.disk.HasData() {
		source := p.sourceOfGrowth || p.sourceOfGrowthIfSecondary && p.conn.role == state.Secondary
		if !pending {
			source = p.givesNewSpace()
		}
		if p.isWorseDisk(source) {
			p.conn.connectAnew("the worse disk would be the source of new space: connecting anew")
			return
		}
		p.resyncAfterGrow(source)
	}
}

// noteGrowthWhileAttaching leaves new space to the handshake of a disk that is being attached. No resync can
// begin before that handshake has ended.
func (p *PeerDevice) noteGrowthWhileAttaching(grew bool) {
	p.grew = p.grew || grew && p.dev.disk == state.Negotiating
}

// givesNewSpace reports whether we are the source of the space by which the volume grew. The Primary is the
// source. If the roles are equal, it is the node that accepted the control stream.
func (p *PeerDevice) givesNewSpace() bool {
	mine, peers := p.shownRole() == state.Primary || p.conn.granted, p.conn.role == state.Primary
	return mine && !peers || mine == peers && p.conn.resolve
}

// notePromotionAnswer takes the peer's answer to our promotion, and continues the resizes that waited for this
// answer.
func (n *Connection) notePromotionAnswer(rv state.RV) {
	n.granted = rv.OK()
	n.eachPeerDevice(func(p *PeerDevice) {
		news := p.deferred
		p.deferred = deferredResize{}
		if news.is && n.usable() && p.established() {
			p.resizedByPeer(news.change, news.sync)
		}
	})
}
