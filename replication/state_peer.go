package replication

import (
	"fmt"

	"github.com/urbd/urbd/replication/internal/nodes"
	"github.com/urbd/urbd/replication/internal/resource"
	"github.com/urbd/urbd/replication/internal/transfer"
	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/uuid"
	"github.com/urbd/urbd/transport/wire"
)

// This file handles a P_STATE in a pair, which is two nodes under DRBD's rules. It takes the states that the peer
// reports, and starts what follows from them. The first P_STATE of a connection, and one that follows an attach, also
// runs the sync handshake, which compares the generations and picks the source of a resync. A cluster handles the
// packet in cluster_member.go.
//
// As in DRBD, a variable named real is the peer's disk state with Negotiating replaced by the state that the disk will
// get. To claim blocks is to take a bitmap UUID toward the peer, which makes us the source in the next handshake.

// onState takes the peer's P_STATE. Mirrors receive_state of 8.4.
func (c *Core) onState(n *Connection, p *PeerDevice, ev *Event) error {
	w := ev.Packet.State
	if n.session.IsEndAgreed() {
		return nil
	}
	p.hearCacheFlag(w)
	p.hearLeftBehindFlag(w)
	real, err := p.peerDiskOf(w.Disk())
	if err != nil {
		return err
	}
	role := state.Role(w.Role())
	if role > state.Secondary {
		return fmt.Errorf("role %d", w.Role())
	}
	if p.refuseUnexpectedDisk(real) {
		return nil
	}
	if isNew(w) {
		p.heardNew()
		if p.dev.removing {
			return nil // This is the peer's last P_STATE for the volume that we are removing.
		}
	}
	if p.stateIsPremature(w) {
		return nil
	}
	if p.attachedSince && !p.established() && !p.late {
		n.connectAnew(attachedInHandshake)
		return nil
	}
	if p.predatesSkip(w) {
		real = state.UpToDate
	}
	conn := state.Repl(w.Conn())
	if p.endOfResync(w, real, conn) {
		return nil
	}
	if p.repl == state.VerifyT && p.ov.HasBegun() && real == state.UpToDate && conn == state.Established {
		p.verifyEnds()
		return nil
	}
	if real == state.Inconsistent && p.disk == state.UpToDate && p.repl >= state.Established && conn > state.SyncSource &&
		p.repl <= state.Established {
		real = state.UpToDate // The peer is only passing through this state.
	}
	wasReport := !p.established()
	next := p.repl
	if wasReport {
		next = state.Established
	}
	// Before the peer has answered our attach, its Ahead refers to our previous disk.
	if conn == state.Ahead && (p.dev.disk != state.Negotiating || p.answered) {
		next = state.Behind
	}
	if p.decideOnHandshake(w, real, conn) {
		if raw, _ := state.DiskFrom84(w.Disk()); raw == state.Negotiating && p.established() {
			p.sent = p.announced(0)                            // The peer is about to be told exactly this.
			p.traffic.Overtake(transfer.Span{End: p.dev.size}) // Late acks are about the disk that the peer had before.
		}
		out, ok := p.handshake(w, real, role)
		if !ok {
			return nil
		}
		switch out.Action {
		// The generations are equal, so the handshake starts no resync. But some dirty bits need one all the same:
		// those of new space, of a verify and of a replayed activity log. For most of them one node changes its
		// generations, and the nodes connect again.
		case uuid.Stay:
			if p.syncsGrowthInPlace() {
				p.enterSync(w, role, real, next, out)
				p.syncGrowth(role, real)
				return nil
			}
			if p.mustClaim(role, real) {
				p.claimBitmapFrom(state.Outdated)
				n.connectAnew("the volume grew: connecting anew")
				return nil
			}
			if p.mustClaimVerified(role, real) {
				p.claimBitmap()
				n.connectAnew("blocks that a verify found are out of sync: connecting anew")
				return nil
			}
			if p.yieldClaim(role) {
				n.connectAnew("both nodes are to be the source of blocks that are out of sync: connecting anew")
				return nil
			}
			if d := p.dev; d.replayed && p.weight() > 0 && c.role == state.Primary && p.gen().Bitmap == 0 {
				d.replayed = false
				d.newCurrentFor(d.lacking()|nodes.Of(int(n.peer)), c.random(), nil)
				n.connectAnew("our activity log was applied: connecting anew")
				return nil
			}
		case uuid.BecomeSource:
			next = state.WFBitMapS
		case uuid.BecomeTarget:
			if p.isAheadAfterCrash(role) {
				p.beginGenerationAfterCrash()
				return nil
			}
			next = state.WFBitMapT
		}
		if next != p.repl && !state.ReplMayChange(p.repl, next) {
			return fmt.Errorf("the peer moves us from %v to %v", p.repl, next)
		}
		owed := next == state.Established && p.owesFullSync(real)
		p.enterSync(w, role, real, next, out)
		if p.repl == state.WFBitMapT && c.inUse() {
			p.dev.exposePeer() // Applications read the peer's data from now on, also after a restart of the engine.
		}
		if owed && p.repl == state.Established {
			p.askFullSync(&Command{}, false)
		}
		return nil
	}
	if next != p.repl && !state.ReplMayChange(p.repl, next) {
		return fmt.Errorf("the peer moves us from %v to %v", p.repl, next)
	}
	p.adopt(w, role, real, next, wasReport)
	return nil
}

// refuseUnexpectedDisk gives up the connection if the peer has a disk for which we keep no bitmap, and reports whether
// it did. In a cluster of urbd nodes such a peer gets a free slot instead, because a client that is given a disk may be
// adjusted before us.
func (p *PeerDevice) refuseUnexpectedDisk(disk state.Disk) bool {
	if p.slot >= 0 || !p.dev.attached() || disk < state.Negotiating {
		return false
	}
	if d := p.dev; d.c.isCluster() && p.conn.sendsReports() && d.store.Version() == md.V09 {
		d.allotSlot(p, true)
		if p.slot >= 0 {
			d.countAbsent()
			d.store.Sync(nil)
			return false
		}
	}
	p.conn.giveUp(state.CauseConfiguration, "the peer has a disk, and is configured here as having none (bitmap no): correct the configuration and adjust")
	return true
}

// peerDiskOf converts a disk state from the wire. For Negotiating it returns the state that the disk is
// going to have.
func (p *PeerDevice) peerDiskOf(raw uint8) (state.Disk, error) {
	disk, ok := state.DiskFrom84(raw)
	if !ok || disk == state.DUnknown {
		return 0, fmt.Errorf("disk state %d", raw)
	}
	if disk == state.Negotiating {
		said, _ := p.dev.gens.Heard(int(p.conn.peer))
		disk = uuid.NegotiatingDisk(said.Flags)
	}
	return disk, nil
}

// endOfResync checks on the source whether the target's P_STATE says that the resync has ended. It returns
// true if the packet needs no further handling.
func (p *PeerDevice) endOfResync(w wire.StateWord, real state.Disk, conn state.Repl) bool {
	if real == state.Inconsistent && conn == state.Established && p.repl.Syncing() && p.rs.WasAsked() {
		p.targetEnded(real) // The target failed to write some blocks.
		return false
	}
	if real != state.UpToDate || p.disk != state.Inconsistent && p.disk != state.Consistent {
		return false
	}
	switch {
	case conn > state.Established && conn < state.SyncSource:
		return false // The peer is about to start another resync, so this is not the end of ours.
	case p.repl.Syncing() && conn == state.Established:
		p.targetEnded(real)
		return true
	}
	return false
}

// decideOnHandshake reports whether generations have to be compared now. That uses up considerResync.
func (p *PeerDevice) decideOnHandshake(w wire.StateWord, real state.Disk, conn state.Repl) bool {
	d := p.dev
	if _, known := d.gens.Heard(int(p.conn.peer)); !known || real < state.Negotiating || d.disk < state.Negotiating {
		return false
	}
	raw, _ := state.DiskFrom84(w.Disk())
	switch {
	case !p.established():
		return true
	case p.repl == state.Established && (raw == state.Negotiating || d.disk == state.Negotiating && p.answered):
		return true // One side has just attached a disk.
	case p.considerResync:
		p.considerResync = false
		return true
	case p.repl == state.Established && conn >= state.StartingSyncS && conn <= state.WFBitMapT:
		return true
	}
	return false
}

// adopt installs the states that the peer has reported, together with our new replication state next.
// wasReport is true for the first P_STATE of the handshake.
func (p *PeerDevice) adopt(w wire.StateWord, role state.Role, real state.Disk, next state.Repl, wasReport bool) {
	d, c, n := p.dev, p.dev.c, p.conn
	p.peerRepl = w.Conn()
	if role == state.Primary && c.inUse() && !n.net.TwoPrimaries {
		n.giveUp(state.CauseTwoPrimaries, "Multiple primaries not allowed by config")
		return
	}
	missed := next == state.Established && p.weight() > 0 // We were Ahead.
	if wasReport && d.gens.IsDue() && (real == state.Consistent || p.mayHaveLostWrites || missed) {
		c.abortResend(n)
		return
	}
	p.mayHaveLostWrites = false
	p.detaching = p.detaching || p.leaving && real == state.Failed
	p.leaving = false
	spared := p.fullSyncCalledOff(w, real)
	if spared {
		next = state.Established
	}
	c.request("peer state", func(s *resource.State) {
		p.of(s).Move(next)
		n.of(s).Role = role
		p.of(s).Disk = real
		p.of(s).PauseIf(w.Has(wire.StateAftrISP) || w.Has(wire.StateUserISP), resource.PausePeer)
		switch {
		case d.disk != state.Negotiating:
		case real < state.Negotiating && d.lacksShownData():
			d.of(s).Move(state.Failed) // No disk is left that could bring ours up to date.
		case p.answered || real < state.Negotiating:
			d.of(s).Move(d.negotiated)
		}
	})
	if wasReport && n.usable() {
		n.discardOnce, n.refused = false, false
		p.tellAgain(w)
		p.sendState()
	}
	// A Primary without a disk has accepted our data when it says Established. That is usually in its second P_STATE,
	// but in the first one if the volume was added while the connection was up.
	if state.Repl(w.Conn()) >= state.Established {
		p.beginGenerationForDisklessPrimary(false)
	}
	if spared {
		p.claimBitmap()
	}
	ending := p.repl == state.Established && p.rs.IsStoringEnd(false) // A source that has lost its disk relies on ours.
	if !wasReport && next > state.Established && state.Repl(w.Conn()) <= state.Established && n.usable() && !ending {
		if raw, _ := state.DiskFrom84(w.Disk()); raw != state.Negotiating {
			p.sendUUIDs(0) // We want a resync that the peer does not know of yet.
			p.sendState()
		}
	}
}

// abortResend gives up the requests that were kept for a peer which lacks earlier writes, or may have lost
// writes that it had acknowledged. Each volume begins the generation that is due. Then the nodes connect
// again, and a resync follows.
func (c *Core) abortResend(n *Connection) {
	c.tl.walk(func(r *Request) bool {
		if s := r.net[n.idx]; s&netMask != 0 && s&netDone == 0 {
			c.mod(r, r.dev.peers[n.idx], connectionLostWhilePending)
		}
		return true
	})
	for _, d := range c.vols {
		if d.gens.TakeDue() && d.peerHasOurs() {
			d.newCurrentUUID(nil)
		}
	}
	n.fail(state.ProtocolError, state.CauseProtocolError, "the peer may lack data since I/O was suspended")
}

// enterSync installs the peer's states and enters WFBitMapS or WFBitMapT, or stays Established, as the
// handshake has decided.
func (p *PeerDevice) enterSync(w wire.StateWord, role state.Role, real state.Disk, next state.Repl, out uuid.Outcome) {
	wasReport := !p.established()
	if !out.SetAllBits {
		p.adopt(w, role, real, next, wasReport)
		p.startBitmap()
		return
	}
	session := p.conn.session
	p.fullSync(func(ok bool) {
		if ok && !session.HasEnded() {
			p.startBitmap()
		}
	})
	p.adopt(w, role, real, next, wasReport)
}
