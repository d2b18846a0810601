package replication

import (
	"fmt"
	"slices"

	"github.com/urbd/urbd/replication/internal/nodes"
	"github.com/urbd/urbd/replication/internal/peerreport"
	"github.com/urbd/urbd/replication/internal/resource"
	"github.com/urbd/urbd/replication/internal/twopc"
	"github.com/urbd/urbd/replication/internal/uuid9"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/uuid"
)

// This file promotes and demotes the resource. A promotion waits for several things in turn, so it is a chain of
// callbacks that share a promotion struct. tryPromotion checks it locally, and runs the fence-peer handler if that
// helps. askForPromotion gets the peers' consent. If the volumes have a record, the value by which the nodes agree on
// their Primary, elect then wins its voters (record_gate.go). decidePromotion checks everything once more, and
// becomePrimary makes the change.
//
// A demotion waits until the peers have all writes on stable storage, writes the bitmaps, and then changes the role. A
// core is resuming if its daemon was restarted while the node was Primary, and it has yet to be promoted again.

// promotion is the state of a promotion that is under way.
type promotion struct {
	cmd    *Command
	fenced nodes.Set        // The peers that the fence-peer handler has fenced, or has found to have no newer data.
	raised map[*Device]bool // The disks that the promotion makes UpToDate.
	left   int              // How many answers of peers are outstanding.
	rv     state.RV         // The last refusal of a peer, or SSSuccess.
	waited bool             // We have waited for the cluster to find out whose disk is good.
	again  bool             // A peer was Primary at the first try, and this is the second.
	joins  bool             // It has been tried as the promotion of a second Primary.
	agreed bool             // The peers have agreed at some time, so they may count us as Primary.

	hasAwaitedPeers bool // We have waited for the peers that the pair's rule needs.

	asked nodes.Set // The peers that were asked for their consent.
}

// promote makes this node Primary if every connected peer agrees. Mirrors drbd_set_role(R_PRIMARY).
func (c *Core) promote(cmd *Command) {
	if c.role == state.Primary {
		switch {
		case c.raiseDisks(cmd):
		case cmd.Force && (c.isReplaced() || slices.ContainsFunc(c.vols, func(d *Device) bool { return d.cluster.currentVoter.overtaken })):
			c.reply(cmd.ID, state.SSNoQuorum, "Another node has been promoted since this one was Primary. Run 'secondary --force' here.")
		case cmd.Force && c.endRecordsOfLostVotes():
			c.afterVotesAreStored(func() { c.reply(cmd.ID, state.SSSuccess, "") })
		case cmd.Force && c.noQuorum:
			c.forceQuorum(cmd)
		default:
			c.reply(cmd.ID, state.SSNothingToDo, "")
		}
		return
	}
	c.tryPromotion(&promotion{cmd: cmd, rv: state.SSSuccess})
}

// forceQuorum carries out primary --force on a Primary without quorum. As in a forced promotion, the absent disks count
// as Outdated from now on, and the record ends.
func (c *Core) forceQuorum(cmd *Command) {
	for _, d := range c.vols {
		if !d.quorate {
			d.excludeAbsentPeers()
			d.endRecordByForce()
		}
	}
	c.request("primary --force", func(*resource.State) {})
	c.afterVotesAreStored(func() {
		if c.noQuorum {
			c.reply(cmd.ID, state.SSNoQuorum, "The options quorum and quorum-minimum-redundancy ask for more nodes than are left. Lower them, and run adjust.")
			return
		}
		c.reply(cmd.ID, state.SSSuccess, "")
	})
}

// tryPromotion takes a promotion as far as the request for the peers' consent, or refuses it. Whenever it has to wait,
// it is called again from the start, and the flags in m keep it from waiting for the same thing twice.
func (c *Core) tryPromotion(m *promotion) {
	if !m.hasAwaitedPeers && !m.cmd.Force && !m.cmd.Auto && !c.resuming && c.awaitsPeers() {
		m.hasAwaitedPeers = true
		c.whenOrAt(c.now+promotionConnectTimeout, func() bool { return !c.awaitsPeers() }, func() { c.tryPromotion(m) })
		return
	}
	if c.isCluster() && !m.waited {
		m.waited = true
		c.whenOrAt(c.now+twopc.DefaultTimeout, c.knowsDisks, func() { c.tryPromotion(m) })
		return
	}
	rv := c.checkPromotion(m)
	if c.fenceForPromotion(m, rv) {
		return
	}
	if rv == state.SSTwoPrimaries && c.promoteLater(m) {
		return
	}
	if !rv.OK() {
		c.reply(m.cmd.ID, rv, c.explainRefusal(rv))
		return
	}
	if !c.makeRoomForSecondPrimary(m) {
		c.askForPromotion(m)
	}
}

// askForPromotion asks all connected peers for their consent.
func (c *Core) askForPromotion(m *promotion) {
	m.left, m.asked = 1, c.establishedPeers()
	for _, d := range c.vols {
		for _, p := range d.peerDevices() {
			if p != nil && p.established() && p.conn.usable() {
				m.left++
				p.askPromotion(m)
			}
		}
	}
	if n := c.neighbour(); n != nil && len(c.vols) == 0 {
		m.left++
		c.askPeer(n, nil, twopc.Request{Want: twopc.WantPrimary}, func(rv state.RV) { c.promotionAnswer(m, rv) })
	}
	c.promotionAnswer(m, state.SSSuccess)
}

// establishedPeers returns the peers with which some volume has finished its handshake.
func (c *Core) establishedPeers() (set nodes.Set) {
	for _, d := range c.vols {
		for _, p := range d.peerDevices() {
			if p != nil && p.established() && p.conn.usable() {
				set |= p.conn.node()
			}
		}
	}
	return set
}

// knowsDisks reports whether the cluster has found out what has become of its last Primary, and so which
// disks are good.
func (c *Core) knowsDisks() bool {
	if c.cluster.rulesDue || c.cluster.primaryLost {
		return false
	}
	for _, d := range c.vols {
		if d.cluster.writers != d.leaders() || d.disk == state.Negotiating || d.reliesOnOldReport() ||
			!d.hasData() && d.anyMember((*PeerDevice).undecided) {
			return false
		}
	}
	return true
}

// undecided reports whether the peer's disk is about to become UpToDate or Outdated, or the peer is about to
// tell us something that decides this for our disk.
func (p *PeerDevice) undecided() bool {
	s := p.peerReport()
	if p.saysDiskHangs() {
		return false
	}
	return s.Writers&^p.dev.c.cluster.knownPrimaries != 0 || s.Disk == state.Consistent && (s.Is(peerreport.KnownCurrent) || !p.conn.sendsReports())
}

// promoteLater tries a promotion once more that was refused because a peer is Primary. That peer may have
// been demoted or may have died, and the news may still be on its way. The result is false if this was the
// second try already. Mirrors drbd_set_role, which waits equally long.
func (c *Core) promoteLater(m *promotion) bool {
	if m.again || c.resuming {
		return false
	}
	m.again = true
	if c.isCluster() { // Make the other nodes check on the Primary now, and not only after we have given it up.
		c.cluster.losses++
		c.markRulesDue()
	}
	until := c.now
	for _, n := range c.connections() {
		if n != nil && n.usable() {
			n.checkAlive()
			until = max(until, n.pingDeadline()+1e8)
		}
	}
	c.whenOrAt(until, func() bool { return m.rv.OK() && c.checkPromotion(m) != state.SSTwoPrimaries }, func() {
		m.rv, m.waited = state.SSSuccess, false
		c.tryPromotion(m)
	})
	return true
}

func (p *PeerDevice) askPromotion(m *promotion) {
	p.conn.checkAlive()
	p.dev.c.agree(p.conn, p, twopc.Request{Want: twopc.WantPrimary, Raises: m.raised[p.dev]}, func(rv state.RV) {
		p.conn.notePromotionAnswer(rv)
		p.dev.c.promotionAnswer(m, rv)
	})
}

// promotionAnswer takes the answer of one peer. After the last answer the promotion is decided.
func (c *Core) promotionAnswer(m *promotion, rv state.RV) {
	if !rv.OK() && rv != state.SSUnknownError { // SSUnknownError means that the peer went away, which counts as consent.
		m.rv = rv
	}
	m.left--
	if m.left > 0 {
		return
	}
	m.agreed = m.agreed || m.rv.OK()
	decide := func() { c.decideAfterOrphans(m) }
	isSettled := func() bool { return !slices.ContainsFunc(c.vols, (*Device).awaitsFirstRecord) }
	c.whenOrAt(c.now+voteStoreTimeout, isSettled, func() {
		if m.rv.OK() && c.checkPromotion(m).OK() {
			c.elect(decide)
			return
		}
		decide()
	})
}

// decideAfterOrphans decides a promotion when the writes of lost connections have reached our disks. If that takes
// time, the peers are asked again. We vote as a Secondary meanwhile, and may have joined a cluster that has a Primary.
// They are also asked again if a peer has joined since, because we may have voted on that connection as a Secondary too.
func (c *Core) decideAfterOrphans(m *promotion) {
	waits := !c.orphansDone()
	c.when(c.orphansDone, func() {
		isStale := waits || c.establishedPeers()&^m.asked != 0
		if isStale && m.rv.OK() && c.role != state.Primary && c.checkPromotion(m).OK() {
			c.askForPromotion(m)
			return
		}
		c.decidePromotion(m)
	})
}

// decidePromotion promotes this node or refuses the command, now that the peers and the voters have answered.
func (c *Core) decidePromotion(m *promotion) {
	for _, n := range c.connections() {
		if n != nil {
			n.granted = false // From now on our role reports whether we were promoted.
		}
	}
	rv := m.rv
	if rv.OK() {
		rv = c.checkPromotion(m) // Something may have changed while the peers were asked.
	}
	if rv.OK() && c.role != state.Primary {
		rv = c.checkElection(m)
	}
	switch {
	case c.role == state.Primary:
		c.reply(m.cmd.ID, state.SSNothingToDo, "")
	case rv == state.SSTwoPrimaries && c.promoteLater(m):
		if m.agreed {
			c.tellNotPromoted(m)
		}
	case rv.OK():
		c.becomePrimary(m.cmd, m.raised)
	default:
		c.tellNotPromoted(m)
		c.reply(m.cmd.ID, rv, c.explainRefusal(rv))
	}
}

// tellNotPromoted tells the nodes that may have agreed to a promotion that it has not taken place.
func (c *Core) tellNotPromoted(m *promotion) {
	for _, d := range c.vols {
		d.sendStates()
	}
	if m.agreed {
		// Counting a loss makes us ask the cluster who is Primary. That transaction tells the nodes that are not our
		// peers that we were not promoted.
		c.cluster.losses++
		c.markRulesDue()
	}
}

// fenceForPromotion runs the fence-peer handler if its success may lift the refusal rv: our disk is only Consistent, or
// the pair's rule needs an absent peer. It returns false if there is no reason to run the handler.
func (c *Core) fenceForPromotion(m *promotion, rv state.RV) bool {
	var due nodes.Set
	switch isConsistent := func(d *Device) bool { return d.disk == state.Consistent }; {
	case rv == state.SSNoUpToDateDisk && m.fenced == 0 && slices.ContainsFunc(c.vols, isConsistent):
		due = c.fenceable()
	case rv == state.SSPrimaryNOP && c.uncovered()&^c.fenceable() == 0:
		due = c.uncovered() &^ m.fenced
	}
	for _, n := range c.connections() {
		if n != nil && due&n.node() != 0 {
			n.fenceThen = append(n.fenceThen, func(ok bool) {
				m.fenced |= n.node()
				if !ok {
					c.reply(m.cmd.ID, rv, fmt.Sprintf("The fence-peer handler has not fenced %s.", n.name()))
					return
				}
				c.tryPromotion(m)
			})
			n.fence()
			return true
		}
	}
	return false
}

// checkPromotion checks a promotion and notes which disks it makes UpToDate.
func (c *Core) checkPromotion(m *promotion) state.RV {
	raises, rv := c.states().MayPromote(m.cmd.Force, m.fenced != 0)
	if rv.OK() && c.noQuorum && !m.cmd.Force {
		rv = state.SSNoQuorum
	}
	if rv.OK() && slices.ContainsFunc(c.vols, (*Device).reliesOnOldReport) {
		rv = state.SSNoUpToDateDisk
	}
	if rv.OK() && c.joiningPrimary() != nil {
		rv = state.SSTwoPrimaries
	}
	if rv.OK() && c.staleness() != NotStale {
		rv = state.SSDeviceInUse
	}
	if rv.OK() && m.cmd.Auto {
		rv = c.mayGoOn(toWrite)
	}
	if rv.OK() && !m.cmd.Force && !c.resuming && c.uncovered()&^(m.fenced&c.fenceable()) != 0 {
		rv = state.SSPrimaryNOP
	}
	m.raised = map[*Device]bool{}
	for _, k := range raises {
		m.raised[c.vols[k]] = true
	}
	return rv
}

// reliesOnOldReport reports whether a promotion would prefer a peer's disk to ours because of an old status report. A
// report is old if it names a Primary that has gone, which may have been this node, or has a generation before ours.
// Such a report may show a disk as UpToDate that has missed writes since, and it keeps our own disk Consistent. The
// promotion would then give up our disk, which may be the only current one. The same danger comes from a peer that has
// not stored its state UpToDate yet. A Primary that resumes is exempt, because all its connections are new.
//
// The promotion waits for the peer's next report. If none comes, the promotion is refused even with --force, and
// disconnect --force from that peer ends the wait.
func (d *Device) reliesOnOldReport() bool {
	c := d.c
	if !c.isCluster() || c.resuming || d.disk == state.UpToDate {
		return false
	}
	if d.disk > state.Inconsistent && d.goodPeersAreUnstored() {
		return true
	}
	givesUpDisk := d.disk == state.Consistent && d.anyMember(func(p *PeerDevice) bool { return p.disk == state.UpToDate })
	return d.anyMember(func(p *PeerDevice) bool {
		gone := p.peerReport().Writers &^ (c.cluster.knownPrimaries&^c.self() | d.selfIfPrimary())
		relation, _ := p.relation()
		isOld := gone != 0 || givesUpDisk && p.disk == state.UpToDate && relation == uuid9.Newer
		return (p.disk == state.UpToDate || givesUpDisk) && p.conn.sendsReports() && isOld
	})
}

// becomePrimary makes the promotion that all peers have agreed to, and answers the command when the meta
// data are stable. A disk that --force has made UpToDate begins a generation regardless of its bitmap UUID.
// A disk that fencing has made UpToDate does not, because that would lose the link to the peer's generation.
func (c *Core) becomePrimary(cmd *Command, raised map[*Device]bool) {
	for _, d := range c.vols {
		d.saveBeforePromotion()
		if cmd.Force {
			d.chooseOwnBranch()
		}
		if cmd.Force && c.countsVotes() && !d.quorate {
			d.excludeAbsentPeers()
		}
	}
	resumes := c.resuming
	c.resuming, c.failIO = false, false
	c.request("primary", func(s *resource.State) {
		s.Role = state.Primary
		for _, d := range c.vols {
			if !resumes {
				d.outdateFencedPeers(s)
			}
			if raised[d] {
				d.of(s).Move(state.UpToDate)
			}
		}
	})
	for _, n := range c.connections() {
		if n != nil {
			n.discardOnce, n.refused = false, false
		}
	}
	left, failed := 1, false
	done := func(ok bool) {
		failed = failed || !ok
		left--
		if left == 0 {
			if failed {
				c.reply(cmd.ID, state.SSUnknownError, "the meta data could not be written")
				return
			}
			c.reply(cmd.ID, state.SSSuccess, "")
		}
	}
	for _, d := range c.vols {
		if c.isCluster() {
			d.promotedInCluster(cmd.Force && raised[d])
		}
		if d.disk < state.Inconsistent {
			d.tellPromoted(false)
			continue
		}
		forced := cmd.Force && raised[d] && !c.isCluster() // In a cluster, promotedInCluster has begun the generation.
		if !c.isCluster() && d.promotionBegins(forced) {
			next := d.c.random()
			if !forced {
				next = d.uuidAfterOwnLostDisk()
			}
			d.newCurrent(next, d.tellDiskless)
		}
		d.gens.MarkRole(true)
		d.store.GenerationsChanged()
		left++
		d.syncHeld(done) // A resumed Primary may have writes waiting already.
		d.tellPromoted(forced)
	}
	done(true)
}

// promotionBegins reports whether the promotion has to begin a new generation, because a peer will not get
// our writes.
func (d *Device) promotionBegins(forced bool) bool {
	wants := func(there bool, disk state.Disk, g uuid.Gen) bool {
		if d.gens.HasOurs(&g) {
			g.Bitmap = 0
		}
		return uuid.PromotionWantsNewCurrent(there, disk, g.Bitmap, forced)
	}
	some := false
	for _, p := range d.peerDevices() {
		if p != nil {
			some = true
			if wants(p.established(), p.disk, p.gen()) {
				return true
			}
		}
	}
	return !some && wants(false, state.DUnknown, d.gens.Toward(-1))
}

// tellDiskless announces our generation to a peer without a disk. Once that peer is Primary, it accepts only
// the last generation that it has heard of.
func (d *Device) tellDiskless() {
	if p := d.connectedPeer(); p != nil && p.disk <= state.Failed && p.disk != state.Attaching {
		p.sendUUIDs(0)
	}
}

// tellPromoted announces the new role to the peers. A forced promotion announces its new generation first.
func (d *Device) tellPromoted(forced bool) {
	for _, p := range d.peerDevices() {
		if p != nil && p.established() && p.conn.usable() {
			if forced {
				p.sendUUIDs(0)
			}
			p.sendState()
		}
	}
}

// resumePrimary tells a new core that the resource was Primary when the previous engine died. Applications
// still have the device open and are waiting. The core becomes Primary again by the ordinary rules. Until
// then its data count as a Primary's in the handshake, so no peer's data may replace them, and no peer may
// become Primary.
func (c *Core) resumePrimary(cmd *Command) {
	if c.role == state.Primary {
		c.reply(cmd.ID, state.SSNothingToDo, "")
		return
	}
	c.resuming = true
	for _, d := range c.vols {
		if cmd.Unrecorded {
			d.endRecord("the daemon before this one was Primary without it")
		}
		shown, isNoted := cmd.Exposed[int(d.vol)]
		d.gens.Resume(shown.Unseen, shown.DiskLacksWrites, flagIf(shown.WroteAlone, shown.UUID))
		d.record.added, d.record.unserved = shown.Added, isNoted && shown.UUID == 0
		d.unstable = unstableWrites{disks: nodes.Set(shown.Unstable), since: c.now, lost: shown.WritesLost}
		if d.cache.failed { // The writes that the previous engine had answered may have been in that cache.
			d.addUnstable(c.self())
		} else if d.cacheTrusted && d.disk > state.Inconsistent && !shown.DiskLacksWrites {
			d.unstable.disks &^= c.self() // The attach has flushed those writes.
		}
		if shown.UUID == 0 {
			continue
		}
		// Our disk has all data that applications saw if it has their generation, or one that we began after it.
		ours := d.gens.Any(^nodes.Set(0), func(g *uuid.Gen) bool { return uuid.Same(shown.UUID, g.Current) || uuid.Same(shown.UUID, g.Bitmap) })
		if c.isCluster() {
			d.stampAttached()
			ours = uuid.Same(shown.UUID, d.gens.Current()) || d.succeeds(d.gens.Current(), shown.UUID, c.cfg.NodeID) ||
				d.followedPeerFrom(shown.UUID)
			if d.disk == state.Inconsistent {
				d.gens.Expose(shown.UUID)
				continue
			}
		}
		older := !ours || shown.DiskLacksWrites && d.disk > state.Inconsistent
		if d.disk < state.Inconsistent || older { // Applications saw a peer's data.
			d.gens.Expose(shown.UUID)
		}
		if d.disk >= state.Inconsistent && older {
			c.request("other data than applications saw", func(s *resource.State) { d.of(s).Move(state.Failed) })
		}
	}
	c.reply(cmd.ID, state.SSSuccess, "")
}

// demote makes this node Secondary. The bitmap is written before the meta data say that no writes are in
// flight. Mirrors drbd_set_role(R_SECONDARY).
func (c *Core) demote(cmd *Command) {
	if c.role == state.Secondary {
		c.giveUpResuming(cmd)
		return
	}
	if c.demoting {
		c.reply(cmd.ID, state.SSInTransientState, "")
		return
	}
	if cmd.Force && !c.frozenAreKnown() {
		c.when(c.frozenAreKnown, func() { c.demote(cmd) })
		return
	}
	if cmd.Force {
		c.failFrozen()
	} else if c.busy() {
		c.reply(cmd.ID, state.SSDeviceInUse, "requests are in flight")
		return
	}
	c.demoting = true
	c.startEpoch()
	c.when(func() bool { return c.logEmpty() && !(c.failIO && c.busy()) }, func() { c.writeBitmaps(true, func() { c.agreeOnDemotion9(func() { c.becomeSecondary(cmd) }) }) })
}

// giveUpResuming demotes a node that is Secondary already, but may be waiting to resume as Primary. If
// requests are waiting for that, the command needs force, and the requests fail.
func (c *Core) giveUpResuming(cmd *Command) {
	if c.resuming && !cmd.Force && c.busy() {
		c.reply(cmd.ID, state.SSDeviceInUse, "requests are in flight")
		return
	}
	c.failIO = c.failIO || c.resuming && cmd.Force
	was := c.resuming
	c.resuming, c.mayProceed = false, true
	if was && c.isCluster() {
		// We have voted as a Primary. Counting a loss makes us ask the cluster who is Primary, and that transaction
		// tells all nodes that we are not.
		c.cluster.losses++
		c.markRulesDue()
	}
	for _, d := range c.vols {
		if was {
			d.unstable = unstableWrites{}
			d.sendStates()
		}
	}
	c.reply(cmd.ID, state.SSNothingToDo, "")
}

// writeBitmaps writes the bitmaps of all volumes, and calls then when they are on disk. isDemotion says that another
// node may be the next Primary.
func (c *Core) writeBitmaps(isDemotion bool, then func()) {
	for _, d := range c.vols {
		if d.attached() && (d.cluster.writers != 0 || isDemotion && c.isCluster()) {
			d.store.FlushData(nil) // The flushes of another Primary, now or later, do not cover our writes.
		}
	}
	left := 1
	done := func(bool) {
		left--
		if left == 0 {
			then()
		}
	}
	for _, d := range c.vols {
		if d.attached() {
			left++
			d.store.WriteBitmap(done)
		}
	}
	done(true)
}

// becomeSecondary is the last step of a demotion. It changes the role, and answers the command when the meta data are
// stable.
func (c *Core) becomeSecondary(cmd *Command) {
	c.demoting, c.mayProceed = false, true
	if c.busy() {
		c.reply(cmd.ID, state.SSDeviceInUse, "requests came meanwhile")
		return
	}
	for _, d := range c.vols {
		// Resuming I/O would begin the postponed generation, but the resource might go down before I/O is resumed.
		if d.owesGenerationForMarks() {
			d.dropDueGeneration()
			d.beginPostponedGeneration()
		}
		d.gens.MarkRole(false)
		d.noteDemotion()
	}
	c.claimMissed()
	c.request("secondary", func(s *resource.State) {
		s.Role = state.Secondary
		s.Susp &^= SuspNoData | SuspFencing // Applications have nothing to wait for any more.
		for _, d := range c.vols {
			if cmd.Undo {
				d.undoPromotion(s)
			}
		}
	})
	left := 1
	done := func(bool) {
		left--
		if left == 0 {
			c.reply(cmd.ID, state.SSSuccess, "")
		}
	}
	for _, d := range c.vols {
		if d.attached() {
			left++
			d.store.Sync(done)
		}
		d.sendStates()
	}
	done(true)
}

// saveBeforePromotion saves the volume's generations and disk state before a promotion that no peer hears of, so that
// undoPromotion can restore them.
func (d *Device) saveBeforePromotion() {
	d.before = nil
	for _, p := range d.peerDevices() {
		if p != nil && p.conn.state == state.Connected {
			return
		}
	}
	if d.disk >= state.Inconsistent {
		d.before = &beforePromotion{d.gens.Save(), d.disk, d.written}
	}
}

// undoPromotion restores the generations and the disk state from before the promotion, unless something was
// written or a peer has connected since. It leaves a generation alone that the record has moved on to.
func (d *Device) undoPromotion(s *resource.State) {
	b := d.before
	d.before = nil
	if b == nil || d.written != b.written || d.disk != state.UpToDate {
		return
	}
	if d.recorded() && d.record.rules.IsCurrent(plainGen(d.gens.Current()), false) && !d.gens.MayExpose(b.gens.Exposed()) {
		return
	}
	d.gens.UndoPromotion(b.gens)
	d.of(s).Move(b.disk)
	d.store.GenerationsChanged()
}

// raiseDisks carries out primary --force on a node that is Primary already. If a volume was created since
// the promotion and no node has good data for it, our disk becomes UpToDate. The result is false if there is
// no such volume, or force was not given.
func (c *Core) raiseDisks(cmd *Command) bool {
	var poor []*Device
	for _, d := range c.vols {
		if d.disk >= state.Inconsistent && d.disk < state.UpToDate && !d.hasData() {
			poor = append(poor, d)
		}
	}
	if !cmd.Force || len(poor) == 0 {
		return false
	}
	c.request("primary --force", func(s *resource.State) {
		for _, d := range poor {
			d.of(s).Move(state.UpToDate)
		}
	})
	left, allStored := len(poor), true
	answer := c.replyWhenStored(cmd, state.SSSuccess)
	for _, d := range poor {
		if c.isCluster() {
			d.endRecordByForce()
			d.promotedInCluster(true)
		} else {
			d.newCurrent(c.random(), d.fullSyncToPeers)
		}
		d.store.Sync(func(ok bool) {
			left--
			allStored = allStored && ok
			if left == 0 {
				answer(allStored)
			}
		})
	}
	return true
}

// fullSyncToPeers starts a full resync from us to each peer. The peers would not start one themselves, because they
// compare generations only when they see a new Primary.
func (d *Device) fullSyncToPeers() {
	for _, p := range d.peerDevices() {
		if p != nil && p.established() && p.conn.usable() {
			p.sendUUIDs(0)
			p.sendState()
			if p.disk >= state.Inconsistent {
				p.askFullSync(&Command{}, true)
			}
		}
	}
}
