package uuid9

import (
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/uuid"
)

// This file decides what two nodes do with a volume when they connect: nothing, a resync, or a split brain. Handshake
// has DRBD 9's rules, on top of the comparison in compare.go. Meet replaces them between two urbd nodes of a cluster,
// which compare disks of one generation later, by their status reports.

// Handshake decides what becomes of a volume when two nodes connect. It goes by the generations first, then
// by the disks, and then by the policies. It changes no generations. self must be what the peer was told.
// Mirrors drbd_sync_handshake of DRBD 9.
func Handshake(l *Link, self, peer *Ancestry, in *uuid.Input) (uuid.Outcome, Verdict) {
	l.Missed(self, peer)
	// Without any bits, nothing is left to do of a resync whose end was missed.
	if l.Version >= 124 && in.Self.DirtyBits == 0 && in.Peer.DirtyBits == 0 && !(self.Flags | peer.Flags).has(BitsUnreported) {
		l.SourceMissedEnd, l.PeerMissedEnd = false, false
	}
	v := Compare(l, self, peer)
	in.Self.Gen, in.Peer.Gen = self.Toward(l.Peer), peer.Toward(l.Self)
	s, byDisks := l.byDisks(v, in.Self.Disk, in.Peer.Disk)
	if l.Ours && (self.Flags | peer.Flags).has(PrimaryLostQuorum) && min(in.Self.Disk, in.Peer.Disk) >= state.Consistent {
		s, byDisks = v.Strategy, false // Applications are waiting for a disk that fencing keeps at Consistent.
	}
	if !byDisks {
		s = s.certain(in.Self.Primary, in.Peer.Primary)
	}
	s = l.discards(s, in)
	return uuid.Decide(in, results[s]), v
}

// Toward returns the generations that concern one other node, in the form that 8.4 uses.
func (s *Ancestry) Toward(node int) uuid.Gen {
	g := uuid.Gen{Current: s.Current, History: [2]uint64{s.History[0], s.History[1]}}
	if b := s.Bitmaps[node]; b != Unknown {
		g.Bitmap = b
	}
	return g
}

// results translates the strategies into the terms of the policies. Where DRBD would copy the bits toward
// another node, we set all bits, because we may not have that node's slot to copy from.
var results = [...]uuid.Result{NoSync: uuid.NoSync, SourceUseBitmap: uuid.SourceBitmap, SourceSetBitmap: uuid.SourceFull,
	SourceCopyOther: uuid.SourceFull, TargetUseBitmap: uuid.TargetBitmap, TargetSetBitmap: uuid.TargetFull,
	TargetClearBitmap: uuid.TargetBitmap, SplitBrainRecover: uuid.SplitBrainAuto, SplitBrain: uuid.SplitBrainDisconnect,
	Unrelated: uuid.Unrelated}

// byDisks lets the better disk be the source where the generations are equal.
func (l *Link) byDisks(v Verdict, mine, theirs state.Disk) (s Strategy, decided bool) {
	one := (mine == state.Inconsistent) != (theirs == state.Inconsistent)
	usable := min(mine, theirs) >= state.Inconsistent && theirs != state.DUnknown
	open := v.Strategy == SourceIfFailed || v.Strategy == TargetIfFailed
	source := SourceUseBitmap
	switch {
	case !usable || mine == theirs:
		return v.Strategy, false
	// As at level 101, an Inconsistent disk is the target whatever the generations say.
	case l.Ours && one && v.Strategy != Unrelated:
		if v.Strategy == SplitBrain || results[v.Strategy].IsFull() {
			source = SourceSetBitmap
		}
	case l.Version < 119 && one && (v.Rule == "both-off" || v.Strategy == NoSync):
	case l.Version >= 119 && (open || v.Strategy == NoSync && one):
	default:
		return v.Strategy, false
	}
	if mine > theirs {
		return source, true
	}
	return source.Mirror(), true
}

// discards reverses a resync whose source has been told to discard its data, provided that the other node
// has any data.
func (l *Link) discards(s Strategy, in *uuid.Input) Strategy {
	mine, theirs := in.Self.Flags&uuid.FlagDiscardMyData != 0, in.Peer.Flags&uuid.FlagDiscardMyData != 0
	r := results[s]
	switch {
	case l.Version < 121 || mine == theirs:
	case mine && r.IsSource() && in.Peer.Disk > state.Inconsistent, theirs && r.IsTarget() && in.Self.Disk > state.Inconsistent:
		return s.Mirror()
	}
	return s
}

// certain turns SourceIfFailed and TargetIfFailed into a definite strategy. If exactly one node is Primary,
// that node is the source.
func (s Strategy) certain(primary, peerPrimary bool) Strategy {
	switch {
	case s != SourceIfFailed && s != TargetIfFailed:
		return s
	case primary && peerPrimary:
		return NoSync
	case primary || !peerPrimary && s == SourceIfFailed:
		return SourceUseBitmap
	}
	return TargetUseBitmap
}

// Missed notes in l whether a node has missed the end of a resync as its source. That node still has a
// bitmap UUID toward a peer which has the same current UUID and no bitmap UUID toward it.
func (l *Link) Missed(self, peer *Ancestry) {
	mine, theirs := self.Bitmaps[l.Peer], peer.Bitmaps[l.Self]
	if !same(self.Current, peer.Current) || mine == Unknown || theirs == Unknown {
		return
	}
	l.SourceMissedEnd = theirs == 0 && mine != 0 && !same(mine, self.Current)
	l.PeerMissedEnd = mine == 0 && theirs != 0 && !same(theirs, peer.Current)
}

// Meet is the handshake of two urbd nodes in a cluster. It leaves disks of one generation to the stamps in the status
// reports (package peerreport), and accepts a common ancestor that appears as the bitmap UUID toward any node.
func Meet(l *Link, self, peer *Ancestry, in *uuid.Input) uuid.Outcome {
	in.Self.Gen, in.Peer.Gen = self.Toward(l.Peer), peer.Toward(l.Self)
	mine, theirs := in.Self.Disk > state.Inconsistent, in.Peer.Disk > state.Inconsistent
	s := SplitBrainRecover
	switch relation := self.RelationOfDisks(peer, in.Self.Disk, in.Peer.Disk); {
	case relation == Same || !mine && !theirs:
		s = NoSync
	case relation == Forked && !self.Related(peer):
		s = Unrelated
	case relation == Older || relation == Forked && !mine:
		s = TargetUseBitmap
	case relation == Newer || !theirs:
		s = SourceUseBitmap
	}
	s = l.discards(s, in)
	peerUsesDisk := in.Peer.Primary && !l.PeerShowsOther
	if s == TargetUseBitmap && !theirs && !in.Self.Primary || s == SourceUseBitmap && !mine && !peerUsesDisk {
		s = NoSync // The node with the newer generation has yet to get the rest of its data from a third node.
	}
	return uuid.Decide(in, results[s])
}

// OverChanges is uuid.Verdict.OverChanges for a pair in DRBD 9's dialect. It reports whether the resync
// would overwrite changes of its target. That is so if the target has missed the end of an earlier resync as
// the source, and has set bits since.
func OverChanges(out *uuid.Outcome, in *uuid.Input) bool {
	target := &in.Peer
	if out.Result.IsTarget() {
		target = &in.Self
	}
	return !same(in.Self.Current, in.Peer.Current) && target.Disk > state.Inconsistent && target.Bitmap != 0 && target.DirtyBits != 0 &&
		target.Flags&uuid.FlagDiscardMyData == 0
}
