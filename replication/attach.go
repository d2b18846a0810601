package replication

import (
	"fmt"

	"github.com/urbd/urbd/replication/internal/resource"
	"github.com/urbd/urbd/replication/internal/uuid9"
	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/uuid"
)

// attach takes a backing device into use. Mirrors drbd_adm_attach.
func (d *Device) attach(cmd *Command) {
	c, a := d.c, cmd.Attach
	if d.disk != state.Diskless || d.failing || d.removing {
		c.reply(cmd.ID, state.SSInTransientState, "the volume has a disk, or is being removed")
		return
	}
	d.forgetUnseen(&a.Super)
	if text := d.refuseAttach(a); text != "" {
		c.reply(cmd.ID, state.SSUnknownError, text)
		return
	}
	c.request("attach", func(s *resource.State) { d.of(s).Move(state.Attaching) })
	d.freeze(d.drained, func(thaw func()) {
		d.adoptDisk(cmd)
		thaw()
	})
}

// adoptDisk is the rest of an attach, when no request is under way that the
// disk would miss.
func (d *Device) adoptDisk(cmd *Command) {
	c, a := d.c, cmd.Attach
	refuse := func(text string) {
		c.request("attach failed", func(s *resource.State) { d.of(s).Move(state.Diskless) })
		c.reply(cmd.ID, state.SSUnknownError, text)
	}
	if text := d.refuseAttach(a); text != "" { // the peer may have gone meanwhile
		refuse(text)
		return
	}
	d.take(a)
	first := d.beginFirstDay()
	d.assignSlots()
	d.takeGenerations()
	text := d.misfit()
	if text == "" {
		text = d.rival()
	}
	if text != "" {
		d.bm, d.al = nil, nil
		d.ids.Detach()
		d.exposePeer()
		refuse(text)
		return
	}
	d.size = d.super.EffectiveSize
	if d.determineSize(false, first) == sizeGrew {
		for _, p := range d.pds() {
			if p != nil {
				p.grew = true
			}
		}
	}
	d.applyFullSync()
	d.negotiated, d.negPeer = d.diskByFlags()
	d.meta.dirty, d.client = true, false
	c.considerCluster()
	if c.cluster.is {
		d.attached9()
	}
	c.request("attach", d.leaveAttaching)
	d.restartHandshake()
	d.attachBesideKernels()
	d.meta.sync(func(ok bool) {
		if !ok { // nobody closes the disk before its I/O has ended
			c.when(func() bool { return d.disk == state.Diskless }, func() {
				c.reply(cmd.ID, state.SSUnknownError, "the meta data could not be written")
			})
			return
		}
		c.reply(cmd.ID, state.SSSuccess, "")
	})
}

// restartHandshake connects anew if a disk was attached in the middle of a pair's handshake. The peer
// has been told that we have no disk, or another one, and the new disk did not become Negotiating
// because the connection is not established yet. So nobody would compare it with the peer's disk.
//
// In DRBD 8.4's dialect onState does it, when the peer's state comes: a peer that lacks the volume
// never sends one, and the other volumes keep their connection.
func (d *Device) restartHandshake() {
	for _, p := range d.pds() {
		if p == nil || d.c.cluster.is || !p.conn.usable() || !p.introduced || p.established() || p.late {
			continue
		}
		p.attachedSince = true
		if p.conn.nine() && !p.conn.link.joined {
			p.conn.fail(state.NetworkFailure, attachedInHandshake)
		}
	}
}

const attachedInHandshake = "a disk was attached during the handshake: connecting anew"

// attachBesideKernels tells nodes of kernel DRBD 9 of the disk once more, behind a transaction: they
// compare with no other. If that fails, attachTimer has a new connection compare.
func (d *Device) attachBesideKernels() {
	kernel := func(p *PeerDevice) bool { return p.conn.nine() && !p.conn.ours() }
	tell := func(rv state.RV) {
		for p := range d.members() {
			if rv.OK() && kernel(p) {
				p.sendUUIDs(d.passedOn())
				p.sendState()
			}
		}
	}
	for p := range d.members() {
		if kernel(p) && p.disk >= state.Inconsistent {
			d.c.askPeer(p.conn, p, wish{kind: wantAttach}, tell)
			return
		}
	}
}

// misfit says why the meta data of a disk don't fit, "" if they do.
func (d *Device) misfit() string {
	if next := d.newSize(d.userSize, false); d.size != 0 && next < d.size && d.c.role == state.Primary {
		return fmt.Sprintf("the backing device is too small: %d < %d sectors", next, d.size)
	}
	for _, p := range d.pds() {
		if p != nil && p.slot < 0 && !p.conf.Client {
			return fmt.Sprintf("Not enough free bitmap slots: none is left for node %d", p.conn.peer)
		}
	}
	return ""
}

// rival says why a disk must not be attached that has other data than applications
// see, "" if it may: a peer's data replace them only if they descend from them.
func (d *Device) rival() string {
	p := d.upToDatePeer()
	if p == nil || !d.c.inUse() || d.ids.MayExpose(d.ids.Current()) {
		return ""
	}
	if kin := p.words().said; d.c.cluster.is && kin != nil && d.descent().KinTo(kin) <= uuid9.Older {
		return ""
	}
	in := p.handshakeInput(p.disk, p.conn.role)
	in.Self.Announced, in.Self.Disk, in.Attaching = p.announced(d.passedOn()), state.Consistent, true
	if d.super.Flags&md.Consistent == 0 {
		in.Self.Disk = state.Inconsistent
	}
	in.Peer.Announced, _ = d.ids.Heard(int(p.conn.peer))
	out := p.foresee(&in)
	if out.Action == uuid.BecomeTarget && (!out.OverChanges || out.Solved != uuid.SolvedNot) {
		return ""
	}
	return fmt.Sprintf("The disk has data that node %d lacks, whose data are in use here (split brain). The disk was left as it is. "+
		"To give up what only it has, make this node Secondary, disconnect, attach, and connect with --discard-my-data",
		p.conn.peer)
}

// foresee is the handshake that there will be if we go on attaching a disk.
func (p *PeerDevice) foresee(in *uuid.Input) uuid.Outcome {
	if !p.conn.nine() {
		return uuid.Handshake(in)
	}
	sent, told := p.sent, p.words().told
	p.say9(p.dev.passedOn())
	out := p.compare9(in)
	p.sent, p.words().told = sent, told
	return out
}

// leaveAttaching moves on from Attaching: with a peer to negotiate, without one
// to what the meta data say.
func (d *Device) leaveAttaching(s *resource.State) {
	if d.connectedPeer() != nil {
		d.of(s).Move(state.Negotiating)
		return
	}
	d.of(s).Move(d.negotiated)
	for _, p := range d.pds() {
		if p != nil && p.conn.state < state.Connected {
			if p.of(s).Disk = d.negPeer; d.c.cluster.is && p.excused {
				p.of(s).Disk = state.Outdated
			}
		}
	}
}

// forgetUnseen takes back a generation that may have reached the disk as it failed: peers that
// went on know the one before it.
func (d *Device) forgetUnseen(s *md.Superblock) {
	if d.unseen == 0 || d.c.cluster.is || !uuid.Same(s.CurrentUUID, d.unseen) {
		return
	}
	for i := range s.Peers {
		if p := &s.Peers[i]; p.BitmapUUID != 0 {
			s.CurrentUUID, p.BitmapUUID = p.BitmapUUID, 0
		}
	}
}

// refuseAttach says why a disk can't be attached, "" if it can.
func (d *Device) refuseAttach(a *Attach) string {
	exposed, inUse := d.ids.Exposed, d.c.inUse()
	if inUse && d.strayed && d.upToDatePeer() == nil {
		return "Writes were completed that the disk does not have, and nobody is connected who has them"
	}
	if inUse && exposed != 0 && !d.ids.MayExpose(a.Super.CurrentUUID) && d.upToDatePeer() == nil {
		return fmt.Sprintf("Can only attach to data with current UUID=%016X", exposed)
	}
	if shown := d.blockInUse(); shown != 0 && a.Limits.LogicalBlock > shown {
		return fmt.Sprintf("the backing device has logical blocks of %d bytes, the volume in use has smaller ones", a.Limits.LogicalBlock)
	}
	return ""
}

// take adopts what the shell hands over.
func (d *Device) take(a *Attach) {
	d.super, d.layout, d.bm = a.Super, a.Layout, a.Bitmap
	d.limits, d.conf, d.maxSize = a.Limits, a.Conf, a.MaxSize
	d.spare = a.Spare
	d.userSize = a.Conf.DiskSize
	d.failing, d.errors = false, 0
	d.cache.dirtied() // who had it before may not have flushed
	d.evict = d.evict[:0]
	d.meta.attach(a.Pages)
	d.meta.stable, d.meta.stableGen = a.Super.Flags, a.Super.CurrentUUID
	d.newLog()
}

// takeGenerations reads the UUIDs of the meta data.
func (d *Device) takeGenerations() {
	s := &d.super
	shown := d.ids.Exposed
	if d.whole = 0; shown != 0 && d.ids.MayExpose(s.CurrentUUID) && !d.strayed {
		d.whole = s.CurrentUUID
	}
	d.ids.Attach(s.CurrentUUID, [2]uint64{s.History[0], s.History[1]}, d.bitmapUUID, d.c.role == state.Primary)
	if shown != 0 && (d.c.inUse() || d.strayed && d.connectedPeer() != nil) {
		d.ids.Expose(shown) // until the handshake, or a resync, has made the disk the same
	}
	inUse := s.Flags&(md.PrimaryInd|md.CrashedPrimary) != 0
	d.replayed = inUse && d.c.role == state.Primary && d.c.susp&SuspNoData != 0
	d.crashed = inUse && !d.replayed
}

// applyFullSync marks everything dirty where the bitmap says nothing: a full
// sync was interrupted, or the activity log was off when a Primary crashed or
// lost its disk.
func (d *Device) applyFullSync() {
	unlogged := (d.crashed || d.replayed) && d.super.Flags&md.ALDisabled != 0
	if unlogged && d.markAbsent(0, d.size) > 0 {
		d.meta.writeBitmap(nil)
	}
	for _, p := range d.pds() {
		if p == nil || p.slot < 0 {
			continue
		}
		if d.super.Peers[p.conn.peer].Flags&md.PeerFullSync != 0 || unlogged {
			p.fullSync(func(bool) {})
		}
	}
}

// diskByFlags is what the meta data say of our disk and of the peer's. That a peer
// was fenced while we had no disk they do not say.
func (d *Device) diskByFlags() (mine, peers state.Disk) {
	f := d.super.Flags
	peers = state.DUnknown
	outdated, fencing := false, false
	for _, p := range d.pds() {
		if p != nil {
			fenced := p.conn.state < state.Connected && p.disk >= state.Inconsistent && p.disk <= state.Outdated
			outdated = outdated || fenced || d.super.Peers[p.conn.peer].Flags&md.PeerOutdated != 0
			fencing = fencing || p.conn.net.Fencing != FPDontCare
		}
	}
	if outdated {
		peers = state.Outdated
	}
	switch {
	case f&md.Consistent == 0:
		return state.Inconsistent, peers
	case f&md.WasUpToDate == 0:
		return state.Outdated, peers
	case outdated || !fencing:
		return state.UpToDate, peers
	}
	return state.Consistent, peers
}

// detachDisk gives up the backing device. Mirrors drbd_adm_detach.
func (d *Device) detachDisk(cmd *Command) {
	c := d.c
	if d.disk <= state.Failed && d.disk != state.Attaching {
		d.client = d.client || cmd.Client
	}
	switch {
	case d.disk == state.Diskless:
		c.reply(cmd.ID, state.SSNothingToDo, "")
		return
	case d.disk == state.Attaching:
		c.reply(cmd.ID, state.SSInTransientState, "the disk is being attached")
		return
	case d.disk <= state.Failed:
		d.detach = append(d.detach, cmd.ID)
		return
	case d.needed(cmd):
		c.reply(cmd.ID, state.SSNoUpToDateDisk, "")
		return
	}
	p := d.connectedPeer()
	if p == nil || !p.conn.usable() || cmd.Force {
		d.startDetach(cmd)
		return
	}
	c.agree(p.conn, p, wish{kind: wantDetach}, func(rv state.RV) {
		switch {
		case rv == state.SSUnknownError: // the peer has gone: is its disk needed?
			d.detachDisk(cmd)
		case !rv.OK():
			c.reply(cmd.ID, state.SSCWFailedByPeer, "")
		case d.needed(cmd): // the peer has detached meanwhile
			d.sendStates()
			c.reply(cmd.ID, state.SSNoUpToDateDisk, "")
		default:
			d.startDetach(cmd)
		}
	})
}

// needed tells whether applications, ours or a peer's, can't do without the disk.
func (d *Device) needed(cmd *Command) bool {
	return !cmd.Force && !d.c.states().MayDetach(d.c.position(d)).OK()
}

// startDetach lets the disk go when the peer has on stable storage what applications
// were told is written: if the peer is lost before that, ours is the only copy.
func (d *Device) startDetach(cmd *Command) {
	if d.disk <= state.Failed {
		d.client = d.client || cmd.Client
	}
	if d.disk <= state.Attaching { // it went while the peer was asked
		d.c.reply(cmd.ID, state.SSSuccess, "")
		return
	}
	if d.disk <= state.Failed {
		d.detach = append(d.detach, cmd.ID)
		d.finishFailing()
		return
	}
	d.leaving = true
	if cmd.Force {
		d.letGo(cmd, func() {})
		return
	}
	d.freeze(func() bool { return d.drained() || d.disk <= state.Failed }, func(thaw func()) { d.letGo(cmd, thaw) })
}

// letGo writes what is to be kept and begins to detach.
func (d *Device) letGo(cmd *Command, thaw func()) {
	if d.bm != nil {
		d.meta.writeBitmap(nil)
	}
	d.meta.sync(func(bool) {
		defer thaw()
		d.leaving = false
		if d.disk > state.Failed && d.needed(cmd) { // the peer lost its disk meanwhile
			d.sendStates()
			d.c.reply(cmd.ID, state.SSNoUpToDateDisk, "")
			return
		}
		d.client = d.client || cmd.Client
		if d.disk <= state.Attaching {
			d.c.reply(cmd.ID, state.SSSuccess, "")
			return
		}
		d.detach = append(d.detach, cmd.ID)
		if d.disk > state.Failed {
			d.c.request("detach", func(s *resource.State) { d.of(s).Move(state.Detaching) })
		}
	})
}
