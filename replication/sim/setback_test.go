package sim

import (
	"slices"
	"testing"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/unit"
)

// An image is taken of the disk of a running Secondary, and is restored after a loss of power. The rows are the
// cases that docs/protocol.md lists under "Disks that are set back". The last one is the limit of the promise.
func TestImageOfARunningNode(t *testing.T) {
	const otherExtent = 4 << 20 / unit.BlockSize
	for _, c := range []struct {
		name     string
		since    func(*stage) // It runs between the taking of the image and the loss of power.
		repaired bool
	}{
		{"writes to an extent in the image's activity log", func(s *stage) { s.write(nA, 1, 1) }, true},
		{"a switch-over", func(s *stage) { s.secondary(nA); s.primary(nA); s.write(nA, otherExtent, 1) }, true},
		{"another disk has connected", func(s *stage) { s.cut(nA, nC); s.heal(nA, nC); s.write(nA, otherExtent, 1) }, true},
		{"writes to another extent", func(s *stage) { s.write(nA, otherExtent, 1) }, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			play(t, 3, func(s *stage) {
				a, b := s.vol(nA).disk, s.vol(nB).disk
				s.primary(nA)
				s.write(nA, 0, 1)
				image := b.now.clone()
				c.since(s)
				s.Run(5 * Second)
				s.Nodes[nB].Kill(true)
				s.write(nA, 2, 1)
				b.now, b.stable, b.cache = image, image.clone(), nil
				s.start(nB)
				s.await("a resync", s.InSync)
				equal := slices.Equal(a.now.data, b.now.data)
				s.expect(equal == c.repaired, "the disks are equal: %v", equal)
				if !equal {
					s.do(nB, command{Kind: replication.CmdInvalidate, Peer: nA})
				}
			}, majority, func(s *stage) { s.Conf.Sectors = (otherExtent + 8) * unit.SectorsPerBit })
		})
	}
}
