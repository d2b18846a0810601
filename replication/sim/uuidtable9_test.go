package sim

import (
	"testing"

	"github.com/urbd/urbd/replication/internal/lostdisk"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/transport/wire"
)

// Both nodes come to the same end by DRBD 9's table, each from its side.
func TestUUIDTable9_Mirrored(t *testing.T) {
	rng := Rand{9}
	const u = 0x1110
	pool := []uint64{0, justCreated, u, 0x2220, 0x3330, 0x4440, lostdisk.Own(u) &^ 1, lostdisk.Peers(u) &^ 1}
	one := func() side9 {
		s := side9{cur: pool[1+rng.Intn(len(pool)-1)], bm: pool[rng.Intn(len(pool))], primary: rng.Chance(0.2), async: true,
			disk: []state.Disk{state.UpToDate, state.UpToDate, state.Outdated, state.Inconsistent}[rng.Intn(4)]}
		for range rng.Intn(3) {
			s.history = append(s.history, pool[2+rng.Intn(len(pool)-2)])
		}
		if rng.Chance(0.2) {
			s.others = []uint64{pool[2+rng.Intn(len(pool)-2)]}
		}
		for _, f := range []uint64{wire.UUIDFlagCrashedPrimary, wire.UUIDFlagReconnect, wire.UUIDFlagDiscardMyData, wire.UUIDFlagPrimaryLostQuorum} {
			if rng.Chance(0.3) {
				s.flags |= f
			}
		}
		return s
	}
	hits := map[string]int{}
	for range 300_000 {
		a, b := one(), one()
		a.decides, a.async = true, rng.Chance(0.5)
		b.async = a.async
		if a.cur != b.cur && a.remembers(b.cur) && b.remembers(a.cur) {
			continue // nobody is his ancestor's ancestor
		}
		ab, rule, ok := direction9(&a, &b)
		ba, back, _ := direction9(&b, &a)
		hits[rule]++
		if ok && ba != -ab {
			t.Fatalf("%d by rule %s, seen from the other side %d by rule %s\n%+v\n%+v", ab, rule, ba, back, a, b)
		}
	}
	for i := range uuidTable9 {
		if hits[uuidTable9[i].name] == 0 {
			t.Errorf("rule %s never held", uuidTable9[i].name)
		}
	}
}

func (s *side9) remembers(id uint64) bool { return s.bm == id || s.had(id) || s.countsForOthers(id) }
