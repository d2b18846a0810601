package md

// DRBD 9.3.5 can track changed blocks for backups. It takes a spare slot of the bitmap for that, clears it, and notes
// the slot in a bookmark behind the history UUIDs. urbd keeps no bookmark, and would give that slot to a new peer as
// one that has every write since day 0. So a disk is refused while its bookmark is in use.

// Offsets in struct cbt_bookmark_on_disk_9. The fields before these two mean nothing while the bookmark is not in use.
const (
	off9Bookmark      = off9History + 8*HistoryUUIDs
	off9BookmarkFlags = off9Bookmark + 0x20
	off9BookmarkSlot  = off9Bookmark + 0x24
)

// BookmarkFlags are the flags of the bookmark.
type BookmarkFlags uint32

const (
	bookmarkInUse BookmarkFlags = 1 << 0      // CBT_BOOKMARK_IN_USE
	bookmarkNotes BookmarkFlags = 1<<1 | 1<<2 // CBT_BOOKMARK_INVALID and CBT_BOOKMARK_FLUSHED describe one that is in use.
)

// BookmarkSlot returns the bitmap slot in which a superblock of BlockSize bytes tracks changed blocks, if it does.
func BookmarkSlot(block []byte) (slot int, isInUse bool) {
	if be.Uint32(block[offMagic:]) != magic09 {
		return 0, false
	}
	return int(getInt32(block[off9BookmarkSlot:])), BookmarkFlags(be.Uint32(block[off9BookmarkFlags:]))&bookmarkInUse != 0
}
