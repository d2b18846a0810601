package md

import (
	"fmt"
	"math"
	"strings"
)

// Later versions of DRBD keep feature flags in the superblock. A feature can change what the
// bitmap or the UUIDs mean, so meta data with a flag that is not listed here are refused.

const (
	// knownFlags are all that DRBD 8.4 and 9.3.3 write. The flags of version 8 also occur in
	// version 9, where "drbdmeta invalidate" sets one and the kernel keeps it.
	knownFlags = Consistent | PrimaryInd | WasUpToDate | CrashedPrimary | ALClean | ALDisabled |
		PrimaryLostQuorum | HaveQuorum | peerFlags84

	knownPeerFlags = PeerConnected | PeerOutdated | PeerFencing | PeerFullSync | PeerDeviceSeen |
		NodeExists | HaveBitmap
)

// flagField is a field of the superblock in which a later version may set flags.
type flagField struct {
	name         string // as in DRBD's struct meta_data_on_disk_9
	offset, size int    // bytes
	known        uint64
	provenance   uint64 // These flags are accepted on a condition, and are never written. See HasProvenance.
}

var (
	flagFields08 = []flagField{{"flags", offFlags, 4, uint64(knownFlags), 0}}
	flagFields09 = listFlagFields09()
)

func listFlagFields09() []flagField {
	fields := []flagField{
		{"features", offFeatures, 8, 0, provenanceFeatures}, // reserved until DRBD 9.3.3
		{"reserved_u64[0]", 0x20, 8, 0, 0},
		{"reserved_u64[1]", 0x28, 8, 0, 0},
		{"flags", offFlags, 4, uint64(knownFlags), 0},
		{"history_ordered", off9HistoryOrdered, 4, 0, math.MaxUint32},
		{"reserved_u32[1]", 0x6c, 4, 0, 0},
		{"cbt_bookmark.flags", off9BookmarkFlags, 4, 0, uint64(bookmarkNotes)},
	}
	for n := range MaxNodes {
		fields = append(fields, flagField{peerFlagsName(n), off9Peers + n*peerBytes + offPeerFlags, 4, uint64(knownPeerFlags), uint64(provenancePeerFlags)})
	}
	return fields
}

func peerFlagsName(node int) string { return fmt.Sprintf("peers[%d].flags", node) }

func flagFieldsOf(block []byte) []flagField {
	if be.Uint32(block[offMagic:]) == magic09 {
		return flagFields09
	}
	return flagFields08
}

func (f flagField) get(block []byte) uint64 {
	if f.size == 4 {
		return uint64(be.Uint32(block[f.offset:]))
	}
	return be.Uint64(block[f.offset:])
}

func (f flagField) put(block []byte, value uint64) {
	if f.size == 4 {
		be.PutUint32(block[f.offset:], uint32(value))
		return
	}
	be.PutUint64(block[f.offset:], value)
}

// unknownFlags collects a message for each field that has unknown flags.
type unknownFlags []string

func (u *unknownFlags) check(field string, value, known uint64) {
	if value&^known != 0 {
		*u = append(*u, fmt.Sprintf("field %s is %#x, of which %#x is unknown", field, value, value&^known))
	}
}

func (u unknownFlags) err() error {
	if len(u) == 0 {
		return nil
	}
	return refuse(UnknownFeature, "%s", strings.Join(u, "; "))
}

// checkBlockFlags refuses a superblock of version 8 or 9 that has unknown flags, or a bookmark in use.
func checkBlockFlags(block []byte) error {
	if _, isInUse := BookmarkSlot(block); isInUse {
		return refuseBookmark()
	}
	var found unknownFlags
	for _, f := range flagFieldsOf(block) {
		found.check(f.name, f.get(block), f.known|f.provenance)
	}
	return found.err()
}

// AdmitDumped checks the flags of a superblock that comes from a dump, as Decode does for one on a disk. It returns an
// *Error with the problem UnknownFeature, or else moves the Provenance flags out of sb into its result. features and
// bookmark are the fields of the dump that a Superblock lacks.
func (sb *Superblock) AdmitDumped(features uint64, bookmark BookmarkFlags) (Provenance, error) {
	if bookmark&bookmarkInUse != 0 {
		return Provenance{}, refuseBookmark()
	}
	var found unknownFlags
	found.check("features", features, provenanceFeatures)
	found.check("flags", uint64(sb.Flags), uint64(knownFlags))
	found.check("cbt_bookmark.flags", uint64(bookmark), uint64(bookmarkNotes))
	notes := Provenance{Features: features &^ featureHistoryOrdered}
	for n := range sb.Peers {
		flags := &sb.Peers[n].Flags
		notes.Peers[n] = *flags & provenancePeerFlags
		*flags &^= provenancePeerFlags
		found.check(peerFlagsName(n), uint64(*flags), uint64(knownPeerFlags))
	}
	return notes, found.err()
}

// ClearUnknown removes from a superblock of BlockSize bytes all flags for which Decode
// or CheckSettled refuses it with UnknownFeature.
func ClearUnknown(block []byte) {
	for _, f := range flagFieldsOf(block) {
		f.put(block, f.get(block)&f.known)
	}
}

// DropUnmaintained clears what kernel DRBD notes about its last quorum, and the flags of
// version 8 that mean nothing in version 9. The daemon does not keep these up to date. If it
// wrote them back, a kernel that gets the disk later would trust them.
func (sb *Superblock) DropUnmaintained() {
	sb.Flags &^= HaveQuorum | PrimaryLostQuorum | peerFlags84
	sb.Members = 0
}
