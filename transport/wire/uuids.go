package wire

import (
	"fmt"
	"math/bits"
)

// UUIDs is struct p_uuids with 8.4's four generations, for levels below 110.
type UUIDs struct {
	Current   uint64
	Bitmap    uint64
	History   [2]uint64 // newest first
	DirtyBits uint64    // set bits of the sender's bitmap, 4 KiB each
	Flags     uint64    // UUIDFlag*
}

// Flags of UUIDs and UUIDs110, UUID_FLAG_*; those after UUIDFlagSkipInitialSync from
// level 110 on.
const (
	UUIDFlagDiscardMyData     = 1 << 0
	UUIDFlagCrashedPrimary    = 1 << 1
	UUIDFlagInconsistent      = 1 << 2 // the sender's disk
	UUIDFlagSkipInitialSync   = 1 << 3
	UUIDFlagNewDatagen        = 1 << 4
	UUIDFlagStable            = 1 << 5
	UUIDFlagGotStable         = 1 << 6
	UUIDFlagResync            = 1 << 7
	UUIDFlagReconnect         = 1 << 8
	UUIDFlagDisklessPrimary   = 1 << 9
	UUIDFlagPrimaryLostQuorum = 1 << 10
	UUIDFlagSyncTarget        = 1 << 11
	UUIDFlagHasUnalloc        = 1 << 12 // bits 56..63 hold a node id

	UUIDUnallocShift = 56
)

func (u *UUIDs) append(b []byte) []byte {
	for _, v := range [...]uint64{u.Current, u.Bitmap, u.History[0], u.History[1], u.DirtyBits, u.Flags} {
		b = be.AppendUint64(b, v)
	}
	return b
}

func decodeUUIDs(b []byte) *UUIDs {
	return &UUIDs{
		Current:   be.Uint64(b),
		Bitmap:    be.Uint64(b[8:]),
		History:   [2]uint64{be.Uint64(b[16:]), be.Uint64(b[24:])},
		DirtyBits: be.Uint64(b[32:]),
		Flags:     be.Uint64(b[40:]),
	}
}

const (
	MaxNodes     = 32 // node ids of a resource, DRBD_NODE_ID_MAX
	HistoryUUIDs = 32 // HISTORY_UUIDS

	// UUIDUnknown stands for the bitmap UUID of a node that was not mentioned.
	UUIDUnknown = ^uint64(0)
)

// UUIDs110 is struct p_uuids110 with the UUIDs behind it.
type UUIDs110 struct {
	Current    uint64
	DirtyBits  uint64 // toward the receiver
	Flags      uint64 // UUIDFlag*
	NodeMask   uint64 // weak nodes if UUIDFlagStable, else authoritative ones
	BitmapMask uint64 // node ids with an entry in Bitmap; only bits 0..31
	Bitmap     [MaxNodes]uint64
	History    [HistoryUUIDs]uint64 // newest first
	HistoryLen int                  // entries of History on the wire; DRBD 9 sends all
}

func (u *UUIDs110) append(b []byte) []byte {
	if u.BitmapMask>>MaxNodes != 0 || u.HistoryLen > HistoryUUIDs {
		panic(fmt.Sprintf("wire: P_UUIDS110 with node mask %x and %d history UUIDs", u.BitmapMask, u.HistoryLen))
	}
	for _, v := range [...]uint64{u.Current, u.DirtyBits, u.Flags, u.NodeMask, u.BitmapMask} {
		b = be.AppendUint64(b, v)
	}
	for m := u.BitmapMask; m != 0; m &= m - 1 {
		b = be.AppendUint64(b, u.Bitmap[bits.TrailingZeros64(m)])
	}
	for _, v := range u.History[:u.HistoryLen] {
		b = be.AppendUint64(b, v)
	}
	return b
}

// decodeUUIDs110 stores UUIDUnknown for the nodes that have no entry.
func decodeUUIDs110(b []byte) (*UUIDs110, error) {
	u := &UUIDs110{
		Current:    be.Uint64(b),
		DirtyBits:  be.Uint64(b[8:]),
		Flags:      be.Uint64(b[16:]),
		NodeMask:   be.Uint64(b[24:]),
		BitmapMask: be.Uint64(b[32:]),
	}
	b = b[40:]
	inMask := bits.OnesCount64(u.BitmapMask)
	u.HistoryLen = len(b)/8 - inMask
	if u.BitmapMask>>MaxNodes != 0 || len(b)%8 != 0 || u.HistoryLen < 0 || u.HistoryLen > HistoryUUIDs {
		return nil, malformed(PUUIDs110, "node mask %x with %d bytes of UUIDs", u.BitmapMask, len(b))
	}
	for n := range u.Bitmap {
		u.Bitmap[n] = UUIDUnknown
		if u.BitmapMask>>n&1 != 0 {
			u.Bitmap[n], b = be.Uint64(b), b[8:]
		}
	}
	for i := range u.History[:u.HistoryLen] {
		u.History[i] = be.Uint64(b[8*i:])
	}
	return u, nil
}
