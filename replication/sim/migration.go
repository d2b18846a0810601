package sim

import (
	"slices"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/internal/record"
	"github.com/urbd/urbd/replication/state"
)

// This file is for runs that allow two Primaries and are guarded, which means that quorum protects their promotions.
// The nodes keep their record while two of them are Primary, so the checks have to know which two nodes may write at
// the same time.

// outOfScope is the reason for ending a run early, because its unrestricted promotions can no longer be checked. The
// run's Coverage counts the reason. Without a record, allow-two-primaries lets such promotions create Primaries that
// later lose each other.
type outOfScope string

const (
	twoPrimariesWithoutRecord outOfScope = "a run ended early: two Primaries are allowed, and the record was lost"
)

// partnership is what is known of a Primary that has worked beside another one since its promotion.
type partnership struct {
	other *Node
	// apartSince is the oracle's clock when this Primary lost the connection to its partner, or 0 while they are
	// connected.
	apartSince uint64
	wasApart   bool // wasApart is true if this Primary has ever lost the connection to its partner.
	// unwanted is true if a promoter made this node the second Primary by mistake. No applications run on such a node.
	unwanted bool
}

func (s *clusterRun) mayMigrateUnderRecord() bool { return s.guarded && s.Conf.Net.TwoPrimaries }

// arePartners reports whether one of two Primaries was promoted beside the other.
func (s *clusterRun) arePartners(a, b *Node) bool {
	return s.partners[a] != nil && s.partners[a].other == b && s.partners[b] != nil && s.partners[b].other == a
}

// notePartner finds the Primary beside which n has just been promoted, if there is one.
func (s *clusterRun) notePartner(n *Node) {
	delete(s.partners, n)
	for _, o := range s.inUse() {
		if s.mayMigrateUnderRecord() && o != n && (o.Core.Primary() || s.resuming[o]) && (n.replicates(o) || s.wasAdmittedBy(n, o)) {
			s.partners[n], s.partners[o] = &partnership{other: o, unwanted: !s.migrating}, &partnership{other: n}
		}
	}
}

// wasAdmittedBy reports whether o has stored a record that has n as its second Primary. A Primary whose daemon
// was replaced can admit n before their handshake has ended.
func (s *clusterRun) wasAdmittedBy(n, o *Node) bool {
	vote, err := record.DecodeVote(o.vols[0].vote.data)
	r := &vote.Record
	return err == nil && !s.linkOf(n, o).dead() && r.Pairing == record.Together && r.Primary == o.ID && r.Second == n.ID
}

// noteApart notes whether a Primary is connected to its partner.
func (s *clusterRun) noteApart(n *Node) {
	switch p := s.partners[n]; {
	case p == nil:
	case n.replicates(p.other):
		p.apartSince = 0
	case p.apartSince == 0:
		p.apartSince, p.wasApart = s.oracle.clock, true
	}
}

// goesOnAlone reports whether the Primary n was without its partner from the start of the request op until its answer.
// At most one of two partners may answer such requests.
func (s *clusterRun) goesOnAlone(n *Node, op *operation) bool {
	p := s.partners[n]
	return p.apartSince != 0 && op.begin > p.apartSince
}

// noteReturn allows a Primary whose daemon was replaced to answer requests again, if it was one of two Primaries and no
// promotion has replaced it since. Under the promise, a record that counts must name it again (rule Separation).
func (s *clusterRun) noteReturn(n *Node) {
	for _, v := range n.vols {
		if s.partners[n] != nil && (!s.isPromised(v) || s.agreement.namesAsPrimary(v)) {
			delete(s.ousted, v)
		}
	}
}

// isUnwanted reports whether the node is a second Primary that nobody has asked for.
func (s *clusterRun) isUnwanted(n *Node) bool { return s.partners[n] != nil && s.partners[n].unwanted }

// demoteUnwanted demotes n by force if a promoter has made n the second Primary by mistake.
func (s *clusterRun) demoteUnwanted(n *Node) {
	if s.isUnwanted(n) && n.Core != nil && n.open() {
		s.Cover["a promoter made a second Primary"]++
		n.Command(replication.Command{Kind: replication.CmdSecondary, Force: true})
	}
}

// troublePartners injects a fault while two nodes are Primary under a record. The fault may cause one Primary to go on
// without the other.
func (s *clusterRun) troublePartners(from, to *Node) {
	one, other := from, to
	if s.dice.Chance(0.5) {
		one, other = to, from
	}
	between, third := s.linkOf(from, to), s.anyNode()
	switch s.dice.Intn(6) {
	case 0:
		s.Cover["the link between two Primaries is cut"]++
		between.Cut()
	case 1:
		s.Cover["one of two Primaries loses the other"]++
		between.loseAt(one)
	case 2:
		s.Cover["one of two Primaries is cut off"]++
		s.isolate(one)
	case 3:
		s.Cover["one of two Primaries dies"]++
		s.kill(one, true)
	case 4:
		s.Cover["the daemon of one of two Primaries is replaced"]++
		s.replaceEngine(one)
	case 5:
		if third != one && third != other {
			s.Cover["one of two Primaries loses a third node"]++
			s.linkOf(one, third).loseAt(one)
		}
	}
	for end := s.now + s.dice.Between(0, 15*Second); s.now < end; s.Run(s.dice.Between(0, 500e6)) {
		s.applications()
		s.resumeAll()
	}
	s.healAll()
	s.within(5*Second, s.Quiet)
}

// endMigration demotes a node that was one of two Primaries, whatever has become of its requests.
func (s *clusterRun) endMigration(from *Node) {
	if from.Core != nil {
		s.within(30*Second, func() bool { return !from.rising() })
		s.resuming[from] = false
		// The node may already be demoting itself under force-secondary.
		s.Until(30*Second, func() bool { return !from.awaits(replication.CmdSecondary) })
		s.Do(from, replication.Command{Kind: replication.CmdSecondary, Force: !s.Quiet()})
	}
}

// endPartedMigration demotes one of two Primaries that have been disconnected from each other, once all disks are
// UpToDate. The stamps of such Primaries cannot show that two disks are equal, so blocks may stay marked until the
// demotion (rule DualPrimaryData).
func (s *clusterRun) endPartedMigration() {
	all := s.inUse()
	lacksGoodDisk := func(n *Node) bool {
		return !s.client(n) && slices.ContainsFunc(n.vols, func(v *Volume) bool { return v.Disk() != state.UpToDate })
	}
	if len(all) == 2 && s.arePartners(all[0], all[1]) && s.partners[all[0]].wasApart && s.Quiet() && !slices.ContainsFunc(s.Nodes, lacksGoodDisk) {
		s.Cover["one of two Primaries that were apart is demoted"]++
		s.Try(all[0], replication.Command{Kind: replication.CmdSecondary})
	}
}

// endMigrationBeforeResync demotes a Primary whose disk lacks data while its partner has no disk. The resync of that
// disk waits for a demotion, as docs/internals/cluster.md says.
func (s *clusterRun) endMigrationBeforeResync() {
	all := s.inUse()
	if len(all) != 2 || !s.arePartners(all[0], all[1]) || !s.Quiet() {
		return
	}
	for i, n := range all {
		waitsForResync := func(v *Volume) bool {
			return v.attached && v.Disk() != state.UpToDate && !all[1-i].vols[v.num].attached
		}
		if slices.ContainsFunc(n.vols, waitsForResync) {
			s.Cover["one of two Primaries is demoted for its resync"]++
			s.Try(n, replication.Command{Kind: replication.CmdSecondary})
			return
		}
	}
}

// isOneOfTwoPrimaries reports whether a migration has made another node Primary beside this Primary.
func (n *Node) isOneOfTwoPrimaries() bool {
	isOtherPrimary := func(o *Node) bool { return o != n && o.Core != nil && o.Core.Primary() }
	return n.w.migrating && slices.ContainsFunc(n.w.Nodes, isOtherPrimary)
}
