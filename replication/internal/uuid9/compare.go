package uuid9

import "github.com/urbd/urbd/replication/internal/lostdisk"

// This file compares the generations (UUIDs) of two nodes that connect, as kernel DRBD 9 does. The result is a
// Strategy: no resync, a resync in one direction, or a split brain. Each rule has a name, which the Verdict carries.
// handshake.go calls Compare, and corrects the result by the disk states and the policies.

// Strategy is what a comparison of generations finds.
type Strategy uint8

// These are the strategies, seen from our side. The two with "IfFailed" apply when the generations are equal
// but a node has failed. The role or the better disk then decides which node is the source.
const (
	NoSync Strategy = iota
	SourceIfFailed
	SourceUseBitmap
	SourceSetBitmap
	SourceCopyOther // Our bitmap toward another node has tracked changes since the peer's generation.
	TargetIfFailed
	TargetUseBitmap
	TargetSetBitmap
	TargetClearBitmap // The peer's bitmap toward another node has done so since our generation.
	SplitBrainRecover // There is a common ancestor, so the policies may resolve the split brain.
	SplitBrain
	Unrelated
)

var strategyNames = [...]string{"no-sync", "source-if-both-failed", "source-use-bitmap", "source-set-bitmap",
	"source-copy-other-bitmap", "target-if-both-failed", "target-use-bitmap", "target-set-bitmap", "target-clear-bitmap",
	"split-brain-auto-recover", "split-brain-disconnect", "unrelated-data"}

func (s Strategy) String() string { return strategyNames[s] }

var mirrors = [...]Strategy{NoSync, TargetIfFailed, TargetUseBitmap, TargetSetBitmap, TargetClearBitmap, SourceIfFailed,
	SourceUseBitmap, SourceSetBitmap, SourceCopyOther, SplitBrainRecover, SplitBrain, Unrelated}

// Mirror is what the peer must find when we find s.
func (s Strategy) Mirror() Strategy { return mirrors[s] }

// Link describes the connection over which two nodes compare their generations.
type Link struct {
	Self, Peer int
	Version    uint32
	Ours       bool // Both nodes are urbd.
	Async      bool // The protocol is A or B, so a peer may lack writes that were completed.

	// These say that we or the peer have missed the end of a resync as its source; see Missed.
	SourceMissedEnd, PeerMissedEnd bool

	ResolveConflicts bool // Breaks ties. It is true on exactly one of the two nodes.

	// PeerShowsOther says that the peer's applications see another generation than its disk has. Only Meet uses it.
	PeerShowsOther bool
}

// Verdict is a strategy, and the name of the rule that chose it.
type Verdict struct {
	Strategy Strategy
	Rule     string
	Other    int // For SourceCopyOther and TargetClearBitmap, the node whose bitmap is meant.
}

// Compare decides what a node does with a peer when they connect. The first rule that matches wins. The two
// nodes come to mirrored results.
func Compare(l *Link, self, peer *Ancestry) Verdict {
	mine, theirs := noData(self.Current), noData(peer.Current)
	switch {
	case mine && theirs:
		return Verdict{Strategy: NoSync, Rule: "just-created-both"}
	case mine:
		return Verdict{Strategy: TargetSetBitmap, Rule: "just-created-self"}
	case theirs:
		return Verdict{Strategy: SourceSetBitmap, Rule: "just-created-peer"}
	case same(self.Current, peer.Current):
		if since := self.Bitmaps[l.Peer]; counts(since, peer.Bitmaps[l.Self]) && same(self.Current, lostdisk.Peers(since)) {
			// Each node began this generation when the other one lost its disk.
			return Verdict{Strategy: SplitBrainRecover, Rule: "lost-disk"}
		}
		return compareEqual(l, self.Flags, peer.Flags)
	}
	return compareDifferent(l, self, peer)
}

// compareEqual compares two nodes of the same generation. The last writes of one of them may not have
// reached the other.
func compareEqual(l *Link, self, peer Flags) Verdict {
	both := func(f Flags) bool { return self.has(f) && peer.has(f) }
	crashed, peerCrashed := self.has(CrashedPrimary), peer.has(CrashedPrimary)
	lost, peerLost := self.has(PrimaryLostQuorum), peer.has(PrimaryLostQuorum)
	last := "lost-quorum" // The name under which the rules for a one-sided Reconnect flag are reported.
	if l.Version < 120 {
		last = "reconnected"
	}
	switch {
	case l.SourceMissedEnd:
		return Verdict{Strategy: SourceUseBitmap, Rule: "sync-source-missed-finish"}
	case l.PeerMissedEnd:
		return Verdict{Strategy: TargetUseBitmap, Rule: "sync-target-peer-missed-finish"}
	case l.Version >= 120 && both(Reconnect):
		return Verdict{Strategy: NoSync, Rule: "reconnected"}
	case l.Version >= 121 && l.Async && crashed && !peerCrashed:
		return Verdict{Strategy: SourceUseBitmap, Rule: "crashed-primary"}
	case l.Version >= 121 && l.Async && peerCrashed && !crashed:
		return Verdict{Strategy: TargetUseBitmap, Rule: "crashed-primary"}
	case lost || peerLost:
		return Verdict{Strategy: l.ifFailed(lost && (!peerLost || l.ResolveConflicts)), Rule: "lost-quorum"}
	case both(Reconnect):
		return Verdict{Strategy: NoSync, Rule: "reconnected"}
	case peerCrashed && self.has(Reconnect):
		return Verdict{Strategy: SourceIfFailed, Rule: last}
	case crashed && peer.has(Reconnect):
		return Verdict{Strategy: TargetIfFailed, Rule: last}
	case self.has(Reconnect) || peer.has(Reconnect):
		return Verdict{Strategy: NoSync, Rule: last}
	case crashed || peerCrashed:
		return Verdict{Strategy: l.ifFailed(crashed && (!peerCrashed || !l.ResolveConflicts)), Rule: "both-off"}
	}
	return Verdict{Strategy: NoSync, Rule: "both-off"}
}

func (l *Link) ifFailed(source bool) Strategy {
	if source {
		return SourceIfFailed
	}
	return TargetIfFailed
}

// compareDifferent compares two nodes of different generations, by looking for their common ancestor.
func compareDifferent(l *Link, self, peer *Ancestry) Verdict {
	mine, theirs := self.Bitmaps[l.Peer], peer.Bitmaps[l.Self]
	if counts(theirs, self.Current) {
		return Verdict{Strategy: TargetUseBitmap, Rule: "bitmap-peer"}
	}
	if n := find(peer, self.Current, l.Peer); n >= 0 {
		return Verdict{TargetClearBitmap, "bitmap-peer-other", n}
	}
	if counts(mine, peer.Current) {
		return Verdict{Strategy: SourceUseBitmap, Rule: "bitmap-self"}
	}
	if n := find(self, peer.Current, l.Self); n >= 0 {
		return Verdict{SourceCopyOther, "bitmap-self-other", n}
	}
	older, newer := contains(&peer.History, self.Current), contains(&self.History, peer.Current)
	switch {
	case older && !newer:
		return Verdict{Strategy: TargetSetBitmap, Rule: "history-peer"}
	case newer && !older:
		return Verdict{Strategy: SourceSetBitmap, Rule: "history-self"}
	case lostDisk(self.Current, peer.Current, mine, theirs):
		return Verdict{Strategy: SourceUseBitmap, Rule: "lost-disk"}
	case lostDisk(peer.Current, self.Current, theirs, mine):
		return Verdict{Strategy: TargetUseBitmap, Rule: "lost-disk"}
	case counts(mine, theirs):
		return Verdict{Strategy: SplitBrainRecover, Rule: "bitmap-both"}
	}
	for _, h := range self.History {
		if h == 0 {
			break
		}
		if contains(&peer.History, h) {
			return Verdict{Strategy: SplitBrain, Rule: "history-both"}
		}
	}
	return Verdict{Strategy: Unrelated, Rule: "history-both"}
}

// lostDisk reports whether the generations differ only because the Primary was without its disk for a while.
// The peer then began a generation for it that contains no answered write, and both nodes have the
// generation before as their bitmap UUID. DRBD knows no such generations, and takes this for a split brain.
func lostDisk(primary, peer, since, peerSince uint64) bool {
	return counts(since, peerSince) && same(primary, lostdisk.Own(since)) && lostdisk.IsPeers(peer, since)
}

// counts tells whether a bitmap UUID is set and names generation v.
func counts(bitmap, v uint64) bool { return bitmap != 0 && bitmap != Unknown && same(bitmap, v) }

// find returns a node other than self toward which s has the bitmap UUID v, or -1.
func find(s *Ancestry, v uint64, self int) int {
	for n, b := range s.Bitmaps {
		if n != self && counts(b, v) {
			return n
		}
	}
	return -1
}
