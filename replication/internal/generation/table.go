package generation

import (
	"slices"

	"github.com/urbd/urbd/replication/internal/nodes"
	"github.com/urbd/urbd/replication/uuid"
)

// This file has the table of generations: one current UUID, and for each peer a bitmap UUID, which says since which
// generation that peer lacks data. The rules toward a peer are those of the package uuid, for protocol levels below 110.

// nodeIDs is how many node-ids there are.
const nodeIDs = 32

// own is what this node's meta data say.
type own struct {
	current uint64
	history [2]uint64
	peers   nodes.Set       // The peers that are configured.
	bitmaps [nodeIDs]uint64 // The bitmap UUID toward each of them.
	first   uint64          // While no peer is configured, the bitmap UUID that the first one will get.
}

// table is the generations of a volume, and what the peers last said of theirs. The zero value describes a
// node that has no disk and has heard from no peer. The methods change the table in memory, and the caller
// writes the superblock.
type table struct {
	own

	exposed uint64 // It changes together with the current UUID, or with the peer's on a node without a disk.

	heard  [nodeIDs]uuid.Announced
	known  nodes.Set
	claims [nodeIDs]uint64 // The bitmap UUID that Claim last set toward each peer.
}

// Add notes that a peer has been configured. The first peer gets the bitmap UUID that was kept for it. Each
// other peer gets the given one, which comes from the meta data.
func (o *own) Add(peer int, bitmap uint64) {
	if o.peers == 0 {
		bitmap = o.first
	}
	o.peers |= nodes.Of(peer)
	o.bitmaps[peer] = bitmap
}

// Remove forgets a peer. If it was the last one, its bitmap UUID is kept for the next peer that is added.
func (o *own) Remove(peer int) {
	if !o.peers.Has(peer) {
		return
	}
	o.peers &^= nodes.Of(peer)
	if o.peers == 0 {
		o.first = o.bitmaps[peer]
	}
	o.bitmaps[peer] = 0
}

// Take adopts the given generations. bitmap returns the bitmap UUID toward a peer; the peer -1 stands for
// the first one that will be configured.
func (o *own) Take(current uint64, history [2]uint64, bitmap func(peer int) uint64) {
	o.current, o.history = current, history
	if o.peers == 0 {
		o.first = bitmap(-1)
	}
	o.peers.Each(func(n int) { o.bitmaps[n] = bitmap(n) })
}

// attach adopts the generations of a disk (drbd_adm_attach).
func (t *table) attach(current uint64, history [2]uint64, bitmap func(peer int) uint64, primary bool) {
	t.Take(current, history, bitmap)
	t.MarkRole(primary)
	t.exposed = t.current
}

// Detach forgets our generations. The exposed generation stays.
func (t *table) Detach() { t.own = own{peers: t.peers} }

// back restores earlier generations. Peers that have been configured since then get the bitmap UUID that was
// kept for the first peer.
func (t *table) back(was own) {
	is := t.peers
	t.own = was
	(is &^ was.peers).Each(func(n int) { t.Add(n, was.first) })
	(was.peers &^ is).Each(t.Remove)
}

// MayExpose reports whether data of generation current continue what this node presents to
// applications. If not, a Primary must neither attach nor connect to them.
func (t *table) MayExpose(current uint64) bool { return uuid.Same(t.exposed, current) }

// Exposed returns the generation that this node presents to applications, even if it has no disk (ed_uuid).
func (t *table) Exposed() uint64 { return t.exposed }

// Expose notes that applications get the data of this generation from now on, from a peer or from our own disk
// (drbd_set_ed_uuid).
func (t *table) Expose(current uint64) { t.exposed = current }

// Current is our current UUID, 0 without a disk.
func (o *own) Current() uint64 { return o.current }

// History returns the previous generations, newest first.
func (o *own) History() [2]uint64 { return o.history }

// Toward returns our generations toward a peer, as P_UUIDS announces them. For a peer that is not configured
// it returns those that are kept for the first peer.
func (o *own) Toward(peer int) uuid.Gen {
	g := uuid.Gen{Current: o.current, Bitmap: o.first, History: o.history}
	if peer >= 0 && o.peers.Has(peer) {
		g.Bitmap = o.bitmaps[peer]
	}
	return g
}

// put stores our generations toward a peer.
func (o *own) put(peer int, g uuid.Gen) {
	o.current, o.history = g.Current, g.History
	if peer >= 0 && o.peers.Has(peer) {
		o.bitmaps[peer] = g.Bitmap
	} else {
		o.first = g.Bitmap
	}
}

// each calls f for our generations toward each peer, or toward the first that will be configured.
func (o *own) each(f func(g *uuid.Gen)) {
	one := func(n int) {
		g := o.Toward(n)
		f(&g)
		o.put(n, g)
	}
	if o.peers == 0 {
		one(-1)
	}
	o.peers.Each(one)
}

// only reports whether there is at most one peer. Every change of our generations then applies to that peer.
func (o *own) only() bool { return o.peers&(o.peers-1) == 0 }

// Any reports whether holds is true for our generations toward any peer in the set of. If there is only one
// peer, it always counts as a member of that set.
func (o *own) Any(of nodes.Set, holds func(g *uuid.Gen) bool) (found bool) {
	if o.peers == 0 {
		g := o.Toward(-1)
		return holds(&g)
	}
	if o.only() {
		of = o.peers
	}
	(of & o.peers).Each(func(n int) {
		g := o.Toward(n)
		found = found || holds(&g)
	})
	return found
}

// Claim gives a peer a bitmap UUID although the peer has our generation, so that bits which are set toward it lead to a
// resync. Such a bitmap UUID is called a claim.
func (t *table) Claim(peer int, v uint64) {
	t.CountBitsSince(peer, v)
	t.claims[peer] = t.Toward(peer).Bitmap
}

// Claimed reports whether the bitmap UUID in g is only a claim. Claims are remembered only in memory,
// because another node may use the disk while this one is down.
func (t *table) Claimed(g *uuid.Gen) bool {
	return g.Bitmap != 0 && slices.Contains(t.claims[:], g.Bitmap)
}

// HasOurs reports whether a peer has our generation, so that a new generation must begin before the peer misses a
// write. g is our generations toward that peer. The peer has ours unless a bitmap UUID shows an unfinished resync.
// After a restart a claim is no longer recognised, and looks like an unfinished resync.
func (t *table) HasOurs(g *uuid.Gen) bool { return g.Bitmap == 0 || t.Claimed(g) }

// begin starts a generation of our own that the peers in lacking will not have. A peer that already lacks an
// older generation keeps its bitmap UUID. If there is only one peer, it always counts as lacking, and always
// gets a new bitmap UUID. A claim then goes into the history, because a new disk takes its source's bitmap
// UUID as its first generation.
func (t *table) begin(lacking nodes.Set, random uint64, primary bool) {
	if t.only() {
		t.each(func(g *uuid.Gen) {
			if t.Claimed(g) {
				g.MoveBitmap(0)
			}
			g.NewCurrent(random, primary)
		})
		t.exposed = t.current
		return
	}
	(lacking & t.peers).Each(func(n int) {
		if g := t.Toward(n); t.HasOurs(&g) {
			t.bitmaps[n] = t.current
		}
	})
	t.Adopt(random, primary)
}

// NewCurrent starts a generation that all peers lack.
func (t *table) NewCurrent(random uint64, primary bool) { t.begin(^nodes.Set(0), random, primary) }

// AdminNewCurrent is Gen.AdminNewCurrent toward all peers.
func (t *table) AdminNewCurrent(random uint64, primary bool) {
	t.each(func(g *uuid.Gen) { g.MoveBitmap(0) })
	t.NewCurrent(random, primary)
}

// Adopt gives our disk another current UUID, and exposes it. The bitmap UUIDs and the history stay.
func (t *table) Adopt(v uint64, primary bool) {
	g := t.Toward(-1)
	g.SetCurrent(v, primary)
	t.current = g.Current
	t.exposed = t.current
}

// MarkRole notes our role in bit 0 of the current UUID.
func (t *table) MarkRole(primary bool) {
	g := t.Toward(-1)
	g.MarkRole(primary)
	t.current = g.Current
}

// CountBitsSince gives a peer a bitmap UUID for bits that are set already.
func (t *table) CountBitsSince(peer int, v uint64) {
	g := t.Toward(peer)
	g.SetBitmap(v)
	t.put(peer, g)
}

// DropBitmap drops the bitmap UUID toward a peer without putting it into the history. See Gen.SkipSync.
func (t *table) DropBitmap(peer int) {
	g := t.Toward(peer)
	g.SkipSync()
	t.put(peer, g)
}

// Heard returns what a peer last announced, and whether it has announced anything since it connected.
func (t *table) Heard(peer int) (uuid.Announced, bool) { return t.heard[peer], t.known.Has(peer) }

// Hear records what a peer announced (receive_uuids).
func (t *table) Hear(peer int, a uuid.Announced) {
	t.heard[peer] = a
	t.known |= nodes.Of(peer)
}

// Forget drops what a peer has announced, because its connection is gone.
func (t *table) Forget(peer int) {
	t.heard[peer] = uuid.Announced{}
	t.known &^= nodes.Of(peer)
}

func (t *table) mustKnow(peer int, what string) {
	if !t.known.Has(peer) {
		panic("generation: " + what + " before the peer announced its UUIDs")
	}
}

// Handshake decides what to do with a peer, and corrects the UUIDs that turn out to be stale. It fills in
// the generations of the input from this table.
func (t *table) Handshake(peer int, in *uuid.Input) uuid.Outcome {
	t.mustKnow(peer, "handshake")
	g := t.Toward(peer)
	in.Self.Gen, in.Peer.Announced = g, t.heard[peer]
	out := uuid.Handshake(in)
	out.Verdict.Correct(&g, &t.heard[peer].Gen)
	t.put(peer, g)
	return out
}

// AcceptSkipSync is Gen.AcceptSkipSync for what a peer just announced.
func (t *table) AcceptSkipSync(peer int, primary bool) {
	t.mustKnow(peer, "skipping the initial sync")
	g := t.Toward(peer)
	g.AcceptSkipSync(t.heard[peer].Gen, primary)
	t.put(peer, g)
	t.exposed = t.current
}

// StartSource is Gen.StartSource toward a peer.
func (t *table) StartSource(peer int, random uint64) (sync uint64) {
	g := t.Toward(peer)
	sync = g.StartSource(random)
	t.put(peer, g)
	return sync
}

// StartTarget is Gen.StartTarget toward a peer.
func (t *table) StartTarget(peer int, sync uint64, primary bool) {
	g := t.Toward(peer)
	g.StartTarget(sync, primary)
	t.put(peer, g)
	t.exposed = t.current
}

// FinishSource is Gen.FinishSource toward a peer.
func (t *table) FinishSource(peer int) {
	g := t.Toward(peer)
	g.FinishSource(&t.heard[peer].Gen)
	t.put(peer, g)
}

// FinishTarget is Gen.FinishTarget toward a peer, which has announced its generations.
func (t *table) FinishTarget(peer int, primary bool) {
	t.mustKnow(peer, "end of a resync as target")
	t.finishTarget(peer, &t.heard[peer].Gen, primary)
}

// FinishTargetAlone is FinishTarget for a resync whose source has gone since. It takes the source's
// generations as an argument, because the source may by now announce a later generation than the one that we
// have.
func (t *table) FinishTargetAlone(peer int, source uuid.Gen, primary bool) {
	t.finishTarget(peer, &source, primary)
}

func (t *table) finishTarget(peer int, source *uuid.Gen, primary bool) {
	g := t.Toward(peer)
	g.FinishTarget(source, primary)
	t.put(peer, g)
	t.exposed = t.current
}
