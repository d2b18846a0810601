package replication

import (
	"cmp"
	"fmt"

	"github.com/urbd/urbd/replication/internal/twopc"
	"github.com/urbd/urbd/replication/internal/uuid9"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/uuid"
	"github.com/urbd/urbd/transport/wire"
)

// This file has the connect transaction, which is used from protocol level 118 on. When it is prepared, both nodes send
// their sizes, generations and states. Each then votes on whether their data can be connected, and they begin to
// replicate at the commit.
//
// A transaction is a two-phase commit of all connected nodes (state_transaction.go). What a node sends about its
// volumes is called its introduction. A vote of No ends the connection for good, so a conflict that may pass breaks the
// connection instead, and it is tried again. A Primary is replaced if the record, the value by which the nodes agree on
// their Primary, names a node that was promoted later.

// connect9 continues with a connection whose streams are up. The node with the lower node-id begins the
// transaction.
func (n *Connection) connect9() {
	if n.c.cfg.NodeID < n.peer {
		n.beginConnectTransaction()
	}
}

// beginConnectTransaction begins the connect transaction as soon as no other transaction is running.
func (n *Connection) beginConnectTransaction() {
	c, session := n.c, n.session
	gone := func() bool { return session.HasEnded() || n.link.joined }
	c.when(func() bool { return gone() || c.drbd9.free() }, func() {
		if gone() {
			return
		}
		n.eachPeerDevice(func(p *PeerDevice) { p.exchange().connectState = 0 })
		value := wire.StateWord(0).WithRole(uint8(c.role)).WithConn(uint8(state.Connected))
		c.beginTransaction(nil, n, twopc.Change{Volume: wire.VolumeNone, Target: int(n.peer), Mask: uint32(wire.StateRole | wire.StateConn),
			Value: uint32(value), Link: twopc.Connects}, twopc.Later)
		c.voteOnConnect(n)
	})
}

// introduce9 sends the peer everything that it needs to compare our volumes with its own.
func (n *Connection) introduce9() {
	n.announcedRole = n.c.role
	if n.c.resuming && n.c.isCluster() {
		n.announcedRole = state.Primary // A node that is resuming as Primary counts as Primary in the transaction.
	}
	n.eachPeerDevice(func(p *PeerDevice) {
		if !p.dev.leftPeers {
			p.introduce(state.Repl(state.Connecting))
		}
	})
	if n.endsIntroduction() {
		last := wire.StateWord(0).WithRole(uint8(n.c.role)).WithConn(uint8(state.Connecting))
		n.send(wire.Data).Packet = wire.Packet{Code: wire.PState, Volume: wire.VolumeNone, State: last}
	}
}

// isEndOfIntroduction reports whether a P_STATE of the whole resource ends the peer's introduction, after the P_STATE
// packets of all volumes.
func isEndOfIntroduction(w wire.StateWord) bool { return state.Conn(w.Conn()) == state.Connecting }

// eachCommonVolume calls f for the volumes that a connect transaction is about. A volume that only one node has is left
// out, and joins later as a new volume does. Every volume that the peer has begins its introduction with P_SIZES.
//
// If a volume is removed after a handshake has named it, that handshake starts again. A kernel does not say when it has
// introduced all its volumes, so beside one the node with the additional volume waits until the transaction times out.
func (n *Connection) eachCommonVolume(f func(*PeerDevice)) {
	n.eachPeerDevice(func(p *PeerDevice) {
		if !p.dev.leftPeers && (p.peerMax != 0 || !n.link.introduced) {
			f(p)
		}
	})
}

// voteOnConnect casts our vote on a connection, once the peer has sent the state of every volume.
func (c *Core) voteOnConnect(n *Connection) {
	if !c.drbd9.twoPC.Awaits(int(n.peer)) || n.link.failing {
		return // Our vote on this connection is not due, for example because another transaction is running.
	}
	all, conflict := true, objection{}
	n.eachCommonVolume(func(p *PeerDevice) { all = all && p.exchange().connectState != 0 })
	if !all || n.anyPeerDevice((*PeerDevice).exclusionIsStored) {
		return
	}
	if n.anyPeerDevice((*PeerDevice).yieldsToCrashedPrimary) {
		return
	}
	if n.anyPeerDevice((*PeerDevice).switchToCurrentData) {
		n.connectAnew("our disk has turned out to be old: connecting anew")
		return
	}
	n.eachCommonVolume(func(p *PeerDevice) {
		p.exposeNewerGeneration()
		p.finishInterruptedGeneration()
		conflict = cmp.Or(conflict, p.objection())
	})
	if conflict.stands() && c.isCluster() && n.anyPeerDevice((*PeerDevice).hasLeftAnnouncedGeneration) {
		n.connectAnew("our generation has changed during the handshake: connecting anew")
		return
	}
	if conflict.stands() && c.isCluster() && n.anyPeerDevice((*PeerDevice).confirmDiskIsCurrent) {
		n.connectAnew("our disk has turned out to be UpToDate: connecting anew")
		return
	}
	if c.isCluster() && n.waitsForDemotion(conflict) {
		return
	}
	if c.isReplaced() { // The peer may need to connect to the new Primary, and cannot while it is connected to us.
		n.failAfterPeer(state.CauseReconnect, "another node has been promoted since: connecting anew once this one is Secondary")
		return
	}
	if conflict.cause == state.CausePrimaryIsTarget && uuid.Policy(n.net.RRConflict) == uuid.ASBRetryConnect {
		n.refused = n.refused || c.resuming
		n.fail(state.NetworkFailure, conflict.cause, conflict.why+": connecting anew")
		return
	}
	temporary := sizeMismatch{objection: conflict, mayGrow: true}
	if n.anyPeerDevice(func(p *PeerDevice) bool { return p.exchange().sizeMismatch == temporary }) {
		n.endForSizeMismatch(temporary)
		return
	}
	vote := twopc.Yes
	n.link.refused = conflict
	if conflict.stands() {
		vote = twopc.No
	} else if id := c.drbd9.twoPC.Votes().ID; id.Initiator == int(n.peer) {
		n.link.prepared = preparedChange{id: id, connects: true}
	}
	c.transactions().Decide(vote)
	c.runTransactionOutput()
}

// hasLeftAnnouncedGeneration reports whether our disk has another generation than the peer was told, for example because a
// resync from a third node has ended, or because the disk has just been attached. A conflict that was found with
// the old one may not exist any more.
func (p *PeerDevice) hasLeftAnnouncedGeneration() bool {
	w := p.exchange()
	wasCompared := w.sentUUIDs.Current != 0 || w.peerUUIDs != nil && p.conn.sendsReports()
	return wasCompared && p.dev.attached() && !uuid.Same(w.sentUUIDs.Current, p.dev.gens.Current())
}

// waitsAsPrimary reports whether requests wait for quorum, for data, or for a new daemon to become Primary again. The
// node then counts as suspended in the sense of on-suspended-primary-outdated.
func (c *Core) waitsAsPrimary() bool { return c.susp&(SuspQuorum|SuspNoData) != 0 || c.resuming }

// waitsForDemotion handles a Primary that meets another Primary, or newer data. If that Primary is going to be demoted,
// by on-suspended-primary-outdated or because the record has replaced it, or if rr-conflict asks for a retry, the
// connection must not be given up. The function then breaks it, so that it is tried again, and returns true. conflict
// is the zero value if the handshake has found none.
func (n *Connection) waitsForDemotion(conflict objection) bool {
	c, meetsRival, meetsNewerData := n.c, false, false
	n.eachCommonVolume(func(p *PeerDevice) {
		rival := state.Role(p.exchange().connectState.Role()) == state.Primary || p.peerReport().Writers&^c.self() != 0
		meetsRival = meetsRival || rival && !n.allowsTwoPrimaries()
		meetsNewerData = meetsNewerData || p.isPastExposed()
	})
	meetsNewerData = meetsNewerData || c.rivalGivesWay() && conflict.cause == state.CausePrimaryIsTarget
	outrun := meetsRival || meetsNewerData
	// If the record has not replaced us and the peer has no newer data, the rival Primary has to give way.
	staysByRecord := c.hasRecord() && n.keepsRecords() && !c.isReplaced() && !meetsNewerData
	hasOutrunPeer := conflict.cause == state.CauseInconsistentSource
	// Without a conflict the peer may only be finishing the writes of a lost Primary, and the transaction decides.
	isRetried := uuid.Policy(n.net.RRConflict) == uuid.ASBRetryConnect || c.rivalGivesWay() && (conflict.stands() || c.cfg.Options.ForceSecondary)
	cause, why := cmp.Or(conflict.cause, state.CauseReconnect), cmp.Or(conflict.why, "others have gone on without this Primary")+": connecting anew"
	switch {
	case !c.inUse() && hasOutrunPeer && c.rivalGivesWay():
		n.failAfterPeer(cause, why) // A refusal could reach that Primary before the states that make it give way.
		return true
	case !c.inUse() && n.announcedRole == state.Primary && outrun:
		// We are Secondary by now, but the peer still treats us as the Primary that we announced.
	case !c.inUse() || !outrun:
		return false
	case c.cfg.Options.ForceSecondary && (c.waitsAsPrimary() && !staysByRecord || c.failIO):
		c.out.Trace = append(c.out.Trace, Transition{Kind: StOutrun, Vol: -1, Conn: int(n.idx), Why: "on-suspended-primary-outdated"})
	case !isRetried:
		return false
	case c.cfg.NodeID > n.peer:
		n.failAfterPeer(cause, why)
		return true
	}
	n.fail(state.NetworkFailure, cause, why)
	return true
}

// failAfterPeer ends a connection after a delay in which the peer can read what we have sent. A peer that has begun the
// transaction evaluates the handshake after us, and may be the Primary that has to give way.
func (n *Connection) failAfterPeer(cause state.Cause, why string) {
	n.link.failing = true
	n.afterInSession(n.pingTimeout(), func() { n.fail(state.NetworkFailure, cause, why) })
}

// voteOnPendingConnects casts our vote on a connection whose peer had sent all its states before the transaction began
// here.
func (c *Core) voteOnPendingConnects() {
	for _, n := range c.connections() {
		if n != nil && n.usable() && c.drbd9.twoPC.Busy() {
			c.voteOnConnect(n)
		}
	}
}

// An objection is a reason why two nodes cannot be connected. The zero value means that there is none.
type objection struct {
	cause state.Cause
	why   string
}

func (o objection) stands() bool { return o.cause != state.CauseNone }

// objection returns the reason why the volume cannot be connected to the peer's, if there is one.
func (p *PeerDevice) objection() objection {
	c, w := p.dev.c, p.exchange().connectState
	role := state.Role(w.Role())
	if m := p.exchange().sizeMismatch; m.stands() {
		return m.objection
	}
	if p.dev.isLeftBehind() && (role == state.Primary || p.hasOtherPrimary()) {
		return objection{state.CauseLeftBehind, "the other Primary has gone on without this one: run 'secondary --force' here"}
	}
	if role == state.Primary && c.inUse() && !p.conn.allowsTwoPrimaries() {
		return objection{state.CauseTwoPrimaries, "Multiple primaries not allowed by config"}
	}
	real, err := p.peerDiskOf(w.Disk())
	if err != nil {
		return objection{state.CauseProtocolError, err.Error()}
	}
	if c.isCluster() && real >= state.Inconsistent && p.dev.disk != state.UpToDate && p.isPastExposed() {
		return objection{state.CausePeerLacksData, fmt.Sprintf("Can only connect to data with current UUID=%016X", p.dev.gens.Exposed())}
	}
	if p.exchange().peerUUIDs == nil || real < state.Negotiating || p.dev.disk < state.Negotiating {
		return objection{}
	}
	out := p.handshakeOutcome(real, role)
	if out.Action != uuid.Disconnect && out.Action != uuid.Retry {
		return objection{}
	}
	c.helpers(out.Helpers, p.dev, p.conn)
	return objection{causeOf(out.Reason), out.Reason.String()}
}

// refuse9 gives up a connection to a peer whose data cannot be connected to ours. It sends P_DISCONNECT and
// leaves the closing to the peer, because a peer that found the streams closed first would try again.
func (n *Connection) refuse9() {
	o := cmp.Or(n.link.refused, objection{state.CausePeerRefuses, "the peer refuses to connect"})
	n.send(wire.Data).Packet.Code = wire.PDisconnect
	n.want, n.wantCause, n.wantWhy = state.StandAlone, o.cause, o.why
	n.afterInSession(n.pingTimeout(), func() { n.giveUp(o.cause, o.why) })
}

// joined completes a connection whose transaction has been committed. The states that the peer sent during
// the transaction take effect now.
func (n *Connection) joined() {
	c := n.c
	n.link.joined, n.link.met, n.lastDisconnect = true, true, endedByFault
	n.metAsPrimary = false
	n.eachPeerDevice(func(p *PeerDevice) {
		if !n.usable() || p.established() || p.dev.leftPeers {
			return
		}
		if p.exchange().connectState == 0 || p.peerMax == 0 && n.link.introduced {
			p.late = true // The peer does not have this volume yet.
			return
		}
		if m := p.exchange().sizeMismatch; m.stands() { // The peer told its sizes anew after our vote.
			n.endForSizeMismatch(m)
			return
		}
		// We announced no dirty bits in the same generation, so the peer takes the disks for equal. But bits have been
		// set since.
		if said := p.exchange().peerUUIDs; n.comparesDirtyBits() && !(c.isCluster() && n.sendsReports()) && said != nil && uuid.Same(said.Current, p.sent.Current) &&
			p.sent.DirtyBits == 0 && p.exchange().sentUUIDs.Flags&uuid9.BitsUnreported == 0 && p.weight() > 0 && !p.syncsGrowthInPlace() {
			n.connectAnew("blocks were written since the peer heard that none differ: connecting anew")
			return
		}
		if err := p.connectCommitted(p.exchange().connectState); err != nil {
			n.fail(state.ProtocolError, state.CauseProtocolError, err.Error())
		}
	})
	n.session.HandshakeEnded()
	n.tellRole()
	if c.isCluster() && n.usable() {
		n.discardOnce, n.refused = false, false
	}
}

// compare runs the sync handshake of a volume in the connection's dialect.
func (p *PeerDevice) compare(in *uuid.Input) uuid.Outcome {
	if p.conn.comparesAllGenerations() {
		return p.compare9(in)
	}
	return p.dev.gens.Handshake(int(p.conn.peer), in)
}

// compare9 runs the sync handshake of a volume by the rules of DRBD 9.
func (p *PeerDevice) compare9(in *uuid.Input) uuid.Outcome {
	n := p.conn
	if p.exchange().peerUUIDs == nil {
		return uuid.Outcome{}
	}
	l := p.link9()
	said, _ := p.dev.gens.Heard(l.Peer)
	in.Peer.Announced = said
	if !p.established() {
		l.Missed(&p.exchange().sentUUIDs, p.exchange().peerUUIDs)
	}
	if !n.c.isCluster() && in.Attaching && in.Self.Disk > state.Inconsistent && p.established() {
		in.Self.Disk = state.Consistent // The peer counts our disk as Consistent, and we must conclude the same.
	}
	out, v := uuid9.Handshake(l, &p.exchange().sentUUIDs, p.exchange().peerUUIDs, in)
	out.OverChanges = n.isUrbdPair() && v.Rule != "lost-disk" && uuid9.OverChanges(&out, in)
	if n.c.isCluster() && out.Reason == uuid.ReasonInconsistentSource {
		out.Action = uuid.BecomeSource // The source begins once it has got its missing data from a third node.
	}
	if n.c.isCluster() && (v.Rule == "sync-source-missed-finish" && in.Self.Disk != state.UpToDate ||
		v.Rule == "sync-target-peer-missed-finish" && in.Peer.Disk != state.UpToDate) {
		return uuid.Outcome{} // The node that keeps the bitmap for the other must first get all data from a third node.
	}
	return out
}

// link9 describes the connection for package uuid9.
func (p *PeerDevice) link9() *uuid9.Link {
	n := p.conn
	return &uuid9.Link{Self: int(n.c.cfg.NodeID), Peer: int(n.peer), Version: n.version, Ours: n.knowsUrbdHandshake(), Async: n.net.Protocol != ProtocolC, ResolveConflicts: n.resolve}
}

// dropBitsIfEqual drops the bitmap and the bitmap UUID toward the other node of a pair, if both disks have the same
// data. The peer does the same on its side.
func (p *PeerDevice) dropBitsIfEqual() {
	d := p.dev
	said := p.exchange().peerUUIDs
	if p.repl != state.Established || said == nil || p.claimsGrowth || min(d.disk, p.disk) < state.Outdated || p.disk == state.DUnknown ||
		p.gen().Bitmap == 0 && (p.weight() == 0 || p.bothMarked()) || !p.conn.usable() || !uuid.Same(d.gens.Current(), said.Current) {
		return
	}
	p.forgetBits()
}

// tellRole sends the role of a resource without volumes. Other resources send it in each volume's state.
func (n *Connection) tellRole() {
	if len(n.c.vols) == 0 && n.usable() {
		n.send(wire.Data).Packet = wire.Packet{Code: wire.PState, Volume: wire.VolumeNone, State: wire.StateWord(0).WithRole(uint8(n.c.role))}
	}
}
