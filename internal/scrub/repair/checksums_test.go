package repair

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"maps"
	"slices"
	"testing"

	"github.com/urbd/urbd/replication/compare"
)

// summed are copies on disks that may store checksums. The first byte of a block stands for its checksum.
type summed struct {
	*copies
	checksums []map[int]byte // By offset. The map of a disk that stores none is nil.
	outcome   func(compare.Request) compare.Outcome
}

func newSummed(withChecksums ...bool) *summed {
	c := &summed{copies: newCopies(len(withChecksums), len(withChecksums)), checksums: make([]map[int]byte, len(withChecksums))}
	for node, keeps := range withChecksums {
		if keeps {
			c.checksums[node] = map[int]byte{}
		}
	}
	return c
}

func (c *summed) check(node uint8, r compare.Request) compare.Check {
	checksums, disk, from := c.checksums[node], c.data[node], int(r.Sector.Bytes())
	if checksums == nil || r.AsIs {
		return compare.Unchecked
	}
	lacking := map[int]byte{}
	for at := from / 4096 * 4096; at < from+int(r.Bytes); at += 4096 {
		if sum, isKnown := checksums[at]; isKnown && sum != disk[at] {
			return compare.Fails
		} else if !isKnown && disk[at] != 0 {
			lacking[at] = disk[at]
		}
	}
	if r.Backfillers&(1<<node) != 0 {
		maps.Copy(checksums, lacking)
	} else if len(lacking) > 0 {
		return compare.Lacks
	}
	return compare.Fits
}

func (c *summed) comparison(ctx context.Context, r compare.Request, data []byte) (compare.Result, error) {
	from, expected := int(r.Sector.Bytes()), r.Expected
	r.Expected = nil
	seen, _ := c.copies.comparison(ctx, r, data)
	for i, answer := range seen.Copies {
		switch {
		case r.Kind == compare.Forget && r.Backfillers&(1<<answer.Node) != 0:
			maps.DeleteFunc(c.checksums[answer.Node], func(at int, _ byte) bool { return at >= from && at < from+int(r.Bytes) })
		case r.Kind == compare.Forget || answer.IsUnreadable:
		default:
			seen.Copies[i].Check = c.check(answer.Node, r)
			if seen.Copies[i].Check == compare.Fails {
				seen.Copies[i].IsUnreadable, seen.Copies[i].Digest = true, compare.Digest{}
			}
		}
	}
	switch {
	case c.outcome != nil && c.outcome(r) != compare.Seen:
		return compare.Result{Outcome: c.outcome(r)}, nil
	case expected == nil:
		return seen, nil
	case !slices.Equal(seen.Copies, expected):
		return compare.Result{Outcome: compare.Changed}, nil
	}
	for node, disk := range c.data {
		copy(disk[from:], data)
		c.bad[node] = nil
		if c.checksums[node] != nil {
			c.checksums[node][from] = data[0]
		}
	}
	return compare.Result{Outcome: compare.Replaced}, nil
}

func (c *summed) backfill(t *testing.T, leastCopies int) Report {
	t.Helper()
	report, err := Volume(c.comparison).Backfill(t.Context(), Range{Bytes: volumeBytes}, leastCopies)
	if err != nil {
		t.Fatal(err)
	}
	return report
}

const (
	allBlocks = volumeBytes / 4096
	someBlock = 1<<20 + 5*4096
)

func TestDisksBackfillOnlyWhereTheyAgree(t *testing.T) {
	c := newSummed(true, true, false)
	c.data[2][someBlock] = 1
	for _, leastCopies := range []int{0, 4} {
		if report := c.backfill(t, leastCopies); len(c.checksums[0]) > 0 || report.Missing != volumeBytes-4096 || report.WithChecksums != 3 {
			t.Errorf("%d copies have to agree: %d checksums, and %+v", leastCopies, len(c.checksums[0]), report)
		}
	}
	report := c.backfill(t, 2)
	if _, isKnown := c.checksums[0][someBlock]; isKnown || len(c.checksums[1]) != allBlocks-1 || report.Backfilled != volumeBytes-4096 || report.Missing != 0 {
		t.Errorf("%d checksums, and %+v", len(c.checksums[1]), report)
	}
	c.before = func(r compare.Request) {
		if r.Backfillers != 0 {
			t.Errorf("a second look at %+v, where nothing is to be learnt", r)
		}
	}
	c.backfill(t, 2)
}

func TestCorruptionBetweenTheTwoComparisonsIsNotBackfilled(t *testing.T) {
	for _, otherKnows := range []bool{false, true} {
		c := newSummed(true, true)
		if otherKnows {
			c.backfill(t, 2)
			clear(c.checksums[0])
		}
		c.before = func(r compare.Request) {
			if r.Backfillers != 0 && r.Sector > 0 {
				c.data[0][someBlock] = 1
			}
		}
		report := c.backfill(t, 2)
		if _, isKnown := c.checksums[0][someBlock]; isKnown || len(c.checksums[0]) != allBlocks-1 || len(report.Blocks) != 1 {
			t.Fatalf("%d checksums, and %+v", len(c.checksums[0]), report)
		}
		if b := report.Blocks[0]; b.IsDecidedByChecksum() != otherKnows || otherKnows && !slices.Equal(b.Outvoted(), []uint8{0}) {
			t.Errorf("the other disk knows the checksum: %v, and outvoted are %v", otherKnows, b.Outvoted())
		}
	}
}

func TestNothingStaysOfADroppedComparison(t *testing.T) {
	c := newSummed(true, true)
	c.outcome = func(r compare.Request) compare.Outcome {
		if r.Kind == compare.Digests && r.Backfillers != 0 {
			return compare.Dropped
		}
		return compare.Seen
	}
	if _, err := Volume(c.comparison).Backfill(t.Context(), Range{Bytes: volumeBytes}, 2); !errors.Is(err, ErrInterrupted) || len(c.checksums[0])+len(c.checksums[1]) > 0 {
		t.Errorf("%d checksums, and %v", len(c.checksums[0]), err)
	}
}

func TestWhatChecksumsDecide(t *testing.T) {
	const none = 255 // The disk has no checksum of the block.
	for _, k := range []struct {
		name                   string
		repair                 bool
		checksums, before, end []byte
	}{
		{"a corrupt copy", false, []byte{7, 7}, []byte{1, 7}, []byte{7, 7}},
		{"a corrupt copy beside one without a checksum", false, []byte{7, none}, []byte{1, 7}, []byte{7, 7}},
		{"a wrong checksum", false, []byte{1, 7}, []byte{7, 7}, []byte{7, 7}},
		{"two corrupt copies of three", false, []byte{7, 7, 7}, []byte{1, 1, 7}, []byte{7, 7, 7}},
		{"no good copy", true, []byte{7, 7}, []byte{1, 2}, []byte{1, 2}},
		{"one checksum, and no repair", false, []byte{none, 7}, []byte{1, 7}, []byte{7, 7}},
		{"one checksum against two other versions", false, []byte{none, 7, none}, []byte{1, 7, 2}, []byte{7, 7, 7}},
		{"one checksum against a majority", false, []byte{1, none, none}, []byte{1, 7, 7}, []byte{1, 7, 7}},
		{"a majority without a checksum", false, []byte{none, none, none}, []byte{1, 7, 7}, []byte{1, 7, 7}},
		{"zeroes that may have a checksum", false, []byte{7, 0}, []byte{7, 0}, []byte{7, 0}},
		{"zeroes settle nothing", false, []byte{none, none}, []byte{7, 0}, []byte{7, 0}},
		{"one checksum in a repair", true, []byte{none, 7}, []byte{1, 7}, []byte{7, 7}},
		{"zeroes vouch for nothing", true, []byte{none, none}, []byte{7, 0}, []byte{7, 0}},
		{"each copy fits its own checksum", true, []byte{1, 7}, []byte{1, 7}, []byte{1, 7}},
		{"a majority comes first", true, []byte{1, none, none}, []byte{1, 7, 7}, []byte{7, 7, 7}},
	} {
		c := newSummed(slices.Repeat([]bool{true}, len(k.checksums))...)
		for node, sum := range k.checksums {
			copy(c.data[node][someBlock:], bytes.Repeat(k.before[node:node+1], 4096))
			if sum != none {
				c.checksums[node][someBlock] = sum
			}
		}
		saved := slices.Clone(k.end)
		policy := Policy{Repair: k.repair, Save: func(change Change) error {
			for node, loser := range change.Losers {
				saved[node] = loser[0]
			}
			return nil
		}}
		blocks := c.backfill(t, 0).Blocks
		if len(blocks) != 1 || blocks[0].Bytes != 4096 {
			t.Fatalf("%s: %+v", k.name, blocks)
		}
		if _, err := Volume(c.comparison).Repair(t.Context(), blocks[0], policy); err != nil || !bytes.Equal(c.at(someBlock), k.end) || !bytes.Equal(saved, k.before) {
			t.Errorf("%s: the disks have %v, saved is %v: %v", k.name, c.at(someBlock), saved, err)
		}
	}
}

// Both disks have a bad sector in a block. The one with checksums cannot check the other sectors, of which one is corrupt.
func TestAnUncheckedSectorOutvotesNobody(t *testing.T) {
	c := newSummed(false, true)
	c.backfill(t, 2)
	const corrupt = someBlock + 512
	c.bad[0], c.bad[1], c.data[1][corrupt] = []int{someBlock + 1024}, []int{someBlock + 1024}, 1
	blocks := c.backfill(t, 0).Blocks
	if !slices.ContainsFunc(blocks, Block.Differs) {
		t.Fatalf("the difference is not among %+v", blocks)
	}
	for _, b := range blocks {
		outcome, err := Volume(c.comparison).Repair(t.Context(), b, Policy{Repair: true, Save: func(Change) error { return nil }})
		if outcome != Left || err != nil || c.data[0][corrupt] != 7 {
			t.Fatalf("at %d: outcome %v, %v, and the good copy has %d", b.Offset, outcome, err, c.data[0][corrupt])
		}
	}
}

func TestACorruptCopyStaysUnlessItIsSaved(t *testing.T) {
	c, full := newSummed(true, true), errors.New("full")
	c.backfill(t, 2)
	c.data[1][someBlock] = 1
	_, err := Volume(c.comparison).Repair(t.Context(), c.backfill(t, 2).Blocks[0], Policy{Save: func(Change) error { return full }})
	if !errors.Is(err, full) || c.data[1][someBlock] != 1 {
		t.Errorf("the disks have %v: %v", c.at(someBlock), err)
	}
}

func TestGivingUpTakesNothingFromACorruptCopy(t *testing.T) {
	c := newSummed(true, true)
	c.backfill(t, 2)
	c.data[0][someBlock], c.bad[1] = 1, []int{someBlock + 512}
	want, saved := bytes.Repeat([]byte{7}, 4096), Change{}
	clear(want[512:1024])
	corrupt := sha256.Sum256(c.data[0][someBlock:][:4096])
	_, err := Volume(c.comparison).Repair(t.Context(), c.backfill(t, 2).Blocks[0], Policy{GiveUp: true, Save: func(c Change) error { saved = c; return nil }})
	if err != nil || !bytes.Equal(c.data[0][someBlock:][:4096], want) || sha256.Sum256(saved.Losers[0]) != corrupt {
		t.Errorf("the disks have %v: %v", c.at(someBlock), err)
	}
}
