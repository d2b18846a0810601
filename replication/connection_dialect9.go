package replication

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/urbd/urbd/replication/internal/nodes"
	"github.com/urbd/urbd/replication/internal/twopc"
	"github.com/urbd/urbd/replication/internal/uuid9"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/unit"
	"github.com/urbd/urbd/transport/wire"
)

// This file has the state that is special to DRBD 9's dialect, and the packets that only this dialect has or that have
// another meaning in it. A connection speaks it from protocol level 118 on. Packets that both dialects have in common
// go through receiver.go.
//
// In this dialect the nodes agree on each state change, and on each new connection, in a two-phase commit that is
// called a transaction (state_transaction.go). A dagtag is the position of a write in the stream of a node's writes.

// cluster9 is the state that a resource keeps for DRBD 9's dialect.
type cluster9 struct {
	twoPC      twopc.Node
	ownRequest *agreement  // The request that our running transaction is about.
	connecting *Connection // The connection that our running transaction makes, if it is a connect.
	tries      uint        // How often we have had to retry since our last commit. It lengthens the back-off.
	dagtag     uint64      // The total number of sectors that our applications have written.
}

// free reports whether a transaction may begin: none is running, and the outcome of the last one has been
// carried out.
func (c *cluster9) free() bool { return !c.twoPC.Busy() && len(c.twoPC.Out) == 0 }

// link9 is the state that a connection keeps for DRBD 9's dialect.
type link9 struct {
	ack     lateAck
	joined  bool      // The connect transaction has been committed.
	met     bool      // A connect transaction has been committed at least once since this core began (RECONNECT).
	refused objection // Why the peer's data and ours cannot be connected.
	failing bool      // We are about to end the connection, and do not vote on it.
	tagged  bool      // The peer has been told our dagtag over this connection.
	dagtag  uint64    // Our dagtag as the peer knows it.

	introduced bool // The peer has said that it has told us of all its volumes.

	lostToReport       nodes.Set // The Primaries that we have lost and have not yet reported to this kernel peer (P_PEER_DAGTAG).
	reportedLost       uint8     // The Primary that this kernel peer has reported as lost.
	reportedLostDagtag uint64    // The last dagtag that the peer got from that Primary, or 0 if there is no report.

	prepared             preparedChange // The change to which we have last voted yes in a transaction with the peer.
	leaves               int            // How many orderly disconnects are under way, for which the Primary drops voters.
	peerPersistsOutdated bool           // The peer has agreed to leave with Outdated disks.

	mayBePrimary bool // We have agreed to the peer's promotion, and have not heard of its demotion.

	disconnectDue int64 // Until when the peer's disconnect is deferred, or 0: see deferDisconnect.
}

// exchange9 holds what the two nodes have told each other about a volume over the current connection.
type exchange9 struct {
	peerUUIDs    *uuid9.Ancestry // The generations that the peer last announced, or nil.
	sentUUIDs    uuid9.Ancestry  // The generations that we last announced to the peer.
	connectState wire.StateWord  // The peer's P_STATE from the connect transaction, in 8.4's numbers, or 0 until it arrives.

	written      bool // A Primary writes to the peer, according to our last trace.
	resyncServed bool // A resync from us has ended, and some of its bits may still be set.

	agreedSize unit.Sector // The size of the last committed resize, or 0 once the peer's status report has it.

	voteReports voteReports

	peerExchange
}

// exchange returns what has been exchanged about the volume since the connection came up.
func (p *PeerDevice) exchange() *exchange9 {
	if p.exchanged == nil {
		p.exchanged = &exchange9{}
	}
	return p.exchanged
}

// word converts a state word into the connection's dialect. It sets the quorum bit, because every node has
// quorum unless the option is in use.
func (n *Connection) word(w wire.StateWord) wire.StateWord {
	if n.speaksDRBD9() {
		return w.Disks9() | wire.StateQuorum
	}
	return w
}

// isJoining reports whether the streams are up, but the connect transaction has not been committed. No other
// transaction reaches the peer by this connection yet.
//
// So the peer cannot vote on a disconnect, which then ends the connection as if it had broken. The peer would otherwise
// be excluded from quorum without having persisted Outdated (rule QuorumCount), and two partitions could have quorum.
func (n *Connection) isJoining() bool { return n.usable() && n.usesTransactions() && !n.link.joined }

// connectedNodes returns the nodes that we are connected to, with a committed connect transaction.
func (c *Core) connectedNodes() (near nodes.Set) {
	for _, n := range c.connections() {
		if n != nil && n.usable() && n.link.joined {
			near |= nodes.Of(int(n.peer))
		}
	}
	return near
}

// anyUnreachable reports whether at least one other node of set has no connection to us.
func (c *Core) anyUnreachable(set nodes.Set) bool { return set&^(c.connectedNodes()|c.self()) != 0 }

// neighbour returns any connection over which we can begin a transaction with the cluster, or nil.
func (c *Core) neighbour() *Connection {
	for _, n := range c.connections() {
		if n != nil && n.usable() && n.link.joined {
			return n
		}
	}
	return nil
}

// handlers9 has the handlers that take precedence over those of receiver.go in DRBD 9's dialect.
var handlers9 = [0x60]packetHandler{
	wire.PState:         (*Core).onState9,
	wire.PUUIDs110:      (*Core).onUUIDs110,
	wire.PCurrentUUID:   (*Core).onCurrentUUID,
	wire.PTwoPCPrepare:  (*Core).onTwoPC,
	wire.PTwoPCCommit:   (*Core).onTwoPC,
	wire.PTwoPCAbort:    (*Core).onTwoPC,
	wire.PTwoPCYes:      (*Core).onTwoPC,
	wire.PTwoPCNo:       (*Core).onTwoPC,
	wire.PTwoPCRetry:    (*Core).onTwoPC,
	wire.PTwoPCPrepRsz:  (*Core).onTwoPC,
	wire.PDisconnect:    (*Core).onDisconnect9,
	wire.PConfirmStable: (*Core).onConfirmStable,
	wire.PDagtag:        (*Core).onDagtag,
	wire.PPeerAck:       (*Core).onPeerAck,
	wire.PPeerDagtag:    (*Core).onPeerDagtag,
	wire.PPeersInSync:   (*Core).onPeersInSync,
}

// handler9 returns the handler of a packet that belongs to DRBD 9 or to urbd alone, and nil for any other
// packet.
func (n *Connection) handler9(code wire.Code) packetHandler {
	switch {
	case int(code) < len(handlers9) && n.speaksDRBD9():
		return handlers9[code]
	case code == wire.PPeerReport:
		return (*Core).onStatusReport
	case code == wire.PVote:
		return (*Core).onVote
	case code == wire.PALSeq:
		return (*Core).onALSeq
	case code == wire.PAbsence:
		return (*Core).onAbsence
	}
	return nil
}

// onPacket9 handles a packet that DRBD 9's dialect does not share with that of 8.4. It returns false for any
// other packet.
func (c *Core) onPacket9(n *Connection, ev *Event) bool {
	k := ev.Packet
	take := n.handler9(k.Code)
	if take == nil {
		return false
	}
	var p *PeerDevice
	if k.Volume != wire.VolumeNone {
		p = n.peerDevice(k.Volume)
	}
	if p == nil && !mayLackVolume(k) {
		return true // The packet is about a volume that is not configured here.
	}
	err := error(nil)
	if ev.Stream == wire.Data && !n.session.KnowsProtocol() {
		err = errors.New("it came before P_PROTOCOL")
	} else {
		err = take(c, n, p, ev)
	}
	if err != nil {
		n.fail(state.ProtocolError, state.CauseProtocolError, fmt.Sprintf("packet %v: %v", k.Code, err))
	}
	if k.Code != wire.PPeerAck && k.Code != wire.PDagtag || !n.sendsReports() && k.Code == wire.PDagtag {
		c.markRulesDue()
	}
	if k.Code == wire.PState || k.Code == wire.PTwoPCCommit || !n.sendsReports() {
		c.runClusterRules() // The next packet may be a write that depends on the outcome of the rules.
	}
	return true
}

// mayLackVolume reports whether a packet has to be handled even if it names no volume of ours.
func mayLackVolume(k *wire.Packet) bool {
	return k.Volume == wire.VolumeNone || k.TwoPC != nil || k.Vote != nil
}

// onState9 takes a P_STATE. A connection counts as made only when all nodes have agreed to it, so a state
// that arrives earlier is kept until then. Mirrors receive_state of DRBD 9.
func (c *Core) onState9(n *Connection, p *PeerDevice, ev *Event) error {
	w := ev.Packet.State
	if p == nil && isEndOfIntroduction(w) && n.endsIntroduction() {
		n.link.introduced = true
		if !n.link.joined {
			c.voteOnConnect(n)
		}
		return nil
	}
	if p == nil { // The packet tells the role of the whole resource.
		if role := state.Role(w.Role()); n.link.joined && (role == state.Secondary || role == state.Primary && len(c.vols) == 0) {
			n.takeRole(role)
		}
		return nil
	}
	w = w.Disks84()
	p.hearStatusReport()
	p.hearCacheFlag(w)
	if !n.link.joined {
		p.exchange().connectState = w
		n.metAsPrimary = state.Role(w.Role()) == state.Primary
		c.voteOnConnect(n)
		return nil
	}
	return p.stateArrived(w)
}

// onPairState9 takes the P_STATE of the other node of a pair. The caller has converted the disk states in w to DRBD
// 8.4's numbering, which the core uses for the state words of both dialects.
func (p *PeerDevice) onPairState9(w wire.StateWord) error {
	c, n := p.dev.c, p.conn
	raw, _ := state.DiskFrom84(w.Disk())
	attaches := raw == state.Negotiating || p.dev.disk == state.Negotiating
	if raw == state.Negotiating && p.dev.disk >= state.Negotiating {
		p.buildUUIDs110(0) // The peer will compare its generations with those that we send next.
	}
	err := c.onState(n, p, &Event{Now: c.now, Packet: &wire.Packet{Code: wire.PState, Volume: p.dev.vol, State: w}})
	if is := state.Repl(w.Conn()); err == nil && p.repl == state.Behind && (is == state.SyncSource || is == state.PausedSyncS) && p.dev.disk >= state.Inconsistent {
		p.startTarget9() // The peer has told us all blocks that we missed.
	}
	if err == nil && attaches {
		p.dropBitsIfEqual()
	}
	return err
}

// onDisconnect9 takes a P_DISCONNECT, with which the peer gives up the connection.
func (c *Core) onDisconnect9(n *Connection, _ *PeerDevice, _ *Event) error {
	o := cmp.Or(n.link.refused, objection{state.CausePeerGivesUp, "the peer has given up the connection"})
	n.giveUp(o.cause, o.why)
	return nil
}

// onConfirmStable takes a P_CONFIRM_STABLE. A peer whose activity log is full sends it to say that some
// writes are stable before their epoch has ended. The peer reports the rest of the epoch as usual.
func (c *Core) onConfirmStable(n *Connection, _ *PeerDevice, ev *Event) error {
	k := ev.Packet
	first, epoch, left := int32(-1), uint32(0), k.SetSize
	for i := c.tl.from(n.oldest); i >= 0 && left > 0; i = c.tl.at(i).next {
		r := c.tl.at(i)
		if !r.isWrite() || !r.net[n.idx].inFlight() {
			continue
		}
		if first < 0 {
			if r.blockID() != k.BlockID {
				return fmt.Errorf("block %x is reported stable, %x is the oldest", k.BlockID, r.blockID())
			}
			first, epoch = i, r.epoch
		}
		left--
		if r.epoch != epoch || left == 0 && r.blockID() != k.Youngest {
			return fmt.Errorf("%d writes from block %x to %x are reported stable, which were not sent so", k.SetSize, k.BlockID, k.Youngest)
		}
	}
	if left > 0 || first < 0 {
		return fmt.Errorf("%d writes are reported stable, not as many were sent", k.SetSize)
	}
	c.ackSome(n, first, k.SetSize)
	return nil
}

// ackSome marks count writes as stable on the peer, starting at the index first of the transfer log.
func (c *Core) ackSome(n *Connection, first int32, count uint32) {
	c.ackPeer9(n, first, count)
	n.oldest.idx = -1
	for i := first; i >= 0 && count > 0; {
		r := c.tl.at(i)
		i = r.next
		if r.isWrite() && r.net[n.idx].inFlight() {
			count--
			c.mod(r, r.dev.peers[n.idx], barrierAcked)
		}
	}
}
