package sim

import (
	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/internal/lostdisk"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/transport/wire"
)

// This file is the oracle of the handshake. It has the rules of DRBD 8.4's drbd_uuid_compare as a table, which is a
// second implementation beside replication/uuid. The oracle is given the UUIDs and states that both nodes sent, and
// each node has to decide as the table does.

// announcements holds the latest UUIDs and state of a volume that a node has sent (said) and received (heard) on a connection.
type announcements struct {
	said, heard           wire.UUIDs
	saidState, heardState wire.StateWord
	uuids                 [2]bool // UUIDs have been sent (index 0) and received (index 1).
	states                [2]bool
	// late is true if a node has created the volume again during the connection. The packets may then describe two
	// different volumes.
	late          bool
	said9, heard9 *wire.UUIDs110 // These are the UUIDs in DRBD 9's dialect, or nil without a disk.
}

// side is one node as the table sees it. Bit 0 of a generation is not compared.
type side struct {
	cur, bm, h0, h1   uint64
	crashed, primary  bool
	inconsistent      bool
	discards, decides bool // The node has --discard-my-data, and RESOLVE_CONFLICTS, respectively.
}

func newSide(u *wire.UUIDs, w wire.StateWord) side {
	return side{
		cur: u.Current &^ 1, bm: u.Bitmap &^ 1, h0: u.History[0] &^ 1, h1: u.History[1] &^ 1,
		crashed:      u.Flags&wire.UUIDFlagCrashedPrimary != 0,
		discards:     u.Flags&wire.UUIDFlagDiscardMyData != 0,
		primary:      w.Role() == uint8(state.Primary),
		inconsistent: w.Disk() == state.Inconsistent.To84(),
	}
}

// These are the results of drbd_uuid_compare.
const (
	hgEqual      = 0
	hgSource     = 1
	hgSourceFull = 2
	hgSplitAuto  = 100
	hgSplit      = -100
	hgUnrelated  = -1000
)

// syncOffset is the difference between a sync UUID and the bitmap UUID that it replaces.
const syncOffset = 0x0001000000000000

const justCreated = 4

// uuidTable lists the rules in order. The first rule that matches decides.
var uuidTable = []struct {
	rule   int
	when   func(a, b *side) bool
	result int
}{
	{10, func(a, b *side) bool { return a.cur == justCreated && b.cur == justCreated }, hgEqual},
	{20, func(a, b *side) bool { return a.empty() && b.cur != justCreated }, -hgSourceFull},
	{30, func(a, b *side) bool { return b.empty() && a.cur != justCreated }, hgSourceFull},
	// The next two rows also cover DRBD's rules 36 and 37.
	{34, func(a, b *side) bool { return a.cur == b.cur && b.bm == 0 && a.bm != 0 }, hgSource},
	{35, func(a, b *side) bool { return a.cur == b.cur && a.bm == 0 && b.bm != 0 }, -hgSource},
	{40, func(a, b *side) bool { return a.cur == b.cur && !a.crashed && !b.crashed }, hgEqual},
	{41, func(a, b *side) bool { return a.cur == b.cur && a.primary && b.primary }, hgSplit},
	{41, func(a, b *side) bool { return a.cur == b.cur && a.primary }, hgSource},
	{41, func(a, b *side) bool { return a.cur == b.cur && b.primary }, -hgSource},
	{40, func(a, b *side) bool { return a.cur == b.cur && a.crashed && !b.crashed }, hgSource},
	{40, func(a, b *side) bool { return a.cur == b.cur && b.crashed && !a.crashed }, -hgSource},
	{40, func(a, b *side) bool { return a.cur == b.cur && a.decides }, -hgSource},
	{40, func(a, b *side) bool { return a.cur == b.cur }, hgSource},
	{50, func(a, b *side) bool { return a.cur == b.bm }, -hgSource},
	{51, func(a, b *side) bool { return a.cur == b.h0 && b.h0+syncOffset == b.bm }, -hgSource},
	{60, func(a, b *side) bool { return a.cur == b.h0 || a.cur == b.h1 }, -hgSourceFull},
	{70, func(a, b *side) bool { return a.bm == b.cur }, hgSource},
	{71, func(a, b *side) bool { return a.h0 == b.cur && a.h0+syncOffset == a.bm }, hgSource},
	{80, func(a, b *side) bool { return b.cur == a.h0 || b.cur == a.h1 }, hgSourceFull},
	{90, func(a, b *side) bool { return lostDisk(a, b) }, hgSource}, // The two lostDisk rules exist only in urbd.
	{90, func(a, b *side) bool { return lostDisk(b, a) }, -hgSource},
	{90, func(a, b *side) bool { return a.bm == b.bm && a.bm != 0 }, hgSplitAuto},
	{100, func(a, b *side) bool { return a.h0 == b.h0 || a.h0 == b.h1 || a.h1 == b.h0 || a.h1 == b.h1 }, hgSplit},
}

// lostDisk reports whether the generations differ only because a was without its disk, and b began a generation for
// that reason.
func lostDisk(a, b *side) bool {
	u := b.bm
	return (a.bm == u || a.h0 == u && a.bm == u+syncOffset) && a.cur == lostdisk.Own(u)&^1 && b.cur == lostdisk.Peers(u)&^1
}

// empty tells whether a node never had data.
func (s *side) empty() bool { return s.cur == justCreated || s.cur == 0 }

// compareUUIDs returns the result of drbd_uuid_compare on node a, and the number of the rule that decided.
func compareUUIDs(a, b *side) (hg, rule int) {
	for i := range uuidTable {
		if r := &uuidTable[i]; r.when(a, b) {
			return r.result, r.rule
		}
	}
	return hgUnrelated, 0
}

// direction returns the decision of drbd_sync_handshake without after-split-brain policies. hg is positive if a becomes
// the resync source, and negative if a becomes the target. ok is false if the nodes must disconnect.
func direction(a, b *side) (hg, rule int, ok bool) {
	hg, rule = compareUUIDs(a, b)
	switch {
	case hg == hgUnrelated:
		return hg, rule, false
	case a.inconsistent != b.inconsistent && !a.inconsistent:
		hg = hgSource
	case a.inconsistent != b.inconsistent:
		hg = -hgSource
	case hg == hgSplitAuto || hg == hgSplit:
		switch {
		case a.discards == b.discards:
			return hg, rule, false
		case a.discards:
			hg = -hgSource
		default:
			hg = hgSource
		}
	}
	return hg, rule, hg <= 0 || !a.inconsistent
}

// note records the UUIDs or the state in a packet. by is 0 if this node sent the packet, and 1 if the peer did.
func (p *peer) note(by int, k *wire.Packet) {
	t := p.talks[k.Volume]
	if t == nil {
		t = &announcements{}
		p.talks[k.Volume] = t
	}
	t.late = t.late || k.Code == wire.PState && state.Repl(k.State.Conn()) == state.Off
	switch {
	case k.Code == wire.PUUIDs && by == 0:
		t.said, t.uuids[0] = *k.UUIDs, true
	case k.Code == wire.PUUIDs:
		t.heard, t.uuids[1] = *k.UUIDs, true
	case k.Code == wire.PUUIDs110 && by == 0:
		t.said9 = k.UUIDs110
	case k.Code == wire.PUUIDs110:
		t.heard9 = k.UUIDs110
	case k.Code == wire.PCurrentUUID && by == 0:
		t.said9 = nil
	case k.Code == wire.PCurrentUUID:
		t.heard9 = nil
	case k.Code == wire.PState && by == 0:
		t.saidState, t.states[0] = k.State, true
	case k.Code == wire.PState:
		t.heardState, t.states[1] = k.State, true
	}
}

// evaluate fails the run if the replication state that a node enters after a handshake contradicts the UUID table. It
// does not check a handshake after which the node refuses the connection.
func (n *Node) evaluate(t *replication.Transition) {
	to := state.Repl(t.To)
	from := state.Repl(t.From)
	if t.Kind != replication.StRepl || from != state.Off && (from != state.Established || to != state.WFBitMapT) {
		return
	}
	p, v := n.peerOf(replication.ConnIndex(t.Conn)), n.volume(uint16(t.Vol))
	k := p.talks[uint16(t.Vol)]
	if p.nine() && k != nil {
		n.evaluate9(t, p, v, k)
		return
	}
	if v.Disk() <= state.Failed || k == nil || k.late && from == state.Off || k.uuids != [2]bool{true, true} || k.states != [2]bool{true, true} {
		return // A node has no disk, or the exchange is incomplete, or the volume was created again.
	}
	if k.heardState.Disk() == state.Diskless.To84() {
		return // The peer has detached since it announced its generations, for example to remove the volume.
	}
	a, b := newSide(&k.said, k.saidState), newSide(&k.heard, k.heardState)
	a.decides, a.primary = p.resolve, a.primary || n.exposed != nil
	a.inconsistent = v.Disk() == state.Inconsistent // The disk may have been invalidated since the node sent its state.
	if from != state.Off && !n.w.policies {
		return // The resync follows an attach or an invalidate, so no policy has chosen whose data to keep.
	}
	if raw, _ := compareUUIDs(&a, &b); raw == hgSplit || raw == hgSplitAuto || a.discards || b.discards {
		n.w.truths.decide(uint16(t.Vol))
		if n.w.policies {
			return
		}
	}
	if from != state.Off {
		return
	}
	hg, rule, ok := direction(&a, &b)
	good := ok && (hg > 0 && to == state.WFBitMapS || hg < 0 && to == state.WFBitMapT || hg == 0 && to == state.Established)
	n.w.Cover["handshake judged by the table"]++
	if !good {
		n.w.failf("node %d: volume %d became %v after the handshake; the table says %d by rule %d (may go on: %v)\n  own  %+v\n  peer %+v", n.ID, t.Vol, to, hg, rule, ok, a, b)
	}
}
