package kernelpeer

import (
	"testing"

	"github.com/urbd/urbd/replication/internal/nodes"
	"github.com/urbd/urbd/replication/internal/standing"
)

func TestRemedy(t *testing.T) {
	writer := nodes.Of(2)
	for _, c := range []struct {
		name         string
		mine, theirs standing.Standing
		want         Direction
	}{
		{"nobody writes", standing.Standing{}, standing.Standing{}, ToPeer},
		{"we are Primary", standing.Standing{Writers: writer, Flags: standing.Leads | standing.Direct}, standing.Standing{Writers: writer}, ToPeer},
		{"the kernel is Primary", standing.Standing{Writers: writer, Flags: standing.Direct}, standing.Standing{Writers: writer, Flags: standing.Leads}, FromPeer},
		{"a third Primary has no disk", standing.Standing{Writers: writer}, standing.Standing{Writers: writer}, ToPeer},
		{"a third Primary has a disk", standing.Standing{Writers: writer, Flags: standing.Direct}, standing.Standing{Writers: writer}, NoResync},
		{"a Primary writes to the kernel alone", standing.Standing{}, standing.Standing{Writers: writer}, NoResync},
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
	for i := range mostAsks {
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
		t.Errorf("more than %d requests are made", mostAsks)
	}
}

func TestLowerNodeIsTheSourceWhenADoubtComesBack(t *testing.T) {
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

func TestDoubtThatIsLeftToTheSource(t *testing.T) {
	const source = 1
	var m Mirror
	end := m.AwaitWord(DoubtForAWhile, source, 0)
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
	const patience = 10
	var m Mirror
	_, first := m.NoteFollowing(true, 1, patience)
	m.NoteWrite(true)
	hasEnded, second := m.NoteFollowing(true, first, patience)
	if hasEnded || second != first+patience {
		t.Fatalf("the wait does not begin again: ended %v, until %d", hasEnded, second)
	}
	if hasEnded, _ := m.NoteFollowing(true, second, patience); !hasEnded {
		t.Error("the doubt does not end")
	}
}

func TestDoubtAfter(t *testing.T) {
	fromKernel, besideWriter := ResyncEnd{SourceIsKernel: true}, ResyncEnd{SourceIsKernel: true, ThirdWrites: true}
	afterMeeting := ResyncEnd{SourceIsKernel: true, InOneGeneration: true}
	for _, c := range []struct {
		name  string
		end   ResyncEnd
		third Third
		want  Doubt
	}{
		{"the source names equal nodes", fromKernel, Third{}, DoubtUnlessNamed},
		{"the source has just met us", afterMeeting, Third{}, DoubtAnyway},
		{"the third node is a target too", afterMeeting, Third{IsTarget: true}, DoubtUnlessNamed},
		{"the source may name nobody", besideWriter, Third{}, DoubtForAWhile},
		{"the third disk is behind", besideWriter, Third{IsBehind: true}, DoubtAnyway},
		{"the source is urbd", ResyncEnd{}, Third{}, NoDoubt},
	} {
		if got := new(Mirror).DoubtAfter(c.end, c.third); got != c.want {
			t.Errorf("%s: doubt %d, want %d", c.name, got, c.want)
		}
	}
}

func TestKernelThatIsATargetMayBeNamedLate(t *testing.T) {
	const source = 1
	var m Mirror
	late := 2 * m.AwaitWord(DoubtUnlessNamed, source, 0)
	if !m.AwaitsWordOf(source, true, late) {
		t.Error("the word does not count during the kernel's resync")
	}
	end := m.AwaitWordAgain(late)
	if !m.AwaitsWordOf(source, false, end-1) || m.AwaitsWordOf(source, false, end) {
		t.Error("the wait does not begin anew when that resync ends")
	}
}
