package sim

import "testing"

// These tests check that a change of size leaves no difference between disks without a bit.

// A crashes at each step of a shrink, and has a bit in the space that is being given up.
func TestCrashInAShrinkKeepsBits(t *testing.T) {
	for delay := int64(0); delay < 1e6; delay += 50e3 {
		play(t, 2, func(s *stage) {
			s.primary(nA)
			s.cut(nA, nB)
			s.write(nA, 400, 1)
			s.secondary(nA)
			s.Run(5 * Second)
			s.Nodes[nA].Command(resizeTo(allSectors / 2))
			s.Run(delay)
			s.kill(nA)
			s.start(nA)
		})
	}
}

// The two disks of a diskless Primary reach each other only through that Primary.
func TestServersGrowOnlyWhenTheyAreConnected(t *testing.T) {
	for _, initiator := range []int{nA, nB} {
		play(t, 3, func(s *stage) {
			s.primary(nC)
			s.write(nC, 0, 2)
			s.cut(nA, nB)
			s.soil(s.Nodes[nA])
			s.do(initiator, resizeTo(2*allSectors))
			s.Run(Second)
			s.heal(nA, nB)
			s.Run(10 * Second)
			s.resize(nA, 2*allSectors, false)
		}, roomy, clients(nC))
	}
}

func TestGrowthFromInsideABlock(t *testing.T) {
	for _, n := range []int{2, 3} {
		play(t, n, func(s *stage) {
			s.primary(nA)
			s.resize(nA, allSectors+2, false)
			s.endFaults()
			s.vol(nB).disk.now.data[allSectors+4]++
			s.resize(nA, 2*allSectors, false)
		}, roomy)
	}
}
