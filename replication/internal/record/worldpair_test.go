package record

import "github.com/urbd/urbd/replication/internal/nodes"

// This file adds a second Primary to the explorer's world. The lower layer gives it two rules: a disk takes
// a generation only from the Primary that drew it, and a resync ends only if both Primaries write to its target.

// partnerOf returns the other Primary whose writes the Primary i gets, as far as i knows.
func (w *world) partnerOf(i int) (other int, ok bool) {
	m := &w.nodes[i]
	partner := m.rules.partner() & m.linked
	if partner == 0 {
		return 0, false
	}
	other = lowest(partner)
	return other, w.nodes[other].wish == StayPrimary && !w.nodes[other].resumes
}

// isPartners reports whether the partner of the Primary i has drawn the generation, and so has to begin it.
func (w *world) isPartners(gen uint64, i int) bool {
	other, ok := w.partnerOf(i)
	return ok && int(w.drawer[gen]) == other
}

func (w *world) partnerAllowsResync(i, target int) bool {
	other, ok := w.partnerOf(i)
	if !ok {
		return true
	}
	o := &w.nodes[other]
	return w.connected(i, other) && w.reaches(other, target) && o.write == 0 && o.shown == w.nodes[i].shown
}

// noteSeparation counts one of two Primaries as replaced as soon as the other could serve requests without it.
func (w *world) noteSeparation(i int) {
	m := &w.nodes[i]
	other := w.rightful &^ nodes.Of(i) &^ m.rules.partner()
	// Under rule Separation the two part in the first record of a term, so that record counts if the node is elected.
	counts := m.rules.obeys(ruleSeparation) || m.rules.owner.counted.number == m.rules.newest.Number
	if other == 0 || !w.rightful.Has(i) || m.resumes || !m.rules.Elected() || !counts {
		return
	}
	m.followers.Each(func(j int) {
		if w.mayServe(j, i) && w.isCurrent(i, w.nodes[j].gen) {
			w.rightful, w.parted = w.rightful&^other, other
		}
	})
}

// checkReturn judges a Primary that goes on after its daemon was replaced.
func (w *world) checkReturn(i int) {
	if !(w.rightful | w.parted).Has(i) {
		panic(violation("a Primary goes on that a promotion has replaced"))
	}
	w.rightful, w.parted = w.rightful|nodes.Of(i), w.parted&^nodes.Of(i)
}

// promoteBeside ends the promotion of i on the data of the Primary j.
func (w *world) promoteBeside(i, j int) {
	m, host := &w.nodes[i], &w.nodes[j]
	if m.resumes {
		w.checkReturn(i)
	}
	if w.rightful.Has(j) {
		w.rightful |= nodes.Of(i)
	}
	m.wish, m.shown, m.dirty, m.mayJoin, m.resumes = StayPrimary, host.shown, true, false, false
	m.followers = host.followers & (m.linked | nodes.Of(i))
	w.settle(i)
}

func (w *world) pairSteps(i int, try func(step, func(*world))) {
	m := &w.nodes[i]
	do := func(when bool, what string, j int, f func(*world, *machine)) {
		if when {
			try(step{what, int8(i), int8(j)}, func(w *world) { f(w, &w.nodes[i]); w.settle(i) })
		}
	}
	do(w.left.seconds > 0 && m.wish <= Maintain, "%c is to be promoted beside a Primary", -1, func(w *world, m *machine) {
		w.left.seconds--
		m.wish, m.mayJoin = BecomePrimary, true
	})
	do(w.left.demotions > 0 && m.wish == StayPrimary && m.write == 0, "%c is demoted", -1, func(w *world, m *machine) {
		w.left.demotions--
		w.rightful &^= nodes.Of(i)
		*m = machine{rules: m.rules, stored: m.stored, next: m.next, linked: m.linked, gen: m.gen, data: m.data}
	})
	j, ok := w.partnerOf(i)
	if !ok || !w.connected(i, j) {
		return
	}
	other := &w.nodes[j]
	isIdle := other.write == 0 && w.facts(j).Shown != 0
	hasData := other.followers&(m.linked|nodes.Of(i)) != 0
	do((m.wish == BecomePrimary || m.resumes) && m.rules.Leads(m.linked) && isIdle && hasData, "%c becomes Primary beside %c", j,
		func(w *world, _ *machine) { w.promoteBeside(i, j) })
	if m.wish != StayPrimary || m.resumes {
		return
	}
	do(w.parent[other.shown] == m.shown, "%c follows the generation of %c", j, func(w *world, m *machine) {
		m.shown, m.fresh = w.nodes[j].shown, 0
	})
	m.followers.Each(func(k int) {
		isLeftOut := w.nodes[k].gen != m.shown && !other.followers.Has(k) && w.isPartners(m.shown, i)
		do(isLeftOut, "%c gives up the disk of %c", k, func(_ *world, m *machine) { m.followers, m.dirty = m.followers&^nodes.Of(k), true })
	})
}
