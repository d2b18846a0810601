package cluster

import (
	"testing"

	"github.com/urbd/urbd/replication/internal/peerreport"
	"github.com/urbd/urbd/replication/internal/uuid9"
	"github.com/urbd/urbd/replication/state"
)

const (
	inconsistent = state.Inconsistent
	outdated     = state.Outdated
	consistent   = state.Consistent
	upToDate     = state.UpToDate
)

// Rule OwnDiskState gives a Secondary's disk its state.
func TestEvaluateDisk(t *testing.T) {
	equal := Primary{HasStamps: true, SameGeneration: true, SameData: true}
	beside := func(disk state.Disk, p Primary) Secondary { return Secondary{Disk: disk, HasPrimary: true, Primary: p} }
	follows, joins := Verdict{Disk: upToDate, Follows: true}, Verdict{Disk: upToDate, Follows: true, TakesStamp: true}
	for _, c := range []struct {
		name string
		is   Secondary
		want Verdict
	}{
		{"our applications saw more", Secondary{Disk: upToDate, LacksShownData: true}, Verdict{Disk: outdated}},
		{"a current voter beats an equal Primary", Secondary{Disk: upToDate, Superseded: true, HasPrimary: true, Primary: equal}, Verdict{Disk: outdated}},
		{"so does an exclusion", Secondary{Disk: outdated, StaysExcluded: true, HasPrimary: true, Primary: equal}, Verdict{Disk: outdated}},
		{"a disk that awaits a recheck does not follow", Secondary{Disk: upToDate, Rechecks: true, HasPrimary: true, Primary: equal}, Verdict{Disk: consistent}},
		{"equal data begin to follow", beside(outdated, equal), joins},
		{"equal data wait for the flush of a lost Primary", Secondary{Disk: consistent, Unflushed: true, HasPrimary: true, Primary: equal}, Verdict{Disk: consistent}},
		{"a follower does not wait for it", Secondary{Disk: upToDate, Unflushed: true, HasPrimary: true, Primary: Primary{Followed: true, IsOneOfTwo: true}}, follows},
		{"a follower keeps its own count", beside(upToDate, Primary{Followed: true, HasStamps: true, SameGeneration: true}), follows},
		{"a kernel's follower takes the kernel's", beside(upToDate, Primary{Followed: true, SameGeneration: true, SameData: true}), joins},
		{"a follower is ahead of a status report from before a demotion", beside(upToDate, Primary{Followed: true, DiskIsAhead: true, NamesPartner: true}), follows},
		{"a disk that is ahead does not begin to follow", beside(upToDate, Primary{DiskIsAhead: true, NamesPartner: true}), Verdict{Disk: upToDate}},
		{"two Primaries may be a generation apart", beside(upToDate, Primary{Followed: true, IsOneOfTwo: true}), follows},
		{"a follower may have the proposed generation first", beside(upToDate, Primary{Followed: true, ByProposal: true, DiskIsAhead: true}), follows},
		{"a newer disk waits", beside(consistent, Primary{DiskIsAhead: true}), Verdict{Disk: consistent}},
		{"another generation", beside(upToDate, Primary{Followed: true, HasStamps: true}), Verdict{Disk: outdated}},
		{"other last writes", beside(upToDate, Primary{HasStamps: true, SameGeneration: true}), Verdict{Disk: consistent}},
		{"a kernel has more", beside(upToDate, Primary{Followed: true, HasStamps: true, SameGeneration: true, SameData: true, AwaitsKernel: true}), Verdict{Disk: consistent}},
		{"the Primary is lost", Secondary{Disk: upToDate, PrimaryLost: true, PrimaryOutOfReach: true}, Verdict{Disk: consistent}},
		{"doubt raises no disk", Secondary{Disk: outdated, PrimaryLost: true}, Verdict{Disk: outdated}},
		{"the Primary writes elsewhere", Secondary{Disk: consistent, PrimaryOutOfReach: true}, Verdict{Disk: outdated}},
		{"the Primary was demoted", Secondary{Disk: upToDate, Draining: true}, Verdict{Disk: upToDate}},
	} {
		got, decided := EvaluateDisk(&c.is)
		if got.Disk != c.is.Disk && got.Why == "" {
			t.Errorf("%s: the change has no reason", c.name)
		}
		got.Why = ""
		if !decided || got != c.want {
			t.Errorf("%s: %+v, decided %v; want %+v", c.name, got, decided, c.want)
		}
	}
	if _, decided := EvaluateDisk(&Secondary{Disk: upToDate}); decided {
		t.Error("a disk without a Primary was judged without a survey")
	}
}

// Rule OwnDiskState compares the disks while no Primary is known.
func TestSurvey(t *testing.T) {
	mine := peerreport.Report{Disk: consistent, Gen: 10, Stamp: peerreport.Stamp{Line: 1, At: 5}, TrackedUpTo: 5}
	peer := func(disk state.Disk, gen, at uint64, flags peerreport.Flags) peerreport.Report {
		return peerreport.Report{Disk: disk, Gen: gen, Shown: gen, Stamp: peerreport.Stamp{Line: 1, At: at}, TrackedUpTo: at, Flags: flags}
	}
	for _, c := range []struct {
		name    string
		theirs  peerreport.Report
		inUse   bool
		finding Finding
		disk    state.Disk
	}{
		{"an UpToDate disk vouches for its generation", peer(upToDate, 10, 5, peerreport.KnownCurrent), false, GoOn, upToDate},
		{"a Consistent one does not", peer(consistent, 10, 5, 0), false, GoOn, consistent},
		{"nor does one of another generation", peer(upToDate, 20, 5, peerreport.KnownCurrent), false, GoOn, consistent},
		{"applications wait for our data", peer(state.Diskless, 10, 0, 0), true, GoOn, upToDate},
		{"the peer got more writes", peer(upToDate, 10, 6, peerreport.KnownCurrent|peerreport.Dirty), false, GoOn, consistent},
		{"the peer got fewer", peer(upToDate, 10, 4, peerreport.KnownCurrent|peerreport.Dirty), false, GoOn, upToDate},
		{"a higher stamp without bits", peer(upToDate, 10, 6, peerreport.KnownCurrent), false, TakeStamp, upToDate},
		{"the peer still has a writer", peerreport.Report{Disk: upToDate, Gen: 10, Writers: 4}, false, Postpone, consistent},
	} {
		var s Survey
		if finding, v := s.Add(&mine, &c.theirs, c.inUse), s.Verdict(mine.Disk); finding != c.finding || v.Disk != c.disk {
			t.Errorf("%s: finding %d and %v, want %d and %v", c.name, finding, v.Disk, c.finding, c.disk)
		}
	}
}

// Rule PeerDiskState gives a peer's disk its state.
func TestEvaluatePeerDisk(t *testing.T) {
	for _, c := range []struct {
		name string
		is   PeerDisk
		want state.Disk
	}{
		{"no disk", PeerDisk{Claimed: state.Diskless, Repl: state.SyncSource}, state.Diskless},
		{"our resync target", PeerDisk{Claimed: upToDate, Repl: state.PausedSyncS}, inconsistent},
		{"we have offered a resync", PeerDisk{Claimed: upToDate, Evaluated: upToDate, Repl: state.WFBitMapS}, consistent},
		{"we are Ahead", PeerDisk{Claimed: upToDate, Evaluated: outdated, Repl: state.Ahead}, outdated},
		{"a modest claim is believed", PeerDisk{Claimed: outdated, Evaluated: upToDate, InUse: true, Follows: true}, outdated},
		{"a Secondary believes", PeerDisk{Claimed: upToDate}, upToDate},
		{"unless it knows better", PeerDisk{Claimed: upToDate, Behind: true}, outdated},
		{"a follower is yet to answer", PeerDisk{Claimed: upToDate, Evaluated: upToDate, InUse: true, Silent: true}, upToDate},
		{"we are yet to choose", PeerDisk{Claimed: upToDate, Evaluated: upToDate, InUse: true, Answered: true, Choosing: true}, upToDate},
		{"a new follower", PeerDisk{Claimed: upToDate, InUse: true, Leads: true, Follows: true, HasShown: true, HasAnsweredWrites: true}, upToDate},
		{"our data after a restart", PeerDisk{Claimed: upToDate, InUse: true, Resuming: true, HasAnsweredWrites: true}, upToDate},
		{"a third node's target keeps getting writes", PeerDisk{Claimed: upToDate, Evaluated: inconsistent, InUse: true, Silent: true}, inconsistent},
		{"our generation, but no follower", PeerDisk{Claimed: upToDate, Evaluated: upToDate, InUse: true, Answered: true, HasAnsweredWrites: true}, consistent},
		{"an older generation", PeerDisk{Claimed: upToDate, InUse: true, Leads: true, Answered: true, Follows: true}, outdated},
	} {
		if got := EvaluatePeerDisk(&c.is); got != c.want {
			t.Errorf("%s: %v, want %v", c.name, got, c.want)
		}
	}
}

// Rule PeerDiskState ends a connection whose two nodes cannot agree.
func TestConflict(t *testing.T) {
	for _, c := range []struct {
		Conflict
		parts bool
	}{
		{Conflict{Relation: uuid9.Forked, Ours: outdated, Theirs: upToDate}, true},
		{Conflict{Relation: uuid9.Forked, Ours: outdated, Theirs: consistent}, false},
		{Conflict{Relation: uuid9.Forked, Ours: state.Negotiating, Theirs: upToDate}, false},
		{Conflict{Relation: uuid9.Forked, Ours: upToDate, Theirs: upToDate, BothFollow: true}, false},
		{Conflict{Relation: uuid9.Older, Ours: upToDate, Theirs: outdated, WeArePrimary: true}, true},
		{Conflict{Relation: uuid9.Older, Ours: inconsistent, Theirs: upToDate, WeArePrimary: true}, false},
		{Conflict{Relation: uuid9.Older, Ours: upToDate, Theirs: upToDate}, false},
		{Conflict{Relation: uuid9.Same, Ours: upToDate, Theirs: upToDate, WeArePrimary: true}, false},
	} {
		if why := c.Reason(); (why != "") != c.parts {
			t.Errorf("%+v: %q", c.Conflict, why)
		}
	}
}
