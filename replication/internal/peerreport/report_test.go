package peerreport

import (
	"math/rand/v2"
	"testing"

	"github.com/urbd/urbd/replication/internal/nodes"
	"github.com/urbd/urbd/replication/internal/uuid9"
	"github.com/urbd/urbd/replication/state"
)

// draw is a status report of one generation, from so few values that two are often alike.
func draw(r *rand.Rand) Report {
	disks := []state.Disk{state.Diskless, state.Inconsistent, state.Outdated, state.Consistent, state.UpToDate}
	s := Report{Disk: disks[r.IntN(len(disks))], Flags: Flags(r.IntN(2 * int(Flushes))), Gen: 8, Shown: r.Uint64(), Size: 64,
		Stamp: Stamp{Rank(r.IntN(4)), r.Uint64N(2), 1 + r.Uint64N(2)}, Writers: nodes.Set(r.IntN(4)), Serial: r.Uint32N(2), Echo: r.Uint32N(2)}
	s.TrackedUpTo = s.Stamp.At - r.Uint64N(2)
	return s
}

func TestRules(t *testing.T) {
	r, gives, forgets := rand.New(rand.NewPCG(1, 2)), 0, 0
	for range 100_000 {
		a, b := draw(r), draw(r)
		if a.Stamp != b.Stamp && a.Stamp.Less(b.Stamp) == b.Stamp.Less(a.Stamp) || HaveEqualData(&a, &b) != HaveEqualData(&b, &a) {
			t.Fatalf("no order:\n%v\n%v", a, b)
		}
		if ShouldResync(&a, &b, uuid9.Newer) || ShouldResync(&a, &b, uuid9.Forked) {
			t.Fatalf("data of its own are overwritten:\n%v\n%v", a, b)
		}
		if ShouldResync(&a, &b, uuid9.Same) {
			gives++
			if ShouldResync(&b, &a, uuid9.Same) || HaveEqualData(&a, &b) || !a.Is(Durable) || b.Writers&^a.Writers != 0 {
				t.Fatalf("a resync that is needless, or can't end:\n%v\n%v", a, b)
			}
		}
		if a.HasTwoWriters() && !b.Is(Leads) && CanMakeEqual(&a, &b) && (!b.Is(Flushes) || a.Writers != b.Writers) {
			t.Fatalf("nothing tells the target when it has the writes of both:\n%v\n%v", a, b)
		}
		if MayClearBits(&a, &b, a.Stamp.At) {
			forgets++
			if !b.IsConsistent() || b.Stamp.Line != a.Stamp.Line || b.Stamp.At < a.Stamp.At {
				t.Fatalf("bits go toward a disk that lacks writes:\n%v\n%v", a, b)
			}
		}
	}
	if gives == 0 || forgets == 0 {
		t.Errorf("%d resyncs, %d bitmaps dropped", gives, forgets)
	}
}

func FuzzDecode(f *testing.F) {
	s := draw(rand.New(rand.NewPCG(3, 4)))
	if got, err := Decode(s.Encode()); err != nil || got != s {
		f.Fatalf("%v became %v, %v", s, got, err)
	}
	f.Add(s.Encode())
	f.Add(s.Encode()[:20])
	f.Fuzz(func(t *testing.T, b []byte) {
		s, err := Decode(b)
		if err != nil {
			return
		}
		if again, err := Decode(s.Encode()); err != nil || again != s {
			t.Errorf("%v became %v, %v", s, again, err)
		}
	})
}

// The status report that we assume for a kernel has no resync flags. Such a node must be neither asked for
// nor offered a resync that it does not know.
func TestUnstableSourceNeedsBothNodes(t *testing.T) {
	sources := []Report{{Disk: state.Outdated, Flags: Durable}, {Disk: state.UpToDate, Flags: Durable | Follows, Writers: 4}}
	for _, source := range sources {
		for _, knows := range []ResyncFlags{0, KnowsFlags} {
			for _, wants := range []ResyncFlags{0, KnowsFlags, KnowsFlags | AcceptsUnstableSource} {
				source.Resync = knows
				target := Report{Disk: state.Outdated, Resync: wants}
				if got := ShouldResync(&source, &target, uuid9.Older); got != (knows != 0 && target.Says(AcceptsUnstableSource)) {
					t.Errorf("from %v to %v: gives is %v", source, target, got)
				}
			}
		}
	}
}

// A new stamp begins at position 0, where TrackedUpTo cannot lie below it. Only the flag shows the writes before it.
func TestUntrackedWritesHideEveryPosition(t *testing.T) {
	follower := Report{Disk: state.UpToDate, Gen: 10, Stamp: Stamp{Line: 1}, Flags: Follows | Durable, Writers: 1}
	otherLine := follower
	otherLine.Stamp.Line = 2
	for _, hasTracked := range []bool{true, false} {
		s := follower
		s.Resync = HasUntrackedWrites.If(!hasTracked)
		if got := [...]bool{s.HasTracked(0), HaveEqualData(&s, &otherLine), MayClearBits(&follower, &s, 0)}; got != [...]bool{hasTracked, hasTracked, hasTracked} {
			t.Errorf("for %v, HasTracked, Alike and Forgets say %v, and each should say %v", s, got, hasTracked)
		}
	}
}
