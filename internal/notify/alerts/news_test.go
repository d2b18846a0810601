package alerts

import (
	"encoding/json"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
)

const (
	period Time = 15_000
	start  Time = 1_800_000_000_000
)

var seeds = flag.Uint64("seeds", 50, "the number of storms in each test")

// A world has nodes that do what the unit does, each with its own clock.
type world struct {
	now   Time
	nodes []*node
	got   []delivery // What the administrator has got, in its order.
}

type node struct {
	*Ledger
	ahead   Time
	sees    map[string]Level
	moves   int
	isBlind bool // Its daemon does not answer.

	isOff, cannotSend, cannotAsk bool
}

type delivery struct {
	Item
	when   Time
	from   int
	isSure bool // The sender has heard what all nodes see.
}

func newWorld(nodes int) *world {
	w := &world{now: start}
	for i := range nodes {
		ahead := Time(i%3-1) * 3_600_000
		w.nodes = append(w.nodes, &node{Ledger: New(start+ahead, period), ahead: ahead, sees: map[string]Level{}})
	}
	return w
}

// copyOf goes through JSON, as a reboot does.
func copyOf(l *Ledger) (c *Ledger) {
	text, err := json.Marshal(l)
	if err != nil || json.Unmarshal(text, &c) != nil || !c.IsValid() {
		panic(string(text))
	}
	return c
}

// step has all nodes ask before any of them sends, which is the worst that can happen to them.
func (w *world) step() {
	w.now += period
	var asking []int
	for i, n := range w.nodes {
		if n.isOff {
			continue
		}
		poll := Poll{Hides: func(Details) bool { return n.isBlind }}
		for topic, level := range n.sees {
			if level > OK && !n.isBlind {
				poll.Observations = append(poll.Observations, Observation{Topic: topic, Level: level})
			}
		}
		if n.moves > 0 && !n.isBlind {
			poll.Observations = append(poll.Observations, Observation{Topic: "move", Level: Warning, Count: n.moves, At: w.now + n.ahead})
		}
		n.Observe(w.now+n.ahead, poll)
		if n.NeedsPeers(w.now + n.ahead) {
			asking = append(asking, i)
		}
	}
	for _, i := range asking {
		n := w.nodes[i]
		var peers []Peer
		for k, other := range w.nodes {
			if k != i && !other.isOff && !n.cannotAsk {
				l := new(*other.Ledger)
				l.Entries = map[string]*entry{}
				for topic, e := range other.Entries {
					l.Entries[topic] = new(*e)
				}
				l.Shift(n.ahead - other.ahead)
				peers = append(peers, Peer{l, k < i})
			}
		}
		n.MergePeers(w.now+n.ahead, peers)
	}
	allKnow := !slices.ContainsFunc(w.nodes, func(n *node) bool { return n.isOff || n.isBlind })
	for i, n := range w.nodes {
		switch items, isDue := n.Due(w.now + n.ahead); {
		case !isDue || n.isOff:
		case n.cannotSend:
			n.Failed(w.now+n.ahead, "refused")
		default:
			n.Sent(w.now+n.ahead+Time(i), items)
			for _, item := range items {
				w.got = append(w.got, delivery{item, w.now, i, allKnow && !n.cannotAsk})
			}
		}
	}
}

func (w *world) run(periods Time) {
	for range periods {
		w.step()
	}
}

func (w *world) allSee(level Level, periods Time) {
	for _, n := range w.nodes {
		n.sees["link"] = level
	}
	w.run(periods)
}

func (w *world) story() string {
	var all []string
	for _, d := range w.got {
		all = append(all, fmt.Sprintf("%d %s %v", d.from, d.Change, d.Level))
	}
	return strings.Join(all, ", ")
}

func (w *world) diary(topic string) (text string) {
	for _, d := range w.got {
		if d.Topic == topic {
			text += fmt.Sprintf("\n%d: %d %s %v %d", d.when, d.from, d.Change, d.Level, d.Count)
		}
	}
	return text
}

func TestStories(t *testing.T) {
	for _, c := range []struct {
		name, want string
		play       func(w *world)
	}{
		{"a blip", "", func(w *world) { w.allSee(Critical, 1); w.allSee(OK, 50) }},
		{"a life", "0 appeared warning, 0 worse critical, 0 ended critical", func(w *world) {
			w.allSee(Warning, 20)
			w.allSee(Critical, 20)
			w.allSee(Warning, 20)
			w.allSee(OK, 20)
		}},
		{"critical again", "0 appeared critical, 0 worse critical", func(w *world) { w.allSee(Critical, 9); w.allSee(Warning, 99); w.allSee(Critical, 20) }},
		{"reminders", "0 appeared warning, 0 lasts warning, 0 lasts warning", func(w *world) { w.allSee(Warning, 2*Day/period+20) }},
		{"the first node cannot send", "1 appeared warning, 1 ended warning", func(w *world) {
			w.nodes[0].cannotSend = true
			w.allSee(Warning, 20)
			w.allSee(OK, 20)
		}},
		{"the sender dies", "0 appeared warning, 1 ended warning", func(w *world) {
			w.allSee(Warning, 20)
			w.nodes[0].isOff = true
			w.allSee(OK, 20)
		}},
		{"no ssh", "0 appeared warning, 1 appeared warning, 2 appeared warning", func(w *world) {
			for _, n := range w.nodes {
				n.cannotAsk = true
			}
			w.allSee(Warning, 20)
		}},
		{"one node still has it", "0 appeared warning", func(w *world) {
			w.allSee(Warning, 20)
			w.nodes[0].sees["link"], w.nodes[1].sees["link"] = OK, OK
			w.run(500)
		}},
		{"an end without ssh is taken back", "0 appeared warning, 0 ended warning, 1 appeared warning", func(w *world) {
			w.allSee(Warning, 20)
			w.nodes[0].sees["link"], w.nodes[0].cannotAsk = OK, true
			w.run(2 * recheckPolls)
		}},
		{"a dead daemon ends nothing", "0 appeared warning", func(w *world) {
			w.allSee(Warning, 20)
			for _, n := range w.nodes {
				n.isBlind = true
			}
			w.run(50)
		}},
		{"nobody can send until it is over", "0 passed critical", func(w *world) {
			for _, n := range w.nodes {
				n.cannotSend = true
			}
			w.allSee(Critical, 20)
			w.allSee(OK, 20)
			for _, n := range w.nodes {
				n.cannotSend, n.Ledger = false, copyOf(n.Ledger)
			}
			w.run(50)
		}},
		{"the clock is set back", "0 appeared warning, 0 ended warning", func(w *world) {
			w.allSee(Warning, 20)
			w.allSee(OK, 1)
			w.now -= 365 * Day
			w.run(20)
		}},
		{"a move that a node learns late", "0 happened warning", func(w *world) {
			w.nodes[0].moves, w.nodes[1].moves = 1, 1
			w.run(2 * Day / period)
			w.nodes[2].moves = 1
			w.run(20)
		}},
		{"a move before the set-up", "", func(w *world) {
			w.nodes[0].Observe(start+w.nodes[0].ahead, Poll{Observations: []Observation{{Topic: "move", Level: Warning, Count: 3, At: start - Day}}})
			w.nodes[0].moves = 3
			w.run(20)
		}},
		{"a service that is set up anew", "0 happened warning, 0 happened warning", func(w *world) {
			for _, moves := range []int{7, 1} {
				for _, n := range w.nodes {
					n.moves = moves
				}
				w.run(20)
			}
		}},
	} {
		w := newWorld(3)
		c.play(w)
		if w.story() != c.want {
			t.Errorf("%s: got %q, want %q", c.name, w.story(), c.want)
		}
	}
}

func TestNoFlood(t *testing.T) {
	const sixHours = Day / 4 / period
	for _, down := range []Time{1, 2, 7, 40} {
		for _, up := range []Time{1, 3, 5, 20, 70, 200} {
			w := newWorld(2)
			for w.now < start+sixHours*period {
				w.allSee(Warning, down)
				w.allSee(OK, up)
			}
			w.run(300)
			if isBlip := down == 1 && up > firstClearDelay-1; len(w.got) > 8 || len(w.got) == 0 && !isBlip {
				t.Errorf("down for %d looks and up for %d: %s", down, up, w.story())
			}
		}
	}
	w := newWorld(2)
	for i := range int(sixHours) {
		w.nodes[0].moves, w.nodes[1].moves = i+1, i+1
		w.step()
	}
	w.run(100)
	if len(w.got) > 30 || w.got[len(w.got)-1].Count != int(sixHours) {
		t.Errorf("a service that moves at each look: %s", w.story())
	}
}

// A trouble is a level that a node has seen in two looks in a row.
type trouble struct {
	topic string
	level Level
	when  Time
}

// storm changes what the nodes see, and returns their troubles. Each node sees a change one look late now and then.
func (w *world) storm(r *rand.Rand, fault func(*node)) (troubles []trouble) {
	truth, moves := map[string]Level{}, 0
	looked := map[*node]map[string]Level{}
	for range 600 {
		for _, n := range w.nodes {
			maps.Copy(n.sees, truth)
			n.moves = moves
		}
		if r.IntN(20) == 0 {
			truth[string(rune('a'+r.IntN(2)))] = []Level{OK, OK, Warning, Critical}[r.IntN(4)]
		}
		if r.IntN(150) == 0 {
			moves++
		}
		for _, n := range w.nodes {
			if r.IntN(2) == 0 {
				maps.Copy(n.sees, truth)
				n.moves = moves
			}
			fault(n)
		}
		w.step()
		for _, n := range w.nodes {
			before := looked[n]
			looked[n] = nil
			if n.isOff || n.isBlind {
				continue
			}
			looked[n] = maps.Clone(n.sees)
			for topic, level := range n.sees {
				if level = min(level, before[topic]); level > OK {
					troubles = append(troubles, trouble{topic, level, w.now})
				}
			}
		}
	}
	for _, n := range w.nodes {
		clear(n.sees)
		n.moves, n.isOff, n.isBlind, n.cannotSend, n.cannotAsk = moves, false, false, false, false
	}
	w.run(700)
	return troubles
}

// checkAllIsTold wants of each trouble that a message as bad came after it, or stood at its time with no end between them.
// The end by a node that could not hear all others may be wrong, and TestStories shows that it is taken back.
func (w *world) checkAllIsTold(t *testing.T, seed uint64, troubles []trouble) {
	for _, tr := range troubles {
		isTold := false
		for _, d := range w.got {
			if isEarlierEnd := d.Change.IsEnd() && d.when < tr.when; d.Topic == tr.topic && (isEarlierEnd && d.isSure || !isEarlierEnd && d.Level >= tr.level) {
				isTold = d.when >= tr.when || !d.Change.IsEnd()
			}
		}
		if !isTold {
			t.Fatalf("seed %d: nobody was told of %+v: %s", seed, tr, w.diary(tr.topic))
		}
	}
	last := map[string]delivery{}
	for _, d := range w.got {
		if d.Count >= last[d.Topic].Count {
			last[d.Topic] = d
		}
	}
	for topic, d := range last {
		if topic != "move" && !d.Change.IsEnd() {
			t.Fatalf("seed %d: the end of %s was not told: %s", seed, topic, w.diary(topic))
		}
	}
	if last["move"].Count != w.nodes[0].moves {
		t.Fatalf("seed %d: move %d was not told: %s", seed, w.nodes[0].moves, w.diary("move"))
	}
}

func TestWithoutFaultsAllIsToldOnce(t *testing.T) {
	for seed := range *seeds {
		r := rand.New(rand.NewPCG(seed, 1))
		w := newWorld(1 + r.IntN(4))
		w.checkAllIsTold(t, seed, w.storm(r, func(*node) {}))
		for i, d := range w.got {
			// The same alert comes again only for a new episode, after at least the clear delay.
			if slices.ContainsFunc(w.got[:i], func(old delivery) bool {
				return old.Topic == d.Topic && old.Level == d.Level && old.Change.IsEnd() == d.Change.IsEnd() && old.Count == d.Count &&
					(d.Count > 0 || d.when-old.when <= firstClearDelay*period)
			}) {
				t.Fatalf("seed %d: %+v was told twice: %s", seed, d, w.diary(d.Topic))
			}
		}
	}
}

func TestNoFaultCausesSilence(t *testing.T) {
	for seed := range *seeds {
		r := rand.New(rand.NewPCG(seed, 2))
		w := newWorld(1 + r.IntN(4))
		w.checkAllIsTold(t, seed, w.storm(r, func(n *node) {
			switch faults := []*bool{&n.isOff, &n.isBlind, &n.cannotSend, &n.cannotAsk}; r.IntN(40) {
			case 0:
				*faults[r.IntN(len(faults))] = true
			case 1, 2:
				*faults[r.IntN(len(faults))] = false
			case 3:
				n.Ledger = copyOf(n.Ledger)
			case 4:
				n.sees["a"] = Level(r.IntN(3)) // It alone sees that.
			}
		}))
		for i, n := range w.nodes {
			if items, isDue := n.Due(w.now + n.ahead); isDue {
				t.Fatalf("seed %d: node %d has not come to rest: %+v", seed, i, items)
			}
		}
	}
}
