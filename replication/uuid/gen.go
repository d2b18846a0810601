package uuid

import "fmt"

const (
	// JustCreated is the current UUID of meta data that were never used
	// (UUID_JUST_CREATED).
	JustCreated uint64 = 4

	// SyncOffset is added to the bitmap UUID of a sync source when a resync
	// starts (UUID_NEW_BM_OFFSET). It changes the top 16 bits only.
	SyncOffset uint64 = 0x0001000000000000

	// PrimaryBit is set in a current UUID if the node was Primary. The bit is kept when the current UUID becomes the
	// bitmap UUID. Comparisons ignore it.
	PrimaryBit uint64 = 1
)

// Same reports whether a and b name the same generation: bit 0 is ignored.
func Same(a, b uint64) bool { return a|PrimaryBit == b|PrimaryBit }

// isEmpty reports whether a current UUID says that there were never data.
func isEmpty(current uint64) bool { return isJustCreated(current) || Same(current, 0) }

func isJustCreated(current uint64) bool { return Same(current, JustCreated) }

// Gen holds the UUIDs of one node toward one peer: UI_CURRENT, UI_BITMAP, UI_HISTORY_START and UI_HISTORY_END. DRBD
// keeps a node's own UUIDs in md.uuid, and those of the peer in p_uuid.
type Gen struct {
	Current uint64
	Bitmap  uint64    // Bitmap is 0 if no differences from the peer are tracked.
	History [2]uint64 // The newest entry comes first. An empty entry is 0.
}

// String returns the UUIDs as drbdsetup show-gi and the kernel log print them.
func (g Gen) String() string {
	return fmt.Sprintf("%016X:%016X:%016X:%016X", g.Current, g.Bitmap, g.History[0], g.History[1])
}

// SetCurrent makes v the current UUID, with bit 0 set only if we are Primary. The history does not change. The
// caller must also expose the new current UUID (drbd_set_ed_uuid). Mirrors _drbd_uuid_set(UI_CURRENT).
func (g *Gen) SetCurrent(v uint64, primary bool) {
	g.Current = v &^ PrimaryBit
	if primary {
		g.Current |= PrimaryBit
	}
}

// MarkRole sets bit 0 of the current UUID for a Primary, and clears it for a Secondary (drbd_set_role). It is called
// at promotion, demotion and attach. The caller need not write the superblock for this change.
func (g *Gen) MarkRole(primary bool) { g.SetCurrent(g.Current, primary) }

// MoveHistory shifts the history by one and forgets the oldest entry
// (drbd_uuid_move_history). The newest entry is left doubled for the caller to
// overwrite.
func (g *Gen) MoveHistory() { g.History[1] = g.History[0] }

// pushBitmap moves a bitmap UUID that is set into the history; the field keeps
// its value.
func (g *Gen) pushBitmap() {
	if g.Bitmap == 0 {
		return
	}
	g.MoveHistory()
	g.History[0] = g.Bitmap
}

// MoveBitmap sets the bitmap UUID to v, after moving the old one, if any, into
// the history. Mirrors drbd_uuid_set(UI_BITMAP).
func (g *Gen) MoveBitmap(v uint64) {
	g.pushBitmap()
	g.Bitmap = v
}

// SetBitmap sets the bitmap UUID as drbd_uuid_set_bm does. If v is 0, the old bitmap UUID moves into the history.
// Any other v is stored with bit 0 cleared, and the old bitmap UUID is dropped. SetBitmap reports whether it dropped
// a UUID other than 0, which the kernel logs as "bm UUID was already set".
func (g *Gen) SetBitmap(v uint64) (lost bool) {
	if v == 0 {
		g.MoveBitmap(0)
		return false
	}
	lost = g.Bitmap != 0
	g.Bitmap = v &^ PrimaryBit
	return lost
}

// NewCurrent starts a generation of our own. The current UUID becomes the bitmap UUID, including its bit 0. random
// becomes the current UUID, with our role in bit 0. NewCurrent reports whether it overwrote a bitmap UUID. A caller
// that must not lose the bitmap UUID has to test Bitmap first.
//
// The superblock has to be on disk before a write of the new generation is
// completed. Mirrors drbd_uuid_new_current.
func (g *Gen) NewCurrent(random uint64, primary bool) (lost bool) {
	lost = g.Bitmap != 0
	g.Bitmap = g.Current
	g.SetCurrent(random, primary)
	return lost
}

// SkipSync finishes new-current-uuid --clear-bitmap on the node that ran the command, after the node has sent
// P_UUIDS with FlagSkipInitialSync. It drops the bitmap UUID (JustCreated) without keeping it in the history.
func (g *Gen) SkipSync() { g.Bitmap = 0 }

// AcceptSkipSync is the counterpart of SkipSync on the receiving node. Meta data that were never used take the
// peer's current UUID without a resync (receive_uuids). Link.SkipsSync says when this is allowed. The caller must
// clear the bitmap first.
func (g *Gen) AcceptSkipSync(peer Gen, primary bool) {
	g.SetCurrent(peer.Current, primary)
	g.Bitmap = 0
}
