package uuid

import (
	"fmt"

	"github.com/urbd/urbd/replication/internal/lostdisk"
)

// This file compares the generation UUIDs of two nodes that connect, by the numbered rules of DRBD 8.4. The result says
// whether a resync is needed, in which direction, and whether the bitmaps suffice for it, or that there is a split
// brain. handshake.go then takes the disk states and the policies into account.

// Result is what a comparison of generations finds. The numbers beside the values are those that drbd_uuid_compare
// of DRBD 8.4 returns.
type Result uint8

const (
	NoSync               Result = iota // 0: No resync is needed.
	SourceBitmap                       // 1: We are the source, and the bitmaps say which blocks differ.
	SourceFull                         // 2: We are the source of a full resync.
	TargetBitmap                       // -1: We are the target, and the bitmaps say which blocks differ.
	TargetFull                         // -2: We are the target of a full resync.
	SplitBrainAuto                     // 100: Split brain with a common ancestor. The policies may solve it.
	SplitBrainDisconnect               // -100: Split brain. The policies apply only with always-asbp.
	Unrelated                          // -1000: The disks never had the same data.
	NeedProtocol                       // -1091: The decision needs a higher protocol version.
	NeedFeatures                       // -(0x10000 | version | features<<8): The decision needs a feature flag.
)

var resultNames = [...]string{
	NoSync:               "no-sync",
	SourceBitmap:         "source-use-bitmap",
	SourceFull:           "source-set-bitmap",
	TargetBitmap:         "target-use-bitmap",
	TargetFull:           "target-set-bitmap",
	SplitBrainAuto:       "split-brain-auto-recover",
	SplitBrainDisconnect: "split-brain-disconnect",
	Unrelated:            "unrelated-data",
	NeedProtocol:         "requires-proto",
	NeedFeatures:         "requires-proto-feature",
}

func (r Result) String() string { return resultNames[r] }

// IsSource reports whether we shall send data.
func (r Result) IsSource() bool { return r == SourceBitmap || r == SourceFull }

// IsTarget reports whether we shall receive data.
func (r Result) IsTarget() bool { return r == TargetBitmap || r == TargetFull }

// IsFull reports whether every block is to be sent.
func (r Result) IsFull() bool { return r == SourceFull || r == TargetFull }

// IsSplitBrain reports whether both nodes have data of their own.
func (r Result) IsSplitBrain() bool { return r == SplitBrainAuto || r == SplitBrainDisconnect }

// full turns a resync by bitmap into a full resync in the same direction. Other results stay as they are.
func (r Result) full() Result {
	switch r {
	case SourceBitmap:
		return SourceFull
	case TargetBitmap:
		return TargetFull
	}
	return r
}

// Mirror returns what the peer must find when we find r.
func (r Result) Mirror() Result {
	switch r {
	case SourceBitmap:
		return TargetBitmap
	case SourceFull:
		return TargetFull
	case TargetBitmap:
		return SourceBitmap
	case TargetFull:
		return SourceFull
	}
	return r
}

// Correction says which UUIDs a rule found to be stale. The comparison itself
// changes nothing: Verdict.Correct does.
type Correction uint8

const (
	CorrectNone Correction = iota
	// CorrectOwnFinish means that we were the source and missed the end of the resync.
	CorrectOwnFinish
	// CorrectPeerFinish means that the peer was the source and missed the end of the resync. We correct our copy of
	// the peer's UUIDs.
	CorrectPeerFinish
	// CorrectPeerStart means that the peer's last P_SYNC_UUID did not reach us. We correct our copy of the peer's
	// UUIDs.
	CorrectPeerStart
	// CorrectOwnStart means that our last P_SYNC_UUID did not reach the peer.
	CorrectOwnStart
)

var correctionTexts = [...]string{
	CorrectNone:       "",
	CorrectOwnFinish:  "was SyncSource, missed the resync finished event, corrected myself:",
	CorrectPeerFinish: "was SyncTarget, peer missed the resync finished event, corrected peer:",
	CorrectPeerStart:  "Lost last syncUUID packet, corrected:",
	CorrectOwnStart:   "Last syncUUID did not get through, corrected:",
}

func (c Correction) String() string { return correctionTexts[c] }

// Verdict is the outcome of a comparison.
type Verdict struct {
	Result     Result
	Rule       int // DRBD's number of the rule that matched, 0 if none did
	Correction Correction

	NeedVersion  uint32 // With NeedProtocol or NeedFeatures, both sides must support this protocol version.
	NeedFeatures uint32 // With NeedFeatures, both sides must support these feature flags.
}

func (v Verdict) String() string { return fmt.Sprintf("%v by rule %d", v.Result, v.Rule) }

// Correct applies the verdict's correction to our own UUIDs or to our copy of the peer's UUIDs. If our own UUIDs
// change, the caller must write the superblock.
func (v Verdict) Correct(self, peer *Gen) {
	switch v.Correction {
	case CorrectOwnFinish:
		self.SetBitmap(0)
	case CorrectPeerFinish:
		peer.SetBitmap(0)
	case CorrectPeerStart:
		peer.undoStart()
	case CorrectOwnStart:
		self.undoStart()
	}
}

// OverChanges reports whether the resync would overwrite changes that only the target has, although the target's
// generation is an ancestor of the source's. v must be the verdict of Compare for self and peer.
//
// This can happen below level 110. Node B finishes a resync from node A, and the connection breaks before A notices
// the end. Both nodes now have the same current UUID. But A still has its bitmap UUID, so it starts no new
// generation when it writes alone. If B is promoted too, B's new generation looks like a successor of all of A's
// data, and the rules find no split brain. Both nodes can recognise this case, because the new target, A, has a
// bitmap UUID and set bits.
func (v Verdict) OverChanges(self, peer *Side) bool {
	if v.Rule < 50 || v.Rule > 80 {
		return false
	}
	target := peer
	if v.Result.IsTarget() {
		target = self
	}
	return target.Bitmap != 0 && target.DirtyBits != 0
}

// undoStart reverts StartSource. StartSource has dropped the oldest history entry, so both history entries are equal
// afterwards.
func (g *Gen) undoStart() {
	g.Bitmap = g.History[0]
	g.History[0] = g.History[1]
}

// Compare applies the rules of levels below 110 to the generations of both
// nodes; the first that matches wins. Neither side is changed. Mirrors
// drbd_uuid_compare of DRBD 8.4.
func Compare(self, peer *Side, link Link) Verdict {
	switch {
	case isJustCreated(self.Current) && isJustCreated(peer.Current):
		return Verdict{Result: NoSync, Rule: 10}
	case isEmpty(self.Current) && !isJustCreated(peer.Current):
		return Verdict{Result: TargetFull, Rule: 20}
	case isEmpty(peer.Current) && !isJustCreated(self.Current):
		return Verdict{Result: SourceFull, Rule: 30}
	case Same(self.Current, peer.Current):
		return compareEqual(self, peer, link)
	}
	return compareAncestors(&self.Gen, &peer.Gen, link)
}

// compareEqual handles equal current UUIDs. One node may have missed the end of a resync (rules 34 to 37), or one or
// both nodes may have crashed (rules 40 and 41).
func compareEqual(self, peer *Side, link Link) Verdict {
	switch {
	case peer.Bitmap == 0 && self.Bitmap != 0:
		if finishMissed(&self.Gen, &peer.Gen) {
			return link.since91(Verdict{Result: SourceBitmap, Rule: 34, Correction: CorrectOwnFinish})
		}
		return link.since91(Verdict{Result: SourceBitmap, Rule: 36})
	case self.Bitmap == 0 && peer.Bitmap != 0:
		if finishMissed(&peer.Gen, &self.Gen) {
			return link.since91(Verdict{Result: TargetBitmap, Rule: 35, Correction: CorrectPeerFinish})
		}
		return link.since91(Verdict{Result: TargetBitmap, Rule: 37})
	}
	return compareCrashed(self, peer, link)
}

// finishMissed reports whether target has already moved into its history what
// source still has as bitmap UUID.
func finishMissed(source, target *Gen) bool {
	return Same(source.Bitmap, target.History[0]) && Same(source.History[0], target.History[1])
}

// compareCrashed handles equal current UUIDs where both nodes have a bitmap UUID or neither has. Either nothing has
// happened, or at least one node crashed as Primary.
func compareCrashed(self, peer *Side, link Link) Verdict {
	mine, theirs := self.has(FlagCrashedPrimary), peer.has(FlagCrashedPrimary)
	switch {
	case !mine && !theirs:
		return Verdict{Result: NoSync, Rule: 40}
	case self.Primary || peer.Primary:
		return comparePrimaryNow(self, peer, link)
	case mine && theirs:
		return Verdict{Result: link.coin(), Rule: 40}
	case mine:
		return Verdict{Result: SourceBitmap, Rule: 40}
	}
	return Verdict{Result: TargetBitmap, Rule: 40}
}

// comparePrimaryNow is rule 41. At least one node crashed as Primary, and at least one node is Primary now without
// having started a new generation.
func comparePrimaryNow(self, peer *Side, link Link) Verdict {
	switch {
	case link.Features&FeatureWSame == 0:
		return Verdict{Result: NeedFeatures, Rule: 41, NeedVersion: maxVersion84, NeedFeatures: FeatureWSame}
	case self.Primary && peer.Primary:
		return Verdict{Result: SplitBrainDisconnect, Rule: 41}
	case self.Primary:
		return Verdict{Result: SourceBitmap, Rule: 41}
	}
	return Verdict{Result: TargetBitmap, Rule: 41}
}

// maxVersion84 is PRO_VERSION_MAX of DRBD 8.4, which rule 41 asks for.
const maxVersion84 = 101

// compareAncestors handles different current UUIDs. Either one generation is an ancestor of the other (rules 50 to
// 80), or the two have a common ancestor (rules 90 and 100), or they are unrelated.
func compareAncestors(self, peer *Gen, link Link) Verdict {
	switch {
	case Same(self.Current, peer.Bitmap):
		return Verdict{Result: TargetBitmap, Rule: 50}
	case Same(self.Current, peer.History[0]) && link.startMissed(peer, self):
		return link.since91(Verdict{Result: TargetBitmap, Rule: 51, Correction: CorrectPeerStart})
	case inHistory(peer, self.Current):
		return Verdict{Result: TargetFull, Rule: 60}
	case Same(self.Bitmap, peer.Current):
		return Verdict{Result: SourceBitmap, Rule: 70}
	case Same(self.History[0], peer.Current) && link.startMissed(self, peer):
		return link.since91(Verdict{Result: SourceBitmap, Rule: 71, Correction: CorrectOwnStart})
	case inHistory(self, peer.Current):
		return Verdict{Result: SourceFull, Rule: 80}
	case lostDisk(self, peer, self.Bitmap):
		return Verdict{Result: SourceBitmap, Rule: 90}
	case lostDisk(peer, self, peer.Bitmap):
		return Verdict{Result: TargetBitmap, Rule: 90}
	case lostDisk(self, peer, self.History[0]) && link.startMissed(self, peer):
		return Verdict{Result: SourceBitmap, Rule: 90, Correction: CorrectOwnStart}
	case lostDisk(peer, self, peer.History[0]) && link.startMissed(peer, self):
		return Verdict{Result: TargetBitmap, Rule: 90, Correction: CorrectPeerStart}
	case self.Bitmap&^PrimaryBit != 0 && Same(self.Bitmap, peer.Bitmap):
		return Verdict{Result: SplitBrainAuto, Rule: 90}
	case inHistory(peer, self.History[0]) || inHistory(peer, self.History[1]):
		return Verdict{Result: SplitBrainDisconnect, Rule: 100} // Two empty history entries match too, as in DRBD.
	}
	return Verdict{Result: Unrelated}
}

// lostDisk reports whether the two generations diverged from u only because the Primary lost its disk for a while. The
// peer began a generation for the Primary in that time, but no write was answered in that generation. DRBD takes this
// case for a split brain. See package lostdisk.
func lostDisk(primary, peer *Gen, u uint64) bool {
	return u != 0 && Same(u, peer.Bitmap) && Same(primary.Current, lostdisk.Own(u)) && Same(peer.Current, lostdisk.Peers(u))
}

// startMissed reports whether source took a sync UUID of which target knows
// nothing.
func (l Link) startMissed(source, target *Gen) bool {
	if l.Version < 96 {
		return Same(target.History[0], source.History[1])
	}
	return Same(source.History[0]+SyncOffset, source.Bitmap)
}

func inHistory(g *Gen, id uint64) bool { return Same(g.History[0], id) || Same(g.History[1], id) }

// since91 returns v from protocol level 91 on, and NeedProtocol otherwise. Below that level the two nodes would draw
// different conclusions.
func (l Link) since91(v Verdict) Verdict {
	if l.Version >= 91 {
		return v
	}
	return Verdict{Result: NeedProtocol, Rule: v.Rule, NeedVersion: 91}
}

// coin breaks a tie. It makes one node the source and the other the target.
func (l Link) coin() Result {
	if l.ResolveConflicts {
		return TargetBitmap
	}
	return SourceBitmap
}
