package sim

import (
	"fmt"
	"testing"

	"github.com/urbd/urbd/replication/state"
)

// In these tests the first resync of a new disk is cut short. A third node that ends it has no bits for the
// blocks that the new disk still lacks. So the new disk must have those bits, or have no generation yet.

// beginsFirstResync gives C a new disk, and runs until the handler before its resync from A has been started.
func (s *stage) beginsFirstResync() {
	s.use(nA, 0, 8)
	s.cut(nC, nB)
	s.kill(nC)
	s.attachAsLarge()
	s.Nodes[nC].provision(0)
	s.Nodes[nC].before, s.Nodes[nC].beforeAtMost = &Rand{1}, Second
	s.start(nC)
	s.until("n2 handler before-resync-target", func() {})
}

func TestFirstResyncLosesItsSourceDuringTheHandler(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.beginsFirstResync()
		s.cut(nC, nA)
		s.heal(nC, nB)
		s.are(state.UpToDate, nC)
	}, slowly)
}

func TestFirstResyncLosesItsTarget(t *testing.T) {
	for _, power := range []bool{false, true} {
		for steps := range 12 {
			t.Run(fmt.Sprintf("power cut %v after %d steps", power, steps), func(t *testing.T) {
				play(t, 3, func(s *stage) {
					s.beginsFirstResync()
					s.until("n2 repl v0 c0: WFBitMapT -> SyncTarget", func() {})
					for range steps {
						s.step(s.now + Second)
					}
					s.Nodes[nC].Kill(power)
					s.cut(nC, nA)
					s.start(nC)
					s.heal(nC, nB)
					s.are(state.UpToDate, nC)
				}, slowly)
			})
		}
	}
}

// withoutSpareSlot gives the meta data of three nodes only the slots that their peers need.
func withoutSpareSlot(s *stage) { s.Conf.Slots = 2 }

// playAtDayZero plays a story with and without a spare slot. Before it begins, C has a disk of day 0, and has got
// about half of 200 written blocks from A.
func playAtDayZero(t *testing.T, story func(*stage)) {
	for name, slots := range map[string]func(*stage){"a spare slot": func(*stage) {}, "no spare slot": withoutSpareSlot} {
		t.Run(name, func(t *testing.T) {
			play(t, 3, func(s *stage) {
				s.kill(nC)
				s.Run(30 * Second)
				s.use(nA, 0, 200)
				s.cut(nC, nB)
				s.start(nC)
				s.syncs(nA, nC)
				s.Run(2 * Second)
				story(s)
				s.are(state.UpToDate, nC)
			}, provisioned(nA, nB, nC), slowly, slots)
		})
	}
}

// All disks of day 0 have one generation. The source has cleared bits for the first of them, and the one that replaces
// it in the middle of its resync has none of those blocks.
func TestDiskOfDayZeroIsReplacedDuringItsResync(t *testing.T) {
	playAtDayZero(t, func(s *stage) {
		s.kill(nC)
		s.Nodes[nC].provision(firstDay)
		s.start(nC)
		s.syncs(nA, nC)
	})
}

// The new disk begins with another source, and gets a write that A misses. It is then Inconsistent and has bits toward
// A, like the disk that it has replaced.
func TestDiskOfDayZeroIsReplacedAndChangesItsSource(t *testing.T) {
	playAtDayZero(t, func(s *stage) {
		s.kill(nC)
		s.Nodes[nC].provision(firstDay)
		s.cut(nA, nB, nC)
		s.start(nC)
		s.heal(nC, nB)
		s.syncs(nB, nC)
		s.use(nB, 300, 1)
		s.cut(nC, nB)
		s.heal(nA, nB)
		s.are(state.UpToDate, nA)
		s.heal(nC, nA)
	})
}

// The disk that has begun that resync goes on where it was, also after its node has been restarted. The disk is
// detached before that restart: after a plain kill it asks for all its blocks again. Without a spare slot the resync is
// one of all blocks.
func TestDiskOfDayZeroResumesItsResync(t *testing.T) {
	for name, interrupt := range map[string]func(*stage){
		"a lost connection": func(s *stage) { s.cut(nC, nA); s.heal(nC, nA) },
		"a restart":         func(s *stage) { s.do(nC, detaching); s.kill(nC); s.start(nC) },
	} {
		t.Run(name, func(t *testing.T) {
			playAtDayZero(t, func(s *stage) {
				had, all := s.written(nC), 200
				if s.Conf.Slots == 2 {
					all = allBlocks
				}
				interrupt(s)
				before := s.written(nC)
				s.are(state.UpToDate, nC)
				rest := s.written(nC) - before
				s.expect(had > 50 && had < 180 && had+rest < all+20, "the disk got %d blocks before the cut, and %d after it", had, rest)
			})
		})
	}
}
