package findings

import (
	"math/rand/v2"
	"testing"

	"github.com/urbd/urbd/replication/internal/nodes"
	"github.com/urbd/urbd/replication/unit"
)

const (
	peer, third = 1, 2
	roomOfV09   = 252
)

var both = nodes.Of(peer, third)

func flush(l *List) {
	if l.BeginFlush() {
		l.EndFlush(true)
	}
}

// store returns what a superblock with so much room gets.
func store(l *List, room int) []byte {
	b := make([]byte, room)
	l.BeginStore(b)
	l.EndStore()
	return b
}

func foundBlocks(l *List, peer int) map[unit.Bit]bool {
	all := map[unit.Bit]bool{}
	for first, end := range l.Found(peer) {
		for ; first < end; first++ {
			all[first] = true
		}
	}
	return all
}

func TestKeptIsStoredOnlyAfterAFlush(t *testing.T) {
	var l List
	l.Add(8, 16, nodes.Of(peer), both)
	if !l.BeginFlush() || l.BeginFlush() {
		t.Fatal("want exactly one flush at a time")
	}
	l.Add(80, 88, nodes.Of(peer), both)
	l.EndFlush(true)
	loaded := Load(store(&l, roomOfV09))
	if !loaded.Keeps(8, 16, third) || loaded.Keeps(80, 88, peer) || len(foundBlocks(&loaded, peer)) != 2 {
		t.Errorf("stored %+v", loaded.runs)
	}
	if !l.BeginFlush() {
		t.Fatal("the later finding gets no flush")
	}
	l.EndFlush(false)
	if loaded = Load(store(&l, roomOfV09)); loaded.Keeps(80, 88, peer) {
		t.Error("a block is kept after a failed flush")
	}
}

func TestWriteWaitsForTheSuperblock(t *testing.T) {
	var l List
	l.Add(8, 16, nodes.Of(peer), both)
	flush(&l)
	l.BeginStore(make([]byte, roomOfV09))
	if mayBegin, changed := l.Write(8, 16); mayBegin || !changed {
		t.Fatalf("while the finding is being stored: may begin %v, changed %v", mayBegin, changed)
	}
	l.EndStore()
	if mayBegin, _ := l.Write(8, 16); mayBegin || len(foundBlocks(&l, peer)) != 1 {
		t.Fatal("the write begins, or has ended the finding, although the superblock keeps its block")
	}
	if mayBegin, changed := l.Write(16, 24); !mayBegin || changed {
		t.Fatal("a write to the next block is affected")
	}
	store(&l, roomOfV09)
	if mayBegin, changed := l.Write(8, 16); !mayBegin || !changed {
		t.Fatalf("after the next superblock: may begin %v, changed %v", mayBegin, changed)
	}
	store(&l, roomOfV09)
	if l.IsWatching() {
		t.Error("writes still pay for a list that is empty")
	}
}

func TestWriteBesideAFindingAllocatesNothing(t *testing.T) {
	var l List
	l.Add(8, 16, nodes.Of(peer), both)
	if n := testing.AllocsPerRun(10, func() { l.Write(16, 24) }); n != 0 {
		t.Errorf("%v allocations", n)
	}
}

func TestSixtyScatteredBlocksOfATebibyteFit(t *testing.T) {
	var l List
	const apart = 1 << 40 / unit.SectorSize / 256
	for i := range unit.Sector(60) {
		l.Add(i*apart, i*apart+8, nodes.Of(peer), both)
	}
	flush(&l)
	if loaded := Load(store(&l, roomOfV09)); len(foundBlocks(&loaded, peer)) != 60 || l.IsExposed(peer, both) || loaded.IsExposed(peer, both) {
		t.Errorf("stored %+v", loaded.runs)
	}
}

func TestMemoryIsLimited(t *testing.T) {
	var l List
	const blocks = 3 * maxRuns
	for i := range unit.Sector(blocks) {
		l.Add(16*i, 16*i+8, nodes.Of(peer), both)
	}
	found := foundBlocks(&l, peer)
	for i := range unit.Bit(blocks) {
		if !found[2*i] || l.Keeps((2*i+1).Sector(), (2*i+2).Sector(), peer) {
			t.Fatalf("block %d is not found, or the next one is kept", 2*i)
		}
	}
	if len(l.runs) > maxRuns || !l.IsExposed(peer, both) {
		t.Errorf("%d runs, exposed %v", len(l.runs), l.IsExposed(peer, both))
	}
}

// The list agrees with a model that has the two facts for each sector. Whatever room a superblock has, it has at
// least the model's findings, and keeps at most what the model keeps.
func TestAgainstAModel(t *testing.T) {
	const sectors = 400
	for seed := range uint64(200) {
		dice := rand.New(rand.NewPCG(seed, 0))
		var l List
		var model [sectors]struct{ found, kept nodes.Set }
		for range 60 {
			from := unit.Sector(dice.IntN(sectors - 16))
			end, node := from+1+unit.Sector(dice.IntN(16)), nodes.Of(peer+dice.IntN(2))
			step := dice.IntN(6)
			switch step {
			case 0:
				l.Write(from, end)
			case 1:
				l.Equal(from, end, peer)
			case 2:
				l.Release(from, end, node)
			default:
				l.Add(from, end, node.If(step > 3), both)
			}
			for i := range model[from:end] {
				switch m := &model[int(from)+i]; {
				case step == 0, step == 1 && m.found == nodes.Of(peer):
					m.found, m.kept = 0, 0
				case step == 1:
					m.found &^= nodes.Of(peer)
				case step == 2:
					m.kept &^= node
				default:
					m.found, m.kept = m.found|node.If(step > 3), both
				}
			}
		}
		flush(&l)
		for _, room := range []int{4096, roomOfV09, 40, 12} {
			loaded, isExact := Load(store(&l, room)), room == 4096
			for _, node := range []int{peer, third} {
				found, want := foundBlocks(&loaded, node), map[unit.Bit]bool{}
				for i, m := range model {
					at := unit.Sector(i)
					if m.found.Has(node) {
						want[unit.BitOf(at)] = true
					}
					isKept := loaded.Keeps(at, at+1, node)
					if m.found.Has(node) && !found[unit.BitOf(at)] || isKept != m.kept.Has(node) && (isKept || isExact) {
						t.Fatalf("seed %d, room %d: sector %d is %+v in the model, and the list is %+v", seed, room, at, m, loaded.runs)
					}
				}
				if isExact && len(found) != len(want) {
					t.Fatalf("seed %d: %d blocks are found, want %d", seed, len(found), len(want))
				}
			}
		}
	}
}

func TestLoadTakesAnyBytes(t *testing.T) {
	dice := rand.NewChaCha8([32]byte{})
	for i := range 20000 {
		b := make([]byte, 1+i%20)
		dice.Read(b)
		var end unit.Sector
		for _, r := range Load(b).runs {
			if r.from < end || r.end <= r.from || r.end > End {
				t.Fatalf("%x gives the run %+v after sector %d", b, r, end)
			}
			end = r.end
		}
	}
}

func TestChoiceLastsUntilThePeerIsInSyncAgain(t *testing.T) {
	var l List
	l.Choose(peer, true, false)
	l.InSync(peer)
	if !l.IsChosen(peer, true) || l.IsChosen(peer, false) || l.IsChosen(third, true) {
		t.Fatal("the choice must hold for its peer and direction until the resync has been")
	}
	l.OutOfSync(peer)
	l.InSync(peer)
	if l.IsChosen(peer, true) {
		t.Error("the choice outlasts its resync")
	}
}
