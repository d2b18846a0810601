// Package bitmap holds the dirty bits of one volume, one bitmap slot per peer.
//
//	in memory, for each slot: │ chunk 0 │ chunk 1 │ chunk 2 │ …   4 bytes for 128 MiB of the volume
//	                             clean    one run     └─► a leaf of 4 KiB, one bit for each block
//	                            │ EncodePage / DecodePage
//	on disk, pages of 4 KiB:  │ s0 w0 │ s1 w0 │ s0 w1 │ s1 w1 │ …  little-endian 32-bit words
//
// A set bit means that the 4 KiB block may differ between our disk and the disk
// of the peer that owns the slot ("out of sync"). On disk the slots are
// interleaved word by word, because one write touches all of them.
//
// A chunk whose set bits form one run needs no leaf. That is true of a clean chunk, of a chunk that is all dirty,
// and of a dirty chunk that a resync clears in order. The memory for leaves therefore depends on how scattered the
// set bits are, and not on the size of the volume.
//
// A bitmap from NewSparse gets its leaves from a Memory, which may run out. The bitmap then marks coarsely: Set
// extends the chunk's run to the new bits, and Clear ignores a range that would cut the run in two. No set bit is
// ever lost. The first bits of a run can always be cleared, so a resync always makes progress.
//
// Each page of the bitmap on disk is clean or dirty. If bits were only cleared in a dirty page, losing the change
// costs no more than a needless resync. If a bit was set, the page must be stable before the activity log may evict
// that bit's extent.
//
// The package is pure: no I/O and no clock. Only the constructors, Resize and a
// Memory allocate.
package bitmap
