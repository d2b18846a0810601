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

// All disks of day 0 have one generation. The source has cleared bits for the first of them, and the one that replaces
// it in the middle of its resync has none of those blocks.
func TestDiskOfDayZeroIsReplacedDuringItsResync(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.kill(nC)
		s.Run(30 * Second)
		s.use(nA, 0, 200)
		s.cut(nC, nB)
		s.start(nC)
		s.syncs(nA, nC)
		s.Run(2 * Second)
		s.kill(nC)
		s.Nodes[nC].provision(firstDay)
		s.start(nC)
		s.syncs(nA, nC)
		s.are(state.UpToDate, nC)
	}, provisioned(nA, nB, nC), slowly)
}

// The disk that has begun that resync goes on where it was.
func TestDiskOfDayZeroResumesItsResync(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.kill(nC)
		s.Run(30 * Second)
		s.use(nA, 0, 200)
		s.cut(nC, nB)
		s.start(nC)
		s.syncs(nA, nC)
		s.Run(2 * Second)
		s.cut(nC, nA)
		had := s.written(nC)
		s.heal(nC, nA)
		s.are(state.UpToDate, nC)
		s.expect(had > 50 && had < 180 && s.written(nC) < 220, "the disk got %d blocks before the cut, and %d in all", had, s.written(nC))
	}, provisioned(nA, nB, nC), slowly)
}
