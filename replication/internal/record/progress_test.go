package record

import (
	"fmt"
	"slices"
	"testing"

	"github.com/urbd/urbd/replication/internal/nodes"
)

// This file checks that the rules never get stuck (guarantee Convergence). Whatever has happened, the Primaries must be
// able to work once all nodes are connected and all leases have ended.

// calmLeases is how many leases may go by after the last fault before a Primary has to work.
const calmLeases = 4

// endFaults connects all nodes, and lets them come to rest.
func (w *world) endFaults() {
	for i := range size {
		for j := range size {
			if w.nodes[i].linked.Has(j) && !w.connected(i, j) {
				w.lose(i, j)
			}
		}
	}
	for i := range size {
		for j := range i {
			if !w.connected(i, j) {
				w.join(j, i)
			}
		}
	}
	w.quiesce(three)
}

// keepOneCandidate lets all promotions but one fail, as a transaction does among connected nodes. Here two candidates
// could outbid each other for ever, because the rests of rule PreVote all end at the same time.
func (w *world) keepOneCandidate() {
	first := slices.IndexFunc(w.nodes[:], func(m machine) bool { return m.wish == BecomePrimary })
	for i := first + 1; i < size; i++ {
		if m := &w.nodes[i]; m.wish == BecomePrimary {
			m.wish, m.mayJoin = Follow, false
			w.settle(i)
		}
	}
}

// waiting returns the Primaries that have not been replaced, and yet cannot work. If there is no Primary and no
// candidate has been elected, it returns the candidates.
func (w *world) waiting() nodes.Set {
	var primaries, candidates, leading nodes.Set
	for i := range w.nodes {
		m := &w.nodes[i]
		if !m.rules.HasMajority(m.linked) {
			return 0 // Too many votes are lost, and the core ends such a record.
		}
		primaries, candidates = with(primaries, i, m.rules.stays()), with(candidates, i, m.wish == BecomePrimary)
		leading = with(leading, i, m.rules.Leads(m.linked))
	}
	if primaries == 0 && leading == 0 {
		return candidates
	}
	return primaries &^ leading
}

// checkProgress fails if the nodes would be stuck after the faults have ended. It works on a copy of the world.
func (w world) checkProgress() {
	w.endFaults()
	for leases := 0; w.waiting() != 0; leases++ {
		if leases == calmLeases {
			panic(violation(fmt.Sprintf("%c waits for ever after the faults have ended", 'a'+lowest(w.waiting()))))
		}
		w.keepOneCandidate()
		w.passTime()
		w.quiesce(three)
	}
}

// checkTwoDisks fails if a node knows a record in which two disks that have their votes would be no majority without
// their tie-breaker (guarantee FaultIsolation).
func (w *world) checkTwoDisks(n *Node) {
	if w.disks != twoAndOne || w.diskLostVote || w.clientDropsAll || w.admin != (admin{}) || n.without != 0 || !n.InForce() {
		return
	}
	evaluate := Node{self: 0, vote: w.nodes[0].rules.vote}
	evaluate.peers.identities[1] = w.nodes[1].rules.vote.Identity
	if !evaluate.formMajority(n.Newest(), twoAndOne) {
		panic(violation("two disks with their votes are no majority"))
	}
}

func TestTwoPrimariesDoNotGetStuck(t *testing.T) {
	for name, steps := range map[string]string{
		"rule Loyalty: a voter meets the owner of its promise as the second Primary": "the daemon of a is replaced; b notices that a has gone; " +
			"c notices that a has gone; " + cutBC + "; a and b connect; settle ab; a and c connect",
		"rule SecondPrimary: only the second Primary knows of a higher term": "the daemon of a is replaced; b notices that a has gone; c loses power; " +
			"b notices that c has gone; b and c connect; a and c connect; c reports to b; a lease goes by; c loses b; b notices that c has gone; " +
			"b and c connect; the daemon of b is replaced; c notices that b has gone; b and c connect; c loses power",
	} {
		s := search{disks: twoAndOne, begin: story(bothAB + "; " + steps)}
		if broken := s.replay(nil); broken != "" {
			t.Errorf("%s: %s", name, broken)
		}
	}
}
