package md

import "strings"

// LossError lists what a conversion would lose.
type LossError struct{ Lost []string }

func (e *LossError) Error() string {
	return "the conversion would lose " + strings.Join(e.Lost, ", ")
}

// ToV09 returns the version 9 form of version 8 meta data. The bitmap stays
// where it is: with one slot the layouts are the same.
//
// peer is the node id of the only peer. The peer's record moves to that index, gets bitmap slot 0, and keeps its
// bitmap UUID and flags. Used meta data then say that this peer has a disk, which version 8 takes for granted.
//
// If the id is unknown, peer is -1. The record is then put at index 0 without a slot, and no
// longer says which node it describes. In that case ToV09 returns a *LossError if the record has a bitmap UUID,
// unless force is set.
func (sb *Superblock) ToV09(peer int, force bool) (Superblock, error) {
	to := *sb
	to.Version, to.PeerMaxBioSize = V09, 0
	rec := *sb.only()
	for n := range to.Peers {
		to.Peers[n] = Peer{BitmapIndex: -1}
	}
	if peer >= 0 {
		rec.BitmapIndex = 0
		if sb.CurrentUUID != JustCreated {
			rec.Flags |= PeerDeviceSeen
		}
		to.Peers[peer] = rec
		return to, nil
	}
	if rec.BitmapUUID != 0 && !force {
		return to, &LossError{[]string{"to which node the bitmap UUID belongs"}}
	}
	rec.BitmapIndex = -1
	to.Peers[0] = rec
	return to, nil
}

// ToV08 returns the version 8 form of version 9 meta data with one bitmap slot. It returns a *LossError if version 8
// cannot store some of the content, unless force is set. It refuses more than one slot even with force, because the
// bitmap would have to be rewritten.
func (sb *Superblock) ToV08(force bool) (Superblock, error) {
	to := *sb
	if sb.MaxPeers != 1 {
		return to, &LossError{[]string{"the bitmaps of all peers but one"}}
	}
	if lost := sb.beyond08(); len(lost) > 0 && !force {
		return to, &LossError{lost}
	}
	rec := *sb.only()
	to.Version, to.NodeID, to.Members, to.Seal = V08, -1, 0, NoSeal
	to.Flags &^= PrimaryLostQuorum | HaveQuorum
	for n := range to.Peers {
		to.Peers[n] = Peer{BitmapIndex: -1}
	}
	to.Peers[0] = Peer{BitmapUUID: rec.BitmapUUID, Flags: peerFlagsOf84(rec.Flags.flags84())}
	clear(to.History[historyUUIDs84:])
	return to, nil
}

// beyond08 lists the content of sb that version 8 cannot store. It leaves out node ids, dagtags and the knowledge of
// which nodes exist, because version 8 does not need them.
func (sb *Superblock) beyond08() (lost []string) {
	for _, u := range sb.History[historyUUIDs84:] {
		if u != 0 {
			lost = append(lost, "history UUIDs beyond the second")
			break
		}
	}
	only := sb.only()
	for n := range sb.Peers {
		if p := &sb.Peers[n]; p != only && p.BitmapIndex != -1 {
			lost = append(lost, "the record of a second peer")
			break
		}
	}
	if sb.BytesPerBit != 4096 {
		lost = append(lost, "the bitmap's block size")
	}
	if sb.Flags&PrimaryLostQuorum != 0 {
		lost = append(lost, "that quorum was lost")
	}
	return lost
}
