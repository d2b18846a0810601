package repair

import (
	"context"
	"slices"

	"github.com/urbd/urbd/replication/compare"
	"github.com/urbd/urbd/replication/unit"
)

// This file finds the blocks of a range whose copies are not all readable and equal. It has each good (UpToDate) disk
// return a digest of the range, and cuts a range that differs into smaller parts until single blocks remain. A range is
// "sound" if all its copies are readable and equal.

// ExtentBytes is the size of an extent of the activity log. A repair is a write, so a crash during a repair leads to a resync
// of its whole extent. Compare should therefore be given a whole extent: it has the disks keep all differing blocks out
// of that resync before the first one is repaired.
const ExtentBytes = 4 << 20

// fanOut is into how many parts a range is cut to narrow it down. A bad sector is read once on each level, and such a
// read may take seconds.
const fanOut = 16

// Block is a block whose copies are not all readable and equal. It has 4 KiB, or less if no disk can read that much.
type Block struct {
	Range
	Copies []compare.Copy
	Disks  int // How many disks the volume is configured to have.
}

// Report is what Compare has found.
type Report struct {
	Blocks []Block
	Copies int // The fewest good disks that have taken part. It is 0 if the range is empty.
	Disks  int // How many disks the volume is configured to have.

	WithChecksums uint32 // A bit for each node whose disk stores checksums.
	Backfilled    uint64 // The bytes of the ranges in which the disks have computed all missing checksums.
	Missing       uint64 // The bytes of the sound ranges in which a disk still lacks a checksum.
}

// comparison is one call of Compare or Backfill.
type comparison struct {
	Volume
	Report
	leastCopies int // This many copies have to agree before a disk backfills. With 0 none does.
}

// Compare compares the copies of a range on all good disks, and changes no data. After an error the Report has the blocks
// that were found until then.
func (v Volume) Compare(ctx context.Context, r Range) (Report, error) {
	return v.Backfill(ctx, r, 0)
}

// Backfill is like Compare, but where at least leastCopies good disks agree, they also compute their missing checksums.
func (v Volume) Backfill(ctx context.Context, r Range, leastCopies int) (Report, error) {
	c := comparison{Volume: v, leastCopies: leastCopies}
	err := c.compareParts(ctx, r, compare.Digests.MaxBytes())
	return c.Report, err
}

func (c *comparison) compareParts(ctx context.Context, r Range, size uint32) error {
	for _, part := range r.parts(size) {
		if err := c.compare(ctx, part, size); err != nil {
			return err
		}
	}
	return nil
}

// compare compares a part that was cut to the given size, and narrows it down if the copies differ.
func (c *comparison) compare(ctx context.Context, r Range, size uint32) error {
	request := r.request(compare.Digests)
	request.Keeps = size == unit.BlockSize
	seen, err := c.do(ctx, request, nil)
	for try := 0; try < backfillTries && err == nil && size >= unit.BlockSize && c.mayBackfillFrom(Block{Copies: seen.Copies}); try++ {
		seen, err = c.backfill(ctx, request, Block{Copies: seen.Copies}.withCheck(compare.Lacks))
	}
	if err != nil {
		return err
	}
	if c.Copies == 0 || len(seen.Copies) < c.Copies {
		c.Copies, c.Disks = len(seen.Copies), seen.Disks
	}
	b := Block{r, seen.Copies, seen.Disks}
	c.WithChecksums |= b.withCheck(compare.Lacks) | b.withCheck(compare.Fits) | b.withCheck(compare.Fails)
	switch {
	case b.isSound():
		if b.withCheck(compare.Lacks) != 0 {
			c.Missing += uint64(r.Bytes)
		}
		return nil
	case size > unit.BlockSize:
		for size /= fanOut; size > unit.BlockSize && r.Bytes <= size; {
			size /= fanOut
		}
		return c.compareParts(ctx, r, size)
	case b.IsLost() && r.Bytes > seen.Block && len(b.Corrupt()) == 0:
		// Each disk may have lost another sector. A corrupt block stays whole: the write of a sector would end its checksum.
		return c.compareParts(ctx, r, seen.Block)
	case seen.HasOtherPrimary && b.Differs():
		if persists, err := c.persists(ctx, b); !persists {
			return err
		}
	}
	c.Blocks = append(c.Blocks, b)
	return nil
}

// StoreFinding has each disk store that its copy of a block differs from others, if that is still so. The finding ends when
// the block is written. Nothing is stored while another node is Primary.
func (v Volume) StoreFinding(ctx context.Context, b Block) error {
	request := b.request(compare.Digests)
	request.Keeps, request.Finds = true, true
	_, err := v.do(ctx, request, nil)
	return err
}

// rechecks is how often a difference has to show again while another node may be writing.
const rechecks = 3

// persists reports whether further comparisons find the same copies. A write in flight would have arrived by then.
func (v Volume) persists(ctx context.Context, b Block) (bool, error) {
	for range rechecks {
		seen, err := v.do(ctx, b.request(compare.Digests), nil)
		if err != nil || !slices.Equal(seen.Copies, b.Copies) {
			return false, err
		}
	}
	return true, nil
}

func (b Block) isSound() bool { return len(b.Unreadable()) == 0 && !b.Differs() }

// nodes returns the nodes whose copies meet a condition.
func (b Block) nodes(meets func(compare.Copy) bool) (nodes []uint8) {
	for _, c := range b.Copies {
		if meets(c) {
			nodes = append(nodes, c.Node)
		}
	}
	return nodes
}

// Unreadable returns the nodes whose disks cannot read the block, or have a corrupt copy.
func (b Block) Unreadable() []uint8 {
	return b.nodes(func(c compare.Copy) bool { return c.IsUnreadable })
}

// IsLost reports whether no good disk can read the block.
func (b Block) IsLost() bool { return len(b.Unreadable()) == len(b.Copies) }

// Differs reports whether the readable copies differ.
func (b Block) Differs() bool {
	return slices.ContainsFunc(b.Copies, func(c compare.Copy) bool { return !c.IsUnreadable && len(b.others(c)) > 0 })
}

// others returns the nodes whose copies are readable, and differ from the given one.
func (b Block) others(from compare.Copy) []uint8 {
	return b.nodes(func(c compare.Copy) bool { return !c.IsUnreadable && c.Digest != from.Digest })
}

// majority returns a copy that a majority of all configured disks has.
func (b Block) majority() (compare.Copy, bool) {
	for _, c := range b.Copies {
		if equal := len(b.Copies) - len(b.Unreadable()) - len(b.others(c)); !c.IsUnreadable && 2*equal > b.Disks {
			return c, true
		}
	}
	return compare.Copy{}, false
}

// elected returns the copy of a majority, or else the one for which a checksum vouches.
func (b Block) elected() (compare.Copy, bool) {
	if winner, ok := b.majority(); ok {
		return winner, true
	}
	return b.vouched()
}

// Outvoted returns the nodes whose copies --repair would overwrite.
func (b Block) Outvoted() []uint8 {
	if winner, ok := b.elected(); ok {
		return b.others(winner)
	}
	return nil
}
