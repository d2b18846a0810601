package replication

import (
	"fmt"

	"github.com/urbd/urbd/replication/internal/resource"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/uuid"
	"github.com/urbd/urbd/transport/wire"
)

// This file dispatches the commands of an administrator, and has the simple ones.

// onCommand carries out a command. Each command gets exactly one reply.
func (c *Core) onCommand(cmd *Command) {
	switch cmd.Kind {
	case CmdNewVolume:
		c.whenGone(cmd.Vol, func() { c.newVolume(cmd) })
	case CmdDelVolume:
		c.delVolume(cmd)
	case CmdNewPeer:
		c.newPeer(cmd)
	case CmdDelPeer:
		c.delPeer(cmd)
	case CmdForgetPeer:
		c.forgetPeer(cmd)
	case CmdResOpts:
		for _, d := range c.vols {
			if c.cfg.Options.Quorum != cmd.Res.Quorum {
				d.copiesWithQuorum = 0
			}
		}
		c.cfg.Options = *cmd.Res
		c.considerCluster()
		c.request("resource options", func(*resource.State) {}) // The new options may take quorum away, or give it back.
		c.reply(cmd.ID, state.SSSuccess, "")
	case CmdNetOpts:
		c.netOpts(cmd)
	case CmdConnect:
		c.connect(cmd)
	case CmdDisconnect:
		c.disconnect(cmd)
	case CmdPrimary:
		c.isPromotedByOpen = cmd.Auto
		c.whenGone(-1, func() { c.promote(cmd) })
	case CmdResumePrimary:
		c.resumePrimary(cmd)
	case CmdSecondary:
		c.demote(cmd)
	case CmdBeginReading:
		c.beginReading(cmd)
	case CmdEndReading:
		c.reading, c.users = false, secondaryUsers{}
		c.failIO = c.failIO && (!cmd.Force || c.inUse()) // Force says that the users of a forced demotion have gone.
		c.reply(cmd.ID, state.SSSuccess, "")
	case CmdUsers:
		c.onUsers(cmd)
	case CmdOpeners:
		c.onOpeners(cmd)
	case CmdCloseChecked:
		c.onCloseChecked(cmd)
	case CmdVoteStored:
		c.voteStored(cmd)
	case CmdRenewLeases:
		c.renewLeases(cmd)
	case CmdHandOver:
		c.handOver(cmd)
	case CmdSuspendIO:
		c.suspendIO(cmd)
	case CmdResumeIO:
		c.resumeIO(cmd)
	default:
		c.onVolumeCommand(cmd)
	}
}

// onVolumeCommand carries out a command about one volume, or about one peer device.
func (c *Core) onVolumeCommand(cmd *Command) {
	d := c.device(uint16(cmd.Vol))
	if d == nil {
		c.reply(cmd.ID, state.SSUnknownError, fmt.Sprintf("no volume %d", cmd.Vol))
		return
	}
	switch cmd.Kind {
	case CmdDiskOpts:
		d.diskOpts(cmd)
	case CmdAttach:
		d.attach(cmd)
	case CmdFlushFailed:
		d.flushFailedBeforeAttach(cmd)
	case CmdDetach:
		if cmd.Attach != nil && d.store.IsOpen() {
			d.store.ReplacePages(cmd.Attach.Pages)
		}
		d.detachDisk(cmd)
	case CmdInvalidate:
		d.invalidate(cmd)
	case CmdResyncAfter:
		d.holdResyncs(cmd, resource.PauseAfter, "resync-after")
	case CmdResyncLimit:
		d.holdResyncs(cmd, resource.PauseLimit, "max-parallel")
	case CmdOutdate:
		d.outdate(cmd)
	case CmdNewCurrentUUID:
		d.adminNewCurrent(cmd)
	case CmdResize:
		d.resize(cmd)
	case CmdLimitRoom:
		d.limitRoom(cmd)
	case CmdChecksumEpoch:
		d.changeChecksumEpoch(cmd)
	case CmdAdmit:
		d.answerAccessQuery(cmd)
	case CmdCompare:
		d.beginComparison(cmd)
	case CmdPin:
		d.pin(cmd)
	default:
		c.onPeerCommand(d, cmd)
	}
}

func (c *Core) onPeerCommand(d *Device, cmd *Command) {
	n := c.connOf(cmd.Peer)
	if n == nil {
		c.reply(cmd.ID, state.SSUnknownError, "no connection to "+c.nameOf(cmd.Peer))
		return
	}
	p := d.peers[n.idx]
	switch cmd.Kind {
	case CmdPeerDeviceOpts:
		p.conf = *cmd.PeerDev
		p.reviewSlot()
		if n.usable() && p.established() && !n.verifyAlgDiffers() { // See netOpts.
			p.sendSyncParam()
		}
		c.reply(cmd.ID, state.SSSuccess, "")
	case CmdInvalidatePeer:
		p.invalidatePeer(cmd)
	case CmdVerify:
		p.startVerify(cmd)
	case CmdPauseSync, CmdResumeSync:
		c.request("pause-sync", func(s *resource.State) { p.of(s).PauseIf(cmd.Kind == CmdPauseSync, resource.PauseUser) })
		c.reply(cmd.ID, state.SSSuccess, "")
	default:
		c.reply(cmd.ID, state.SSNotSupported, "")
	}
}

// netOpts changes the net options of a connection. A connected peer is told by P_PROTOCOL_UPDATE and P_SYNC_PARAM89,
// and adopts the algorithms in the second packet. While the two nodes have different values of verify-alg, that packet
// is sent only if the command changes an algorithm. Two nodes that change other options at the same time would
// otherwise swap their algorithms, and each would believe that both now have the same one.
func (c *Core) netOpts(cmd *Command) {
	n := c.connOf(cmd.Peer)
	if n == nil {
		c.reply(cmd.ID, state.SSUnknownError, "no connection to "+c.nameOf(cmd.Peer))
		return
	}
	isTentative := n.net.Tentative // That is a flag of connect, and not an option.
	tellsAlgs := !n.verifyAlgDiffers() || cmd.Net.VerifyAlg != n.net.VerifyAlg || cmd.Net.CsumsAlg != n.net.CsumsAlg
	n.net = *cmd.Net
	n.net.Tentative = isTentative
	if n.usable() && n.session.KnowsProtocol() {
		n.sendProtocol(wire.PProtocolUpdate)
		if tellsAlgs {
			n.eachPeerDevice(func(p *PeerDevice) { p.sendSyncParam() })
		}
	}
	c.reply(cmd.ID, state.SSSuccess, "")
}

// connect carries out CmdConnect: a StandAlone connection begins to try to reach its peer.
func (c *Core) connect(cmd *Command) {
	n := c.connOf(cmd.Peer)
	switch {
	case n == nil:
		c.reply(cmd.ID, state.SSUnknownError, "no connection to "+c.nameOf(cmd.Peer))
		return
	case n.state != state.StandAlone:
		c.reply(cmd.ID, state.SSNothingToDo, "")
		return
	case n.running:
		c.reply(cmd.ID, state.SSInTransientState, "the connection is still going down")
		return
	}
	for _, d := range c.vols {
		if p := d.peers[n.idx]; d.store.IsOpen() && p.slot < 0 && !p.conf.Client {
			c.reply(cmd.ID, state.SSUnknownError, d.mismatchReason())
			return
		}
	}
	if cmd.Net != nil {
		n.discardOnce, n.net.Tentative = cmd.Net.DiscardMyData, cmd.Net.Tentative
	}
	n.hangs = peerHangs{}
	c.upgradePair()
	n.want = state.Connecting
	c.request("connect", func(s *resource.State) { n.of(s).Move(state.Unconnected) })
	n.reconnect()
	c.reply(cmd.ID, state.SSSuccess, "")
}

// resumeIO ends every suspension of I/O. Mirrors drbd_adm_resume_io.
func (c *Core) resumeIO(cmd *Command) {
	c.request("resume-io", func(s *resource.State) { s.Susp = 0 })
	c.resumed, c.mayProceed = true, true
	c.reply(cmd.ID, state.SSSuccess, "")
}

// diskOpts changes the disk options. Those of the activity log take effect only when changeLog has replaced the log.
func (d *Device) diskOpts(cmd *Command) {
	inUse := d.conf.logOptions()
	d.conf = *cmd.Disk
	if d.store.IsOpen() {
		d.conf.setLogOptions(inUse)
		d.changeLog(cmd.Disk.logOptions())
	}
	d.c.request("disk-options", func(s *resource.State) {})
	d.c.reply(cmd.ID, state.SSSuccess, "")
}

// outdate marks the disk as Outdated. A fence handler also relies on the answers "Outdated already" and
// "Inconsistent", so those wait too until the disk's state is stored.
func (d *Device) outdate(cmd *Command) {
	c := d.c
	rv := c.states().MayOutdate(c.position(d))
	if rv == state.SSSuccess {
		c.request("outdate", func(s *resource.State) { d.of(s).Move(state.Outdated) })
	}
	isUnusable := d.disk == state.Outdated || d.disk == state.Inconsistent
	if rv == state.SSSuccess || isUnusable && !d.store.HasStoredState() {
		d.store.Sync(c.replyWhenStored(cmd, rv))
		return
	}
	c.reply(cmd.ID, rv, "")
}

// replyWhenStored returns the callback for the write that stores a command's change of the meta data. The callback
// answers with rv, or with an error if the write has failed.
func (c *Core) replyWhenStored(cmd *Command, rv state.RV) func(ok bool) {
	return func(ok bool) {
		if !ok {
			c.reply(cmd.ID, state.SSIsDiskless, "the change could not be stored in the meta data: check the disk, attach it, and repeat the command")
			return
		}
		c.reply(cmd.ID, rv, "")
	}
}

// errConnected is ERR_CONNECTED from enum drbd_ret_code. It is not the code of a state change.
const errConnected state.RV = 151

// adminNewCurrent carries out new-current-uuid. With --clear-bitmap and disks that were never used, it skips
// the initial sync. Mirrors drbd_adm_new_c_uuid.
func (d *Device) adminNewCurrent(cmd *Command) {
	c := d.c
	if d.disk < state.Inconsistent {
		c.reply(cmd.ID, state.SSNoLocalDisk, "")
		return
	}
	p := d.connectedPeer()
	if cmd.Force || cmd.ClearBitmap {
		d.endRecordOfEarlierVolume()
	}
	if cmd.Force && d.unused() && !d.hasData() {
		d.forceResync(cmd)
		return
	}
	if c.isCluster() && p != nil && cmd.ClearBitmap && d.unused() {
		d.skipFirstSync(c.random())
		d.store.Sync(c.replyWhenStored(cmd, state.SSSuccess))
		return
	}
	skip := !c.isCluster() && p != nil && p.repl == state.Established && d.gens.Current() == uuid.JustCreated && cmd.ClearBitmap
	if !skip {
		for _, q := range d.peerDevices() {
			if q != nil && q.conn.usable() {
				c.reply(cmd.ID, errConnected, "")
				return
			}
		}
	}
	if d.recorded() && !cmd.ClearBitmap {
		// No disk may take a generation that the record has not agreed on (rule AgreeFirst). A Primary begins one as
		// soon as it has quorum, and every promotion begins one.
		if d.cluster.leads {
			d.gens.AdminAsked()
		}
		d.chooseOurVersionsForNextResync()
		d.beginGenerationIfDue()
		c.reply(cmd.ID, state.SSSuccess, "")
		return
	}
	d.chooseOurVersions(cmd.ClearBitmap)
	d.gens.AdminNewCurrent(c.random(), c.role == state.Primary)
	d.keepParentWithoutEntry()
	if !cmd.ClearBitmap {
		d.storeGenerationOfAdmin(c.replyWhenStored(cmd, state.SSSuccess))
		return
	}
	for _, q := range d.peerDevices() {
		if q != nil && q.slot >= 0 {
			d.store.UnmarkAll(q.slot)
		}
	}
	d.store.WriteBitmap(func(ok bool) {
		if !ok || d.disk < state.Inconsistent {
			c.reply(cmd.ID, state.SSNoLocalDisk, "the disk was lost while its bitmap was cleared: attach it, and repeat the command")
			return
		}
		if skip {
			d.skipInitialSync(p)
		}
		d.store.Sync(c.replyWhenStored(cmd, state.SSSuccess))
	})
}

// skipInitialSync tells the given peer, and every other Established peer, to treat its disk as equal to ours.
func (d *Device) skipInitialSync(first *PeerDevice) {
	var equal []*PeerDevice
	for _, p := range d.peerDevices() {
		if p != nil && p.conn.usable() && (p == first || p.repl == state.Established) {
			p.sendUUIDs(uuid.FlagSkipInitialSync)
			d.gens.DropBitmap(int(p.conn.peer))
			d.gens.Hear(int(p.conn.peer), uuid.Announced{Gen: p.gen()}) // The peer adopts our generation without saying so.
			equal = append(equal, p)
			p.toldToSkip = true
		}
	}
	if len(equal) == 0 {
		return
	}
	d.store.GenerationsChanged()
	d.c.request("cleared bitmap UUID", func(s *resource.State) {
		d.of(s).Move(state.UpToDate)
		for _, p := range equal {
			if p.disk >= state.Inconsistent || !p.conn.comparesAllGenerations() {
				p.of(s).Disk = state.UpToDate
			}
		}
	})
	if first.conn.comparesAllGenerations() && first.disk == state.Diskless {
		first.sendUUIDs(0) // A diskless peer has no sync to skip, and needs to hear our new state.
		first.sendState()
	}
}

// predatesSkip reports whether the peer has sent a state before it heard that the first resync is skipped. That state
// still calls both disks Inconsistent. If we believed it, we would keep writes from a disk that is about to be UpToDate.
func (p *PeerDevice) predatesSkip(w wire.StateWord) bool {
	inconsistent := state.Inconsistent.To84()
	p.toldToSkip = p.toldToSkip && p.repl == state.Established && p.disk == state.UpToDate && p.dev.disk == state.UpToDate &&
		state.Repl(w.Conn()) == state.Established && w.Disk() == inconsistent && w.PDsk() == inconsistent
	return p.toldToSkip
}

// forceResync carries out new-current-uuid --force-resync: a disk that was never used becomes the source of
// the initial sync, without a promotion.
func (d *Device) forceResync(cmd *Command) {
	c := d.c
	c.request("force-resync", func(s *resource.State) { d.of(s).Move(state.UpToDate) })
	if c.isCluster() {
		d.beginForcedGeneration()
	} else {
		d.newCurrent(c.random(), d.fullSyncToPeers)
	}
	d.store.Sync(c.replyWhenStored(cmd, state.SSSuccess))
}

// holdResyncs pauses all resyncs of the volume for the given reason if cmd.Force is set, and removes that
// reason otherwise.
func (d *Device) holdResyncs(cmd *Command, reason resource.Pause, why string) {
	d.c.request(why, func(s *resource.State) {
		for _, p := range d.peerDevices() {
			if p != nil {
				p.of(s).PauseIf(cmd.Force, reason)
			}
		}
	})
	d.c.reply(cmd.ID, state.SSSuccess, "")
}
