package kernelpeer

import (
	"math"
	"slices"
	"testing"

	"github.com/urbd/urbd/replication/internal/nodes"
	"github.com/urbd/urbd/replication/internal/peerreport"
	"github.com/urbd/urbd/replication/internal/uuid9"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/transport/wire"
)

func TestHearState(t *testing.T) {
	const up, inconsistent, est = state.UpToDate, state.Inconsistent, state.Established
	for _, c := range []struct {
		name string
		news StateNews
		want Reaction
	}{
		{"nothing new", StateNews{Disk: up, DiskBefore: up, Repl: est, ReplBefore: est, OurRepl: est}, Reaction{}},
		{"a connect", StateNews{First: true, Disk: up}, Reaction{Compares: true}},
		{"an attach", StateNews{Disk: state.Negotiating, DiskBefore: state.Diskless}, Reaction{Attaches: true, Compares: true}},
		{"the same attach again", StateNews{Disk: state.Negotiating, DiskBefore: state.Negotiating}, Reaction{}},
		{"primary --force", StateNews{Role: state.Primary, Disk: up, DiskBefore: inconsistent, ReplBefore: est, OurDisk: inconsistent}, Reaction{Compares: true}},
		{"primary --force beside our good disk", StateNews{Role: state.Primary, Disk: up, DiskBefore: inconsistent, ReplBefore: est, OurDisk: up}, Reaction{}},
		{"a Primary's resync ends", StateNews{Role: state.Primary, Disk: up, DiskBefore: inconsistent, ReplBefore: state.SyncTarget, OurDisk: inconsistent}, Reaction{}},
		{"it wants our bitmap", StateNews{Repl: state.WFBitMapT, ReplBefore: est, OurRepl: est}, Reaction{AwaitsBitmap: true}},
		{"it answers our offer", StateNews{Repl: state.WFBitMapT, ReplBefore: est, OurRepl: state.WFBitMapS}, Reaction{}},
	} {
		var m Mirror
		if got := m.HearState(c.news); got != c.want {
			t.Errorf("%s: %+v, want %+v", c.name, got, c.want)
		}
	}
}

func TestAnnouncement(t *testing.T) {
	for _, c := range []struct {
		flags      uint64
		atRest     bool
		writers    nodes.Set
		namesShown bool
		comparison Comparison
	}{
		{0, true, 4, true, NoComparison},
		{wire.UUIDFlagStable | wire.UUIDFlagInconsistent, true, 0, false, NoComparison},
		{wire.UUIDFlagInconsistent | wire.UUIDFlagSyncTarget, true, 4, true, NoComparison},
		{wire.UUIDFlagStable | wire.UUIDFlagGotStable, true, 0, true, AnswerFirst},
		{wire.UUIDFlagStable | wire.UUIDFlagGotStable, false, 0, true, NoComparison},
		{uint64(FlagResync), false, 4, true, ByGenerations},
		{uint64(FlagsAsk), true, 4, true, ByDisks},
	} {
		a := Announcement{Flags: c.flags, NodeMask: 4}
		if a.Writers() != c.writers || a.NamesShown() != c.namesShown || a.Comparison(c.atRest) != c.comparison {
			t.Errorf("%+v: writers %b, names shown %v, comparison %d", c, a.Writers(), a.NamesShown(), a.Comparison(c.atRest))
		}
	}
}

func TestReconcile(t *testing.T) {
	for _, c := range []struct {
		ours, its uint64
		want      Direction
	}{{16, 8, ToPeer}, {8, 16, FromPeer}, {8, 8, NoResync}, {8, math.MaxUint64 - 7, ToPeer}} {
		var m Mirror
		if equal := m.Reconcile(c.ours, c.its); m.Resync != c.want || equal != (c.want == NoResync) {
			t.Errorf("%+v: direction %d, equal %v", c, m.Resync, equal)
		}
	}
}

func TestReport(t *testing.T) {
	const always = peerreport.Dirty | peerreport.Durable
	lost := Mirror{Resync: FromPeer}
	lost.HearState(StateNews{Disk: state.Consistent, DiskBefore: state.UpToDate})
	for _, c := range []struct {
		name     string
		mirror   Mirror
		observed Observed
		want     peerreport.Report
	}{
		{"a disk at rest shows its own generation", Mirror{}, Observed{Disk: state.UpToDate, HasGen: true, Gen: 10, Shown: 20},
			peerreport.Report{Disk: state.UpToDate, Gen: 10, Shown: 10, Flags: always}},
		{"a disk that is written to follows", Mirror{}, Observed{Disk: state.UpToDate, Writers: 4},
			peerreport.Report{Disk: state.UpToDate, Writers: 4, Flags: always | peerreport.Follows}},
		{"a Primary without a disk leads", Mirror{}, Observed{Role: state.Primary, Shown: 20, Dagtag: 64},
			peerreport.Report{Shown: 20, Writers: 2, Stamp: peerreport.Stamp{Rank: peerreport.Counted, At: 64},
				Flags: always | peerreport.Primary | peerreport.Leads | peerreport.Feeds}},
		{"a Consistent source stays so", Mirror{Resync: FromPeer}, Observed{Disk: state.Consistent},
			peerreport.Report{Disk: state.Consistent, Flags: always}},
		{"a source that has only lost its Primary is good", lost, Observed{Disk: state.Consistent},
			peerreport.Report{Disk: state.UpToDate, Flags: always}},
	} {
		c.observed.Node, c.observed.Serial = 1, 7
		c.want.Stamp.Line, c.want.Echo = ^uint64(1), 7
		if got := c.mirror.Report(&c.observed); got != c.want {
			t.Errorf("%s:\n got %v\nwant %v", c.name, got, c.want)
		}
	}
}

// TestDecisionGoesStale follows a resync that the kernel has decided on while another node gives us the data.
func TestDecisionGoesStale(t *testing.T) {
	theirs := peerreport.Report{Disk: state.UpToDate, Gen: 10, Flags: peerreport.Durable}
	mine := peerreport.Report{Disk: state.Consistent, Gen: 10}
	var m Mirror
	for _, step := range []struct {
		name  string
		do    func()
		gives bool
	}{
		{"at first", func() {}, false},
		{"it decides", func() { m.Decide(FromPeer) }, true},
		{"a third node is faster", func() { m.AfterResync(false) }, false},
		{"it decides again", func() { m.Decide(FromPeer) }, true},
		{"it wants our data", func() { m.Decide(ToPeer) }, false},
	} {
		step.do()
		if got := m.ShouldResync(&theirs, &mine, uuid9.Same); got != step.gives {
			t.Errorf("%s: Gives = %v", step.name, got)
		}
	}
	if !m.AwaitsOffer(state.UpToDate, uuid9.Same) || m.AwaitsOffer(state.Consistent, uuid9.Same) || m.AwaitsOffer(state.UpToDate, uuid9.Older) {
		t.Error("only an UpToDate disk that is not older may make the offer")
	}
}

func TestForgets(t *testing.T) {
	mine := peerreport.Report{Disk: state.UpToDate, Gen: 10, TrackedUpTo: 5}
	for _, c := range []struct {
		name   string
		mirror Mirror
		theirs peerreport.Report
		marks  Marks
		want   bool
	}{
		{"equal disks", Mirror{}, mine, Marks{Last: 6}, true},
		{"another generation", Mirror{}, peerreport.Report{Disk: state.UpToDate, Gen: 20}, Marks{}, false},
		{"an Outdated disk", Mirror{}, peerreport.Report{Disk: state.Outdated, Gen: 10}, Marks{}, false},
		{"a resync is due", Mirror{Resync: ToPeer}, mine, Marks{}, false},
		{"missed within the generation", Mirror{}, mine, Marks{InSameGeneration: true}, false},
		{"the last mark is accounted for", Mirror{}, mine, Marks{Pending: true, Last: 5}, true},
		{"the last mark is not", Mirror{}, mine, Marks{Pending: true, Last: 6}, false},
	} {
		if got := c.mirror.MayClearBits(&mine, &c.theirs, c.marks); got != c.want {
			t.Errorf("%s: Forgets = %v", c.name, got)
		}
	}
}

func TestDescribe(t *testing.T) {
	const stable, reconnect = wire.UUIDFlagStable, wire.UUIDFlagReconnect
	for _, c := range []struct {
		name            string
		sender          Sender
		in, flags, mask uint64
	}{
		{"at rest", Sender{Stable: true, Weak: 8}, reconnect, stable | reconnect, 0},
		{"written to", Sender{Writers: 4}, stable, 0, 4},
		{"a new generation", Sender{Stable: true, Weak: 8}, wire.UUIDFlagNewDatagen, stable | wire.UUIDFlagNewDatagen, 8},
		{"bits of data in use", Sender{BitsCount: true, InUse: true, Synchronous: true}, reconnect, wire.UUIDFlagPrimaryLostQuorum, 0},
		{"bits at rest", Sender{BitsCount: true, Synchronous: true}, reconnect, wire.UUIDFlagCrashedPrimary, 0},
		{"bits at rest under protocol A", Sender{BitsCount: true}, reconnect, 0, 0},
	} {
		u := wire.UUIDs110{Flags: c.in, NodeMask: 1}
		c.sender.Describe(&u)
		if u.Flags != c.flags || u.NodeMask != c.mask {
			t.Errorf("%s: flags %#x and mask %b, want %#x and %b", c.name, u.Flags, u.NodeMask, c.flags, c.mask)
		}
	}
}

func TestWhatAKernelIsTold(t *testing.T) {
	target := wire.StateWord(0).WithConn(uint8(state.WFBitMapT))
	if StateToSend(target, 0) != target || state.Repl(StateToSend(target, uuid9.CrashedPrimary).Conn()) != state.Established {
		t.Error("WFBitMapT has to be hidden after a crash was announced, and only then")
	}
	if StateIsNews(target, target.WithPDsk(4).WithPeer(1)) || !StateIsNews(target, target.WithDisk(4)) {
		t.Error("our own states are news, and our view of the kernel's is not")
	}
	if ForcedFlags(state.Inconsistent, state.Primary) != 0 || ForcedFlags(state.Inconsistent, state.Secondary) != FlagResync || ForcedFlags(state.Outdated, state.Primary) != FlagResync {
		t.Error("only an Inconsistent kernel that sees a Primary compares by itself")
	}
	var m Mirror
	got := []bool{m.NoteStability(true), m.NoteStability(true), m.NoteStability(false), m.NoteStability(true)}
	if !slices.Equal(got, []bool{true, false, false, true}) {
		t.Errorf("stability is news at %v", got)
	}
}
