package sim

import (
	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/internal/lostdisk"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/transport/wire"
)

// This file is the oracle of the handshake: DRBD 8.4's table of drbd_uuid_compare,
// written down once more as data, beside replication/uuid. It is given what both
// nodes said on the wire, and what a node makes of that has to be what the table says.

// talk is what was said of a volume over a connection.
type talk struct {
	said, heard           wire.UUIDs
	saidState, heardState wire.StateWord
	uuids                 [2]bool // said, heard
	states                [2]bool
	late                  bool           // a node made it anew meanwhile: its words are of two volumes
	said9, heard9         *wire.UUIDs110 // in DRBD 9's dialect; nil: without a disk
}

// side is one node as the table sees it. Bit 0 of a generation is not compared.
type side struct {
	cur, bm, h0, h1   uint64
	crashed, primary  bool
	inconsistent      bool
	discards, decides bool // --discard-my-data, RESOLVE_CONFLICTS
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

// What drbd_uuid_compare returns.
const (
	hgEqual      = 0
	hgSource     = 1
	hgSourceFull = 2
	hgSplitAuto  = 100
	hgSplit      = -100
	hgUnrelated  = -1000
)

// syncOffset is what a sync UUID is apart from the one that it replaces.
const syncOffset = 0x0001000000000000

const justCreated = 4

// uuidTable has the rules in their order; the first that holds counts.
var uuidTable = []struct {
	rule   int
	when   func(a, b *side) bool
	result int
}{
	{10, func(a, b *side) bool { return a.cur == justCreated && b.cur == justCreated }, hgEqual},
	{20, func(a, b *side) bool { return a.empty() && b.cur != justCreated }, -hgSourceFull},
	{30, func(a, b *side) bool { return b.empty() && a.cur != justCreated }, hgSourceFull},
	{34, func(a, b *side) bool { return a.cur == b.cur && b.bm == 0 && a.bm != 0 }, hgSource},  // and 36
	{35, func(a, b *side) bool { return a.cur == b.cur && a.bm == 0 && b.bm != 0 }, -hgSource}, // and 37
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
	{90, func(a, b *side) bool { return lostDisk(a, b) }, hgSource}, // ours alone
	{90, func(a, b *side) bool { return lostDisk(b, a) }, -hgSource},
	{90, func(a, b *side) bool { return a.bm == b.bm && a.bm != 0 }, hgSplitAuto},
	{100, func(a, b *side) bool { return a.h0 == b.h0 || a.h0 == b.h1 || a.h1 == b.h0 || a.h1 == b.h1 }, hgSplit},
}

// lostDisk tells whether a was without its disk, and b began a generation for that alone.
func lostDisk(a, b *side) bool {
	u := b.bm
	return (a.bm == u || a.h0 == u && a.bm == u+syncOffset) && a.cur == lostdisk.Own(u)&^1 && b.cur == lostdisk.Peers(u)&^1
}

// empty tells whether a node never had data.
func (s *side) empty() bool { return s.cur == justCreated || s.cur == 0 }

// compareUUIDs is drbd_uuid_compare, seen from a, and the number of its rule.
func compareUUIDs(a, b *side) (hg, rule int) {
	for i := range uuidTable {
		if r := &uuidTable[i]; r.when(a, b) {
			return r.result, r.rule
		}
	}
	return hgUnrelated, 0
}

// direction is what drbd_sync_handshake makes of a comparison without after-split-brain
// policies: > 0 if a sends, < 0 if it receives. ok is false if the nodes must part.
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

// note remembers what was said of a volume; by is 0 for this node, 1 for the peer.
func (p *peer) note(by int, k *wire.Packet) {
	t := p.talks[k.Volume]
	if t == nil {
		t = &talk{}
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

// judge checks what a node made of the handshake of a new connection.
func (n *Node) judge(t *replication.Transition) {
	to := state.Repl(t.To)
	from := state.Repl(t.From)
	if t.Kind != replication.StRepl || from != state.Off && (from != state.Established || to != state.WFBitMapT) {
		return
	}
	p, v := n.peerOf(replication.ConnIndex(t.Conn)), n.volume(uint16(t.Vol))
	k := p.talks[uint16(t.Vol)]
	if p.nine() && k != nil {
		n.judge9(t, p, v, k)
		return
	}
	if v.Disk() <= state.Failed || k == nil || k.late && from == state.Off || k.uuids != [2]bool{true, true} || k.states != [2]bool{true, true} {
		return // one of them has no disk, or has none any more
	}
	if k.heardState.Disk() == state.Diskless.To84() {
		return // The peer has detached since it announced its generations, for example to remove the volume.
	}
	a, b := newSide(&k.said, k.saidState), newSide(&k.heard, k.heardState)
	a.decides, a.primary = p.resolve, a.primary || n.exposed != nil
	a.inconsistent = v.Disk() == state.Inconsistent // invalidate may have come in between
	if from != state.Off && !n.w.policies {
		return // it attaches a disk, or has to take all data anew: nobody was asked whose data count
	}
	if raw, _ := compareUUIDs(&a, &b); raw == hgSplit || raw == hgSplitAuto || a.discards || b.discards {
		if n.w.truths.decide(uint16(t.Vol)); n.w.policies {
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
