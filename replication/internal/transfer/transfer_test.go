package transfer

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/urbd/urbd/replication/internal/syncrate"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/unit"
)

const blocks = 64

func block(b unit.Bit) Span { return Span{b.Sector(), (b + 1).Sector()} }

func started() *Resync { return StartResync(NoResync(), Start{Now: 1, Blocks: blocks}) }

// dirty is a bitmap.
type dirty []unit.Bit

func (d dirty) nextSet(from unit.Bit) unit.Bit {
	if i, _ := slices.BinarySearch(d, from); i < len(d) {
		return d[i]
	}
	return blocks
}

// pass returns the blocks that a target asks for, one at a time, until its pass ends.
func pass(s *Resync, d dirty) (asked []unit.Bit) {
	for {
		run, found := s.Seek(d.nextSet, blocks)
		if !found {
			return asked
		}
		asked = append(asked, run.First)
		s.Pass(run.First + 1)
	}
}

func TestTargetComesBackOnlyForBitsBehindIt(t *testing.T) {
	s := started()
	s.Pass(10)
	s.Marked(10)
	if s.BeginPass(0) {
		t.Error("a bit ahead makes another pass")
	}
	s.Marked(9)
	if got := pass(s, dirty{9, 10}); !slices.Equal(got, []unit.Bit{10}) || !s.BeginPass(0) {
		t.Fatalf("the first pass asks for %v, or is the last", got)
	}
	if got := pass(s, dirty{9}); !slices.Equal(got, []unit.Bit{9}) || s.BeginPass(0) {
		t.Errorf("the second pass asks for %v, or is not the last", got)
	}
}

func TestPiecesOfASplitGoFirst(t *testing.T) {
	s, d := started(), dirty{0, 2, 3, 20}
	s.Pass(4)
	s.Split(Span{End: unit.Bit(4).Sector()}, unit.SectorsPerBit, 0b1000)
	if run, _ := s.Seek(d.nextSet, blocks); run != (Run{0, 3, true}) {
		t.Errorf("the first piece is %+v", run)
	}
	if got := pass(s, d); !slices.Equal(got, d) {
		t.Errorf("asked for %v", got)
	}
}

func TestNextResyncInheritsOnlyWhatIsHandedOver(t *testing.T) {
	for _, isOffered := range []bool{false, true} {
		old := started()
		old.Fail(block(1))
		old.TargetAsked()
		old.TargetEnded(state.UpToDate)
		old.MarkedInMemory()
		old.End()
		old.OfferedAt(5)
		old.MarkedFor(block(2))
		s := StartResync(old, Start{Now: 6, IsOffered: isOffered})
		if s.Failed() != 0 || s.WasAsked() || s.TargetsEnd() != state.Diskless || s.HasUnstoredMarks() || !old.HasEnded() {
			t.Errorf("the new resync has state of the old one: %v", s)
		}
		if s.IsAfterOffer(4) || !s.IsAfterOffer(5) || s.TakeAck(block(3)) != isOffered {
			t.Errorf("offered %v: the offer or its marks are lost", isOffered)
		}
	}
}

func TestTargetWaitsForItsOwnState(t *testing.T) {
	first := started()
	first.Enter()
	first.End()
	second := StartResync(first, Start{})
	if !second.IsEntering() {
		t.Fatal("writes go on although no state is stored")
	}
	second.Enter()
	if second.Entered(first) || !second.IsEntering() || second.IsActive() {
		t.Fatal("the superblock of the first resync counts for the second")
	}
	if !second.Entered(second) || second.IsEntering() {
		t.Error("its own superblock does not count")
	}
}

func TestAckOfASinglePassCountsForAnUnchangedRange(t *testing.T) {
	s := started()
	s.Watch(block(1))
	s.Watch(block(2))
	s.MarkedFor(block(2))
	if s.TakeAck(block(1)) || !s.TakeAck(block(2)) || !s.TakeAck(block(1)) {
		t.Error("only the first ack of the unchanged block may clear its bit")
	}
}

// A range can be answered twice before its first ack arrives, once in each of two resyncs. Only the first answer
// is older than the write between them.
func TestResyncAnswersOfOneRangeAreTakenInOrder(t *testing.T) {
	var q Traffic
	q.Sent(block(2))
	q.Sent(block(0))
	q.Overtake(Span{7, 8})
	q.Sent(block(0))
	if first, second := q.TakeAck(0), q.TakeAck(0); !first || second {
		t.Errorf("the first answer was overtaken: %v, the second: %v", first, second)
	}
	if q.TakeAck(16) || q.TakeAck(0) || len(q.sent) != 0 {
		t.Errorf("another answer was overtaken, or some are left: %v", q.sent)
	}
}

func TestWithholdingEndsWithAPassThatDoesNotHalve(t *testing.T) {
	for left, ends := range map[uint64]bool{500: false, 501: true} {
		s := started()
		s.BeginWithholding(1000)
		s.Serve(block(5), 1000)
		s.Serve(block(1), left)
		if s.ReviewWithholding(left, true) != ends || s.IsWithholding() == ends {
			t.Errorf("with %d bits left it ends: %v", left, !ends)
		}
	}
}

func TestLimitHoldsOverTicks(t *testing.T) {
	const kib = 1000
	s, asked := started(), unit.Sector(0)
	for tick := range int64(10) {
		for s.TickAutomatic(tick*syncrate.Tick, blocks, 8, kib); s.HasCredit(); asked += 64 {
			s.Asked(64)
		}
	}
	if asked < 2*kib || asked >= 2*kib+64 {
		t.Errorf("%d sectors in a second", asked)
	}
}

func TestStoppedVerifyIsContinuedByTheNext(t *testing.T) {
	size := unit.Bit(blocks).Sector()
	none := NoVerify()
	none.PlanNext(Span{9, block(3).End}, blocks)
	v := StartVerify(none, false, blocks, 1)
	var runs []Span
	for v.HasMore(size) {
		r := v.Ask(size, 8)
		if v.IsComplete(size) {
			t.Fatal("complete with an open block")
		}
		if r != block(3) {
			runs = append(runs, v.Differs(r, false))
		} else {
			runs = append(runs, v.Agrees(r))
		}
		v.Done(r)
	}
	if want := []Span{{}, {}, {8, 24}}; !v.IsComplete(size) || !slices.Equal(runs, want) || v.Result(2).Found != 2 {
		t.Errorf("runs %v, result %+v", runs, v.Result(2))
	}
	v.End(blocks, 1<<40)
	if next := StartVerify(v, false, blocks, 3).Result(3); next.Start != block(4).From || next.Found != 0 {
		t.Errorf("the next one begins with %+v", next)
	}
}

func TestBrokenInvariantsPanic(t *testing.T) {
	verifying := func() *Verify { return StartVerify(NoVerify(), false, blocks, 1) }
	for name, breakIt := range map[string]func(){
		"two resyncs at once":          func() { StartResync(started(), Start{}) },
		"two verifies at once":         func() { StartVerify(verifying(), false, blocks, 1) },
		"a start after the end":        func() { s := started(); s.End(); s.Activate(1) },
		"a request after the end":      func() { s := started(); s.End(); s.Asked(8) },
		"a request before the state":   func() { s := started(); s.Enter(); s.Seek(dirty{}.nextSet, blocks) },
		"a start before the state":     func() { s := started(); s.Enter(); s.Activate(1) },
		"a digest after the end":       func() { v := verifying(); v.End(blocks, 1<<40); v.Ask(8, 8) },
		"a result without its request": func() { verifying().Done(block(0)) },
		"an answer without a request":  func() { new(Traffic).Answered(8) },
	} {
		t.Run(name, func(t *testing.T) {
			defer func() {
				if text := fmt.Sprint(recover()); !strings.HasPrefix(text, "transfer: ") {
					t.Errorf("panic: %s", text)
				}
			}()
			breakIt()
		})
	}
}
