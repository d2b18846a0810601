package replication

import (
	"fmt"

	"github.com/urbd/urbd/replication/internal/lostdisk"
	"github.com/urbd/urbd/replication/internal/resource"
	"github.com/urbd/urbd/replication/internal/session"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/uuid"
	"github.com/urbd/urbd/transport/wire"
)

// This file starts a connection whose two streams have come up, and runs the sync handshake. As in DRBD, that handshake
// compares the data generations (UUIDs) of two disks, and finds that they are equal, that one must resync the other, or
// that there is a split brain. Both nodes run it on the same input, and must reach the same result without asking each
// other. Package uuid has its rules, and connection_handshake9.go what DRBD 9's dialect adds. The exposed generation is
// the one that a Primary's applications see.

// onConnUp begins the exchange of parameters and states, once both streams are up and the features and the
// authentication are done. Mirrors the end of conn_connect.
func (c *Core) onConnUp(ev *Event) {
	n := c.conns[ev.Conn]
	if n == nil || n.state != state.Connecting || n.want != state.Connecting {
		return // We have already told the shell to drop the connection.
	}
	n.version, n.features, n.release, n.resolve, n.announcedRole = ev.Version, ev.Features, ev.Release, ev.Resolve, c.role
	n.session = session.Begin(c.now)
	n.in.reset()
	n.eachPeerDevice(func(p *PeerDevice) { p.connected() })
	if n.refusesThirdNode84() {
		return
	}
	if !n.allowsCluster() && !c.becomePair() {
		n.connectAnew("a data generation is being begun: connecting anew")
		return
	}
	if n.allowsCluster() {
		c.considerCluster() // The peer may have been upgraded since the last connection.
	}
	c.request("connected", func(s *resource.State) { n.of(s).Move(state.Connected) })
	n.sendProtocol(wire.PProtocol)
	if n.usesTransactions() {
		n.connect9()
	} else {
		n.connect84()
	}
}

// connected resets the state of the peer device that lasts as long as one connection.
func (p *PeerDevice) connected() {
	p.onConnection = onConnection{}
	p.dev.gens.Forget(int(p.conn.peer))
	p.dev.before = nil // The peer is about to hear our generation, so a promotion can no longer be undone.
}

// hear records the generations that the peer has announced.
func (p *PeerDevice) hear(said uuid.Announced) {
	d, n, c := p.dev, p.conn, p.dev.c
	d.gens.Hear(int(n.peer), said)
	p.answered = true
	fresh := !p.established() || !p.disk.HasData() // The peer is connecting, or is attaching a disk.
	if fresh && d.disk < state.Negotiating && c.inUse() && !d.peerHasExposedData(&said) {
		n.giveUp(state.CausePeerLacksData, fmt.Sprintf("Can only connect to data with current UUID=%016X", d.gens.Exposed()))
		return
	}
	link := uuid.Link{Version: n.version, Features: n.features, ResolveConflicts: n.resolve}
	if d.disk >= state.Negotiating {
		if p.repl == state.Established && link.SkipsSync(p.gen(), said.Flags) {
			c.skipInitialSync(p)
		}
		return
	}
	if said.Flags&uuid.FlagInconsistent == 0 {
		d.gens.Expose(said.Current)
	}
}

// peerHasExposedData reports whether a peer has the data that we, without a disk, show to applications. That is so if
// the peer's generation is the exposed one, or directly follows it and has only our own writes. The peer begins such a
// generation when it hears that our disk is gone, and we may have missed the announcement. An urbd peer chooses a UUID
// that we recognise. A kernel does not, so its new generation is accepted only if it has no dirty bits.
func (d *Device) peerHasExposedData(said *uuid.Announced) bool {
	if d.gens.HasWrittenAloneIn(d.gens.Exposed()) {
		return said.Flags&uuid.FlagInconsistent != 0 // The peer lacks a write, whatever generation it has.
	}
	return d.gens.Exposed() == 0 || said.Flags&uuid.FlagInconsistent != 0 || d.gens.MayExpose(said.Current) ||
		uuid.Same(said.Bitmap, d.gens.Exposed()) && (said.DirtyBits == 0 || lostdisk.IsPeers(said.Current, d.gens.Exposed()))
}

// skipInitialSync adopts the peer's generation without a resync, because both disks are new and the
// administrator has declared them equal.
func (c *Core) skipInitialSync(p *PeerDevice) {
	d := p.dev
	for _, q := range d.peerDevices() {
		if q != nil && q.slot >= 0 {
			d.store.UnmarkAll(q.slot)
		}
	}
	d.store.WriteBitmap(nil)
	d.gens.AcceptSkipSync(int(p.conn.peer), c.role == state.Primary)
	d.store.GenerationsChanged()
	c.request("skipped initial sync", func(s *resource.State) {
		d.of(s).Move(state.UpToDate)
		p.of(s).Disk = state.UpToDate
	})
	p.sendState() // The peer may have got a state with our Inconsistent disk in the meantime.
}

// handshake compares the generations and acts on the outcome, except for the state change, which is left to the caller.
// w is the peer's P_STATE. real is the peer's disk state, with Negotiating replaced by the state that the disk will
// get. ok is false if the connection or the attach is given up.
func (p *PeerDevice) handshake(w wire.StateWord, real state.Disk, role state.Role) (out uuid.Outcome, ok bool) {
	d, n, c := p.dev, p.conn, p.dev.c
	in := p.handshakeInput(real, role)
	raw, _ := state.DiskFrom84(w.Disk())
	theirs := p.established() && raw == state.Negotiating // The peer is attaching a disk.
	if p.established() && in.Attaching && c.role == state.Primary || theirs && in.Peer.Primary {
		// No split-brain policy applies, because applications see the other disk's data, which must stay.
		in.Policies = uuid.Policies{RRConflict: in.Policies.RRConflict}
	}
	if n.session.PeerDiscards() {
		said, _ := d.gens.Heard(int(n.peer))
		said.Flags |= uuid.FlagDiscardMyData
		d.gens.Hear(int(n.peer), said)
	}
	was := p.gen()
	if !p.established() && !sameGen(was, p.sent.Gen) {
		// The peer compares with the generations that we announced, and those have changed since.
		n.fail(state.ProtocolError, state.CauseProtocolError, "the data generation changed during the handshake")
		return out, false
	}
	out = p.compare(&in)
	if out.Action == uuid.Demote {
		// DRBD 8.4 tries to demote in the middle of its handshake, and fails even if nobody has the device
		// open. So pri-lost-after-sb is called.
		in.Demotion = uuid.DemotionRefused
		out = p.compare(&in)
	}
	if p.gen() != was {
		d.store.GenerationsChanged()
	}
	if out.OverChanges && out.Solved == uuid.SolvedNot && (out.Action == uuid.BecomeSource || out.Action == uuid.BecomeTarget) {
		// The target has changes of its own, which it wrote alone after it had missed the end of a resync. DRBD would
		// overwrite them. Two urbd nodes both recognise this case, and treat it as a split brain.
		disconnectAsSplitBrain(&out)
	}
	if out.Action != uuid.Disconnect && !p.peerConcludes(&in, out.Result) {
		if !c.resuming || !out.Verdict.Result.IsSplitBrain() {
			n.fail(state.ProtocolError, state.CauseProtocolError, "the peer does not know our role")
			return out, false
		}
		disconnectAsSplitBrain(&out)
	}
	c.cfg.Coverage.rule(out.Verdict.Rule)
	c.helpers(out.Helpers, d, n)
	switch out.Action {
	case uuid.Disconnect:
		p.giveUpHandshake(out, theirs)
		return out, false
	case uuid.Retry:
		n.refused = n.refused || c.resuming
		n.fail(state.ProtocolError, causeOf(out.Reason), out.Reason.String())
		return out, false
	}
	return out, true
}

// handshakeInput describes both nodes for the handshake. The caller adds the peer's generations.
func (p *PeerDevice) handshakeInput(real state.Disk, role state.Role) uuid.Input {
	d, n := p.dev, p.conn
	conflict := uuid.Policy(n.net.RRConflict)
	if d.c.resuming && n.allowsTwoPrimaries() && (role == state.Primary || d.c.isCluster() && p.hasDataOfOtherPrimary()) {
		conflict = uuid.ASBViolently // Our applications are waiting, and the other Primary's have gone on in the meantime.
	}
	return uuid.Input{
		Self: uuid.Side{Announced: p.sent, Primary: d.c.inUse(), Disk: d.shownDisk()},
		Peer: uuid.Side{Primary: role == state.Primary, Disk: real},
		Link: uuid.Link{Version: n.version, Features: n.features, ResolveConflicts: n.resolve},
		Policies: uuid.Policies{AfterSB0Pri: uuid.Policy(n.net.AfterSB0P), AfterSB1Pri: uuid.Policy(n.net.AfterSB1P),
			AfterSB2Pri: uuid.Policy(n.net.AfterSB2P), AlwaysASBP: n.net.AlwaysASBP, RRConflict: conflict},
		DryRun: n.net.Tentative || n.session.IsDryRun(), Attaching: d.disk == state.Negotiating,
	}
}

// causeOf returns the cause that stands for the reason of a failed handshake.
func causeOf(r uuid.Reason) state.Cause {
	switch r {
	case uuid.ReasonUnrelated:
		return state.CauseUnrelatedData
	case uuid.ReasonNeedProtocol, uuid.ReasonNeedFeatures:
		return state.CauseHandshakeNeedsMore
	case uuid.ReasonSplitBrain:
		return state.CauseSplitBrain
	case uuid.ReasonInconsistentSource:
		return state.CauseInconsistentSource
	case uuid.ReasonPrimaryTarget:
		return state.CausePrimaryIsTarget
	case uuid.ReasonDryRun:
		return state.CauseDryRun
	}
	return state.CauseNone
}

// disconnectAsSplitBrain changes the outcome of a handshake into a disconnect for split brain.
func disconnectAsSplitBrain(out *uuid.Outcome) {
	out.Action, out.Reason = uuid.Disconnect, uuid.ReasonSplitBrain
	out.Helpers |= uuid.HelperSplitBrain
}

// peerConcludes reports whether the peer's handshake comes to the same result as ours. The peer uses the role
// that we told it, and our role may have changed since.
func (p *PeerDevice) peerConcludes(in *uuid.Input, result uuid.Result) bool {
	told := p.conn.announcedRole
	if p.established() || p.late {
		told = p.shownRole()
	}
	if in.Self.Primary == (told == state.Primary) {
		return true
	}
	theirs := *in
	theirs.Self.Primary = told == state.Primary
	if p.conn.comparesAllGenerations() {
		return p.compare9(&theirs).Result == result
	}
	return uuid.Handshake(&theirs).Result == result
}

// sameGen reports whether a and b have the same current, bitmap and history UUIDs.
func sameGen(a, b uuid.Gen) bool {
	return uuid.Same(a.Current, b.Current) && uuid.Same(a.Bitmap, b.Bitmap) &&
		uuid.Same(a.History[0], b.History[0]) && uuid.Same(a.History[1], b.History[1])
}

// giveUpHandshake gives up after a handshake that found no way to connect the data. A disk that is being attached,
// ours or the peer's, is refused. Otherwise the connection becomes StandAlone.
func (p *PeerDevice) giveUpHandshake(out uuid.Outcome, theirs bool) {
	d, c := p.dev, p.dev.c
	switch {
	case d.disk == state.Negotiating && p.established():
		c.requestFor(causeOf(out.Reason), out.Reason.String(), func(s *resource.State) { d.of(s).Move(state.Failed) })
	case theirs: // The peer comes to the same result when it hears from us, and stays without a disk.
		p.sendUUIDs(0)
		p.sendState()
	default:
		p.conn.giveUp(causeOf(out.Reason), out.Reason.String())
	}
}

// helpers runs the handlers that a handshake has asked for, such as split-brain.
func (c *Core) helpers(h uuid.Helpers, d *Device, n *Connection) {
	for _, k := range [...]struct {
		bit  uuid.Helpers
		name string
	}{
		{uuid.HelperInitialSplitBrain, "initial-split-brain"},
		{uuid.HelperPriLostAfterSB, "pri-lost-after-sb"},
		{uuid.HelperSplitBrain, "split-brain"},
		{uuid.HelperPriLost, "pri-lost"},
	} {
		if h&k.bit != 0 {
			c.runHandler(k.name, d, d.peers[n.idx])
		}
	}
}

// This part compares the configurations of two nodes, and adopts the options that the peer changes.

// onProtocol compares what both sides are configured to do. Mirrors
// receive_protocol.
func (c *Core) onProtocol(n *Connection, _ *PeerDevice, ev *Event) error {
	q := ev.Packet.Protocol
	differs := func(cause state.Cause, what string) error {
		n.giveUp(cause, "incompatible "+what+" settings")
		return nil
	}
	mirror := func(v uint32) uint32 { return uint32(uuid.Policy(v).Mirror()) }
	two := q.TwoPrimaries != 0
	switch {
	case Protocol(q.Protocol) != n.net.Protocol:
		return differs(state.CauseProtocolDiffers, "protocol")
	case mirror(q.AfterSB0P) != n.net.AfterSB0P:
		return differs(state.CauseAfterSB0PriDiffers, "after-sb-0pri")
	case mirror(q.AfterSB1P) != n.net.AfterSB1P:
		return differs(state.CauseAfterSB1PriDiffers, "after-sb-1pri")
	case mirror(q.AfterSB2P) != n.net.AfterSB2P:
		return differs(state.CauseAfterSB2PriDiffers, "after-sb-2pri")
	case q.ConnFlags&wire.CFDiscardMyData != 0 && n.discardOnce:
		return differs(state.CauseBothDiscard, "discard-my-data")
	case two != n.net.TwoPrimaries:
		return differs(state.CauseTwoPrimariesDiffers, "allow-two-primaries")
	case q.IntegrityAlg != n.net.IntegrityAlg:
		return differs(state.CauseIntegrityAlgDiffers, "data-integrity-alg")
	}
	n.session.ProtocolAccepted(q.ConnFlags&wire.CFDiscardMyData != 0, q.ConnFlags&wire.CFDryRun != 0)
	return nil
}

// onProtocolUpdate adopts the peer's new net options.
func (c *Core) onProtocolUpdate(n *Connection, _ *PeerDevice, ev *Event) error {
	q := ev.Packet.Protocol
	if q.Protocol < uint32(ProtocolA) || q.Protocol > uint32(ProtocolC) {
		return fmt.Errorf("protocol %d", q.Protocol)
	}
	n.net.Protocol, n.net.TwoPrimaries = Protocol(q.Protocol), q.TwoPrimaries != 0
	n.net.AfterSB0P = uint32(uuid.Policy(q.AfterSB0P).Mirror())
	n.net.AfterSB1P = uint32(uuid.Policy(q.AfterSB1P).Mirror())
	n.net.AfterSB2P = uint32(uuid.Policy(q.AfterSB2P).Mirror())
	n.net.IntegrityAlg = q.IntegrityAlg
	return nil
}

// onSyncParam compares the algorithms of both nodes during the handshake. Later it adopts the peer's changes
// of the algorithms and the resync rates. Mirrors receive_SyncParam.
func (c *Core) onSyncParam(n *Connection, p *PeerDevice, ev *Event) error {
	q := ev.Packet.SyncParam
	if !p.established() {
		n.hearVerifyAlg(q.VerifyAlg)
		if q.CSumsAlg != n.net.CsumsAlg {
			n.giveUp(state.CauseCsumsAlgDiffers, fmt.Sprintf("Different csums-alg settings. me=%q peer=%q", n.net.CsumsAlg, q.CSumsAlg))
		}
		return nil
	}
	n.net.VerifyAlg, n.net.CsumsAlg = q.VerifyAlg, q.CSumsAlg
	n.session.PeerVerifiesBy(q.VerifyAlg)
	p.conf.ResyncRate = q.ResyncRate
	p.conf.CPlanAhead, p.conf.CDelayTarget = q.CPlanAhead, q.CDelayTarget
	p.conf.CFillTarget, p.conf.CMaxRate = q.CFillTarget, q.CMaxRate
	return nil
}
