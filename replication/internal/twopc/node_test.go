package twopc

import (
	"math/rand"
	"slices"
	"testing"

	"github.com/urbd/urbd/replication/internal/nodes"
)

const ms = int64(1e6)

// net is a cluster: messages take a while, those of one connection stay in order.
type net struct {
	*testing.T
	rng   *rand.Rand
	now   int64
	nodes []*member
	air   []packet

	slowOneIn int // One message in so many takes up to twenty times as long, unless this is 0.
	timeOuts  int // How many transactions were aborted because they took too long.
}

type member struct {
	Node
	net   *net
	wants int // changes
	tries int
	at    int64 // when it tries again
	log   []ID  // of changes that were made
	dead  bool

	members nodes.Set // as the last commit said
	why     []Kind    // own transactions were not made
}

type packet struct {
	at       int64
	from, to int
	m        Message
}

func newNet(t *testing.T, seed int64, size int) *net {
	w := &net{T: t, rng: rand.New(rand.NewSource(seed))}
	for i := range size {
		m := &member{net: w}
		m.Self = i
		m.Try = func(*Message) Vote { return Vote{Kind: Yes} }
		w.nodes = append(w.nodes, m)
	}
	for i := range size {
		for k := range i { // a tree at least, and more
			if k == i-1 || w.rng.Intn(2) == 0 {
				w.nodes[i].Neighbours |= nodes.Of(k)
				w.nodes[k].Neighbours |= nodes.Of(i)
			}
		}
	}
	return w
}

func (m *member) begin() {
	m.Begin(m.net.now, m.net.rng.Uint32()|1, Change{Target: NoNode}, Vote{Kind: Yes})
}

// take does what a node wants.
func (m *member) take() {
	w := m.net
	out := m.Out
	m.Out = nil
	for _, o := range out {
		if o.To != NoNode {
			at := w.now + 1 + w.rng.Int63n(2*ms)
			if w.slowOneIn > 0 && w.rng.Intn(w.slowOneIn) == 0 {
				at += w.rng.Int63n(38 * ms)
			}
			for _, p := range w.air {
				if p.from == m.Self && p.to == o.To && p.at > at {
					at = p.at
				}
			}
			w.air = append(w.air, packet{at, m.Self, o.To, o.Message})
			continue
		}
		mine := o.Initiator == m.Self
		switch {
		case o.Kind == Commit:
			m.log, m.members = append(m.log, o.ID), o.Reachable
			if mine {
				m.wants--
				m.tries = 0
			}
		case mine:
			m.why = append(m.why, o.Why)
			m.tries = min(m.tries+1, 6)
			m.at = w.now + 1 + w.rng.Int63n(10*ms<<m.tries)
		}
	}
}

// step goes to what happens next. It returns false when nothing does.
func (w *net) step() bool {
	next := int64(0)
	soon := func(at int64) {
		if at > 0 && (next == 0 || at < next) {
			next = at
		}
	}
	for _, p := range w.air {
		soon(p.at)
	}
	for _, m := range w.nodes {
		soon(m.Next())
		if !m.dead && m.wants > 0 && !m.Busy() {
			soon(max(m.at, w.now+1))
		}
	}
	if next == 0 {
		return false
	}
	w.now = max(w.now, next)
	if i := slices.IndexFunc(w.air, func(p packet) bool { return p.at <= w.now }); i >= 0 {
		p := w.air[i]
		w.air = slices.Delete(w.air, i, i+1)
		if to := w.nodes[p.to]; !to.dead && to.Neighbours.Has(p.from) {
			to.Receive(w.now, p.from, p.m)
			to.take()
		}
		return true
	}
	for _, m := range w.nodes {
		if m.Tick(w.now) {
			w.timeOuts++
		}
		if !m.dead && m.wants > 0 && !m.Busy() && m.at <= w.now {
			m.begin()
		}
		m.take()
	}
	return true
}

// run goes on until everybody has what it wants.
func (w *net) run(limit int64) {
	for w.step() {
		if w.now > limit {
			w.Fatalf("not done after %d s", w.now/1e9)
		}
	}
}

// All nodes want changes at the same time. Each is made, by everybody, in the same order.
func TestAgree(t *testing.T) {
	for seed := range int64(300) {
		w := newNet(t, seed, 2+int(seed%6))
		for _, m := range w.nodes {
			m.wants = 3
		}
		w.run(600e9)
		for _, m := range w.nodes {
			if len(m.log) != 3*len(w.nodes) || !slices.Equal(m.log, w.nodes[0].log) {
				t.Fatalf("seed %d: node %d made %v, node 0 %v", seed, m.Self, m.log, w.nodes[0].log)
			}
		}
	}
}

// A node dies, in any phase, and whoever it is. The others agree again.
func TestNodeDies(t *testing.T) {
	for seed := range int64(300) {
		w := newNet(t, seed, 3+int(seed%5))
		for _, m := range w.nodes {
			m.wants = 2
		}
		for range w.rng.Intn(60) {
			w.step()
		}
		dead := w.nodes[len(w.nodes)-1] // the others stay connected without it
		dead.dead, dead.wants, dead.running, dead.held = true, 0, nil, nil
		for _, m := range w.nodes {
			if m.Neighbours.Has(dead.Self) {
				m.Lost(w.now, dead.Self)
				m.take()
			}
		}
		w.run(600e9)
		made := len(w.nodes[0].log)
		w.nodes[0].wants = 1
		w.run(w.now + 600e9)
		for _, m := range w.nodes[:dead.Self] {
			if m.Busy() || m.log[len(m.log)-1] != w.nodes[0].log[made] {
				t.Fatalf("seed %d: node %d does not go along", seed, m.Self)
			}
		}
	}
}

// A node that can't make the change keeps everybody from it, however far away it is.
func TestRefusal(t *testing.T) {
	for seed := range int64(50) {
		w := newNet(t, seed, 5)
		w.nodes[4].Try = func(*Message) Vote { return Vote{Kind: No} }
		n := w.nodes[seed%4]
		n.begin()
		n.take()
		for w.step() {
		}
		if !slices.Equal(n.why, []Kind{No}) {
			t.Errorf("seed %d: %v", seed, n.why)
		}
		for _, m := range w.nodes {
			if len(m.log) > 0 {
				t.Errorf("seed %d: node %d made it", seed, m.Self)
			}
		}
	}
}

// Who disconnects in a ring stays in one cluster; who leaves a chain cuts it in two.
func TestDisconnect(t *testing.T) {
	for _, c := range []struct {
		ring        bool
		mine, their nodes.Set
	}{{true, nodes.Of(0, 1, 2), nodes.Of(0, 1, 2)}, {false, nodes.Of(0), nodes.Of(1, 2)}} {
		w := newNet(t, 1, 3)
		w.nodes[0].Neighbours, w.nodes[1].Neighbours, w.nodes[2].Neighbours = nodes.Of(1), nodes.Of(0, 2), nodes.Of(1)
		if c.ring {
			w.nodes[0].Neighbours, w.nodes[2].Neighbours = nodes.Of(1, 2), nodes.Of(0, 1)
		}
		w.nodes[0].Begin(0, 7, Change{Target: 1, Link: Disconnects}, Vote{Kind: Yes})
		w.nodes[0].take()
		for w.step() {
		}
		if a, b := w.nodes[0].members, w.nodes[1].members; a != c.mine || b != c.their {
			t.Errorf("ring %v: %b and %b", c.ring, a, b)
		}
	}
}

// Connections are lost in any phase, while some others are slow. Every prepare is still answered, so no node waits
// for its timeout.
func TestLostConnectionLeavesNobodyWaiting(t *testing.T) {
	for seed := range int64(1000) {
		w := newNet(t, seed, 4+int(seed%4))
		w.slowOneIn = 4
		for _, m := range w.nodes {
			m.wants = 2
		}
		for range 3 {
			for range w.rng.Intn(60) {
				w.step()
			}
			w.part(w.nodes[w.rng.Intn(len(w.nodes))], w.nodes[w.rng.Intn(len(w.nodes))])
		}
		w.run(600e9)
		if w.timeOuts > 0 {
			t.Fatalf("seed %d: %d transactions have timed out", seed, w.timeOuts)
		}
	}
}

// part ends the connection between two nodes, if they have one.
func (w *net) part(a, b *member) {
	if !a.Neighbours.Has(b.Self) {
		return
	}
	a.Lost(w.now, b.Self)
	b.Lost(w.now, a.Self)
	a.take()
	b.take()
}
