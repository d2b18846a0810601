package replication

import (
	"errors"
	"fmt"

	"github.com/urbd/urbd/replication/internal/nodes"
	"github.com/urbd/urbd/replication/internal/peerreport"
	"github.com/urbd/urbd/replication/internal/record"
	"github.com/urbd/urbd/replication/internal/twopc"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/transport/wire"
)

// This file filters the packets of a witness (NetConf.Witness), which is a tie-breaker on a machine that the other
// nodes, here called servers, do not trust. The filter passes what a diskless Secondary needs in order to vote, and
// nothing else. There is no other filter between a witness and the core. The votes are on the record, the value by
// which the nodes agree on their Primary (record_step.go). A term is a round of that agreement, and a lease is a
// voter's promise to elect no other Primary for a second.
//
// A compromised witness can still lie with its vote. While the servers are connected to each other, they do not need
// that vote, and ignore any report in which the witness knows more than they do. While they are apart, nobody can check
// what it says about the other server.

// witnesses returns the peers that are witnesses.
func (c *Core) witnesses() (set nodes.Set) {
	for _, n := range c.connections() {
		if n != nil && n.net.Witness {
			set |= n.node()
		}
	}
	return set
}

// screenWitness reports whether a packet of a witness is to be handled, and blanks the fields that are not believed. It
// breaks the connection if no honest witness would have sent the packet.
func (n *Connection) screenWitness(k *wire.Packet) (passes bool) {
	switch k.Code {
	case wire.PPing, wire.PPingAck, wire.PDisconnect, wire.PAbsence:
		return true
	case wire.PPeerReport, wire.PVote, wire.PTwoPCPrepare, wire.PTwoPCPrepRsz, wire.PTwoPCCommit, wire.PTwoPCAbort,
		wire.PTwoPCYes, wire.PTwoPCNo, wire.PTwoPCRetry:
		return true // Their handlers decode them, and then call the functions below.
	case wire.PProtocol:
		k.Protocol.ConnFlags = 0
		return true
	case wire.PSizes:
		*k.Sizes = wire.Sizes{MaxBioSize: wire.MaxBioSize}
		return true
	case wire.PState:
		w := k.State
		if state.Role(w.Role()) != state.Primary && w.Disk() == uint8(state.Diskless) && state.Repl(w.Conn()) <= state.Established {
			k.State &^= wire.StateCacheUnverified | wire.StateLeftBehind
			return true
		}
	case wire.PALSeq, wire.PUUIDs110, wire.PCurrentUUID, wire.PSyncParam89, wire.PProtocolUpdate, wire.PDagtag, wire.PPeerDagtag,
		wire.PPeersInSync, wire.PFlushForward, wire.PFlushRequestsAck, wire.PUnplugRemote:
		return false // A tie-breaker may send these. They could change our disk or our options, and no vote needs them.
	}
	n.fail(state.ProtocolError, state.CauseProtocolError, fmt.Sprintf("packet %v: a witness only votes", k.Code))
	return false
}

// reportOfWitness returns the part of a status report that we accept from a witness.
func reportOfWitness(s *peerreport.Report) peerreport.Report {
	return peerreport.Report{Disk: state.Diskless, Flags: s.Flags & (peerreport.Durable | peerreport.Settled), Resync: peerreport.KnowsFlags,
		Writers: s.Writers, Serial: s.Serial, Echo: s.Echo, Superseded: s.Superseded}
}

// screenWitnessMessage is screenWitness for a message of a transaction. The witness may connect and leave, and may pass on
// the transactions of a server that does not reach us.
func (n *Connection) screenWitnessMessage(m *twopc.Message) (passes bool, err error) {
	c, t := n.c, n.c.transactions()
	answer := func(k twopc.Kind) {
		c.sendTransactionMessage(int(n.peer), &twopc.Message{Kind: k, ID: m.ID, Change: m.Change})
	}
	m.Size, m.Primaries = 0, m.Primaries&c.possiblePrimaries()
	switch {
	case m.Kind == twopc.Commit || m.Kind == twopc.Abort:
		return t.MayBeEndedBy(int(n.peer), m.ID), nil
	case m.Kind != twopc.Prepare:
		return true, nil
	case m.Change.Resize.Is:
		answer(twopc.No) // The witness could name any size in the commit.
		return false, nil
	case m.Initiator == int(n.peer):
		if !mayWitnessAsk(&m.Change) {
			return false, errors.New("a witness may only connect and leave")
		}
		return true, nil
	}
	initiator := c.connOf(uint8(m.Initiator))
	isForUs := m.Change.Target == int(c.cfg.NodeID) || m.Change.Target == twopc.NoNode && m.Change.Link != twopc.Keeps
	if !isForUs && !c.connectedNodes().Has(m.Initiator) {
		return true, nil // Such a transaction only tells us who is Primary.
	}
	if initiator != nil {
		initiator.checkAlive() // An honest witness passes this on only if that server has lost us.
	}
	answer(twopc.Retry)
	return false, nil
}

// mayWitnessAsk reports whether a change concerns only the witness itself.
func mayWitnessAsk(ch *twopc.Change) bool {
	w := ch.Request()
	if ch.Link != twopc.Keeps && ch.Target == twopc.NoNode {
		return false
	}
	isHarmless := w.Want == twopc.WantNothing || w.Want == twopc.WantSecondary || w.Want == twopc.WantVolumeGone || w.Want == twopc.WantDisconnect
	return isHarmless && !w.OutdatesPeer
}

// possiblePrimaries returns the nodes of which a witness is believed if it calls them Primary: this node, the servers
// that are out of reach, and those that have told us so themselves.
func (c *Core) possiblePrimaries() nodes.Set {
	set, near := c.self(), c.connectedNodes()
	for _, n := range c.connections() {
		if n != nil && !n.net.Witness && (near&n.node() == 0 || n.role == state.Primary || n.link.mayBePrimary) {
			set |= n.node()
		}
	}
	return set
}

// lastTermOfWitness is the limit on the terms that a witness may report, so that it cannot use up all terms. Honest
// nodes would need 17 billion elections to get there.
const lastTermOfWitness record.Term = 1 << 63

// takeWitnessVoteReport checks and stores the latest vote report of a witness. The witness gets no term, so it neither
// leads nor proposes records.
func (p *PeerDevice) takeWitnessVoteReport(r record.Report) error {
	if r.Serves || r.Stays || r.Joins || r.IsSecond || r.Ask != 0 {
		return errors.New("a witness is never Primary")
	}
	if max(r.Promised, r.Newest.Term) >= lastTermOfWitness {
		return errors.New("it tells of a term after which there might be no further one")
	}
	r.Claims, r.StartsOver, r.Ticks = 0, false, 0
	r.Mesh &= p.dev.configuredNodes() // With a node that only a peer knows, disksDecide would be false (rule CurrentVoters).
	p.exchange().voteReports.held = &r
	p.hearHeldVoteReport()
	return nil
}

// hearHeldVoteReport passes the witness's vote report to the record's rules. It holds the report back if the report has
// news that the connected servers would know themselves if it were true. To the rules such a report is merely late, and
// the witness counts as absent meanwhile. An honest witness is ahead of the servers only while a server's own report is
// in flight.
func (p *PeerDevice) hearHeldVoteReport() {
	d, r := p.dev, &p.exchange().voteReports
	switch {
	case r.held == nil || !p.conn.usable():
	case d.record.rules.IsNews(r.held) && d.serversAreTogether():
		d.record.rules.Lose(int(p.conn.peer))
	default:
		p.hearVoteReport(r.held)
		r.held = nil
	}
}

// serversAreTogether reports whether the connected servers know all that a witness could tell them.
func (d *Device) serversAreTogether() bool {
	if !d.recorded() {
		return d.seesAll()
	}
	return d.record.rules.HasMajority(d.memberSet() &^ d.c.witnesses())
}

// witnessLeaseDelay is how long the servers get to grant a lease before the witness is asked too, in ns. A lease is
// renewed 400 ms before its end, so a witness with a round trip of 300 ms still keeps reads from waiting for a dead
// server.
const witnessLeaseDelay = 100e6

// witnessLeaseDue returns when the witness is asked for the lease that we wait for, or 0.
func (d *Device) witnessLeaseDue() int64 {
	if since := d.record.rules.AwaitsLeaseSince(); since != 0 && d.c.witnesses() != 0 {
		return since + witnessLeaseDelay
	}
	return 0
}

// needsWitnessForLease reports whether our request for a lease goes to the witness too. While the servers answer in
// time it does not, so reads cost the witness nothing. Leaving out a voter is always safe.
func (d *Device) needsWitnessForLease() bool {
	due := d.witnessLeaseDue()
	return due != 0 && (d.c.now >= due || !d.serversAreTogether())
}
