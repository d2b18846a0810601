package kernelpeer

import (
	"testing"

	"github.com/urbd/urbd/replication/internal/nodes"
	"github.com/urbd/urbd/replication/internal/peerreport"
)

func TestRemedy(t *testing.T) {
	writer := nodes.Of(2)
	for _, c := range []struct {
		name         string
		mine, theirs peerreport.Report
		want         Direction
	}{
		{"nobody writes", peerreport.Report{}, peerreport.Report{}, ToPeer},
		{"we are Primary", peerreport.Report{Writers: writer, Flags: peerreport.Leads | peerreport.Direct}, peerreport.Report{Writers: writer}, ToPeer},
		{"the kernel is Primary", peerreport.Report{Writers: writer, Flags: peerreport.Direct}, peerreport.Report{Writers: writer, Flags: peerreport.Leads}, FromPeer},
		{"a third Primary has no disk", peerreport.Report{Writers: writer}, peerreport.Report{Writers: writer}, ToPeer},
		{"a third Primary has a disk", peerreport.Report{Writers: writer, Flags: peerreport.Direct}, peerreport.Report{Writers: writer}, NoResync},
		{"a Primary writes to the kernel alone", peerreport.Report{}, peerreport.Report{Writers: writer}, NoResync},
	} {
		if got := new(Mirror).Remedy(&Between{Mine: c.mine, Theirs: c.theirs}, 0); got != c.want {
			t.Errorf("%s: direction %d, want %d", c.name, got, c.want)
		}
	}
}

func TestAKernelThatRefusesIsAskedLessOftenAndNotForEver(t *testing.T) {
	var m Mirror
	var b Between
	var now, pause int64
	for i := range maxRequests {
		if m.Remedy(&b, now) != ToPeer {
			t.Fatalf("request %d is not made", i)
		}
		m.BeginAsking(ToPeer)
		next := m.EndAsking(false, now)
		if next-now <= pause || m.Remedy(&b, next-1) != NoResync {
			t.Fatalf("request %d: the pause of %d ns is not kept, or is no longer than the last one", i, next-now)
		}
		now, pause = next, next-now
	}
	if m.Remedy(&b, now) != NoResync {
		t.Errorf("more than %d requests are made", maxRequests)
	}
}

func TestLowerNodeIsTheSourceWhenASuspicionComesBack(t *testing.T) {
	const copiedAt = 1e9
	for _, c := range []struct {
		peerIsLower bool
		after       int64
		want        Direction
	}{{true, 1, FromPeer}, {false, 1, ToPeer}, {true, circleTime, ToPeer}} {
		var m Mirror
		b := Between{PeerIsLower: c.peerIsLower}
		if m.Remedy(&b, copiedAt) != ToPeer {
			t.Fatalf("%+v: our blocks are not passed on at first", c)
		}
		m.EndAsking(true, copiedAt)
		if got := m.Remedy(&b, copiedAt+c.after); got != c.want {
			t.Errorf("%+v: direction %d", c, got)
		}
	}
}

func TestSuspicionThatIsLeftToTheSource(t *testing.T) {
	const source = 1
	var m Mirror
	end := m.AwaitConfirmation(SuspectForAWhile, source, 0)
	if m.ReviewSource(nodes.Of(source), end-1) || m.Remedy(&Between{}, end-1) != NoResync {
		t.Error("we do not wait for the source")
	}
	lost := m
	if lost.ReviewSource(0, 1) || lost.Remedy(&Between{}, 1) != ToPeer {
		t.Error("we do not settle the doubt when the source is lost")
	}
	if !m.ReviewSource(nodes.Of(source), end) {
		t.Error("the doubt does not end")
	}
}

func TestFollowerThatMissesAWriteIsTrustedLater(t *testing.T) {
	const gracePeriod = 10
	var m Mirror
	_, first := m.NoteFollowing(true, 1, gracePeriod)
	m.NoteWrite(true)
	hasEnded, second := m.NoteFollowing(true, first, gracePeriod)
	if hasEnded || second != first+gracePeriod {
		t.Fatalf("the wait does not begin again: ended %v, until %d", hasEnded, second)
	}
	if hasEnded, _ := m.NoteFollowing(true, second, gracePeriod); !hasEnded {
		t.Error("the doubt does not end")
	}
}

func TestSuspicionAfter(t *testing.T) {
	fromKernel, besideWriter := ResyncEnd{SourceIsKernel: true}, ResyncEnd{SourceIsKernel: true, ThirdWrites: true}
	afterMeeting := ResyncEnd{SourceIsKernel: true, InOneGeneration: true}
	for _, c := range []struct {
		name  string
		end   ResyncEnd
		third Third
		want  Suspicion
	}{
		{"the source names equal nodes", fromKernel, Third{}, SuspectUnlessNamed},
		{"the source has just met us", afterMeeting, Third{}, SuspectAnyway},
		{"the third node is a target too", afterMeeting, Third{IsTarget: true}, SuspectUnlessNamed},
		{"the source may name nobody", besideWriter, Third{}, SuspectForAWhile},
		{"the third disk is behind", besideWriter, Third{IsBehind: true}, SuspectAnyway},
		{"the source is urbd", ResyncEnd{}, Third{}, NoSuspicion},
	} {
		if got := new(Mirror).SuspicionAfter(c.end, c.third); got != c.want {
			t.Errorf("%s: doubt %d, want %d", c.name, got, c.want)
		}
	}
}

func TestKernelThatIsATargetMayBeNamedLate(t *testing.T) {
	const source = 1
	var m Mirror
	late := 2 * m.AwaitConfirmation(SuspectUnlessNamed, source, 0)
	if !m.AwaitsConfirmationFrom(source, true, late) {
		t.Error("the word does not count during the kernel's resync")
	}
	end := m.AwaitConfirmationAgain(late)
	if !m.AwaitsConfirmationFrom(source, false, end-1) || m.AwaitsConfirmationFrom(source, false, end) {
		t.Error("the wait does not begin anew when that resync ends")
	}
}
