package uuid9

import (
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/uuid"
)

// Handshake decides what becomes of a volume when two nodes connect: by the generations, then
// by the disks, then by the policies. It changes nothing. self is what the peer was told.
// Mirrors drbd_sync_handshake of DRBD 9.
func Handshake(l *Link, self, peer *Said, in *uuid.Input) (uuid.Outcome, Verdict) {
	l.Missed(self, peer)
	if l.Version >= 124 && in.Self.DirtyBits == 0 && in.Peer.DirtyBits == 0 && !(self.Flags | peer.Flags).has(BitsUntold) { // nothing is left of that resync
		l.SourceMissedEnd, l.PeerMissedEnd = false, false
	}
	v := Compare(l, self, peer)
	in.Self.Gen, in.Peer.Gen = self.Toward(l.Peer), peer.Toward(l.Self)
	s, byDisks := l.byDisks(v, in.Self.Disk, in.Peer.Disk)
	if l.Ours && (self.Flags | peer.Flags).has(PrimaryLostQuorum) && min(in.Self.Disk, in.Peer.Disk) >= state.Consistent {
		s, byDisks = v.Strategy, false // applications wait for a disk that fencing keeps Consistent
	}
	if !byDisks {
		s = s.certain(in.Self.Primary, in.Peer.Primary)
	}
	s = l.discards(s, in)
	out := uuid.Decide(in, results[s])
	out.ByDisks = byDisks
	return out, v
}

// Toward is what 8.4 knows of generations: those that concern one other node.
func (s *Said) Toward(node int) uuid.Gen {
	g := uuid.Gen{Current: s.Current, History: [2]uint64{s.History[0], s.History[1]}}
	if b := s.Bitmaps[node]; b != Unknown {
		g.Bitmap = b
	}
	return g
}

// results are the strategies in the words of the policies. Where bits toward another node
// count, all are set: the slot of that node may not be ours to copy.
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
	case l.Ours && one && v.Strategy != Unrelated: // as at level 101, whatever the generations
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

// discards reverses a resync from the node that is to discard its data, if the other has any.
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

// certain settles who is the source where one of two equals may have failed: the Primary, if
// there is one.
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

// Missed notes in l which end of a resync was missed: a node still counts for one that has
// the same data and counts for nobody.
func (l *Link) Missed(self, peer *Said) {
	mine, theirs := self.Bitmaps[l.Peer], peer.Bitmaps[l.Self]
	if !same(self.Current, peer.Current) || mine == Unknown || theirs == Unknown {
		return
	}
	l.SourceMissedEnd = theirs == 0 && mine != 0 && !same(mine, self.Current)
	l.PeerMissedEnd = mine == 0 && theirs != 0 && !same(theirs, peer.Current)
}

// Meet is Handshake between two of ours in a cluster, where stamps decide within a generation, and
// the generation that both stem from may be named for any node.
func Meet(l *Link, self, peer *Said, in *uuid.Input) uuid.Outcome {
	in.Self.Gen, in.Peer.Gen = self.Toward(l.Peer), peer.Toward(l.Self)
	mine, theirs := in.Self.Disk > state.Inconsistent, in.Peer.Disk > state.Inconsistent
	s := SplitBrainRecover
	switch kin := self.KinTo(peer); {
	case kin == Same || !mine && !theirs:
		s = NoSync
	case kin == Forked && !self.Related(peer):
		s = Unrelated
	case kin == Older || kin == Forked && !mine:
		s = TargetUseBitmap
	case kin == Newer || !theirs:
		s = SourceUseBitmap
	}
	s = l.discards(s, in)
	if s == TargetUseBitmap && !theirs && !in.Self.Primary || s == SourceUseBitmap && !mine && !in.Peer.Primary {
		s = NoSync // the newer one is yet to get the rest from a third
	}
	return uuid.Decide(in, results[s])
}

// OverChanges is uuid.Verdict.OverChanges for a pair: the target of a newer generation has missed the
// end of a resync as its source, and has bits since.
func OverChanges(out *uuid.Outcome, in *uuid.Input) bool {
	target := &in.Peer
	if out.Result.IsTarget() {
		target = &in.Self
	}
	return !same(in.Self.Current, in.Peer.Current) && target.Disk > state.Inconsistent && target.Bitmap != 0 && target.DirtyBits != 0 &&
		target.Flags&uuid.FlagDiscardMyData == 0
}
