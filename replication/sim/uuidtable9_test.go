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
		a.level = uint32(rng.Between(118, 124))
		b.async, b.level = a.async, a.level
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

// The rules that DRBD ties to a protocol level, each just below that level and at it.
func TestUUIDTable9_LevelGates(t *testing.T) {
	const (
		crashed   = wire.UUIDFlagCrashedPrimary
		reconnect = wire.UUIDFlagReconnect
	)
	good := func(flags uint64) side9 { return side9{cur: 0x1110, disk: state.UpToDate, flags: flags, async: true} }
	outdated := good(crashed)
	outdated.disk = state.Outdated
	newer := side9{cur: 0x2220, bm: 0x1110, disk: state.UpToDate, flags: wire.UUIDFlagDiscardMyData}
	for _, c := range []struct {
		name      string
		level     uint32
		a, b      side9
		below, at int
	}{
		{"the better disk is the source", 119, outdated, good(0), hgFailed, -hgSource},
		{"reconnected comes before lost-quorum", 120, good(reconnect | wire.UUIDFlagPrimaryLostQuorum), good(reconnect), hgFailed, hgEqual},
		{"a crashed Primary is the source under protocol A or B", 121, good(crashed), good(reconnect), -hgFailed, hgSource},
		{"discard-my-data turns a resync round", 121, newer, good(0), hgSource, -hgSource},
	} {
		for level, want := range map[uint32]int{c.level - 1: c.below, c.level: c.at} {
			c.a.level, c.b.level = level, level
			if got, rule, _ := direction9(&c.a, &c.b); got != want {
				t.Errorf("%s, level %d: got %d by rule %s, want %d", c.name, level, got, rule, want)
			}
		}
	}
}

// The fixed runs of make test are at levels 101 and 124. Seed 89 meets the rule on disk states
// that is different below level 119.
func TestRunsAtEachLevel(t *testing.T) {
	runs := []Options{{Seed: 89, Level: 118}}
	for level := uint32(118); level <= 123; level++ {
		for i := range uint64(3) {
			runs = append(runs, Options{Seed: 3*uint64(level-118) + i + 1, Level: level})
		}
	}
	for _, o := range runs {
		if l := RunPair(o); l.Fail != nil {
			t.Errorf("level %d, seed %d: %s", o.Level, o.Seed, l.Fail.What)
		}
	}
}
