package replication

import (
	"slices"

	"github.com/urbd/urbd/replication/internal/standing"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/uuid"
)

// One of two Primaries may die when only some nodes have heard that it has begun a generation. So it
// promises that generation first, and begins it when all have answered. If it loses a node that gets its
// writes, it promises another, or begins another before it answers one. Its word comes before any write,
// so such a node knows, as long as that word has not come: no answered write is in the promised
// generation. It can go on to it as soon as it hears from anybody that it was begun.

// hearPromise notes what the peer promises, has kept or takes back.
func (p *PeerDevice) hearPromise(is *standing.Standing) {
	switch {
	case is.Is(standing.Primary) && is.Next != 0:
		p.promise = promise{next: is.Next, after: is.Shown, fed: is.Is(standing.Feeds)}
	case is.Is(standing.Leads) && uuid.Same(is.Shown, p.promise.next):
		p.promise.kept = true
	default:
		p.promise = promise{}
	}
}

// passesOn is a promised generation that the peer is in, if we may go on to it; else 0. The peer may be
// who promised it, back with a disk that alone has it.
func (p *PeerDevice) passesOn(is *standing.Standing) uint64 {
	switch d := p.dev; {
	case !d.place.leads && !d.place.follows:
	case !p.established():
		if gen := d.bequeathed(); uuid.Same(is.Gen, gen) {
			return gen
		}
	case is.Is(standing.Follows) || is.Is(standing.Leads):
		for _, q := range d.pds() {
			if q != nil && q.owesWord() && uuid.Same(is.Shown, q.promise.next) {
				return q.promise.next
			}
		}
	}
	return 0
}

// owesWord tells whether the peer has promised the generation after ours, and we may go on to that.
func (p *PeerDevice) owesWord() bool {
	d, w := p.dev, &p.promise
	return w.next != 0 && !w.kept && uuid.Same(w.after, d.shownOrOwn()) && (w.fed || d.disk != state.UpToDate)
}

// owed is such a generation of a Primary that we have lost, 0 if there is none.
func (d *Device) owed() uint64 {
	for _, p := range d.pds() {
		if p != nil && p.owesWord() && !p.established() {
			return p.promise.next
		}
	}
	return 0
}

// bequeathed is the same if we have to go through it, to stay on one line with whoever has it. Without a
// disk we can only if all servers were promised it; if not it was never begun, or has writes.
func (d *Device) bequeathed() uint64 {
	gen := d.owed()
	if d.disk != state.UpToDate && d.anyMember(func(p *PeerDevice) bool { return p.disk == state.UpToDate && p.words().heard.Next != gen }) {
		return 0
	}
	return gen
}

// aheadByPromise tells whether our disk is in a generation that was promised after this one.
func (d *Device) aheadByPromise(gen uint64) bool {
	return slices.ContainsFunc(d.pds(), func(p *PeerDevice) bool {
		return p != nil && p.promise.next != 0 && uuid.Same(p.promise.next, d.ids.Current()) && uuid.Same(p.promise.after, gen)
	})
}
