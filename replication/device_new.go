package replication

import (
	"slices"

	"github.com/urbd/urbd/replication/internal/resource"
	"github.com/urbd/urbd/replication/internal/twopc"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/unit"
	"github.com/urbd/urbd/transport/wire"
)

// This file handles volumes that are created or removed while a connection is up. Such a volume is called late, because
// it has missed the handshake of the connection.
//
// A new volume announces itself to the peer, as all volumes do when a connection is made. The peer ignores the node
// that creates the volume first, because it has no such volume yet. When the peer creates its own volume and announces
// it, we announce ours again. A disk that is attached before the peer has answered is announced in the same way, and
// whatever the peer sent before it knew of the disk does not count as an answer.

// reportNew announces a new volume to the connected peers. Mirrors the end of drbd_create_device.
func (d *Device) reportNew() {
	for _, p := range d.peerDevices() {
		if p != nil && p.conn.usable() {
			p.connected()
			p.late = true
			p.introduce(state.Off)
			d.answersDue = d.c.now + lastStateTimeout
		}
	}
}

// awaitsFirstAnswer reports whether a peer may be about to answer the announcement of a new volume. A peer that does not
// have the volume never answers, so this ends after a while.
func (d *Device) awaitsFirstAnswer() bool {
	isSilent := func(p *PeerDevice) bool { return p != nil && p.late && p.conn.usable() && !p.established() }
	return d.c.now < d.answersDue && slices.ContainsFunc(d.peerDevices(), isSilent)
}

// asksForPeersData reports whether a Primary is still finding out which data its peers have of a new volume.
//
// The attach of a disk with data waits for that, so that a Primary serves no disk which it has not compared with those
// of its connected peers. Without a record (record_step.go) such a disk could cause a stale read, and then a split
// brain. A record lets a Primary use only current data (rule CurrentData), so there the wait only keeps up the
// connections that the other volumes need.
func (d *Device) asksForPeersData() bool {
	return d.awaitsFirstAnswer() || d.c.now < d.answersDue && d.cluster.awaitsFollowers
}

// heardNew handles the peer's announcement of a volume that it has just created, or to which it has attached a disk
// before we answered.
func (p *PeerDevice) heardNew() {
	if p.established() {
		// The peer removed the volume silently and created it again, or our knowledge dates from before its
		// attach.
		p.removed()
	}
	p.late = true
}

// isNew reports whether a P_STATE announces a volume that the peer has just created.
func isNew(w wire.StateWord) bool { return state.Repl(w.Conn()) == state.Off }

// stateIsPremature reports whether a P_STATE does not answer our latest announcement. Either the peer had not heard of
// our disk yet, or the packet is a late one about an earlier volume with the same number. A complete answer
// begins with P_SIZES. A kernel's answer does not, so we ask it for its sizes.
func (p *PeerDevice) stateIsPremature(w wire.StateWord) bool {
	switch {
	case !p.late || p.established():
		return false
	case p.peerMax != 0:
		p.unsized = 0
		return !isNew(w) && p.dev.disk > state.Attaching && w.PDsk() < state.Inconsistent.To84()
	case !isNew(w):
		if p.unsized == 0 {
			p.sendSizes(true, 0)
		}
		p.unsized = w
	}
	return true
}

// stateAfterSizesTimeout is how long we wait after a P_SIZES for a P_STATE that belongs to it, in ns.
const stateAfterSizesTimeout = 1e9

// acceptStateAfterSizes follows the P_SIZES that we asked a kernel for. If no new P_STATE follows, it accepts the one that
// came without sizes.
func (p *PeerDevice) acceptStateAfterSizes() {
	c, n, session := p.dev.c, p.conn, p.conn.session
	if p.unsized == 0 || p.established() {
		return
	}
	over := func() bool { return p.unsized == 0 || p.established() || session.HasEnded() }
	c.whenOrAt(c.now+stateAfterSizesTimeout, over, func() {
		if over() {
			return
		}
		if err := c.onState(n, p, &Event{Packet: &wire.Packet{State: p.unsized}}); err != nil {
			n.fail(state.ProtocolError, state.CauseProtocolError, err.Error())
		}
	})
}

// isWrite reports whether a packet is a write of the peer's applications.
func isWrite(code wire.Code) bool {
	return code == wire.PData || code == wire.PTrim || code == wire.PZeroes
}

// refuseGone refuses a write whose volume was removed while the write was on its way, as a node without a
// disk would.
func (n *Connection) refuseGone(k *wire.Packet) {
	n.in.at(n.in.open()).size++
	n.got.dagtag += uint64(unit.SectorsOf(uint64(max(k.Size, k.DataLen))))
	n.send(wire.Control).Packet = wire.Packet{Code: wire.PNegAck, Volume: k.Volume, Sector: k.Sector, Size: max(k.Size, k.DataLen), BlockID: k.BlockID}
}

// removed notes that the peer has removed its volume.
func (p *PeerDevice) removed() {
	p.dev.c.requestFor(state.CausePeerRemovesVolume, "the peer removes the volume", func(s *resource.State) {
		p.of(s).Move(state.Off)
		p.of(s).Disk = state.DUnknown
	})
	p.seq, p.peerSeq = 0, 0
	p.dev.removedBy |= p.conn.node()
}

// tellAgain sends our sizes and generations again if the peer's P_STATE announces a new volume. Our own
// P_STATE follows them.
func (p *PeerDevice) tellAgain(w wire.StateWord) {
	p.dev.removedBy &^= p.conn.node()
	if isNew(w) {
		p.sendSizes(false, 0)
		p.sendUUIDs(0)
	}
}

// lastStateTimeout is how long a removed volume waits for the peer's last P_STATE, in ns. A kernel sends none.
const lastStateTimeout = 2e9

// leavePeers asks the peers to agree to the removal of the volume, and then calls agreed. It calls heard once
// each peer has sent its last P_STATE. What a peer sent before it agreed travels on the other stream, and the
// next volume with this number must not take that for its own. A peer that refuses or no longer answers does
// not prevent the removal.
func (d *Device) leavePeers(agreed, heard func()) {
	d.leftPeers = true
	asked, silent := 1, 1
	last := func(left *int, then func()) {
		*left--
		if *left == 0 {
			then()
		}
	}
	for _, p := range d.peerDevices() {
		if p != nil && p.introduced && p.conn.isJoining() { // No transaction reaches that peer yet.
			p.conn.connectAnew("a volume was removed during the handshake: connecting anew")
		}
		if p != nil && p.established() && p.conn.usable() {
			asked++
			silent++
			p.knowsRemoval = p.conn.sendsReports()
			d.c.agree(p.conn, p, twopc.Request{Want: twopc.WantVolumeGone}, func(state.RV) {
				last(&asked, agreed)
				d.c.whenOrAt(d.c.now+lastStateTimeout, func() bool { return !p.established() || !p.conn.usable() }, func() { last(&silent, heard) })
			})
		}
	}
	last(&asked, agreed)
	last(&silent, heard)
}

// whenGone calls then once no removed volume with the number vol waits for the peers' last P_STATE. A vol of
// -1 means any number.
func (c *Core) whenGone(vol int, then func()) {
	c.when(func() bool {
		return !slices.ContainsFunc(c.vols, func(d *Device) bool { return d.removed && (vol < 0 || int(d.vol) == vol) })
	}, then)
}

// This part sets volumes aside. A volume is added and removed on one node after the other. Meanwhile it may lack quorum
// or data, which would stop the I/O of all volumes. So a Primary sets such a volume aside: that volume serves no
// request, and the others go on. A volume is set aside only while it has no unanswered request, so no request is ever
// answered without quorum.

// reviewAside decides whether the volume is set aside. It runs when the volume's votes have been counted, and hadQuorum
// is the previous result of that count.
func (d *Device) reviewAside(hadQuorum bool) {
	switch {
	case d.quorate || d.c.role != state.Primary:
		d.cluster.aside = false
	case hadQuorum && d.ublkRequests == 0:
		d.cluster.aside = d.neverHadData() || d.lackedByConnectedPeer() || d.losesDiskByCommand() && d.hasQuorateSibling()
	}
}

// losesDiskByCommand reports whether some node is detaching its disk, as it must before it removes the volume.
func (d *Device) losesDiskByCommand() bool {
	return d.disk == state.Detaching || d.anyMember(func(p *PeerDevice) bool { return p.disk == state.Detaching })
}

// hasQuorateSibling reports whether another volume of the resource has quorum.
func (d *Device) hasQuorateSibling() bool {
	return slices.ContainsFunc(d.c.vols, func(o *Device) bool { return o != d && o.quorate })
}

// isAside reports whether the volume has no quorum, while the resource goes on without it.
//
// Such a volume begins no generation (rule NewGeneration). An attempt would wait for a record that cannot be committed,
// and would hold up a demotion.
func (d *Device) isAside() bool { return d.cluster.aside && d.c.countsVotes() }

// lackedByConnectedPeer reports whether a peer is connected that does not have the volume.
func (d *Device) lackedByConnectedPeer() bool {
	for _, p := range d.peerDevices() {
		if p != nil && p.conn.usable() && p.conn.link.joined && !p.established() {
			return true
		}
	}
	return false
}

// admitAside is admit for a volume that is set aside. Its requests wait or fail, as on-no-quorum says.
func (d *Device) admitAside(r *Request) bool {
	if d.c.cfg.Options.Quorum.Suspend && !d.neverHadData() {
		return false
	}
	r.errno = errIO
	d.c.finish(r)
	return true
}

// neverHadData reports whether applications have never seen data in the volume, as in one that was added
// to a Primary. Its requests do not wait for data, because udev's first read would suspend the resource.
func (d *Device) neverHadData() bool {
	return !d.hasData() && d.showsNoGeneration()
}

// isLeftOver reports whether the volume is being removed, here or in the cluster. It counts as being removed in the
// cluster if it is idle, and a peer has removed it or no connected peer has it. Losing its data does not suspend
// the resource or call a handler, and its last disk may be detached.
func (d *Device) isLeftOver() bool {
	isIdle := d.ublkRequests == 0 && d.inLog == 0
	return d.removing || isIdle && (d.removedBy != 0 || d.lackedByConnectedPeer() && d.memberSet() == 0)
}
