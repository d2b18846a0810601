package bitmap

// Leaves returns how many chunks have a leaf, of 4 KiB, because their set bits were not one run.
func (b *Bitmap) Leaves() int { return b.leaves.used }

// NextDirtySet returns the first page at or after from in which bits were set
// that are not on disk, and whether there is one. These pages have to be stable
// before the activity log may forget their extents.
func (b *Bitmap) NextDirtySet(from int) (page int, ok bool) { return b.pages.set.next(from) }

// Dirty reports whether page differs from the disk.
func (b *Bitmap) Dirty(page int) bool { return b.pages.dirty.test(page) }
