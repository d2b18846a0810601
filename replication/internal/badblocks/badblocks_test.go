package badblocks

import (
	"slices"
	"testing"

	"github.com/urbd/urbd/replication/compare"
	"github.com/urbd/urbd/replication/unit"
)

func span(from, end unit.Sector) compare.Span { return compare.Span{From: from, End: end} }

func TestAPlaceCountsOnceWhileItIsNarrowedDown(t *testing.T) {
	var l List
	for i, s := range []compare.Span{span(0, 2048), span(128, 256), span(136, 144), span(0, 2048)} {
		if isNew := l.Fail(s, 1); isNew != (i == 0) {
			t.Errorf("%v is new: %v", s, isNew)
		}
	}
	if open := l.Open(); l.Count(1) != 1 || !slices.Equal(open, []compare.Span{span(136, 144)}) {
		t.Errorf("%d places count, and %v are open", l.Count(1), open)
	}
}

func TestAnEntryClosesWhenAllOfItWasRead(t *testing.T) {
	var l List
	l.Fail(span(8, 32), 1)
	if l.Read(span(16, 32)) || l.Read(span(0, 16)) || !l.Read(span(16, 64)) || l.Open() != nil {
		t.Errorf("open: %v", l.Open())
	}
	if l.Count(1) != 0 {
		t.Error("a range counts in which no block has failed")
	}
}

func TestARepairedBlockCountsForADay(t *testing.T) {
	var l List
	l.Fail(span(8, 16), 1)
	l.Read(span(8, 16))
	if l.Count(day) != 1 || l.Count(day+1) != 0 {
		t.Errorf("it counts %d times, and %d times later", l.Count(day), l.Count(day+1))
	}
	if !l.Fail(span(8, 16), 2) || l.Count(2) != 2 {
		t.Error("a place that fails again does not count again")
	}
}

func TestAFullListKeepsWhatIsOpen(t *testing.T) {
	var l List
	l.Fail(span(0, 8), 1)
	for i := range unit.Sector(2 * Budget) {
		l.Fail(span(8*i+8, 8*i+16), 1)
		l.Read(span(8*i+8, 8*i+16))
	}
	if open := l.Open(); l.Count(1) != Budget || !slices.Equal(open, []compare.Span{span(0, 8)}) {
		t.Errorf("%d places count, and %v are open", l.Count(1), open)
	}
}

func TestOnlyASingleBlockRests(t *testing.T) {
	var l List
	l.Fail(span(0, 256), 1)
	if l.HasJustFailed(span(8, 16), 2) {
		t.Error("the good blocks of a failed request would not be read")
	}
	l.Fail(span(8, 16), 2)
	if !l.HasJustFailed(span(0, 256), 3) || l.HasJustFailed(span(16, 24), 3) || l.HasJustFailed(span(8, 16), 2+retryDelay) {
		t.Error("the bad block does not rest by itself, and for a while")
	}
}

func TestSlowFailureIsRememberedUntilItsRangeIsRead(t *testing.T) {
	var l List
	l.FailSlowly(span(0, 128), 1)
	l.Fail(span(0, 128), 2)
	if !l.WouldFailSlowly(span(0, 2048)) || l.WouldFailSlowly(span(0, 8)) || !l.MayFailSlowly(span(0, 8)) {
		t.Error("only a range that has the whole failed read is known to fail")
	}
	l.Read(span(0, 120))
	if l.WouldFailSlowly(span(120, 128)) {
		t.Error("the last block counts as unreadable, although no read of it has failed")
	}
	l.Read(span(120, 128))
	if l.WouldFailSlowly(span(0, 2048)) {
		t.Error("the range was read, and still counts as unreadable")
	}
}

func TestTheCorruptionOfAnExtentIsOnePlace(t *testing.T) {
	var l List
	l.Fail(span(1<<30, 1<<30+8), 1)
	for at := unit.Sector(0); at < unit.Extent(3).Sector(); at += 8 {
		l.Mismatch(span(at, at+8), 1)
		if at%16 == 0 {
			l.Read(span(at, at+8))
		}
	}
	if open := l.Open(); l.Count(1) != 4 || open[0].From != 1<<30 || !slices.Equal(l.Corrupt(), open[1:]) {
		t.Errorf("%d places count, and %v are open", l.Count(1), open)
	}
	for e := range unit.Extent(Budget) {
		l.Mismatch(span(e.Sector(), e.Sector()+8), 2)
	}
	if l.Count(2) != Budget {
		t.Errorf("corruption all over the disk counts as %d places", l.Count(2))
	}
}
