package replication

import (
	"fmt"
	"math"

	"github.com/urbd/urbd/replication/internal/nodes"
	"github.com/urbd/urbd/replication/internal/twopc"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/unit"
	"github.com/urbd/urbd/transport/wire"
)

// This file resizes a volume in DRBD 9's dialect, where all nodes agree on the size in a transaction. A node moves its
// meta data before it says how much room it has. So the commit has nothing to wait for, which matters because the very
// next packet may be about the new space. Mirrors change_cluster_wide_device_size.
//
// The node that got the command is the initiator: it proposes the resize, collects the votes, and commits the smallest
// room. The room of a disk is the largest size that the volume could have on it; size.go lists the other sizes. Each
// other node has its shell, the code that does the core's I/O, measure the backing device before it votes.

// anyRoom is what a node without a disk offers, in sectors.
const anyRoom = math.MaxInt64 / unit.SectorSize

// speaks9 reports whether any connected peer speaks DRBD 9's dialect.
func (c *Core) speaks9() bool {
	for _, n := range c.connections() {
		if n != nil && n.usable() && n.usesTransactions() {
			return true
		}
	}
	return false
}

// beingResized reports whether the running transaction is a resize of this volume.
func (d *Device) beingResized() bool {
	ch := d.c.drbd9.twoPC.Votes().Change
	return ch.Resize.Is && ch.Volume == d.vol
}

// propose asks the cluster for an administrator's resize, and calls then with the answer. It first waits for the end of
// a proposal that growIfAllHaveRoom may have made while the meta data were being moved for this command.
func (d *Device) propose(cmd *Command, then func(state.RV, string)) {
	if w := d.sizing.own; w != nil {
		w.isUnasked = false // The shell can measure nothing for another node while this command waits.
	}
	d.c.when(func() bool { return d.sizing.own == nil }, func() {
		d.sizing.own = &proposal{cmd: cmd, then: then}
		d.prepareWhenFree(d.sizing.own)
	})
}

// prepareWhenFree begins the transaction of w when no other one runs, unless w has ended by then.
func (d *Device) prepareWhenFree(w *proposal) {
	d.c.when(d.c.drbd9.free, func() {
		if d.sizing.own == w {
			d.prepareResize()
		}
	})
}

// prepareResize begins the transaction. We vote last, when all other nodes have told their room.
func (d *Device) prepareResize() {
	c, w := d.c, d.sizing.own
	if rv, text := d.mayPropose(); !rv.OK() {
		d.proposed(rv, text)
		return
	}
	t := c.transactions()
	id := twopc.ID{Initiator: t.Self, TID: uint32(c.random()) | 1}
	w.skipsResync = d.maySkipResync(w)
	t.Begin(c.now, id.TID, twopc.Change{Volume: d.vol, Target: twopc.NoNode,
		Resize: twopc.Resize{Is: true, UserSize: uint64(w.cmd.Size), Flags: d.flagsOfProposal(w)}}, twopc.Vote{Kind: twopc.Later})
	c.mayProceed = true
	c.when(func() bool { return t.Votes().ID != id || t.LeftToUs() }, func() {
		if t.Votes().ID == id {
			d.decideResize()
			c.mayProceed = true
		}
	})
}

// mayPropose checks the conditions of a resize that may have changed since the command was given.
func (d *Device) mayPropose() (state.RV, string) {
	if d.disk < state.Inconsistent || d.leaving {
		return state.SSNoLocalDisk, "the disk was lost meanwhile"
	}
	if d.bitmapInUse() {
		return errResizeResync, ""
	}
	for _, p := range d.peerDevices() {
		if p != nil && p.disk == state.UpToDate && d.disk != state.UpToDate && !p.hasShrunkTo(d.sizing.own.cmd.Size) {
			return state.SSNoUpToDateDisk, fmt.Sprintf("this disk can't be the source of new space: resize on %s", p.conn.name())
		}
	}
	return state.SSSuccess, ""
}

// hasShrunkTo reports whether the peer's volume has the given size already, while ours is larger. A resize to that size
// makes no new space, and only repeats a shrink that we have missed.
//
// So even a disk that is not UpToDate may do it. That disk gets no resync until it has the size of its source.
func (p *PeerDevice) hasShrunkTo(size unit.Sector) bool {
	return size != 0 && size == p.peerHad && size < p.dev.size
}

// bitmapInUse reports whether an attach, a resync or a verify needs the bitmap to keep its size.
func (d *Device) bitmapInUse() bool {
	for _, p := range d.peerDevices() {
		if p != nil && (p.repl > state.Established || p.conn.held > 0) {
			return true
		}
	}
	return d.disk == state.Attaching || d.disk == state.Negotiating || d.pendingInvalidations > 0
}

// decideResize commits the size that all nodes have room for. It aborts the transaction if the size would
// not change.
func (d *Device) decideResize() {
	t, w := d.c.transactions(), d.sizing.own
	votes, size := t.Votes(), d.size
	d.noteCopiesBeforeResize()
	w.rv, w.text = d.mayPropose()
	switch {
	case !w.rv.OK():
	case w.cmd.IsZeroing: // Our disk is still being zeroed. The transaction has made the other disks begin too.
		w.rv = ResizeLater
	case d.resizeWaits():
		t.Decide(twopc.Retry)
		return
	case w.skipsResync && !d.allVouchForZeroes(&votes):
		w.needsResync = true
	case votes.Kind == twopc.No && minNonZero(d.offer(), w.cmd.Size) == size:
		// The size is to stay as it is, so the refusal of a node that cannot resize does not matter.
	case votes.Kind != twopc.Yes:
		w.rv, w.text = state.SSCWFailedByPeer, "a node is in a resync or a verify, or is Primary and would shrink, "+
			"or its device is in use and its kernel can't resize it (UPDATE_SIZE, Linux 6.16): see the status of each"
	default:
		size, w.rv, w.text = d.sizeFromVotes(w.cmd, &votes)
	}
	if size == d.size {
		t.Decide(twopc.No)
		return
	}
	t.Offer(twopc.Vote{Kind: twopc.Yes, Primaries: d.selfIfPrimary()}, uint64(size))
}

// sizeFromVotes returns the size that the votes allow. If that is not the size that was asked for, it also
// returns the reason.
func (d *Device) sizeFromVotes(cmd *Command, votes *twopc.Message) (unit.Sector, state.RV, string) {
	want := minNonZero(d.offer(), cmd.Size)
	size := minNonZero(want, unit.Sector(votes.Size))
	absent, some := d.diskOutside(votes.Reachable &^ d.unmeasuredPeers())
	if p := d.onlyPeer(); !d.c.isCluster() && p != nil && !p.client() && !p.established() {
		absent, some = int(p.conn.peer), true // A pair's meta data need not say that the peer has a disk.
	}
	stays := fmt.Sprintf("the volume stays at %d sectors", d.size)
	switch {
	case size < d.size && size != cmd.Size:
		return d.size, errImplicitShrink, fmt.Sprintf("%s: a node has room for %d only", stays, size)
	case size < d.size && (d.c.inUse() || votes.Primaries != 0):
		return d.size, state.SSDeviceInUse, stays + ": a Primary's volume does not shrink"
	case size > d.size && some && !cmd.Force:
		return d.size, state.SSSuccess, fmt.Sprintf("%s until %s is connected and has a disk", stays, d.c.nameOf(uint8(absent)))
	case size > d.size && d.missesSourceOfNewSpace(cmd.dds()):
		return d.size, state.SSSuccess, stays + " until the nodes with disks are connected to each other"
	case size == d.size && size < want:
		// As with DRBD this is no error. Control planes grow each node's disk and resize there, in any order.
		return size, state.SSSuccess, stays + ": that is what another node offers"
	}
	return size, state.SSSuccess, ""
}

// unmeasuredPeers returns the peers that have no disk attached, or have removed the volume. Their votes on a resize say
// nothing about the room on their disks.
func (d *Device) unmeasuredPeers() (peers nodes.Set) {
	for _, p := range d.peerDevices() {
		if p == nil {
			continue
		}
		if lacksVolume := p.conn.usable() && p.conn.link.joined && !p.established(); lacksVolume || p.disk < state.Inconsistent {
			peers |= p.conn.node()
		}
	}
	return peers
}

// proposed ends our own resize and answers the administrator.
func (d *Device) proposed(rv state.RV, text string) {
	w := d.sizing.own
	d.sizing.own, d.c.mayProceed = nil, true
	if rv.OK() {
		d.userSize, d.conf.DiskSize = w.cmd.Size, w.cmd.Size
	}
	w.then(rv, text)
}

// tryResize takes part in another node's resize. We vote when our backing device has been measured.
func (c *Core) tryResize(m *twopc.Message) twopc.Vote {
	for _, n := range c.connections() {
		if n != nil && n.pendingChange != nil { // The shell measures nothing until the command that waits here has ended.
			return twopc.Vote{Kind: twopc.Retry}
		}
	}
	id, d := m.ID, c.device(m.Change.Volume)
	if d != nil {
		d.stuck, d.ready.isZeroing = false, false
		// Our disk is not measured while we have a proposal, because an administrator's command has just done that.
		if w := d.sizing.own; w != nil && w.isUnasked {
			d.proposed(state.SSConcurrentStChg, "")
		}
	}
	if d != nil && c.cfg.AskSize && d.disk >= state.Inconsistent && !d.bitmapInUse() && !d.store.IsMoving() && d.sizing == (sizing9{}) {
		d.sizing.measuring = true
		c.out.Resize = append(c.out.Resize, d.askedOfShell(unit.Sector(m.Change.Resize.UserSize), m.Change.Resize.Flags))
	}
	over := func() bool { return c.drbd9.twoPC.Votes().ID != id }
	// We must not vote from within this call, because the transaction does not wait for our vote yet.
	c.waiters = append(c.waiters, waiter{
		ready: func() bool {
			return over() || d == nil || !d.store.IsOpen() || !d.sizing.measuring && !d.store.IsMoving()
		},
		then: func() {
			if !over() {
				c.voteOnResize(d)
				c.mayProceed = true
			}
		}})
	c.mayProceed = true
	return twopc.Vote{Kind: twopc.Later}
}

// measured notes that the shell has answered Effects.Resize.
func (d *Device) measured() {
	if d.sizing.measuring {
		d.sizing.measuring, d.c.mayProceed = false, true
	}
}

// voteOnResize tells the initiator how much room we have. d is nil if the volume is not configured here.
func (c *Core) voteOnResize(d *Device) {
	t := c.transactions()
	if d != nil {
		d.noteCopiesBeforeResize()
	}
	switch asked := unit.Sector(t.Votes().Change.Resize.UserSize); {
	case d != nil && (d.bitmapInUse() || asked != 0 && asked < d.size && c.inUse()):
		t.Decide(twopc.No)
	case d != nil && d.stuck && (asked == 0 || asked > d.size):
		// An offer of the old size would tell the initiator that our disk is yet to grow.
		t.Decide(twopc.No)
	case d != nil && (d.disk < state.Inconsistent && d.hidesMissingDisk() || d.missesSourceOfNewSpace(t.Votes().Change.Resize.Flags)):
		t.Offer(twopc.Vote{Kind: twopc.Yes}, uint64(d.size))
	case d == nil || d.disk < state.Inconsistent:
		t.Offer(twopc.Vote{Kind: twopc.Yes}, anyRoom)
	case d.resizeWaits() || d.ready.isZeroing:
		t.Decide(twopc.Retry)
	case t.Votes().Change.Resize.Flags&wire.DDSFIfZeroed != 0 && !d.hasZeroedRoom():
		t.Decide(twopc.No)
	default:
		room := d.offer()
		if d.hidesMissingDisk() {
			room = min(room, d.size)
		}
		d.cluster.yieldsToResize = d.getsNewSpace()
		t.Offer(twopc.Vote{Kind: twopc.Yes, Primaries: d.selfIfPrimary()}, uint64(room))
	}
}

// hidesMissingDisk reports whether a disk is missing, and the initiator of the running resize cannot see that. The
// initiator would take our vote for a measurement of that disk, which may not have grown. The missing disk is ours, or
// that of a node to which we have forwarded the resize. Such a node cannot limit the size itself if it has removed the
// volume, because it knows no size then. The result is false for a forced resize.
func (d *Device) hidesMissingDisk() bool {
	t := d.c.transactions()
	if isForced := t.Votes().Change.Resize.Flags&wire.DDSFForced != 0; isForced || d.size == 0 {
		return false
	}
	_, isMissingBehindUs := d.diskOutside(^(t.Asked() & d.unmeasuredPeers()))
	return isMissingBehindUs || d.disk < state.Inconsistent && !d.client && t.IsRelayed()
}

// resizeEnded carries out the result of a resize transaction. Our own resize is tried again after a random
// delay if a node asked for that.
func (c *Core) resizeEnded(o *twopc.Out) {
	d := c.device(o.Change.Volume)
	if d == nil {
		return
	}
	d.cluster.yieldsToResize = false
	c.markRulesDue() // A generation or an offer of a resync may have waited for this.
	d.dropped = o.Change.Resize
	if o.Kind == twopc.Commit {
		d.dropped.Is = false
		d.commitSize(o)
	}
	switch w := d.sizing.own; {
	case w == nil || o.Initiator != int(c.cfg.NodeID):
	case o.Kind == twopc.Abort && o.Why == twopc.Retry && w.cmd.Zeroes:
		d.proposed(ResizeLater, "")
	case o.Kind == twopc.Abort && (o.Why == twopc.Retry || w.skipsResync && w.needsResync):
		w.tries = min(w.tries+1, 5)
		c.whenOrAt(c.now+int64(c.random()%1e8)<<w.tries, func() bool { return false }, func() { d.prepareWhenFree(w) })
	default:
		d.proposed(w.rv, w.text)
	}
}

// commitSize gives the volume the size that was agreed on. Mirrors drbd_commit_size_change.
func (d *Device) commitSize(o *twopc.Out) {
	size, asked := unit.Sector(o.Size), o.Change.Resize
	disk := d.disk >= state.Negotiating
	if size == 0 || size > anyRoom || size < d.size && d.c.inUse() || disk && (size > d.room() || d.store.IsMoving()) {
		for _, p := range d.peerDevices() {
			if p != nil && p.conn.usable() {
				p.conn.fail(state.ProtocolError, state.CauseProtocolError, fmt.Sprintf("volume %d can't follow %s from %d to %d sectors", d.vol, d.c.nameOf(uint8(o.Initiator)), d.size, size))
			}
		}
		return
	}
	for _, p := range d.peerDevices() {
		if p == nil || p.peerSize == 0 {
			continue
		}
		p.peerHad, p.exchange().agreedSize = size, size
		// peerSize is the room that we know the peer's disk to have. A growth never lowers it, because the disk
		// may be larger than the new size. A shrink lowers it to the new size.
		if size < d.size || size > p.peerSize {
			p.peerSize = size
		}
	}
	if d.pinned != 0 { // A block device that was made since the vote shows only a part of the volume.
		d.pinned = size
	}
	if !disk {
		d.cluster.agreedSize = size
		d.setSize(size)
		return
	}
	d.userSize, d.conf.DiskSize = unit.Sector(asked.UserSize), unit.Sector(asked.UserSize)
	if clean := asked.Flags&wire.DDSFNoResync != 0; d.changeSize(size, clean) == sizeGrew && !clean {
		d.syncNewSpace(o.Primaries, o.Parents, o.Asked)
		d.claimForAbsent()
	}
}

// inVolume is Device.inDevice for a request of the peer's applications. The peer may have got the commit of a resize
// that we still wait for, or that we have given up with its initiator. If the peer uses the new space, we grow to its
// size at once.
func (p *PeerDevice) inVolume(sector unit.Sector, bytes, limit uint32) error {
	d := p.dev
	err := d.inDevice(sector, bytes, limit)
	if err == nil || p.peerHad <= d.size || p.peerHad > d.offer() || !d.attached() || d.store.IsMoving() || d.bitmapInUse() || d.sizing != (sizing9{}) {
		return err
	}
	resize := d.dropped
	if d.beingResized() {
		resize = d.c.drbd9.twoPC.Votes().Change.Resize
	}
	if !resize.Is {
		return err
	}
	d.dropped.Is = false
	d.commitSize(&twopc.Out{Size: uint64(p.peerHad), Change: twopc.Change{Resize: resize}})
	return d.inDevice(sector, bytes, limit)
}

// followClientSize makes up for a lost commit of a resize. If the initiator was lost midway, a Primary without a
// disk may be the only node that got the commit. That Primary cannot use a server that is smaller than its
// device, so we grow to its size.
func (d *Device) followClientSize() {
	if !d.dropped.Is || !d.attached() || d.store.IsMoving() || d.bitmapInUse() {
		return
	}
	for p := range d.members() {
		if s := &p.exchange().heard; p.conn.sendsReports() && p.leads() && s.Disk == state.Diskless && s.Size > d.size && s.Size <= d.offer() {
			d.commitSize(&twopc.Out{Size: uint64(s.Size), Change: twopc.Change{Resize: d.dropped}})
			d.dropped.Is = false
			return
		}
	}
}
