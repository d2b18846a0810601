package replication

import (
	"cmp"
	"math/bits"
	"slices"

	"github.com/urbd/urbd/replication/internal/nodes"
	"github.com/urbd/urbd/replication/internal/record"
	"github.com/urbd/urbd/replication/internal/uuid9"
	"github.com/urbd/urbd/replication/state"
)

// This file implements allow-two-primaries under a record, the value by which the nodes agree on their Primary and
// their generation (record_step.go). The option alone allows nothing then: two Primaries meet only if the record names
// both. Each is called the other's partner. If they lose each other, both stop, and the one that a majority elects goes
// on. The record then has the two Apart, and the other one is replaced, or left behind. docs/internals/protocol.md has
// the rules: SecondPrimary, Separation, SecondLoyalty, SecondLease and Consent.

// hasRecord reports whether some volume goes by a record.
func (c *Core) hasRecord() bool { return slices.ContainsFunc(c.vols, (*Device).recorded) }

// mayBeUnderRecord reports whether the cluster keeps a record, as far as we can tell. A node without a volume hears of
// no record, so it goes by its options.
func (c *Core) mayBeUnderRecord() bool {
	return c.hasRecord() || len(c.vols) == 0 && c.cfg.KeepsVotes && c.cfg.Options.Quorum.Nodes == QuorumMajority
}

// optionsAllowTwoPrimaries reports whether all connections have allow-two-primaries.
func (c *Core) optionsAllowTwoPrimaries() bool {
	return !slices.ContainsFunc(c.connections(), func(n *Connection) bool { return n != nil && !n.net.TwoPrimaries })
}

// recordsName reports whether each record names all of the given nodes as Primaries.
func (c *Core) recordsName(primaries nodes.Set) bool {
	return every(c.vols, func(d *Device) bool { return !d.recorded() || primaries&^d.record.rules.Newest().Primaries() == 0 })
}

// recordsAdmitUsBeside reports whether others is a single node, which each record names as a Primary that intends to
// stay Primary.
func (c *Core) recordsAdmitUsBeside(others nodes.Set) bool {
	isOne := bits.OnesCount64(uint64(others)) == 1
	return every(c.vols, func(d *Device) bool { return !d.recorded() || isOne && d.record.rules.Hosts() == others })
}

// isReplaced reports whether we are a Primary that some volume has gone on without.
func (c *Core) isReplaced() bool {
	return c.inUse() && slices.ContainsFunc(c.vols, func(d *Device) bool { return d.recordVerdict().replaced })
}

// allowsTwoPrimaries reports whether we, as a Primary, may meet another Primary or its followers over this
// connection now.
func (n *Connection) allowsTwoPrimaries() bool {
	return n.net.TwoPrimaries && !n.c.isReplaced() && n.c.recordsName(n.certainPrimaries())
}

// hasOtherPrimary reports whether the peer gets the writes of a Primary other than us, or is such a Primary.
func (p *PeerDevice) hasOtherPrimary() bool { return p.peerReport().Writers&^p.dev.c.self() != 0 }

// isLeftBehind reports whether we were one of two Primaries, and the other has gone on without us.
func (d *Device) isLeftBehind() bool {
	r := d.record.rules.Newest()
	return r.Pairing == record.Apart && r.Second == d.c.cfg.NodeID && d.recordVerdict().replaced
}

// leaveOtherPrimarysNodes makes a replaced Primary end its connections to the nodes that another Primary uses. Those
// nodes then treat our last writes like the writes of a Primary that has died. If we have just been left behind, we end
// all connections, because the other Primary may be waiting for their end before it chooses its data.
func (d *Device) leaveOtherPrimarysNodes() {
	l := &d.record
	isNews := !l.leftBehind && d.isLeftBehind()
	l.leftBehind = d.isLeftBehind()
	for p := range d.members() {
		if isNews || l.verdict.replaced && p.hasOtherPrimary() {
			p.conn.connectAnew("the other Primary has gone on without this one: connecting anew")
		}
	}
}

// blockedPartnerTimeout is how long a Primary without a majority may hold up the writes of its partner, in ns.
const blockedPartnerTimeout = 5e9

// blockedPartner returns the other Primary if it has quorum, and waits for a generation that we have drawn and cannot
// begin for want of a majority. Otherwise it returns nil.
func (d *Device) blockedPartner() *PeerDevice {
	r := d.record.rules.Newest()
	if !d.record.verdict.minority || !d.cluster.leads || r.Next == 0 || !uuid9.IsChild(r.Next, d.gens.Exposed(), int(d.c.cfg.NodeID)) {
		return nil
	}
	for p := range d.members() {
		if p.leads() && p.exchange().quorate {
			return p
		}
	}
	return nil
}

// leaveBlockedPartner ends the connection to the Primary that blockedPartner returns, after blockedPartnerTimeout. That
// Primary then goes on without us (rule Separation), and may itself begin the generation that it was waiting for.
func (d *Device) leaveBlockedPartner() {
	c, l := d.c, &d.record
	switch p := d.blockedPartner(); {
	case p == nil:
		l.blocksUntil = 0
	case l.blocksUntil == 0:
		l.blocksUntil = c.now + blockedPartnerTimeout
		c.whenOrAt(l.blocksUntil, func() bool { return l.blocksUntil == 0 }, c.markRulesDue)
	case c.now >= l.blocksUntil:
		p.conn.connectAnew("this Primary has no quorum, and holds up the writes of the other one: connecting anew")
	}
}

// recordAllowsWrite reports whether the Primary may begin a write now.
func (d *Device) recordAllowsWrite() bool {
	receivers := d.memberSet() &^ d.c.witnesses() // A witness acknowledges no write, so no write waits for it (rule Loyalty).
	return !d.anyMember((*PeerDevice).owesPartnersWrites) && d.record.rules.MayWrite(plainGen(d.gens.Exposed()), receivers)
}

// owesPartnersWrites reports whether we have gone on without our partner, and the peer has yet to finish that partner's
// last writes. They could overwrite a later write of ours, so our writes wait (rule Separation). A disk that is
// Consistent or Outdated gets none of our writes, and is left behind like one that is not connected.
func (p *PeerDevice) owesPartnersWrites() bool {
	getsOurWrites := p.disk != state.Consistent && p.disk != state.Outdated
	return p.dev.record.rules.Newest().Pairing == record.Apart && getsOurWrites && p.servesAnother()
}

// dropPeersOwingWrites ends the connection to each peer that has owed the partner's writes for longer than timeout times
// ko-count. A hanging disk would otherwise hold up this Primary without a limit, because none of our requests is with it.
func (d *Device) dropPeersOwingWrites() {
	c, l := d.c, &d.record
	if !c.inUse() || !d.anyMember((*PeerDevice).owesPartnersWrites) {
		l.owedSince = 0
		return
	}
	l.owedSince = cmp.Or(l.owedSince, c.now)
	for p := range d.members() {
		if p.owesPartnersWrites() && c.now >= p.answerDue(l.owedSince) {
			p.conn.fail(state.Timeout, state.CauseTimeout, "the peer does not finish the last writes of the other Primary")
		}
	}
}

// owedWritesDue returns the time at which dropPeersOwingWrites drops the next peer, or 0.
func (d *Device) owedWritesDue() (due int64) {
	if d.record.owedSince == 0 {
		return 0
	}
	for p := range d.members() {
		if at := p.answerDue(d.record.owedSince); p.owesPartnersWrites() && (due == 0 || at < due) {
			due = at
		}
	}
	return due
}

// hasDataOfFormerPartner reports whether the peer's disk has gone on with the other of two Primaries, which may have been
// demoted or lost since. The record tells that those data are current, and that their Primary has not replaced us.
func (p *PeerDevice) hasDataOfFormerPartner() bool {
	d, rules, theirs := p.dev, &p.dev.record.rules, p.peerReport()
	if !d.recorded() || d.wasReplaced() || !rules.IsCurrent(plainGen(theirs.Gen), false) {
		return false
	}
	return p.isPastExposed() || theirs.IsConsistent() && isDrawnByOther(theirs.Gen, d.gens.Exposed(), rules.Newest().Primaries(), d.c.cfg.NodeID)
}

// isDrawnByOther reports whether one of the given Primaries other than primary has drawn gen to follow parent.
// Only that Primary may take a disk to the generation, because it may be leaving that disk out.
func isDrawnByOther(gen, parent uint64, primaries nodes.Set, primary uint8) (drawn bool) {
	(primaries &^ nodes.Of(int(primary))).Each(func(node int) { drawn = drawn || uuid9.IsChild(gen, parent, node) })
	return drawn
}

// lostPartner is called when the connection to another Primary has ended. Under a record we begin a generation
// even if that node has no disk, because it may meanwhile take other disks to one that we have drawn.
func (d *Device) lostPartner() {
	if d.recorded() && d.c.role == state.Primary {
		d.gens.PartnerLost()
	}
}

// This part is about a Primary that the record cannot name: a third Primary, or a second one beside a volume
// without a record. Only primary --force makes such a Primary, and it ends the record.

// primaryToJoin returns the connection to a Primary beside which this node may be promoted, or nil. A Primary that
// has been replaced is never returned, because joining it may end the record, and without the record it could go on
// writing.
func (c *Core) primaryToJoin() *Connection {
	if !c.optionsAllowTwoPrimaries() {
		return nil
	}
	for _, n := range c.connections() {
		isNamed := func(d *Device) bool { return !d.recorded() || n != nil && d.record.rules.Newest().Primary == n.peer }
		if n != nil && n.usable() && n.role == state.Primary && every(c.vols, isNamed) {
			return n
		}
	}
	return nil
}

func every(vols []*Device, holds func(*Device) bool) bool {
	return !slices.ContainsFunc(vols, func(d *Device) bool { return !holds(d) })
}

// recordsHaveRoom reports whether every volume that takes part in records has a record that could name us as the
// second Primary.
func (c *Core) recordsHaveRoom() bool {
	return every(c.vols, func(d *Device) bool {
		return !d.takesPart() || d.recorded() && (d.record.rules.MayBeSecond() || d.namesDemotedPrimary())
	})
}

// namesDemotedPrimary reports whether a Primary of the record is connected as a Secondary, although its last report
// says that it stays. The commit of a demotion arrives before that node's next report.
//
// A candidate does not count as a third Primary then, or its promotion would be refused without need.
func (d *Device) namesDemotedPrimary() bool {
	return d.anyMember(func(p *PeerDevice) bool {
		return p.conn.role == state.Secondary && d.record.rules.Hosts()&p.conn.node() != 0
	})
}

// makeRoomForSecondPrimary finds out whether the Primary beside which we are to be promoted is alive. If a record has no
// room for us, the promotion is refused, or it ends the record if it is forced. The promotion is then tried again, after
// a round trip to the peers. The result is true if the caller has to leave the promotion to this function.
func (c *Core) makeRoomForSecondPrimary(m *promotion) (waits bool) {
	primary := c.primaryToJoin()
	if primary == nil || m.joins || c.resuming || !slices.ContainsFunc(c.vols, (*Device).takesPart) {
		return false
	}
	m.joins, m.waited = true, false
	// A Primary may have died unnoticed. The promotion is then a failover, and needs the record most.
	c.afterRoundTrips(func() {
		if c.primaryToJoin() != primary || c.noQuorum || c.recordsHaveRoom() {
			c.tryPromotion(m)
			return
		}
		if c.hasRecord() && !m.cmd.Force {
			c.reply(m.cmd.ID, state.SSTwoPrimaries, c.explainLackOfRoom())
			return
		}
		for _, d := range c.vols {
			d.endRecord("primary --force has made a Primary that it cannot name")
		}
		c.joining = append(c.joining, m.cmd.ID)
		c.markRulesDue()
		c.soon(0, func() bool { return !c.cluster.rulesDue }, func() {
			c.afterRoundTrips(func() { c.tryPromotion(m) })
		})
	})
	return true
}

// endJoining lets the nodes make a record again when the given command was a promotion beside a Primary.
func (c *Core) endJoining(command uint64) {
	if i := slices.Index(c.joining, command); i >= 0 {
		c.joining = slices.Delete(c.joining, i, i+1)
		c.markRulesDue()
	}
}
