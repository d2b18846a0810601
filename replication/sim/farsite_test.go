package sim

import (
	"testing"

	"github.com/urbd/urbd/replication/internal/nodes"
)

// Connections between two sites have allow-remote-read no. Each site then has quorum by DRBD's count, and only
// the record keeps them from writing side by side.

func farSite(ids ...int) setup { return func(s *stage) { s.far = nodes.Of(ids...) } }

func TestOnlyTheSiteOfTheLastPrimaryGoesOn(t *testing.T) {
	for _, c := range []struct {
		name               string
		last, next, barred int
	}{
		{name: "near site", last: nB, next: nC, barred: nA},
		{name: "far site", last: nA, next: nA, barred: nB},
	} {
		t.Run(c.name, func(t *testing.T) {
			play(t, 3, func(s *stage) {
				s.primary(c.last)
				s.write(c.last, 0, 3)
				s.Run(Second)
				s.secondary(c.last)
				s.cut(nA, nB, nC)
				s.refuses(c.barred, promotion)
				s.use(c.next, 3, 3)
			}, majority, farSite(nA))
		})
	}
}

func TestFarSiteTakesOverByForce(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.primary(nB)
		s.write(nB, 0, 3)
		s.Run(Second)
		s.secondary(nB)
		s.cut(nA, nB, nC)
		s.do(nA, byForce)
		s.write(nA, 3, 3)
	}, majority, farSite(nA))
}

//urbd:long
func TestFarSiteRuns(t *testing.T) {
	for seed := uint64(1); seed <= 20; seed++ {
		if l := RunCluster(Options{Seed: seed, Skewed: true, Far: true}); l.Fail != nil {
			t.Errorf("go run ./scripts/sim -cluster -skewed -far -seed %d: %v", seed, l.Fail)
		}
	}
}
