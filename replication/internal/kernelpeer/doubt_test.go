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
		if got := new(Mirror).Remedy(&c.mine, &c.theirs, 0); got != c.want {
			t.Errorf("%s: direction %d, want %d", c.name, got, c.want)
		}
	}
}

func TestAKernelThatRefusesIsAskedLessOftenAndNotForEver(t *testing.T) {
	var m Mirror
	var s standing.Standing
	var now, pause int64
	for i := range mostAsks {
		if m.Remedy(&s, &s, now) != ToPeer {
			t.Fatalf("request %d is not made", i)
		}
		m.BeginAsking(ToPeer)
		next := m.EndAsking(false, now)
		if next-now <= pause || m.Remedy(&s, &s, next-1) != NoResync {
			t.Fatalf("request %d: the pause of %d ns is not kept, or is no longer than the last one", i, next-now)
		}
		now, pause = next, next-now
	}
	if m.Remedy(&s, &s, now) != NoResync {
		t.Errorf("more than %d requests are made", mostAsks)
	}
}
