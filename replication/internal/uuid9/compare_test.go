package uuid9

import (
	"testing"

	"github.com/urbd/urbd/replication/internal/lostdisk"
)

const (
	genA = 0xA000000000000000 + 0x10*iota
	genB
	genC
	genD
)

func said(current, bitmap uint64, flags Flags, history ...uint64) *Ancestry {
	s := &Ancestry{Current: current, Flags: flags}
	for n := range s.Bitmaps {
		s.Bitmaps[n] = Unknown
	}
	s.Bitmaps[0], s.Bitmaps[1] = bitmap, bitmap
	copy(s.History[:], history)
	return s
}

func other(s *Ancestry, node int, bitmap uint64) *Ancestry {
	s.Bitmaps[node] = bitmap
	return s
}

// Each rule, seen from node 0, and mirrored from node 1.
func TestRules(t *testing.T) {
	for _, c := range []struct {
		rule       string
		want       Strategy
		link       Link
		self, peer *Ancestry
	}{
		{"just-created-both", NoSync, Link{}, said(4, 0, 0), said(0, 0, 0)},
		{"just-created-self", TargetSetBitmap, Link{}, said(4, 0, 0), said(genA, 0, 0)},
		{"just-created-peer", SourceSetBitmap, Link{}, said(genA, 0, 0), said(4, 0, 0)},
		{"sync-source-missed-finish", SourceUseBitmap, Link{SourceMissedEnd: true}, said(genA, 0, 0), said(genA, 0, 0)},
		{"sync-target-peer-missed-finish", TargetUseBitmap, Link{PeerMissedEnd: true}, said(genA, 0, 0), said(genA, 0, 0)},
		{"reconnected", NoSync, Link{}, said(genA, 0, Reconnect|CrashedPrimary), said(genA|1, 0, Reconnect)},
		{"reconnected", NoSync, Link{Version: 118}, said(genA, 0, Reconnect), said(genA, 0, Reconnect)},
		{"crashed-primary", SourceUseBitmap, Link{Async: true}, said(genA, 0, CrashedPrimary), said(genA, 0, 0)},
		{"lost-quorum", SourceIfFailed, Link{}, said(genA, 0, PrimaryLostQuorum), said(genA, 0, 0)},
		{"lost-quorum", TargetIfFailed, Link{Version: 118}, said(genA, 0, Reconnect), said(genA, 0, PrimaryLostQuorum|Reconnect)},
		{"lost-quorum", SourceIfFailed, Link{ResolveConflicts: true}, said(genA, 0, PrimaryLostQuorum), said(genA, 0, PrimaryLostQuorum)},
		{"lost-quorum", SourceIfFailed, Link{}, said(genA, 0, Reconnect), said(genA, 0, CrashedPrimary)},
		{"reconnected", TargetIfFailed, Link{Version: 119}, said(genA, 0, CrashedPrimary), said(genA, 0, Reconnect)},
		{"lost-quorum", NoSync, Link{}, said(genA, 0, Reconnect), said(genA, 0, 0)},
		{"both-off", SourceIfFailed, Link{}, said(genA, 0, CrashedPrimary), said(genA, 0, 0)},
		{"both-off", TargetIfFailed, Link{ResolveConflicts: true}, said(genA, 0, CrashedPrimary), said(genA, 0, CrashedPrimary)},
		{"both-off", NoSync, Link{}, said(genA, 0, 0), said(genA, 0, 0)},
		{"bitmap-peer", TargetUseBitmap, Link{}, said(genA|1, 0, 0), said(genB, genA, 0)},
		{"bitmap-peer-other", TargetClearBitmap, Link{}, said(genA, 0, 0), other(said(genB, 0, 0), 2, genA)},
		{"bitmap-self", SourceUseBitmap, Link{}, said(genB, genA, 0), said(genA, 0, 0)},
		{"bitmap-self-other", SourceCopyOther, Link{}, other(said(genB, 0, 0), 2, genA), said(genA, 0, 0)},
		{"history-peer", TargetSetBitmap, Link{}, said(genA, 0, 0), said(genC, 0, 0, genB, genA)},
		{"history-self", SourceSetBitmap, Link{}, said(genC, 0, 0, genB, genA), said(genA, 0, 0)},
		{"lost-disk", SourceUseBitmap, Link{}, said(lostdisk.Own(genA), genA, 0), said(lostdisk.Peers(genA), genA, 0)},
		{"lost-disk", SplitBrainRecover, Link{}, said(lostdisk.Peers(genA), genA, 0), said(lostdisk.Peers(genA), genA, Reconnect)},
		{"bitmap-both", SplitBrainRecover, Link{}, said(genB, genA, 0), said(genC, genA|1, 0)},
		{"history-both", SplitBrain, Link{}, said(genB, 0, 0, genA), said(genC, 0, 0, genD, genA)},
		{"history-both", Unrelated, Link{}, said(genB, 0, 0), said(genC, 0, 0)},
	} {
		c.link.Peer = 1
		if c.link.Version == 0 {
			c.link.Version = 122
		}
		if got := Compare(&c.link, c.self, c.peer); got.Strategy != c.want || got.Rule != c.rule {
			t.Errorf("%v by %s, want %v by %s", got.Strategy, got.Rule, c.want, c.rule)
		}
		back := c.link
		back.Self, back.Peer, back.ResolveConflicts = 1, 0, !c.link.ResolveConflicts
		back.SourceMissedEnd, back.PeerMissedEnd = c.link.PeerMissedEnd, c.link.SourceMissedEnd
		if got := Compare(&back, c.peer, c.self); got.Strategy != c.want.Mirror() {
			t.Errorf("%s: the peer finds %v, we %v", c.rule, got.Strategy, c.want)
		}
	}
}
