package storm

import (
	"math/rand/v2"
	"slices"
	"sync"
	"time"
)

// This file simulates the live migration of a virtual machine. Two nodes are Primary, and the service moves back and
// forth between them while things break. It runs on one node at a time, so the ledger checks it like any other service.

// migrationStrikes are the strikes that leave the promotions and the choice of the host to the migration.
var migrationStrikes = []func(*strike){
	(*strike).crash, (*strike).powerOne, (*strike).powerTwo, (*strike).freeze, (*strike).restart, (*strike).upgrade,
	(*strike).isolate, (*strike).cutLink, (*strike).cutOneWay, (*strike).lag,
	(*strike).detach, (*strike).failDisk, (*strike).hangDisk, (*strike).disconnect,
}

// migrate is a round with one migration. Two Primaries are allowed only for that round.
func (c *cluster) migrate() {
	r := rand.New(rand.NewPCG(^c.seed, uint64(c.round)))
	host := oneOf(r, c.members...)
	standby := oneOf(r, c.except(host)...)
	c.serviceOn(host)
	c.host.Store(host)
	c.migrating.Store(true)
	defer c.migrating.Store(false)
	for _, m := range c.except(host) {
		c.awaitIdlePromoter(m)
	}
	c.allowTwoPrimaries(true)
	if !host.adm("primary") || !standby.adm("primary") {
		c.fail("the cluster is whole, and %s is not promoted beside %s:%s", standby, host, c.picture())
		return
	}
	c.count(migrations)
	var faults sync.WaitGroup
	for range 1 + r.IntN(3) {
		do, s, delay := oneOf(r, migrationStrikes...), c.newStrike(r.Uint64(), oneOf(r, host, standby, nil)), between(r, 0, 3000)
		c.count(strikesDealt)
		faults.Go(func() {
			time.Sleep(delay)
			do(s)
		})
	}
	for range 1 + r.IntN(4) {
		time.Sleep(between(r, 300, 2000))
		if c.handOver(host, standby) {
			host, standby = standby, host
		}
	}
	faults.Wait()
	if !until(stuckAfter, func() bool { return standby.adm("secondary") }) {
		c.fail("all faults have ended, and %s cannot be demoted:%s", standby, c.picture())
	} else if c.heal() {
		c.allowTwoPrimaries(false)
	}
}

// handOver stops the service on one node, and reports whether it has let the other node start it. Like a hypervisor,
// it gives up if a request or the final flush has failed, because a write may then still be under way.
func (c *cluster) handOver(from, to *member) bool {
	c.host.Store(nil)
	c.awaitIdlePromoter(from)
	if !from.endedWell.Load() {
		c.host.Store(from)
		return false
	}
	c.note("the service migrates from %s to %s", from, to)
	c.count(handOvers)
	c.preferred.Store(to)
	c.host.Store(to)
	return true
}

// awaitIdlePromoter stops the service of a node that is not the host, and waits until its promoter does nothing.
func (c *cluster) awaitIdlePromoter(m *member) {
	isIdle := func() bool {
		m.stopService()
		return !m.promoting.Load()
	}
	if !until(commandLimit, isIdle) {
		c.fail("the service on %s does not end:%s", m, c.picture())
	}
}

// allowTwoPrimaries changes that option on all nodes of a whole cluster.
func (c *cluster) allowTwoPrimaries(allow bool) {
	c.allowsTwoPrimaries = allow
	if !c.adjustAll() {
		c.fail("adjust does not set allow-two-primaries to %v:%s", allow, c.picture())
	}
}

// adjustAll writes the configuration of each node anew, and reports whether all nodes have taken it.
func (c *cluster) adjustAll() bool {
	for _, m := range c.members {
		m.WriteFile(confFile, m.configuration())
	}
	return !slices.ContainsFunc(c.members, func(m *member) bool { return !m.adm("adjust") })
}
