package sim

import (
	"slices"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/internal/lostdisk"
	"github.com/urbd/urbd/replication/internal/uuid9"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/transport/wire"
)

// This file is the oracle of the handshake for protocol levels from 118 on (see uuidtable.go). It has DRBD 9's rules as
// a table, which is a second implementation beside replication/internal/uuid9.

// side9 is one of two nodes as the table sees it. Bit 0 of a generation is not compared.
type side9 struct {
	cur, bm uint64 // bm is the bitmap UUID toward the peer, or unsaid if the node withholds it.
	others  []uint64
	history []uint64
	flags   uint64
	primary bool
	disk    state.Disk
	decides bool   // The node has RESOLVE_CONFLICTS.
	level   uint32 // Both nodes speak this protocol level.
	async   bool   // The nodes use protocol A or B.
	spent   bool   // Neither node has a bit set, which from level 124 on means that a resync has ended.
}

const unsaid = ^uint64(0) &^ 1

func newSide9(u *wire.UUIDs110, w wire.StateWord, other uint8) side9 {
	s := side9{cur: u.Current &^ 1, flags: u.Flags, primary: w.Role() == uint8(state.Primary), disk: state.Disk(w.Disk())}
	for n, b := range u.Bitmap {
		b &^= 1
		switch {
		case n == int(other):
			s.bm = b
		case b != 0 && b != unsaid:
			s.others = append(s.others, b)
		}
	}
	for _, h := range u.History {
		if h != 0 {
			s.history = append(s.history, h&^1)
		}
	}
	return s
}

func (s *side9) has(flag uint64) bool { return s.flags&flag != 0 }
func (s *side9) crashed() bool        { return s.has(wire.UUIDFlagCrashedPrimary) }
func (s *side9) waited() bool         { return s.has(wire.UUIDFlagPrimaryLostQuorum) }
func (s *side9) empty() bool          { return s.cur == 0 || s.cur == justCreated }

// counts reports whether the node's bitmap toward the peer marks the changes since generation v.
func (s *side9) counts(v uint64) bool { return s.bm == v && v != 0 && v != unsaid }

func (s *side9) countsForOthers(v uint64) bool { return contains(s.others, v) }
func (s *side9) had(v uint64) bool             { return contains(s.history, v) }

func contains(list []uint64, v uint64) bool {
	return slices.Contains(list, v)
}

// missedEnd reports whether a has missed the end of a resync to b: a still has a bitmap UUID toward b, while b has none
// toward a. The caller checks that the current UUIDs are equal.
func missedEnd(a, b *side9) bool {
	return !a.spent && a.bm != 0 && a.bm != unsaid && a.bm != a.cur && b.bm == 0
}

// reconnected tells whether both nodes have been running since they were connected last.
func reconnected(a, b *side9) bool {
	return a.cur == b.cur && a.has(wire.UUIDFlagReconnect) && b.has(wire.UUIDFlagReconnect)
}

// crashedAhead tells whether a crashed as Primary and may have answered writes that b never got.
// DRBD has this rule from level 121 on.
func crashedAhead(a, b *side9) bool {
	return a.level >= 121 && a.async && a.cur == b.cur && a.crashed() && !b.crashed()
}

func lostDisk9(a, b *side9) bool {
	u := a.bm
	return u != 0 && u == b.bm && a.cur == lostdisk.Own(u)&^1 && lostdisk.IsPeers(b.cur, u)
}

// hgFailed stands for DRBD's results "if both failed". Unless the disk states decide, a sole Primary is the source.
// Without a Primary, the sign of the result says which node is the source.
const hgFailed = 10

// uuidTable9 lists the rules in order. The first rule that matches decides.
var uuidTable9 = []struct {
	name   string
	when   func(a, b *side9) bool
	result int
}{
	{"just-created-both", func(a, b *side9) bool { return a.empty() && b.empty() }, hgEqual},
	{"just-created-self", func(a, _ *side9) bool { return a.empty() }, -hgSourceFull},
	{"just-created-peer", func(_, b *side9) bool { return b.empty() }, hgSourceFull},
	{"lost-disk", func(a, b *side9) bool { // This rule exists only in urbd.
		return a.cur == b.cur && a.counts(b.bm) && a.cur == lostdisk.Peers(a.bm)&^1
	}, hgSplitAuto},
	{"sync-source-missed-finish", func(a, b *side9) bool { return a.cur == b.cur && missedEnd(a, b) }, hgSource},
	{"sync-target-peer-missed-finish", func(a, b *side9) bool { return a.cur == b.cur && missedEnd(b, a) }, -hgSource},
	{"reconnected", func(a, b *side9) bool { return a.level >= 120 && reconnected(a, b) }, hgEqual},
	{"crashed-primary", func(a, b *side9) bool { return crashedAhead(a, b) }, hgSource},
	{"crashed-primary", func(a, b *side9) bool { return crashedAhead(b, a) }, -hgSource},
	{"lost-quorum", func(a, b *side9) bool { return a.cur == b.cur && a.waited() && (!b.waited() || a.decides) }, hgFailed},
	{"lost-quorum", func(a, b *side9) bool { return a.cur == b.cur && b.waited() }, -hgFailed},
	{"reconnected", reconnected, hgEqual}, // Below level 120 this rule comes after lost-quorum.
	{"one reconnected", func(a, b *side9) bool { return a.cur == b.cur && b.crashed() && a.has(wire.UUIDFlagReconnect) }, hgFailed},
	{"one reconnected", func(a, b *side9) bool { return a.cur == b.cur && a.crashed() && b.has(wire.UUIDFlagReconnect) }, -hgFailed},
	{"one reconnected", func(a, b *side9) bool {
		return a.cur == b.cur && (a.has(wire.UUIDFlagReconnect) || b.has(wire.UUIDFlagReconnect))
	}, hgEqual},
	{"both-off", func(a, b *side9) bool { return a.cur == b.cur && a.crashed() && (!b.crashed() || !a.decides) }, hgFailed},
	{"both-off", func(a, b *side9) bool { return a.cur == b.cur && (a.crashed() || b.crashed()) }, -hgFailed},
	{"both-off", func(a, b *side9) bool { return a.cur == b.cur }, hgEqual},
	{"bitmap-peer", func(a, b *side9) bool { return b.counts(a.cur) }, -hgSource},
	{"bitmap-peer-other", func(a, b *side9) bool { return b.countsForOthers(a.cur) }, -hgSource},
	{"bitmap-self", func(a, b *side9) bool { return a.counts(b.cur) }, hgSource},
	{"bitmap-self-other", func(a, b *side9) bool { return a.countsForOthers(b.cur) }, hgSource},
	{"history-peer", func(a, b *side9) bool { return b.had(a.cur) && !a.had(b.cur) }, -hgSourceFull},
	{"history-self", func(a, b *side9) bool { return a.had(b.cur) && !b.had(a.cur) }, hgSourceFull},
	{"lost-disk", lostDisk9, hgSource}, // This rule and the next exist only in urbd.
	{"lost-disk", func(a, b *side9) bool { return lostDisk9(b, a) }, -hgSource},
	{"bitmap-both", func(a, b *side9) bool { return a.counts(b.bm) }, hgSplitAuto},
	{"history-both", func(a, b *side9) bool {
		return slices.ContainsFunc(a.history, b.had)
	}, hgSplit},
}

// compareUUIDs9 returns the result of DRBD 9's drbd_uuid_compare on node a, and the name of the rule that decided.
func compareUUIDs9(a, b *side9) (hg int, rule string) {
	for i := range uuidTable9 {
		if r := &uuidTable9[i]; r.when(a, b) {
			return r.result, r.name
		}
	}
	return hgUnrelated, "unrelated-data"
}

// direction9 returns the decision of DRBD 9's drbd_sync_handshake without after-split-brain policies. hg is positive if
// a becomes the resync source, and negative if a becomes the target. ok is false if the nodes must disconnect.
func direction9(a, b *side9) (hg int, rule string, ok bool) {
	hg, rule = compareUUIDs9(a, b)
	failed := hg == hgFailed || hg == -hgFailed
	one := (a.disk == state.Inconsistent) != (b.disk == state.Inconsistent)
	mine, theirs := a.has(wire.UUIDFlagDiscardMyData), b.has(wire.UUIDFlagDiscardMyData)
	switch {
	case hg == hgUnrelated:
		return hg, rule, false
	case one, // Between urbd nodes, the only Inconsistent disk is the target, whatever the generations say.
		a.level >= 119 && a.disk != b.disk && failed && (rule != "lost-quorum" || min(a.disk, b.disk) < state.Consistent):
		hg = hgSource
		if a.disk < b.disk {
			hg = -hgSource
		}
	case failed && a.primary && b.primary:
		hg = hgEqual
	case failed && (a.primary || b.primary):
		hg = hgSource
		if b.primary {
			hg = -hgSource
		}
	case hg == hgSplit || hg == hgSplitAuto:
		switch {
		case mine == theirs:
			return hg, rule, false
		case mine:
			hg = -hgSource
		default:
			hg = hgSource
		}
	}
	switch {
	case a.level < 121: // At these levels --discard-my-data resolves a split brain, but reverses no resync.
	case mine && !theirs && hg > 0 && b.disk > state.Inconsistent, theirs && !mine && hg < 0 && a.disk > state.Inconsistent:
		hg = -hg
	}
	return hg, rule, hg <= 0 || a.disk > state.Inconsistent
}

// nine tells whether the nodes speak DRBD 9's dialect.
func (p *peer) nine() bool { return p.own.w.linkOf(p.own, p.node).Version >= 118 }

// evaluate9 does the work of check for DRBD 9's dialect.
func (n *Node) evaluate9(t *replication.Transition, p *peer, v *Volume, k *announcements) {
	to := state.Repl(t.To)
	if k.said9 == nil || k.heard9 == nil || k.late && state.Repl(t.From) == state.Off || v.Disk() <= state.Failed {
		return // A node has no disk, or the volume was created again.
	}
	a, b := newSide9(k.said9, k.saidState, p.node.ID), newSide9(k.heard9, k.heardState, n.ID)
	a.decides, b.decides = p.resolve, !p.resolve
	a.async = n.w.linkOf(n, p.node).Async
	a.level = n.w.linkOf(n, p.node).Version
	b.async, b.level = a.async, a.level
	a.spent = a.level >= 124 && k.said9.DirtyBits == 0 && k.heard9.DirtyBits == 0 && (a.flags|b.flags)&uint64(uuid9.BitsUnreported) == 0
	b.spent = a.spent
	if raw, _ := compareUUIDs9(&a, &b); raw == hgSplit || raw == hgSplitAuto || a.has(wire.UUIDFlagDiscardMyData) || b.has(wire.UUIDFlagDiscardMyData) {
		n.w.truths.decide(uint16(t.Vol))
		if n.w.policies {
			return
		}
	}
	if state.Repl(t.From) != state.Off {
		return
	}
	hg, rule, ok := direction9(&a, &b)
	good := ok && leadsTo(hg, to)
	// A node whose applications wait for a new engine counts as Primary, unless the operator has given them up. So the
	// result for either role is accepted.
	if !good && n.exposed != nil {
		a.primary = true
		hg, rule, ok = direction9(&a, &b)
		good = ok && leadsTo(hg, to)
	}
	n.w.Cover["handshake judged by the table"]++
	n.w.Cover["handshake rule "+rule]++
	if !good {
		n.w.failf("node %d: volume %d became %v after the handshake; DRBD 9's table says %d by rule %s (may go on: %v)\n  own  %+v\n  peer %+v", n.ID, t.Vol, to, hg, rule, ok, a, b)
	}
}

// leadsTo reports whether the result hg calls for the replication state to.
func leadsTo(hg int, to state.Repl) bool {
	return hg > 0 && to == state.WFBitMapS || hg < 0 && to == state.WFBitMapT || hg == 0 && to == state.Established
}
