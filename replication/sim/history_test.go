package sim

import (
	"fmt"
	"testing"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/uuid"
)

// Under a record each promotion begins a generation, and the meta data have room for 32 former ones. In these tests a
// disk comes that is older than those.

// switchesOverOften promotes two nodes in turn until their history has been filled twice over.
func (s *stage) switchesOverOften(a, b int) {
	for i := range 35 {
		s.use(a, i, 1)
		s.use(b, i, 1)
	}
}

// C dies at each step of a new generation. It may have that generation, while the others' bitmaps name the one before.
func TestDiskReturnsAfterManyGenerations(t *testing.T) {
	for steps := 0; steps < 40; steps += 8 {
		t.Run(fmt.Sprintf("it died after %d steps", steps), func(t *testing.T) {
			play(t, 3, func(s *stage) {
				had := s.vol(nC).storedGen()
				s.Nodes[nA].Command(promotion)
				s.Wait(Second, "C has stored a generation", func() bool { return !uuid.Same(s.vol(nC).storedGen(), had) })
				for range steps {
					s.step(s.now + Second)
				}
				s.kill(nC)
				s.Run(30 * Second)
				s.secondary(nA)
				s.switchesOverOften(nA, nB)
				s.start(nC)
				s.are(state.UpToDate, nC)
				s.never("conn Connected -> Disconnecting")
			}, majority)
		})
	}
}

// B was added with a plain create-md, so it knows the generation of day 0 only from its history.
func TestDiskOfDayZeroMeetsANodeWithoutThatGeneration(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.use(nA, 0, 1)
		s.kill(nB)
		s.Nodes[nB].provision(0)
		s.start(nB)
		s.endFaults()
		s.switchesOverOften(nA, nB)
		s.cut(nC, nA, nB)
		s.kill(nC)
		s.Nodes[nC].provision(firstDay)
		s.start(nC)
		s.heal(nC, nB)
		s.are(state.UpToDate, nC)
		s.never("conn Connected -> Disconnecting")
	}, provisioned(nA, nB, nC), majority)
}

// B learns its ancestors only at the end of its first resync, and no bitmap UUID changes with them. The Primary needs
// those ancestors to see that its old disk is only behind.
func TestOldDiskIsAttachedBesideANewNode(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.primary(nA)
		s.write(nA, 0, 3)
		s.do(nA, command{Kind: replication.CmdDetach, Client: true})
		s.reconfigure(nA)
		s.write(nA, 3, 1)
		s.kill(nB)
		s.dismiss(nB, nA, nC)
		s.Nodes[nB].provision(0)
		s.start(nB)
		s.admit(nB, nA, nC)
		s.are(state.UpToDate, nB)
		s.reconfigure()
		s.vol(nA).Attach(s.Conf.Disk)
		s.are(state.UpToDate, nA)
	}, majority)
}

// The history has forgotten the generation of the image, so the peers refuse it. docs/trouble.md advises create-md.
func TestImageIsOlderThanTheHistory(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.use(nA, 0, 1)
		s.kill(nC)
		old := s.Nodes[nC].takeImages()
		s.start(nC)
		s.endFaults()
		s.switchesOverOften(nA, nB)
		s.primary(nA)
		s.crashAndRestore(nC, old)
		s.start(nC)
		s.Run(30 * Second)
		s.expect(s.conn(nC, nA).State == state.StandAlone, "the connection is %v", s.conn(nC, nA).State)
		s.refuses(nC, promotion)
		s.write(nA, 0, 1)
		s.kill(nC)
		s.Nodes[nC].provision(0)
		s.start(nC)
		s.endFaults()
		s.expect(s.written(nC) == allBlocks, "the disk got %d blocks, want all", s.written(nC))
	}, majority)
}
