package uuid

// Rules manages the generations of one volume. It holds our own UUIDs and those that the peers last announced. Pair
// implements the rules below level 110. The rules from level 110 on keep a bitmap UUID for each peer. The parameter
// peer is always a node-id.
//
// The methods change UUIDs in memory only. The caller writes the superblock.
type Rules interface {
	// Current is our current UUID, 0 without a disk.
	Current() uint64
	// Toward returns our generations toward peer: what P_UUIDS announces.
	Toward(peer int) Gen
	// Heard returns what peer last announced. ok is false if the peer has announced nothing since it connected.
	Heard(peer int) (a Announced, ok bool)

	// Hear records what peer announced (receive_uuids).
	Hear(peer int, a Announced)
	// Forget drops what peer announced: its connection is gone.
	Forget(peer int)
	// Handshake decides whether and how to resync with peer, and corrects the UUIDs that turn out to be stale. It
	// fills the UUIDs of both sides into the Input itself.
	Handshake(peer int, in *Input) Outcome

	// MarkRole notes our role in bit 0 of the current UUID.
	MarkRole(primary bool)
	// NewCurrent starts a generation of our own. Peers that we cannot reach stay in an older generation.
	NewCurrent(random uint64, primary bool)

	// StartSource and StartTarget begin a resync with peer, FinishSource and
	// FinishTarget end one in which no block failed.
	StartSource(peer int, random uint64) (sync uint64)
	StartTarget(peer int, sync uint64, primary bool)
	FinishSource(peer int)
	FinishTarget(peer int, primary bool)
}

// Pair implements the rules of levels below 110. There is only one peer, so Pair ignores node-ids. The zero value is
// a node that has no disk and has received no UUIDs.
type Pair struct {
	Self Gen // The UUIDs in our own meta data. They are zero without a disk.

	// Exposed is the generation that this node, even without a disk, presents
	// to applications (ed_uuid). It only ever changes together with Self.Current
	// or, diskless, with the peer's current UUID.
	Exposed uint64

	heard Announced
	known bool
}

var _ Rules = (*Pair)(nil)

// Attach adopts the UUIDs of a disk (drbd_adm_attach). On a Primary, the caller must have checked MayExpose.
func (p *Pair) Attach(g Gen, primary bool) {
	p.Self = g
	p.MarkRole(primary)
	p.Exposed = p.Self.Current
}

// Detach forgets the UUIDs of our disk. Exposed keeps its value.
func (p *Pair) Detach() { p.Self = Gen{} }

// MayExpose reports whether data of generation current continue what this node
// presents to applications. If not, a Primary must neither attach nor connect
// to them: "Can only connect to data with current UUID=…".
func (p *Pair) MayExpose(current uint64) bool { return Same(p.Exposed, current) }

// Expose sets Exposed to the peer's generation on a node without a disk. It reports whether Exposed has changed
// (drbd_set_ed_uuid).
func (p *Pair) Expose(current uint64) (changed bool) {
	changed = p.Exposed != current
	p.Exposed = current
	return changed
}

// Current implements Rules.
func (p *Pair) Current() uint64 { return p.Self.Current }

// Toward implements Rules.
func (p *Pair) Toward(int) Gen { return p.Self }

// Heard implements Rules.
func (p *Pair) Heard(int) (Announced, bool) { return p.heard, p.known }

// Hear implements Rules.
func (p *Pair) Hear(_ int, a Announced) { p.heard, p.known = a, true }

// Forget implements Rules.
func (p *Pair) Forget(int) { p.heard, p.known = Announced{}, false }

// Handshake implements Rules. It panics if the peer has announced nothing.
func (p *Pair) Handshake(_ int, in *Input) Outcome {
	p.mustKnow("handshake")
	in.Self.Gen, in.Peer.Announced = p.Self, p.heard
	out := Handshake(in)
	out.Verdict.Correct(&p.Self, &p.heard.Gen)
	return out
}

// MarkRole implements Rules.
func (p *Pair) MarkRole(primary bool) { p.Self.MarkRole(primary) }

// NewCurrent implements Rules.
func (p *Pair) NewCurrent(random uint64, primary bool) {
	p.Self.NewCurrent(random, primary)
	p.Exposed = p.Self.Current
}

// AdminNewCurrent is Gen.AdminNewCurrent.
func (p *Pair) AdminNewCurrent(random uint64, primary bool) {
	p.Self.AdminNewCurrent(random, primary)
	p.Exposed = p.Self.Current
}

// SkipSync is Gen.SkipSync.
func (p *Pair) SkipSync() { p.Self.SkipSync() }

// AcceptSkipSync is Gen.AcceptSkipSync for what the peer just announced.
func (p *Pair) AcceptSkipSync(primary bool) {
	p.mustKnow("skipping the initial sync")
	p.Self.AcceptSkipSync(p.heard.Gen, primary)
	p.Exposed = p.Self.Current
}

// StartSource implements Rules.
func (p *Pair) StartSource(_ int, random uint64) uint64 { return p.Self.StartSource(random) }

// StartTarget implements Rules.
func (p *Pair) StartTarget(_ int, sync uint64, primary bool) {
	p.Self.StartTarget(sync, primary)
	p.Exposed = p.Self.Current
}

// FinishSource implements Rules.
func (p *Pair) FinishSource(int) { p.Self.FinishSource(&p.heard.Gen) }

// FinishTarget implements Rules. It panics if the peer has announced nothing.
func (p *Pair) FinishTarget(_ int, primary bool) {
	p.mustKnow("end of a resync as target")
	p.Self.FinishTarget(&p.heard.Gen, primary)
	p.Exposed = p.Self.Current
}

// FinishTargetAlone is like FinishTarget, for the case that we have lost the source in the meantime. The caller
// passes the UUIDs that the source had for this resync, because a newer announcement may name a later generation
// than our disk has.
func (p *Pair) FinishTargetAlone(source Gen, primary bool) {
	p.Self.FinishTarget(&source, primary)
	p.Exposed = p.Self.Current
}

func (p *Pair) mustKnow(what string) {
	if !p.known {
		panic("uuid: " + what + " before the peer announced its UUIDs")
	}
}
