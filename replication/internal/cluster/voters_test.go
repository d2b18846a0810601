package cluster

import (
	"testing"

	"github.com/urbd/urbd/replication/internal/nodes"
	"github.com/urbd/urbd/replication/internal/quorum"
	"github.com/urbd/urbd/replication/state"
)

// Rule QuorumCount says what the node itself counts for.
func TestOwnVote(t *testing.T) {
	for _, c := range []struct {
		disk   state.Disk
		client bool
		want   quorum.Vote
	}{
		{upToDate, false, quorum.UpToDate},
		{inconsistent, false, quorum.Present},
		{state.Diskless, true, quorum.Diskless},
		{state.Detaching, true, quorum.Diskless},
		{state.Detaching, false, quorum.Present},
		{state.Diskless, false, quorum.Unknown},
	} {
		if got := OwnVote(c.disk, c.client); got != c.want {
			t.Errorf("%+v: vote %d", c, got)
		}
	}
}

// Rule QuorumCount says what a peer counts for.
func TestVote(t *testing.T) {
	for _, c := range []struct {
		Voter
		redundancy quorum.Rule
		want       quorum.Vote
	}{
		{Voter{Barred: true, IsPresent: true, Disk: upToDate}, 0, quorum.None},
		{Voter{Client: true, IsPresent: true}, 0, quorum.Diskless},
		{Voter{Client: true, Newcomer: true}, 0, quorum.MissingDiskless},
		{Voter{IsPresent: true, Disk: upToDate, Excluded: true}, 0, quorum.UpToDate},
		{Voter{IsPresent: true, Disk: consistent}, 0, quorum.Present},
		{Voter{Disk: upToDate}, 0, quorum.Unknown},
		{Voter{Newcomer: true}, 0, quorum.None},
		{Voter{Excluded: true, Quorumless: true}, 2, quorum.Outdated},
		{Voter{Quorumless: true}, 0, quorum.Quorumless},
		{Voter{Quorumless: true}, 2, quorum.Unknown},
	} {
		if got := c.Vote(quorum.Conf{Quorum: quorum.Majority, Redundancy: c.redundancy}); got != c.want {
			t.Errorf("%+v: vote %d", c, got)
		}
	}
}

// Rule QuorumCount says when an absent peer drops out of the count.
func TestExcludes(t *testing.T) {
	for departure, want := range map[Departure]bool{
		{Disk: outdated, PersistedOutdated: true, MustPersistOutdated: true}:                      false,
		{InOrder: true, Disk: state.Diskless, PersistedOutdated: true, MustPersistOutdated: true}: false,
		{InOrder: true, Disk: upToDate, PersistedOutdated: true, MustPersistOutdated: true}:       true,
		{InOrder: true, Disk: outdated, LeftPrimary: true, MustPersistOutdated: true}:             false,
		{InOrder: true, Disk: outdated}:                    true,
		{InOrder: true, Disk: upToDate, LeftPrimary: true}: true,
		{InOrder: true, Disk: upToDate}:                    false,
	} {
		if departure.Excludes() != want {
			t.Errorf("%+v: Excuses = %v", departure, !want)
		}
	}
}

// Rule SpareVoters says which voters a Primary drops. The table has three voters, of which node 0 is the Primary.
func TestSpare(t *testing.T) {
	of := nodes.Of
	all, two := of(0, 1, 2), of(0, 1)
	for _, c := range []struct {
		name    string
		is      Electorate
		quorate bool
		want    nodes.Set
	}{
		{"all is well", Electorate{Present: all, Disks: all}, true, 0},
		{"one of three disks leaves", Electorate{Present: all, Disks: all, Leaving: of(2)}, true, 0},
		{"one of three disks is left out", Electorate{Present: two, Disks: all, LeftOut: of(2)}, true, 0},
		{"the second disk leaves too", Electorate{Present: two, Disks: all, Leaving: of(1), LeftOut: of(2)}, true, of(1, 2)},
		{"it leaves after the third was lost", Electorate{Present: two, Disks: all, Leaving: of(1)}, false, 0},
		{"we would depend on the tie-breaker", Electorate{Present: of(0, 2), Disks: two, LeftOut: of(1)}, true, of(1)},
		{"a node leaves that is no voter yet", Electorate{Present: all | of(3), Disks: all | of(3), Leaving: of(3)}, true, of(3)},
		{"two nodes leave, and one has been dropped", Electorate{Present: all | of(3), Disks: all | of(3), Leaving: of(2, 3)}, true, of(3)},
	} {
		c.is.Voters = all
		if got := c.is.Spare(c.quorate); got != c.want {
			t.Errorf("%s: drops %b, want %b", c.name, got, c.want)
		}
	}
}

// Whatever the voters are, a node that is present is never both dropped and added. Records would otherwise follow
// each other without end. The test tries all cases of five nodes, of which node 0 is the Primary.
func TestSpareNeverGoesBack(t *testing.T) {
	const all = nodes.Set(1<<5 - 1)
	for present := nodes.Of(0); present <= all; present += 2 {
		for leaving := nodes.Set(0); leaving <= all; leaving += 2 {
			for disks := range all + 1 {
				e := Electorate{Present: present, Disks: disks, Leaving: leaving & present, LeftOut: all &^ present}
				var dropped, added nodes.Set
				for e.Voters = range all + 1 {
					for _, quorate := range []bool{true, false} {
						dropped |= e.Voters & e.Spare(quorate)
						added |= present &^ e.Voters &^ e.Spare(quorate)
					}
				}
				if dropped&added != 0 {
					t.Fatalf("%+v: the nodes %b are dropped from some voters, and added to others", e, dropped&added)
				}
			}
		}
	}
}
