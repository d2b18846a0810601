package generation

import (
	"fmt"
	"strings"
	"testing"

	"github.com/urbd/urbd/replication/internal/lostdisk"
	"github.com/urbd/urbd/replication/internal/nodes"
	"github.com/urbd/urbd/replication/uuid"
)

const (
	old, next = 0x101, 0x201
	peer      = 1
	line      = 7
)

func disk(gen uint64) Disk { return Disk{Current: gen, Bitmap: func(int) uint64 { return 0 }} }

func primary() *Tracker {
	l := new(Tracker)
	l.Add(peer, 0)
	l.Attach(disk(old), true, false)
	return l
}

// storing returns a Primary of a cluster whose generation next is not yet stable.
func storing() *Tracker {
	l := primary()
	l.PeerLeftOut()
	l.Want()
	l.Ask(0)
	l.Begin(next, false)
	return l
}

func expect(t *testing.T, l *Tracker, when string, holds, due bool, shown uint64) {
	t.Helper()
	if l.HoldsWrites() != holds || l.IsDue() != due || l.Shown() != shown {
		t.Errorf("%s: holds %v, due %v, shows %x; want %v, %v, %x", when, l.HoldsWrites(), l.IsDue(), l.Shown(), holds, due, shown)
	}
}

func TestPairShowsAGenerationOnceItIsStable(t *testing.T) {
	for _, fails := range []bool{false, true} {
		l := primary()
		l.PeerLostWhileSuspended()
		expect(t, l, "while it is put off", false, true, old)
		before := l.BeginAlone(nodes.Of(peer), next, true)
		l.BeginStoring()
		l.BeginStoring()
		l.EndStoring()
		expect(t, l, "before the last superblock", true, false, old)
		l.EndStoring()
		if !fails {
			expect(t, l, "after it", false, false, next)
			continue
		}
		l.StoringFailed(before, next)
		expect(t, l, "after its failure", false, false, old)
		if l.Unseen() != next {
			t.Errorf("unseen is %x", l.Unseen())
		}
	}
}

func TestEachEndOfAnAttempt(t *testing.T) {
	for _, c := range []struct {
		step  Step
		due   bool
		shown uint64
	}{{Finish, false, next}, {Repeat, true, next}, {Withdraw, true, old}} {
		l := storing()
		l.BeginStoring()
		l.EndStoring()
		expect(t, l, "while the followers store it", true, false, old)
		l.End(c.step, line)
		expect(t, l, fmt.Sprint("after step ", c.step), false, c.due, c.shown)
	}
	for step, due := range map[Step]bool{Cancel: false, GiveUp: true} {
		l := primary()
		l.OwnDiskLost()
		l.Want()
		expect(t, l, "while it is wanted", true, true, old)
		l.End(step, line)
		expect(t, l, fmt.Sprint("after step ", step), false, due, old)
	}
}

func TestCauseDuringAnAttemptOutlastsIt(t *testing.T) {
	l := storing()
	l.PeerFailedWrite()
	l.AdminGenerationStored()
	l.AskCurrentVoters()
	expect(t, l, "while the current voters are asked", true, true, next)
	l.End(Finish, line)
	expect(t, l, "afterwards", false, true, next)
}

func TestPromotionGoesOnInItsOwnGeneration(t *testing.T) {
	for name, c := range map[string]struct {
		promote func(l *Tracker)
		due     bool
	}{
		"nothing has changed": {func(l *Tracker) { l.DataAnnounced(line, false) }, false},
		"under a record":      {func(l *Tracker) { l.DataAnnounced(line, true) }, true},
		"a forced demotion":   {func(l *Tracker) { l.DataAnnounced(line+1, false) }, true},
		"a node has come":     {func(l *Tracker) { l.ClusterChanged(); l.DataAnnounced(line, false) }, true},
	} {
		l := storing()
		l.End(Finish, line)
		c.promote(l)
		expect(t, l, name, false, c.due, next)
	}
}

func TestDiskThatHasMissedAWriteDoesNotReturnAsItWas(t *testing.T) {
	for _, misses := range []bool{false, true} {
		l := primary()
		l.GiveUpDisk(true)
		l.Detach()
		if misses {
			l.DiskMissedWrite()
		}
		l.Attach(disk(old), true, true)
		if gen, ok := l.AfterReturn(); ok == misses || ok && gen != lostdisk.Own(old) {
			t.Errorf("missed a write: %v; goes on with %x, %v", misses, gen, ok)
		}
	}
}

func TestLostSourceIsHandedOnByItsTarget(t *testing.T) {
	for theirs, isHandedOn := range map[uint64]bool{old: true, 0x301: false} {
		l := primary()
		l.GiveUpDisk(false)
		l.SourceLost()
		l.Detach()
		l.Hear(peer, uuid.Announced{Current: theirs})
		l.PeerIsUpToDate(peer, false)
		l.Expose(next)
		l.Attach(disk(old), true, true)
		if l.IsHandedOnAndPassed() != isHandedOn {
			t.Errorf("beside generation %x: handed on is %v", theirs, !isHandedOn)
		}
	}
}

func TestBrokenInvariantsPanic(t *testing.T) {
	for name, breakIt := range map[string]func(){
		"a release without a hold":            func() { primary().EndStoring() },
		"a generation without a cause":        func() { primary().Want() },
		"two attempts at once":                func() { l := storing(); l.OwnDiskLost(); l.Want() },
		"a question after the beginning":      func() { storing().Ask(0) },
		"a draw without a question":           func() { primary().Draw(next) },
		"a beginning without a question":      func() { l := primary(); l.OwnDiskLost(); l.Want(); l.Begin(next, false) },
		"current voters before the beginning": func() { primary().AskCurrentVoters() },
		"an end without an attempt":           func() { primary().End(Finish, line) },
		"an end by a step that is none":       func() { storing().End(Wait, line) },
		"a pair within an attempt":            func() { storing().BecamePair() },
		"a handshake without the peer":        func() { primary().Handshake(peer, &uuid.Input{}) },
	} {
		t.Run(name, func(t *testing.T) {
			defer func() {
				if text := fmt.Sprint(recover()); !strings.HasPrefix(text, "generation: ") {
					t.Errorf("panic: %s", text)
				}
			}()
			breakIt()
		})
	}
}
