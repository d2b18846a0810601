package record

import (
	"fmt"
	"regexp"
	"strings"

	"github.com/urbd/urbd/replication/internal/nodes"
)

// This file is the small world in which the explorer runs the real rules. It stands in for the rest of the
// core with what docs/internals/protocol.md lists under "What the record relies on".
//
// Every write has FUA. A resync is one atomic copy. Any step may be delayed for ever, which covers lost
// packets, cut links and paused daemons. Time stands still, except for steps of a whole lease.

const size = 3 // nodes

// firstGen is the generation that all disks are in at the beginning. Later ones count up from it.
const firstGen = 1

// writes is a set of writes, by their numbers.
type writes uint8

// machine is a node and what the core would keep beside it.
type machine struct {
	rules    Node
	stored   Vote     // On stable storage.
	next     Vote     // On its way there.
	counters Counters // On stable storage.
	linked   nodes.Set

	gen  uint64 // The generation of the disk, or 0 on a node without a disk.
	data writes

	wish      Wish
	shown     uint64    // The generation that a Primary's applications see.
	followers nodes.Set // The disks that get the Primary's writes, and are in that generation or the one before.
	dirty     bool      // A disk of that generation may lack the next write, so a generation must begin first.
	fresh     uint64
	write     writes    // The write that is under way.
	acks      nodes.Set // The disks that have it.
	late      bool      // It was issued after another node had been promoted.
	spare     nodes.Set

	mayJoin bool // It is being promoted under allow-two-primaries.
	resumes bool // It was one of two Primaries when its daemon was replaced, and its applications wait.
}

// budget is how often each thing may still happen.
type budget struct {
	promotions, writes, reads, losses, joins, crashes, resumes, lostVotes, leaves, maintains, withdrawals uint8
	ends, setBacks, removals                                                                              uint8
	seconds, demotions, ticks, restores                                                                   uint8
}

func (b budget) String() string {
	return strings.NewReplacer("{", "", "}", "").Replace(regexp.MustCompile(` ?\w+:0\b`).ReplaceAllString(fmt.Sprintf("%+v", plainBudget(b)), ""))
}

type plainBudget budget

type world struct {
	nodes    [size]machine
	left     budget
	parent   [8]uint64 // By generation.
	begun    uint8     // The generations that have reached a disk, as bits.
	gens     uint64    // The last generation that was drawn.
	issued   uint8     // How many writes were issued.
	answered writes
	drawer   [8]uint8  // By generation: the node that drew it.
	rightful nodes.Set // The Primaries that have not been replaced.
	parted   nodes.Set // The Primary that the other of two has gone on without.
	disks    nodes.Set
	admin    admin
	snapshot snapshot

	// Two disks need not be a majority after these. The core never drops all disks, but the rules have to be safe then too.
	diskLostVote, clientDropsAll bool
}

// step is one thing that happens, for the story.
type step struct {
	what string
	a, b int8
}

func (s step) String() string {
	if s.a < 0 {
		return s.what
	}
	if s.b < 0 {
		return fmt.Sprintf(s.what, 'a'+rune(s.a))
	}
	return fmt.Sprintf(s.what, 'a'+rune(s.a), 'a'+rune(s.b))
}

// violation is a broken promise. The world panics with it.
type violation string

// breaks reports a broken promise, unless an administrator has ended the record.
func (w *world) breaks(what string) {
	if w.admin.ended == 0 {
		panic(violation(what))
	}
}

func (w *world) descends(gen, from uint64) bool {
	for gen = w.parent[gen]; gen != 0; gen = w.parent[gen] {
		if gen == from {
			return true
		}
	}
	return false
}

func (w *world) isCurrent(i int, gen uint64) bool {
	rules := &w.nodes[i].rules
	return gen != 0 && rules.IsCurrent(gen, w.descends(gen, rules.Newest().Gen))
}

func (w *world) facts(i int) Facts {
	m, all := &w.nodes[i], nodes.Set(1<<size-1)
	f := Facts{Wish: m.wish, AllowsRecord: true, Mesh: all, Members: m.linked, Disks: w.disks, TieBreakers: all &^ w.disks, Fresh: m.fresh, Spare: m.spare,
		MayJoin: m.mayJoin, NoData: m.wish != StayPrimary || m.resumes}
	stable := m.followers != 0
	m.followers.Each(func(j int) { stable = stable && w.nodes[j].gen == m.shown })
	if !f.NoData && stable && w.isCurrent(i, m.shown) {
		f.Shown = m.shown
	}
	w.addDiskFacts(i, &f)
	return f
}

// settle lets a node do all that it can do by itself.
func (w *world) settle(i int) {
	m := &w.nodes[i]
	for {
		before, f := m.rules, w.facts(i)
		m.rules.Step(&f)
		if m.rules == before {
			break
		}
	}
	if err := m.rules.Check(); err != nil && m.rules.without == 0 {
		panic(violation(err.Error()))
	}
	if vote, due := m.rules.ToStore(0); due {
		m.next = *vote
	}
	w.checkTwoDisks(&m.rules)
	w.noteSeparation(i)
	w.noteNewIncarnation(i)
}

func (w *world) hear(from, to int) {
	report := w.nodes[from].rules.ReportTo(to)
	w.nodes[to].rules.Hear(from, &report)
	w.settle(to)
}

func (w *world) store(i int) {
	m := &w.nodes[i]
	m.stored, m.next = m.next, Vote{}
	m.rules.Stored(true, 0)
	w.settle(i)
}

// connected reports whether both ends have the connection.
func (w *world) connected(i, j int) bool { return w.nodes[i].linked.Has(j) && w.nodes[j].linked.Has(i) }

func (w *world) reaches(i, j int) bool { return i == j || w.connected(i, j) }

func (w *world) join(i, j int) {
	w.nodes[i].linked |= nodes.Of(j)
	w.nodes[j].linked |= nodes.Of(i)
	w.hear(i, j)
	w.hear(j, i)
}

// lose has node i notice that its connection to j has ended.
func (w *world) lose(i, j int) {
	m := &w.nodes[i]
	m.linked &^= nodes.Of(j)
	if m.followers.Has(j) {
		m.followers &^= nodes.Of(j)
		m.dirty = true
	}
	m.dirty = m.dirty || m.wish == StayPrimary && m.rules.partner().Has(j)
	m.rules.Lose(j)
	w.settle(i)
}

// restart replaces a daemon. Its peers notice later. If resumes is set, a Primary's applications wait for it.
func (w *world) restart(i int, resumes bool) {
	m := &w.nodes[i]
	without, wasOneOfTwo := m.rules.without, m.rules.Newest().Pairing != Alone || m.resumes
	*m = machine{stored: m.stored, counters: m.counters, gen: m.gen, data: m.data, wish: m.wish, shown: m.shown}
	m.dirty = true
	if resumes && m.gen != 0 {
		m.shown, m.followers = m.gen, nodes.Of(i)
		m.resumes = wasOneOfTwo
	} else {
		w.rightful &^= nodes.Of(i)
		m.wish, m.shown, m.dirty = Follow, 0, false
	}
	m.rules = Start(i, m.stored, uint64(100+i+int(w.left.lostVotes)*size), 0)
	m.rules.LoadCounters(&m.counters)
	m.rules.without = without
	if without == ruleRestartDelay {
		m.rules.lease.toOwner.until = 0
	}
	w.settle(i)
}

// passTime lets a whole lease go by on all clocks. All times are kept relative to the present.
func (w *world) passTime() {
	for i := range w.nodes {
		rules := &w.nodes[i].rules
		rules.lease.toOwner.until, rules.lease.toSecond.until, rules.owner.backoffUntil, rules.pair.yieldsUntil = 0, 0, 0, 0
		if rules.lease.ask != 0 {
			rules.lease.askedAt, rules.lease.validUntil = -Lease, 0
		}
		w.settle(i)
	}
}

// promote ends a promotion on the data of the disk j. Other disks follow only after a resync.
func (w *world) promote(i, j int) {
	m := &w.nodes[i]
	if w.answered&^w.nodes[j].data != 0 {
		w.breaks("a node is promoted on a disk that lacks an answered write")
	}
	m.wish, m.shown, m.followers, m.dirty = StayPrimary, w.nodes[j].gen, nodes.Of(j), true
	if m.resumes {
		w.checkReturn(i)
	} else {
		w.rightful, w.parted = nodes.Of(i), 0
	}
	m.mayJoin, m.resumes = false, false
	w.settle(i)
}

// advance takes a follower to the generation that its Primary shows.
func (w *world) advance(i, j int) {
	gen := w.nodes[i].shown
	for other := range w.gens + 1 {
		if w.begun&(1<<other) != 0 && other != gen && w.parent[other] == w.parent[gen] {
			w.breaks("two generations are begun after the same one, which is split brain")
		}
	}
	w.nodes[j].gen = gen
	w.begun |= 1 << gen
	w.settle(i)
	if other, ok := w.partnerOf(i); ok {
		w.settle(other)
	}
}

func (w *world) answer(i int) {
	m := &w.nodes[i]
	if m.late {
		w.breaks("a write succeeds that was issued to a replaced Primary")
	}
	w.answered |= m.write
	m.write, m.acks = 0, 0
	(w.rightful &^ nodes.Of(i)).Each(func(other int) {
		w.nodes[other].followers.Each(func(j int) {
			if !w.nodes[other].resumes && w.answered&^w.nodes[j].data != 0 {
				w.breaks("a write is answered that the new Primary does not have")
			}
		})
	})
}

// checkReads fails if a replaced Primary would answer a read that arrives now.
func (w *world) checkReads() {
	for i := range w.nodes {
		if m := &w.nodes[i]; !w.rightful.Has(i) && m.wish == StayPrimary && !m.resumes && m.rules.MayRead(0) {
			w.breaks("a replaced Primary would answer a read")
		}
	}
}

// mayServe reports whether the Primary i may use the disk j.
func (w *world) mayServe(j, i int) bool {
	return w.disks.Has(j) && w.reaches(i, j) && w.nodes[i].rules.Leads(nodes.Of(j)&^nodes.Of(i))
}

// successors calls try for each step that can happen. do makes that step in a copy of the world.
func (w *world) successors(try func(s step, do func(*world))) {
	for i := range size {
		w.nodeSteps(i, try)
		w.pairSteps(i, try)
		w.adminSteps(i, try)
		w.snapshotSteps(i, try)
		if w.nodes[i].wish == StayPrimary && !w.nodes[i].resumes {
			w.primarySteps(i, try)
		}
		for j := range size {
			if i != j {
				w.linkSteps(i, j, try)
			}
		}
	}
	try(step{"a lease goes by", -1, -1}, (*world).passTime)
}

func (w *world) nodeSteps(i int, try func(step, func(*world))) {
	m, left := &w.nodes[i], &w.left
	do := func(when bool, what string, f func(*world)) {
		if when {
			try(step{what, int8(i), -1}, f)
		}
	}
	do(m.rules.Storing(), "%c stores its vote", func(w *world) { w.store(i) })
	do(left.promotions > 0 && m.wish <= Maintain, "%c is to be promoted", func(w *world) {
		w.left.promotions--
		w.nodes[i].wish = BecomePrimary
		w.settle(i)
	})
	do(left.withdrawals > 0 && m.wish == BecomePrimary, "the promotion of %c fails", func(w *world) {
		w.left.withdrawals--
		w.nodes[i].wish, w.nodes[i].mayJoin = Follow, false
		w.settle(i)
	})
	do(left.maintains > 0 && m.wish == Follow, "%c looks after the voters", func(w *world) {
		w.left.maintains--
		w.nodes[i].wish = Maintain
		w.settle(i)
	})
	do(left.crashes > 0, "%c loses power", func(w *world) { w.left.crashes--; w.restart(i, false) })
	do(left.resumes > 0 && m.wish == StayPrimary, "the daemon of %c is replaced", func(w *world) { w.left.resumes--; w.restart(i, true) })
	do(left.lostVotes > 0, "%c loses its vote", func(w *world) {
		w.left.lostVotes--
		w.nodes[i].stored, w.diskLostVote = Vote{}, w.diskLostVote || w.disks.Has(i)
		w.restart(i, false)
	})
	for j := range size {
		if (m.wish == BecomePrimary || m.resumes) && m.rules.pair.beside == 0 && w.mayServe(j, i) && w.isCurrent(i, w.nodes[j].gen) {
			try(step{"%c becomes Primary on the disk of %c", int8(i), int8(j)}, func(w *world) { w.promote(i, j) })
		}
	}
}

func (w *world) linkSteps(i, j int, try func(step, func(*world))) {
	m := &w.nodes[i]
	do := func(when bool, what string, f func(*world)) {
		if when {
			try(step{what, int8(i), int8(j)}, f)
		}
	}
	do(w.connected(i, j), "%c reports to %c", func(w *world) { w.hear(i, j) })
	do(w.connected(i, j) && w.left.losses > 0, "%c loses %c", func(w *world) { w.left.losses--; w.lose(i, j) })
	do(m.linked.Has(j) && !w.nodes[j].linked.Has(i), "%c notices that %c has gone", func(w *world) { w.lose(i, j) })
	apart := !m.linked.Has(j) && !w.nodes[j].linked.Has(i)
	do(i < j && apart && w.left.joins > 0, "%c and %c connect", func(w *world) { w.left.joins--; w.join(i, j) })
}

func (w *world) primarySteps(i int, try func(step, func(*world))) {
	m := &w.nodes[i]
	do := func(when bool, what string, f func(*world, *machine)) {
		if when {
			try(step{what, int8(i), -1}, func(w *world) { f(w, &w.nodes[i]); w.settle(i) })
		}
	}
	stable := w.facts(i).Shown != 0
	wantsWrite := m.write != 0 || w.left.writes > 0
	do(stable && m.dirty && wantsWrite && m.fresh == 0 && int(w.gens) < len(w.parent)-1, "%c draws a generation", func(w *world, m *machine) {
		w.gens++
		m.fresh, w.parent[w.gens] = w.gens, m.shown
		w.drawer[w.gens] = uint8(i)
	})
	do(stable && m.rules.Successor(m.shown) != 0 && !w.isPartners(m.rules.Successor(m.shown), i), "%c begins the next generation", func(_ *world, m *machine) {
		m.shown = m.rules.Successor(m.shown)
		m.dirty, m.fresh = m.shown != m.fresh, 0 // An earlier Primary may have put that one on other disks.
	})
	mayWrite := stable && !m.dirty && m.rules.MayWrite(m.shown, m.linked)
	do(mayWrite && m.write == 0 && w.left.writes > 0, "%c starts a write", func(w *world, m *machine) {
		w.left.writes--
		m.write, m.late = 1<<w.issued, !w.rightful.Has(i)
		w.issued++
	})
	// A write that some disk of its generation lacks waits until a record confirms a later one.
	done := m.write != 0 && m.followers&^m.acks == 0 && stable && !m.dirty && m.rules.Confirms(m.shown)
	do(done, "%c answers the write", func(w *world, _ *machine) { w.answer(i) })
	do(w.left.reads > 0 && m.rules.Elected(), "%c asks for a lease", func(w *world, m *machine) {
		w.left.reads--
		m.rules.RenewLease(0)
	})
	for j := range size {
		w.followerSteps(i, j, try)
	}
}

func (w *world) followerSteps(i, j int, try func(step, func(*world))) {
	m := &w.nodes[i]
	do := func(when bool, what string, f func(*world, *machine)) {
		if when {
			try(step{what, int8(i), int8(j)}, func(w *world) { f(w, &w.nodes[i]); w.settle(i) })
		}
	}
	follows := m.followers.Has(j) && w.reaches(i, j)
	do(follows && w.nodes[j].gen == w.parent[m.shown] && !w.isPartners(m.shown, i), "the generation of %c reaches the disk of %c", func(w *world, _ *machine) { w.advance(i, j) })
	do(follows && m.write != 0 && !m.acks.Has(j), "the write of %c reaches the disk of %c", func(w *world, m *machine) {
		w.nodes[j].data |= m.write
		m.acks |= nodes.Of(j)
	})
	isOlder := w.nodes[j].gen == m.shown || w.descends(m.shown, w.nodes[j].gen)
	source := lowest(m.followers)
	idle := w.facts(i).Shown != 0 && m.write == 0 && w.reaches(i, source)
	do(idle && !m.followers.Has(j) && isOlder && w.mayServe(j, i) && w.partnerAllowsResync(i, j), "%c synchronises %c", func(w *world, m *machine) {
		w.nodes[j].gen, w.nodes[j].data = m.shown, w.nodes[source].data
		m.followers |= nodes.Of(j)
		if other, ok := w.partnerOf(i); ok {
			w.nodes[other].followers |= nodes.Of(j)
			w.settle(other)
		}
	})
	do(i != j && w.left.leaves > 0 && !m.spare.Has(j), "%c wants to drop the voter %c", func(w *world, m *machine) {
		w.left.leaves--
		m.spare |= nodes.Of(j)
		w.clientDropsAll = w.clientDropsAll || m.spare&w.disks == w.disks
	})
}

// newWorld returns a cluster whose Primary has made the first record, and has all disks as followers.
func newWorld(disks nodes.Set, primary int, without rule) *world {
	w := &world{disks: disks, gens: firstGen, begun: 1 << firstGen, rightful: nodes.Of(primary)}
	for i := range w.nodes {
		w.nodes[i].rules = Start(i, Vote{}, uint64(i), 0)
		if disks.Has(i) {
			w.nodes[i].gen = firstGen
		}
		w.settle(i)
	}
	w.nodes[primary].wish, w.nodes[primary].shown, w.nodes[primary].followers = StayPrimary, firstGen, disks
	w.join(0, 1)
	w.join(0, 2)
	w.join(1, 2)
	w.quiesce(three)
	for i := range w.nodes {
		w.nodes[i].rules.without = without
	}
	return w
}
