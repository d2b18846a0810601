// Package uuidtest is a model of how a node of DRBD 8.4 keeps its generations. Tests play the rules of package uuid on it,
// and compare the core's table of generations with it.
package uuidtest

import (
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/uuid"
)

// Pair implements the rules of levels below 110. There is only one peer, so Pair ignores node-ids. The zero value is
// a node that has no disk and has received no UUIDs.
type Pair struct {
	Self uuid.Gen // The UUIDs in our own meta data. They are zero without a disk.

	// Exposed is the generation that this node, even without a disk, presents
	// to applications (ed_uuid). It only ever changes together with Self.Current
	// or, diskless, with the peer's current UUID.
	Exposed uint64

	heard uuid.Announced
	known bool
}

// Attach adopts the UUIDs of a disk (drbd_adm_attach).
func (p *Pair) Attach(g uuid.Gen, primary bool) {
	p.Self = g
	p.MarkRole(primary)
	p.Exposed = p.Self.Current
}

// Detach forgets the UUIDs of our disk. Exposed keeps its value.
func (p *Pair) Detach() { p.Self = uuid.Gen{} }

// Heard returns what the peer last announced, and whether it has done so since it connected.
func (p *Pair) Heard(int) (uuid.Announced, bool) { return p.heard, p.known }

// Hear records what the peer announced (receive_uuids).
func (p *Pair) Hear(_ int, a uuid.Announced) { p.heard, p.known = a, true }

// Forget drops what the peer announced: its connection is gone.
func (p *Pair) Forget(int) { p.heard, p.known = uuid.Announced{}, false }

// Handshake decides on a resync, and corrects the UUIDs that turn out to be stale. It panics if the peer has announced nothing.
func (p *Pair) Handshake(_ int, in *uuid.Input) uuid.Outcome {
	p.mustKnow("handshake")
	in.Self.Gen, in.Peer.Announced = p.Self, p.heard
	out := uuid.Handshake(in)
	out.Verdict.Correct(&p.Self, &p.heard.Gen)
	return out
}

// MarkRole is Gen.MarkRole.
func (p *Pair) MarkRole(primary bool) { p.Self.MarkRole(primary) }

// NewCurrent is Gen.NewCurrent.
func (p *Pair) NewCurrent(random uint64, primary bool) {
	p.Self.NewCurrent(random, primary)
	p.Exposed = p.Self.Current
}

// AdminNewCurrent is the command new-current-uuid (drbd_adm_new_c_uuid).
func (p *Pair) AdminNewCurrent(random uint64, primary bool) {
	p.Self.MoveBitmap(0)
	p.Self.NewCurrent(random, primary)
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

// StartSource is Gen.StartSource.
func (p *Pair) StartSource(_ int, random uint64) uint64 { return p.Self.StartSource(random) }

// StartTarget is Gen.StartTarget.
func (p *Pair) StartTarget(_ int, sync uint64, primary bool) {
	p.Self.StartTarget(sync, primary)
	p.Exposed = p.Self.Current
}

// FinishSource is Gen.FinishSource.
func (p *Pair) FinishSource(int) { p.Self.FinishSource(&p.heard.Gen) }

// FinishTarget is Gen.FinishTarget. It panics if the peer has announced nothing.
func (p *Pair) FinishTarget(_ int, primary bool) {
	p.mustKnow("end of a resync as target")
	p.Self.FinishTarget(&p.heard.Gen, primary)
	p.Exposed = p.Self.Current
}

// FinishTargetAlone is like FinishTarget, for the case that we have lost the source in the meantime. The caller
// passes the UUIDs that the source had for this resync, because a newer announcement may name a later generation
// than our disk has.
func (p *Pair) FinishTargetAlone(source uuid.Gen, primary bool) {
	p.Self.FinishTarget(&source, primary)
	p.Exposed = p.Self.Current
}

func (p *Pair) mustKnow(what string) {
	if !p.known {
		panic("uuid: " + what + " before the peer announced its UUIDs")
	}
}

// View is the part of a volume's state that decides whether a new generation starts.
type View struct {
	Primary     bool       // We are Primary.
	PeerPrimary bool       // The peer is known to be Primary.
	Disk        state.Disk // The state of our disk.
	PeerDisk    state.Disk // The state of the peer's disk, or DUnknown without a connection.
}

// WantsNewCurrent reports whether a change of state starts a new generation, because the peer's disk will miss
// writes from now on. bitmap is our bitmap UUID. If that UUID is set, it already marks where the disks parted, and
// no new generation is needed.
//
// The caller takes the new current UUID at once and announces it. While I/O is suspended, the caller defers both
// steps until I/O resumes (NEW_CUR_UUID). Mirrors the conditions of after_state_ch in DRBD 8.4.
func WantsNewCurrent(before, after View, bitmap uint64) bool {
	if bitmap != 0 || after.Disk < state.UpToDate {
		return false
	}
	return uuid.LostPeerData(before.PeerDisk, after.PeerDisk) && (after.Primary || after.PeerPrimary) ||
		after.PeerDisk < state.Inconsistent && !before.PeerPrimary && after.PeerPrimary
}
