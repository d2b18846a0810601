package transfer

import (
	"testing"

	"github.com/urbd/urbd/replication/unit"
)

const rangesSize = 16 * LongestRange

func verifyOfRanges() *Verify {
	none, all := NoVerify(), unit.BitOf(rangesSize)
	none.PlanNext(Span{0, rangesSize}, all)
	v := StartVerify(none, false, all, 1)
	v.TickAutomatic(1, 8, 0)
	return v
}

// Later ranges have been counted, so the number of blocks that are left does not tell where to go on.
func TestNextVerifyBeginsAtARangeToRecheck(t *testing.T) {
	v := verifyOfRanges()
	first, second, third := v.Ask(rangesSize, LongestRange), v.Ask(rangesSize, LongestRange), v.Ask(rangesSize, LongestRange)
	v.Done(first)
	v.Recheck(second)
	v.Done(third)
	one := v.Ask(rangesSize, LongestRange)
	if one != (Span{second.From, second.From + unit.SectorsPerBit}) {
		t.Fatalf("after a doubt of %v it asks for %v", second, one)
	}
	v.Done(one)
	v.End(unit.BitOf(rangesSize), rangesSize)
	if v.NextStart() != one.End {
		t.Errorf("the next verify begins at %d, and sector %d was not compared", v.NextStart(), one.End)
	}
}

func TestVerifyRestsBesideApplications(t *testing.T) {
	const took = 10e6
	v, now := verifyOfRanges(), int64(1)
	for range 3 {
		r := v.Ask(rangesSize, v.Room(now, LongestRange, true))
		if r.End-r.From != gentleRange || v.Room(now+took/2, LongestRange, true) != 0 {
			t.Fatalf("it asks for %v, or for more beside that", r)
		}
		v.Done(r)
		now += took
		v.TickAutomatic(now, 8, 0)
		if v.Room(now, LongestRange, true) != 0 || v.NextAsk(now) != now+pausePerWork*took {
			t.Fatalf("it rests for %d ns", v.NextAsk(now)-now)
		}
		now = v.NextAsk(now)
	}
	if room := v.Room(now, LongestRange, false); room < 2*LongestRange {
		t.Errorf("without applications it has room for %d sectors", room)
	}
}
