package uuid9

import (
	"math/rand"
	"testing"

	"github.com/urbd/urbd/replication/internal/nodes"
)

// model is a cluster whose nodes remember which writes they have: what a handshake has to
// find is known.
type model struct {
	*testing.T
	rng   *rand.Rand
	nodes []*modelNode
	next  int            // write
	seen  map[string]int // rules
}

type modelNode struct {
	Table
	has map[int]bool
}

func newModel(t *testing.T, n int, seed int64) *model {
	m := &model{T: t, rng: rand.New(rand.NewSource(seed)), seen: map[string]int{}}
	first := m.draw()
	for i := range n {
		x := &modelNode{Self: i, Slots: n - 1, Current: first, Exposed: first, has: map[int]bool{}}
		for k := range x.Peers {
			x.Peers[k].Slot = -1
			if k < n && k != i {
				x.Peers[k].Slot = (k - i + n) % n
				x.Peers[k].Slot--
			}
		}
		m.nodes = append(m.nodes, x)
	}
	return m
}

func (m *model) draw() uint64 { return m.rng.Uint64()&^1 | 16 }

// write has the first node of a partition write something that all of it get.
func (m *model) write(part []int) {
	in := nodes.Of(part...)
	all := nodes.Set(1<<len(m.nodes) - 1)
	c := Cluster{Configured: all &^ nodes.Of(part[0]), Lacking: all &^ in}
	p := m.nodes[part[0]]
	p.Primary = true
	if p.NewCurrent(&c, 0, m.draw) {
		for _, i := range part[1:] {
			x := m.nodes[i]
			x.Receive(&Cluster{Configured: all &^ nodes.Of(i), Lacking: all &^ in}, p.Current, ^in, true, m.draw)
		}
	}
	p.Primary = false
	m.next++
	for _, i := range part {
		m.nodes[i].has[m.next] = true
	}
}

func covers(a, b map[int]bool) bool {
	for w := range b {
		if !a[w] {
			return false
		}
	}
	return true
}

// meet has two nodes connect, and the one that lacks writes synchronised.
func (m *model) meet(i, k int) (Verdict, bool) {
	a, b := m.nodes[i], m.nodes[k]
	v := Compare(&Link{Self: i, Peer: k, Version: 122}, a.Announce(0), b.Announce(0))
	w := Compare(&Link{Self: k, Peer: i, Version: 122, ResolveConflicts: true}, b.Announce(0), a.Announce(0))
	if w.Strategy != v.Strategy.Mirror() {
		m.Fatalf("node %d finds %v by %s, node %d %v by %s", i, v.Strategy, v.Rule, k, w.Strategy, w.Rule)
	}
	m.seen[v.Rule]++
	more, less := covers(a.has, b.has), covers(b.has, a.has)
	source := v.Strategy >= SourceUseBitmap && v.Strategy <= SourceCopyOther
	target := v.Strategy >= TargetUseBitmap && v.Strategy <= TargetClearBitmap
	right := false
	switch {
	case more && less:
		right = v.Strategy == NoSync
	case more:
		right = source
	case less:
		right = target
	default:
		right = v.Strategy == SplitBrainRecover || v.Strategy == SplitBrain
	}
	if !right {
		m.Fatalf("node %d has %v, node %d %v: %v by %s", i, a.has, k, b.has, v.Strategy, v.Rule)
	}
	switch {
	case source:
		m.sync(a, b)
	case target:
		m.sync(b, a)
	case v.Strategy == NoSync:
		a.Equal(k)
		b.Equal(i)
	default:
		return v, false
	}
	return v, true
}

// tell has all nodes of a partition hear of each other's generations.
func (m *model) tell(part []int) {
	for range part {
		for _, i := range part {
			for _, k := range part {
				if i != k {
					m.nodes[k].Hear(i, m.nodes[i].Announce(0))
				}
			}
		}
	}
}

func (m *model) sync(from, to *modelNode) {
	var equal nodes.Set
	for i, x := range m.nodes {
		if same(x.Current, from.Current) {
			equal |= nodes.Of(i)
		}
	}
	to.FinishTarget(from.Announce(0), to.Current, equal)
	from.Equal(to.Self)
	to.has = map[int]bool{}
	for w := range from.has {
		to.has[w] = true
	}
}

// The second peer that is lost gets a generation of its own.
func TestPeersLostOneByOne(t *testing.T) {
	m := newModel(t, 3, 1)
	m.write([]int{0, 1, 2})
	m.write([]int{0, 2}) // 1 has gone
	first := m.nodes[0].Current
	m.write([]int{0}) // 2 as well
	p := m.nodes[0]
	if same(p.Current, first) {
		t.Error("no generation began when the second peer was lost")
	}
	if !same(p.Peers[1].Bitmap, m.nodes[1].Current) || !same(p.Peers[2].Bitmap, m.nodes[2].Current) {
		t.Errorf("node 1 is at %x, its record at %x; node 2 at %x, %x", m.nodes[1].Current, p.Peers[1].Bitmap,
			m.nodes[2].Current, p.Peers[2].Bitmap)
	}
	for _, peer := range []int{2, 1} {
		if v, _ := m.meet(0, peer); v.Strategy != SourceUseBitmap {
			t.Errorf("node %d: %v by %s", peer, v.Strategy, v.Rule)
		}
	}
}

// Whatever partitions wrote, and whoever met whom: who lacks writes is found.
func TestHandshakesFindTheNewer(t *testing.T) {
	seen := map[string]int{}
	for seed := range int64(400) {
		m := newModel(t, 2+int(seed%4), seed)
		m.seen = seen
		for range 30 {
			order := m.rng.Perm(len(m.nodes))
			cut := 1 + m.rng.Intn(len(order))
			part := order[:cut]
			joined := true
			for range 2 { // the second time those that met before the first node got something newer
				for _, i := range part[1:] {
					_, ok := m.meet(part[0], i)
					joined = joined && ok
				}
			}
			if !joined {
				break // a split brain is for administrators
			}
			m.tell(part)
			m.write(part)
		}
	}
	for _, rule := range []string{"bitmap-both", "bitmap-peer", "bitmap-peer-other", "bitmap-self", "bitmap-self-other",
		"both-off", "history-both", "history-peer", "history-self"} {
		if seen[rule] == 0 {
			t.Errorf("no two nodes met by rule %s", rule)
		}
	}
}

// NewCurrent begins a generation if some node will lack what is written from now on. After a forced
// promotion the caller passes the Inconsistent peers, which then count as such nodes. The new generation
// must be on disk before its first write is completed. draw returns random numbers.
func (t *Table) NewCurrent(c *Cluster, inconsistent nodes.Set, draw func() uint64) (begun bool) {
	first := t.dayZero()
	if t.rotate(c, inconsistent, draw) == 0 && !first {
		return false
	}
	was := t.Current
	t.setCurrent(draw())
	if first {
		t.push(was)
	}
	return true
}

// dayZero reports whether the volume has only ever had one generation.
func (t *Table) dayZero() bool {
	for _, p := range t.Peers {
		if p.Bitmap != 0 {
			return false
		}
	}
	return !noData(t.Current) && t.History == [Nodes]uint64{}
}
