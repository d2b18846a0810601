package md

import (
	"strings"

	"github.com/urbd/urbd/replication/unit"
)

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
// If the id is unknown, peer is -1. Every node then gets a copy of the record, and the slot goes to the first peer that
// is configured.
func (sb *Superblock) ToV09(peer int) Superblock {
	to := *sb
	to.Version, to.PeerMaxBioSize = V09, 0
	if sb.Flags&PrimaryInd != 0 { // DRBD 8.4 knows a crashed Primary by this flag, and DRBD 9 only by the other.
		to.Flags |= CrashedPrimary
	}
	rec := *sb.only()
	rec.BitmapIndex = -1
	others := rec
	if peer >= 0 {
		others = Peer{BitmapIndex: -1}
	}
	for n := range to.Peers {
		to.Peers[n] = others
	}
	if peer >= 0 {
		rec.BitmapIndex = 0
		if sb.CurrentUUID != JustCreated {
			rec.Flags |= PeerDeviceSeen
		}
		to.Peers[peer] = rec
	}
	return to
}

// ToV08 returns the version 8 form of version 9 meta data, in which the given bitmap slot is the only one and has 4 KiB
// for each bit. If sb has another geometry, the caller has to write the bitmap anew. ToV08 returns a *LossError if
// version 8 cannot store some of the other content, unless force is set.
func (sb *Superblock) ToV08(slot int, force bool) (Superblock, error) {
	to := *sb
	if lost := sb.beyond08(); len(lost) > 0 && !force {
		return to, &LossError{lost}
	}
	rec := sb.recordOfSlot(slot)
	to.Version, to.NodeID, to.Members, to.ChecksumEpoch, to.RoomLimit = V08, -1, 0, NoChecksumEpoch, 0
	to.MaxPeers, to.BytesPerBit = 1, unit.BlockSize
	to.Flags &^= PrimaryLostQuorum | HaveQuorum
	for n := range to.Peers {
		to.Peers[n] = Peer{BitmapIndex: -1}
	}
	to.Peers[0] = Peer{BitmapUUID: rec.BitmapUUID, Flags: peerFlagsOf84(rec.Flags.flags84())}
	clear(to.History[historyUUIDs84:])
	return to, nil
}

// recordOfSlot returns the record that says since when a slot has marked the writes. For a slot without an owner, that is
// the record of day 0, or one that ToV09 has left for a peer whose id it did not know.
func (sb *Superblock) recordOfSlot(slot int) Peer {
	if owner := sb.OwnerOf(slot); owner >= 0 {
		return sb.Peers[owner]
	}
	if sb.MaxPeers > 1 {
		return sb.DayZero(int(sb.NodeID))
	}
	rec := sb.Peers[0]
	for n, p := range sb.Peers {
		if rec.BitmapUUID == 0 && p.BitmapUUID != 0 && n != int(sb.NodeID) {
			rec = p
		}
	}
	return rec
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
	if sb.Flags&PrimaryLostQuorum != 0 {
		lost = append(lost, "that quorum was lost")
	}
	return lost
}
