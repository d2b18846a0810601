package sim

import (
	"slices"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/state"
)

// trouble is something that happens to a node of a cluster.
type trouble struct {
	name string
	do   func(s *clusterRun, n *Node)
}

// troubles lists the faults, commands and repairs that a cluster run draws from.
var troubles = []trouble{
	{"link cut", func(s *clusterRun, n *Node) { s.linkOf(n, s.other(n)).Cut() }},
	{"link reset", func(s *clusterRun, n *Node) { s.linkOf(n, s.other(n)).Reset() }},
	{"one-way partition", func(s *clusterRun, n *Node) { s.linkOf(n, s.other(n)).CutTo(n) }},
	{"node isolated", func(s *clusterRun, n *Node) { s.isolate(n) }},
	{"links of a node healed", func(s *clusterRun, n *Node) { s.eachLink(n, (*link).Heal) }},
	{"network healed", func(s *clusterRun, _ *Node) { s.healAll() }},
	{"all repaired", func(s *clusterRun, _ *Node) { s.healAll(); s.restartAll(); s.attachAll() }},
	{"slow network", (*clusterRun).slowLink},
	{"slow disk", (*clusterRun).stuckDisk},
	{"process paused", func(s *clusterRun, n *Node) { n.Pause(s.dice.Between(1e6, 5e9)) }},
	{"node killed", func(s *clusterRun, n *Node) { s.kill(n, false) }},
	{"power cut", func(s *clusterRun, n *Node) { s.kill(n, true) }},
	{"engine replaced", (*clusterRun).killEngine},
	{"nodes restarted", func(s *clusterRun, _ *Node) { s.restartAll() }},
	{"promotion", (*clusterRun).promote},
	{"switch-over", (*clusterRun).switchOver},
	{"disconnect", func(s *clusterRun, n *Node) {
		n.Command(replication.Command{Kind: replication.CmdDisconnect, Peer: s.other(n).ID, Force: s.dice.Chance(0.3)})
	}},
	{"disconnect from all", (*clusterRun).disconnectAll},
	{"down", (*clusterRun).down},
	{"link lost at one end", func(s *clusterRun, n *Node) { s.linkOf(n, s.other(n)).loseAt(n) }},
	{"connect", func(s *clusterRun, _ *Node) { s.connectAll(nil) }},
	{"detach", (*clusterRun).detach},
	{"disk fails", (*clusterRun).failDisk},
	{"invalidate", (*clusterRun).invalidate},
	{"peer removed and added", (*clusterRun).remakePeer},
	{"verify", func(s *clusterRun, n *Node) {
		n.Command(replication.Command{Kind: replication.CmdVerify, Peer: s.other(n).ID, Stop: 256})
	}},
	{"outdate", func(s *clusterRun, n *Node) { n.Command(replication.Command{Kind: replication.CmdOutdate}) }},
	{"resync paused", (*clusterRun).pauseResync},
	{"I/O suspended", (*clusterRun).suspendIO},
	{"vote lost", (*clusterRun).loseVote},
	{"votes not stored", (*clusterRun).breakVotes},
	{"disk set back", (*clusterRun).setBack},
	{"disk replaced", (*clusterRun).replaceDisk},
	{"volume grown", (*clusterRun).grow},
	{"migration", (*clusterRun).migrate},
	{"attach", func(s *clusterRun, _ *Node) { s.attachAll() }},
}

func (s *clusterRun) other(n *Node) *Node {
	return s.Nodes[(int(n.ID)+1+s.dice.Intn(len(s.Nodes)-1))%len(s.Nodes)]
}

// Try runs a command, and returns at the moment of the reply. Cluster.Try returns only at the next event. By then the
// other nodes may have noticed the command's effect, and the next command could no longer race with it.
func (s *clusterRun) Try(n *Node, cmd replication.Command) *Pending {
	r := n.Command(cmd)
	r.then = append(r.then, func(*Pending) { s.wake() })
	s.Until(60*Second, func() bool { return r.Done })
	return r
}

// wake has Until look at its condition before any time passes.
func (s *clusterRun) wake() { s.after(0, func() {}) }

// disconnectAll is urbdadm disconnect: the node leaves its peers in order, one after the other.
func (s *clusterRun) disconnectAll(n *Node) {
	for _, o := range s.peersOf(n) {
		s.Try(n, replication.Command{Kind: replication.CmdDisconnect, Peer: o.ID, Stays: true})
	}
}

// down is urbdadm down. It stops at the first step that is refused, as the daemon does.
func (s *clusterRun) down(n *Node) {
	steps := []replication.Command{{Kind: replication.CmdSecondary}}
	for _, o := range s.peersOf(n) {
		steps = append(steps, replication.Command{Kind: replication.CmdDisconnect, Peer: o.ID})
	}
	for _, v := range n.vols {
		steps = append(steps, replication.Command{Kind: replication.CmdDetach, Vol: int(v.num)})
	}
	incarnation := n.incarnation
	for _, step := range steps {
		if s.resuming[n] || n.incarnation != incarnation {
			return
		}
		if r := s.Try(n, step); !r.OK() && r.Code != state.SSAlreadyStandAlone {
			return
		}
	}
	if n.incarnation == incarnation && !slices.Contains(s.inUse(), n) {
		s.kill(n, false)
	}
}

func (s *clusterRun) slowLink(n *Node) {
	l := s.linkOf(n, s.other(n))
	l.Min, l.Max = 1e6, s.dice.Between(5e6, 150e6)
	s.after(s.dice.Between(1e9, 20e9), func() { l.Min, l.Max = 20e3, 300e3 })
}

func (s *clusterRun) stuckDisk(n *Node) { n.vols[0].disk.stick(s.dice.Between(1e7, 5e9)) }

func (s *clusterRun) kill(n *Node, power bool) {
	if n.Core == nil {
		return
	}
	if s.Conf.Net.Protocol != replication.ProtocolC {
		s.cacheLost()
	} else if power {
		for _, v := range n.vols {
			v.loseCache(v.otherPrimariesWithData())
		}
	}
	s.resuming[n] = false
	n.Kill(power)
	n.exposed = nil
}

func (s *clusterRun) killEngine(n *Node) {
	switch {
	case n.Core == nil:
	case s.resuming[n]:
		s.replaceEngine(n)
	case n.open():
		if s.dice.Chance(0.4) {
			s.handOver(n)
		}
		if n.Core != nil && !n.Core.Primary() { // A demotion has ended meanwhile, and the applications with it.
			s.kill(n, false)
			s.Restart(n)
			return
		}
		s.replaceEngine(n)
	case !slices.Contains(s.inUse(), n):
		s.handOver(n)
		s.kill(n, false)
		if s.dice.Chance(0.7) { // Otherwise the peers wait in vain for the node's return.
			s.Restart(n)
		}
	}
}

// handOver tells an engine to prepare for its replacement, and waits for the reply as long as a daemon does.
func (s *clusterRun) handOver(n *Node) {
	r := n.Command(replication.Command{Kind: replication.CmdHandOver})
	s.within(Second, func() bool { return r.Done })
}

// promote has a node try to become Primary. In a run that quorum does not guard, the operator makes sure that there is
// no other Primary, and that the node or one of its peers has every answered write.
func (s *clusterRun) promote(n *Node) {
	if n.Core == nil || n.lacksVolume || slices.Contains(s.inUse(), n) {
		return
	}
	if s.guarded {
		r := n.Command(replication.Command{Kind: replication.CmdPrimary, Auto: s.aim != nil && s.aim.dice.Chance(0.3)})
		r.then = append(r.then, func(*Pending) { s.after(1, func() { s.demoteUnwanted(n) }) })
		return
	}
	others := len(s.inUse()) > 0
	// While another node is Primary, only an Outdated node tries. Such a node knows of a Primary that it cannot reach,
	// so its promotion should be refused.
	if others && (n.vols[0].Disk() != state.Outdated || s.Conf.Net.TwoPrimaries) {
		return
	}
	r := n.Command(replication.Command{Kind: replication.CmdPrimary})
	s.Wait(200*Second, "the promotion is answered", func() bool { return r.Done })
	for _, v := range n.vols {
		if r.OK() && (others || !s.ancestry.descendsFrom(v.shown(), s.ancestry.truth[v.num])) {
			s.Try(n, replication.Command{Kind: replication.CmdSecondary})
			return
		}
	}
}

func (s *clusterRun) switchOver(n *Node) {
	for _, p := range s.inUse() {
		if p.open() {
			s.Until(20e6, func() bool { return p.vols[0].Busy() == 0 })
			r := p.Command(replication.Command{Kind: replication.CmdSecondary, Force: s.dice.Chance(0.3)})
			s.Until(Second, func() bool { return r.Done })
			s.resuming[p] = s.resuming[p] && !r.OK()
		}
	}
	s.promote(n)
}

func (s *clusterRun) detach(n *Node) {
	if v := n.vols[s.dice.Intn(len(n.vols))]; n.Core != nil {
		v.Detach(s.guarded && s.dice.Chance(0.3))
	}
}

// spare reports whether the data of a node may be destroyed, because all others have them and can give them back. That
// is not so while a link is broken, a disk fails, a daemon is paused, a handler refuses resyncs or another disk waits
// for its invalidate.
func (s *clusterRun) spare(n *Node) bool {
	if slices.ContainsFunc(s.Nodes, func(o *Node) bool { return o != n && o.vols[0].awaitsInvalidation }) {
		return false
	}
	return n.Core != nil && !s.resuming[n] && s.InSync() && !s.anyDiskFails() && !slices.ContainsFunc(s.links, (*link).dead) &&
		!slices.ContainsFunc(s.Nodes, func(o *Node) bool { return o.Core == nil || max(o.paused, o.refusesResyncsUntil) > s.now })
}

// forAWhile gives a command, and another one that undoes it some seconds later.
func (s *clusterRun) forAWhile(n *Node, do, undo replication.Command) {
	incarnation := n.incarnation
	n.Command(do)
	s.after(s.dice.Between(1e6, 5e9), func() {
		if n.incarnation == incarnation {
			n.Command(undo)
		}
	})
}

func (s *clusterRun) pauseResync(n *Node) {
	peer := s.other(n).ID
	s.forAWhile(n, replication.Command{Kind: replication.CmdPauseSync, Peer: peer}, replication.Command{Kind: replication.CmdResumeSync, Peer: peer})
}

// suspendIO suspends a node's I/O for a while. It does so only in runs without fencing, because resume-io also ends
// the wait for a fence-peer handler.
func (s *clusterRun) suspendIO(n *Node) {
	if s.Conf.Net.Fencing == replication.FPDontCare {
		s.forAWhile(n, replication.Command{Kind: replication.CmdSuspendIO}, replication.Command{Kind: replication.CmdResumeIO})
	}
}

func (s *clusterRun) invalidate(n *Node) {
	if s.mayGiveUp(n) {
		s.noteGivenUp(n)
		accepted := s.Try(s.invalidation(n)).OK()
		n.vols[0].awaitsInvalidation = accepted && n.Core != nil && n.vols[0].Disk() == state.UpToDate
	}
}

// remakePeer removes a peer from the configuration of n, and adds the peer again after a while. Only attached meta data
// remember that an unconfigured peer counts for quorum. So an operator who relies on quorum does not do this on a node
// that lacks a disk.
func (s *clusterRun) remakePeer(n *Node) {
	o := s.other(n)
	forgets := slices.ContainsFunc(n.vols, func(v *Volume) bool { return v.Disk() < state.Inconsistent })
	if n.Core == nil || n.paused > s.now || s.guarded && forgets || !s.delPeer(n, o) {
		return
	}
	s.applications()
	s.Run(s.dice.Between(1e6, Second))
	s.addPeer(n, o)
	n.Command(replication.Command{Kind: replication.CmdConnect, Peer: o.ID})
}

// repair ends all faults, and fails the run unless the cluster gets back in sync. While it is not in sync, the
// operator attaches disks, connects nodes, and repeats failed resyncs, verifies and resizes. The operator also decides
// which of two Primaries stays, and which node gives way after a split brain.
func (s *clusterRun) repair() {
	s.tracef("repair")
	s.isRepairing = true
	defer func() { s.isRepairing = false }()
	s.endFaults()
	awaitsOperator := func() bool { return slices.ContainsFunc(s.inUse(), s.isLeftBehind) || s.needsForce() }
	settled := func() bool {
		return s.Quiet() && s.InSync() && s.rolesAgree() && !awaitsOperator() && !slices.ContainsFunc(s.Nodes, s.isSmall)
	}
	for round := 0; !s.within(10*Second, settled); round++ {
		if round == 20 {
			s.failf("the cluster was not repaired\n%s", s.Dump())
		}
		s.demoteRivals()
		if round == 10 {
			s.endPartedMigration()
			s.endMigrationBeforeResync()
		}
		if round >= 3 && s.needsForce() {
			s.promoteByForce()
		}
		s.detachAfterFailedResync()
		s.verifyAfterReadErrors()
		s.attachAll()
		s.giveUpVolumes()
		s.connectAll(s.loses)
		s.resumeAll()
		s.finishGrowth()
	}
	if s.promised && s.ancestry.everForked() {
		s.failf("the data generations have forked, although the nodes keep a record")
	}
	if slices.ContainsFunc(s.Nodes, func(n *Node) bool { return n.split || n.unrelated }) && !s.ancestry.everForked() {
		s.failf("split brain was reported, and there is none")
	}
	s.applications()
	if !s.within(100*Second, func() bool { return settled() && s.idle() }) {
		s.failf("the cluster does not stay equal\n%s", s.Dump())
	}
	s.CheckSettled()
}

// endFaults repairs the links and the disks, and starts the nodes that are down.
func (s *clusterRun) endFaults() {
	for _, n := range s.Nodes {
		n.refusesResyncsUntil = 0
	}
	s.healAll()
	s.endDiskErrors()
	s.restartAll()
}

// demoteRivals demotes a Primary that the other nodes have gone on without, and all Primaries if there are several.
// Under a record it demotes only those Primaries that the promise leaves to an operator (see mayDemoteByForce).
func (s *clusterRun) demoteRivals() {
	all := s.inUse()
	for _, n := range all {
		if (len(all) > 1 || slices.ContainsFunc(n.vols, s.passed) || s.mustGiveWay(n)) && s.mayDemoteByForce(n) {
			s.resuming[n] = false
			s.Try(n, replication.Command{Kind: replication.CmdSecondary, Force: true})
		}
	}
}

// mustGiveWay reports whether the simulator knows a reason why a Primary may not go on.
func (s *clusterRun) mustGiveWay(n *Node) bool {
	return s.ousted[n.vols[0]] != 0 || s.isOvertaken(n) || s.yieldsToLostCandidate(n) || s.isLeftBehind(n) || s.roseWithoutRecord(n)
}

func isReplaced(d replication.DeviceStatus) bool { return d.Replaced }

// isLeftBehind reports whether a node was one of two Primaries, and has heard that the other has gone on.
func (s *clusterRun) isLeftBehind(n *Node) bool {
	// Only guarded runs keep track of partners.
	wasOneOfTwo := s.partners[n] != nil || !s.guarded && s.Conf.Net.TwoPrimaries
	return wasOneOfTwo && slices.ContainsFunc(n.Core.Status().Devices, isReplaced)
}

// isOvertaken reports whether the Primary n says that it was replaced, and another node really was promoted after n.
func (s *clusterRun) isOvertaken(n *Node) bool {
	roseLater := func(o *Node) bool { return s.roseAt[o] > s.roseAt[n] }
	return slices.ContainsFunc(n.Core.Status().Devices, isReplaced) && slices.ContainsFunc(s.Nodes, roseLater)
}

// yieldsToLostCandidate reports whether the Primary n says that it was replaced, and another node has died or lost
// quorum in the middle of a promotion since n was promoted. No node can know that such a promotion has not taken place
// (rule Withdrawal).
func (s *clusterRun) yieldsToLostCandidate(n *Node) bool {
	lostRising := func(o *Node) bool { return o != n && o.lostRisingAt > s.roseAt[n] }
	return slices.ContainsFunc(n.Core.Status().Devices, isReplaced) && slices.ContainsFunc(s.Nodes, lostRising)
}

// passed reports whether a disk has a generation that is neither the one that the applications of v see, nor one of its
// ancestors. If v should have a disk and shows no generation, any child of the applications' generation counts.
func (s *clusterRun) passed(v *Volume) bool {
	if _, known := s.ancestry.parent[v.found]; known && !v.attached && s.ancestry.forked(v.found, v.shown()) {
		return true // The node's own disk has diverged, so its attach is refused.
	}
	return slices.ContainsFunc(s.Nodes, func(o *Node) bool {
		gen := o.vols[v.num].gen()
		return gen != 0 && !s.ancestry.descendsFrom(v.shown(), gen) || gen == 0 && o == v.n && !s.client(o) && s.ancestry.hasChild(v.shown())
	})
}

// loses tells whether n has to discard its data when it connects to o.
func (s *clusterRun) loses(n, o *Node) bool {
	winner := slices.IndexFunc(s.Nodes, s.whole)
	if winner < 0 {
		return false
	}
	forked := func(a, b *Node) bool {
		return slices.ContainsFunc(a.vols, func(v *Volume) bool { return s.ancestry.forked(v.gen(), b.vols[v.num].gen()) })
	}
	// If no write was answered on either side of a fork, that node may be from before the fork. It joins no side as long
	// as neither is UpToDate, so the operator has to choose one.
	isStuckSide := func(a *Node) bool {
		return s.whole(a) && a.vols[0].Disk() != state.UpToDate && slices.ContainsFunc(s.Nodes, func(b *Node) bool { return forked(a, b) })
	}
	if side := slices.IndexFunc(s.Nodes, isStuckSide); side >= 0 && !forked(n, s.Nodes[winner]) && !forked(o, s.Nodes[winner]) {
		winner = side
	}
	return forked(n, s.Nodes[winner]) && forked(n, o) && !forked(o, s.Nodes[winner])
}

// whole reports whether each disk of n is consistent and, checked by its generation, has every answered write.
func (s *clusterRun) whole(n *Node) bool {
	return !slices.ContainsFunc(n.vols, func(v *Volume) bool { return v.Disk() < state.Outdated || !s.ancestry.good(v) })
}

// giveUpVolumes resolves a split brain volume by volume, if no node has the answered writes of all volumes.
func (s *clusterRun) giveUpVolumes() {
	if s.Conf.Volumes == 1 || slices.ContainsFunc(s.Nodes, s.whole) {
		return
	}
	for _, n := range s.Nodes {
		for _, v := range n.vols {
			if s.ancestry.forked(v.gen(), s.ancestry.truth[v.num]) {
				s.giveUp(n, v)
			}
		}
	}
}

// giveUp invalidates a volume. As in DRBD, the command is refused while the connected peers have no data for the
// volume. giveUp then disconnects the node and tries again.
func (s *clusterRun) giveUp(n *Node, v *Volume) {
	invalidate := replication.Command{Kind: replication.CmdInvalidate, Vol: int(v.num)}
	s.Try(n, invalidate)
	if n.Core == nil || v.Disk() <= state.Inconsistent {
		return
	}
	for _, x := range n.Core.Status().Conns {
		s.Try(n, replication.Command{Kind: replication.CmdDisconnect, Peer: x.Peer, Force: true})
	}
	s.Try(n, invalidate)
}

// giveWay demotes a replaced Primary by force a moment after its core has asked for the demotion, as the daemon does
// under force-secondary.
func (s *clusterRun) giveWay(n *Node, byRecord bool) {
	incarnation, roseAt := n.incarnation, s.roseAt[n]
	s.after(s.dice.Between(1e5, 5e7), func() {
		if n.incarnation == incarnation && s.roseAt[n] == roseAt && s.givesWayByItself(n) && (!byRecord || n.saysReplaced()) {
			s.checkGivingWay(n)
			s.Cover["a replaced Primary gave way by itself"]++
			s.resuming[n] = false
			n.Command(replication.Command{Kind: replication.CmdSecondary, Force: true})
		}
	})
}
