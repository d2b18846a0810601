package replication

import (
	"github.com/urbd/urbd/replication/internal/cluster"
	"github.com/urbd/urbd/replication/internal/standing"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/uuid"
)

// This file decides whether a Primary of a cluster needs a new generation, and when it begins one.
// newgeneration.go does the beginning.

// ownGeneration names a generation that this node has begun as Primary. It is valid until a change in the cluster calls
// forgetOwnGeneration. The zero value names no generation.
type ownGeneration struct {
	gen  uint64
	line uint64 // The line of our stamp. A forced demotion changes it.
}

// noteOwnGeneration remembers the generation that we have just finished beginning, unless another is due.
func (d *Device) noteOwnGeneration() {
	d.place.own = ownGeneration{}
	if !d.newUUID {
		d.place.own = ownGeneration{d.ids.Exposed, d.place.stamp.Line}
	}
}

// forgetOwnGeneration is called when a connection, a disk or another node's role changes, here or elsewhere in
// the cluster. An absent node may have seen our generation by then. It is also called when a transaction reaches a
// node that we are not connected to, because a third node can give it our generation while we are Secondary.
func (d *Device) forgetOwnGeneration() { d.place.own = ownGeneration{} }

// goesOnInOwnGeneration reports whether a Primary that announces the data with stamp s is in the same
// situation as if it had never been demoted. It then needs no new generation, so a volume that is opened and
// closed again and again does not use up its history. A record gets a generation for each term.
func (d *Device) goesOnInOwnGeneration(s standing.Stamp) bool {
	own := &d.place.own
	return own.gen != 0 && uuid.Same(own.gen, d.ids.Exposed) && own.line == s.Line && !d.recorded()
}

// noteIfLeftOut makes a generation due if the peer's disk has our generation and does not get our writes (rule 20).
// A third node may have given it that generation, so none of our own states need have changed.
func (p *PeerDevice) noteIfLeftOut() {
	d, pl, w := p.dev, &p.dev.place, p.exchange()
	answersWrites := pl.leads && !pl.awaitsFollowers && pl.stage == cluster.Idle
	isLeftOut := p.disk == state.Consistent || p.disk == state.Outdated
	if answersWrites && isLeftOut && w.hasStanding && uuid.Same(w.heard.Gen, d.ids.Exposed) {
		d.newUUID = true
	}
}

// anyLacks reports whether the writes of a Primary need a generation that no other node has seen.
func (d *Device) anyLacks() bool {
	switch {
	case !d.feedsAllPeers(), d.place.witness.IsSuperseded(d.ids.Exposed):
		return true
	case d.recorded():
		return true // An image that a node took of its disk while it was away must not pass for current.
	}
	return d.disk != state.UpToDate || d.absent != 0 || d.c.peersConfigured() < 2 || d.isFirstDay(d.ids.Current())
}

// feedsAllPeers reports whether every peer is connected, and every peer's disk is known to get all writes. A
// client that is away counts too, because its applications may wait for the data as they are now. Data that an
// administrator has preferred to newer ones need a generation of their own, or the witnesses would outdate them.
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

// beginWhileWhole begins a due generation of a volume with a record as soon as all peers are connected and their
// disks get all writes. So a write to a healthy cluster need not wait for a new record. While a node is missing,
// the generation is put off until the first write, because that node stays current for as long as nothing is
// written.
func (d *Device) beginWhileWhole() {
	pl := &d.place
	if d.newUUID && d.recorded() && pl.leads && !pl.awaitsFollowers && pl.stage == cluster.Idle && d.feedsAllPeers() {
		d.beginGenerationIfDue()
	}
}

// storeGenerationOfAdmin stores the generation that an administrator has begun while no peer was connected. No other
// node has seen that generation, so a new generation that was due is no longer needed. Under quorum the new generation
// stays due, because the administrator's generation has no witnesses.
func (d *Device) storeGenerationOfAdmin(then func(ok bool)) {
	c, gen, losses := d.c, d.ids.Exposed, d.c.cluster.losses
	d.store.Sync(func(ok bool) {
		unseen := c.neighbour() == nil && c.cluster.losses == losses && d.ids.Exposed == gen
		if ok && unseen && c.isCluster() && !c.countsVotes() && d.place.leads && d.place.stage == cluster.Idle {
			d.newUUID = false
		}
		then(ok)
	})
}
