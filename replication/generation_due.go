package replication

import (
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/uuid"
)

// This file decides whether and when the Primary of a cluster needs a new generation, which is a new version of the
// volume's data with a UUID of its own. One is due whenever a disk may keep the present generation without getting the
// next write, because that disk would otherwise look up to date. generation_begin.go carries that out.

// noteIfLeftOut makes a generation due if the peer's disk has our generation and does not get our writes (rule
// NewGeneration). A third node may have given it that generation, so none of our own states need have changed.
func (p *PeerDevice) noteIfLeftOut() {
	d, cs, w := p.dev, &p.dev.cluster, p.exchange()
	answersWrites := cs.leads && !cs.awaitsFollowers && !d.gens.IsBeginning()
	isLeftOut := p.disk == state.Consistent || p.disk == state.Outdated
	if answersWrites && isLeftOut && w.hasReport && uuid.Same(w.heard.Gen, d.gens.Exposed()) {
		d.gens.PeerLeftOut()
	}
}

// anyLacks reports whether a Primary needs a new generation before it writes, because some node may keep the present
// one without getting those writes.
func (d *Device) anyLacks() bool {
	switch {
	case !d.feedsAllPeers(), d.cluster.currentVoter.IsSuperseded(d.gens.Exposed()):
		return true
	case d.recorded():
		return true // A snapshot that a node took of its disk while it was away must not look current.
	}
	return d.disk != state.UpToDate || d.absent != 0 || d.c.peersConfigured() < 2 || d.isDayZero(d.gens.Current())
}

// feedsAllPeers reports whether every peer is connected, and every peer's disk is known to get all writes. A client
// that is away counts too, because its applications may wait for the data as they are now. The result is also false for
// data that an administrator has preferred to newer ones: they need a generation of their own, or the current voters
// would outdate them.
func (d *Device) feedsAllPeers() bool {
	for _, p := range d.peerDevices() {
		switch {
		case p == nil:
		case !p.established(), p.exchange().heard.Superseded != 0:
			return false
		case !p.client() && (p.disk != state.UpToDate || p.silent()):
			return false
		}
	}
	return true
}

// beginWhileAllConnected begins a due generation of a volume with a record as soon as all peers are connected and their
// disks get all writes. So a write to a healthy cluster need not wait for a new record. While a node is missing,
// the generation is put off until the first write, because that node stays current for as long as nothing is
// written.
func (d *Device) beginWhileAllConnected() {
	cs := &d.cluster
	if d.gens.IsDue() && d.recorded() && cs.leads && !cs.awaitsFollowers && !d.gens.IsBeginning() && d.feedsAllPeers() {
		d.beginGenerationIfDue()
	}
}

// storeGenerationOfAdmin stores the generation that an administrator has begun while no peer was connected. No other
// node has seen that generation, so a new generation that was due is no longer needed. Under quorum the new generation
// stays due, because no voter knows of the administrator's.
func (d *Device) storeGenerationOfAdmin(then func(ok bool)) {
	c, gen, losses := d.c, d.gens.Exposed(), d.c.cluster.losses
	d.store.Sync(func(ok bool) {
		unseen := c.neighbour() == nil && c.cluster.losses == losses && d.gens.Exposed() == gen
		if ok && unseen && c.isCluster() && !c.countsVotes() && d.cluster.leads {
			d.gens.AdminGenerationStored()
		}
		then(ok)
	})
}
