package mend

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"maps"
	"slices"
	"testing"

	"github.com/urbd/urbd/replication/look"
)

// summed are copies on disks that may store checksums. The first byte of a block stands for its checksum.
type summed struct {
	*copies
	sums    []map[int]byte // By offset. The map of a disk that stores none is nil.
	outcome func(look.Request) look.Outcome
}

func newSummed(keepers ...bool) *summed {
	c := &summed{copies: newCopies(len(keepers), len(keepers)), sums: make([]map[int]byte, len(keepers))}
	for node, keeps := range keepers {
		if keeps {
			c.sums[node] = map[int]byte{}
		}
	}
	return c
}

func (c *summed) check(node uint8, r look.Request) look.Check {
	sums, disk, from := c.sums[node], c.data[node], int(r.Sector.Bytes())
	if sums == nil || r.AsIs {
		return look.Unchecked
	}
	lacking := map[int]byte{}
	for at := from / 4096 * 4096; at < from+int(r.Bytes); at += 4096 {
		if sum, isKnown := sums[at]; isKnown && sum != disk[at] {
			return look.Fails
		} else if !isKnown && disk[at] != 0 {
			lacking[at] = disk[at]
		}
	}
	if r.Learners&(1<<node) != 0 {
		maps.Copy(sums, lacking)
	} else if len(lacking) > 0 {
		return look.Lacks
	}
	return look.Fits
}

func (c *summed) look(ctx context.Context, r look.Request, data []byte) (look.Result, error) {
	from, expected := int(r.Sector.Bytes()), r.Expected
	r.Expected = nil
	seen, _ := c.copies.look(ctx, r, data)
	for i, answer := range seen.Copies {
		switch {
		case r.Kind == look.Forget && r.Learners&(1<<answer.Node) != 0:
			maps.DeleteFunc(c.sums[answer.Node], func(at int, _ byte) bool { return at >= from && at < from+int(r.Bytes) })
		case r.Kind == look.Forget || answer.IsUnreadable:
		default:
			if seen.Copies[i].Check = c.check(answer.Node, r); seen.Copies[i].Check == look.Fails {
				seen.Copies[i].IsUnreadable, seen.Copies[i].Sum = true, look.Sum{}
			}
		}
	}
	switch {
	case c.outcome != nil && c.outcome(r) != look.Seen:
		return look.Result{Outcome: c.outcome(r)}, nil
	case expected == nil:
		return seen, nil
	case !slices.Equal(seen.Copies, expected):
		return look.Result{Outcome: look.Changed}, nil
	}
	for node, disk := range c.data {
		copy(disk[from:], data)
		if c.bad[node] = nil; c.sums[node] != nil {
			c.sums[node][from] = data[0]
		}
	}
	return look.Result{Outcome: look.Replaced}, nil
}

func (c *summed) learn(t *testing.T, leastCopies int) Report {
	t.Helper()
	report, err := Volume(c.look).Learn(t.Context(), Range{Bytes: volumeBytes}, leastCopies)
	if err != nil {
		t.Fatal(err)
	}
	return report
}

const (
	allBlocks = volumeBytes / 4096
	someBlock = 1<<20 + 5*4096
)

func TestDisksLearnOnlyWhereTheyAgree(t *testing.T) {
	c := newSummed(true, true, false)
	c.data[2][someBlock] = 1
	for _, leastCopies := range []int{0, 4} {
		if report := c.learn(t, leastCopies); len(c.sums[0]) > 0 || report.Lacking != volumeBytes-4096 || report.Keepers != 3 {
			t.Errorf("%d copies have to agree: %d checksums, and %+v", leastCopies, len(c.sums[0]), report)
		}
	}
	report := c.learn(t, 2)
	if _, isKnown := c.sums[0][someBlock]; isKnown || len(c.sums[1]) != allBlocks-1 || report.Learnt != volumeBytes-4096 || report.Lacking != 0 {
		t.Errorf("%d checksums, and %+v", len(c.sums[1]), report)
	}
	c.before = func(r look.Request) {
		if r.Learners != 0 {
			t.Errorf("a second look at %+v, where nothing is to be learnt", r)
		}
	}
	c.learn(t, 2)
}

func TestRotBetweenTheTwoLooksIsNotLearnt(t *testing.T) {
	for _, otherKnows := range []bool{false, true} {
		c := newSummed(true, true)
		if otherKnows {
			c.learn(t, 2)
			clear(c.sums[0])
		}
		c.before = func(r look.Request) {
			if r.Learners != 0 && r.Sector > 0 {
				c.data[0][someBlock] = 1
			}
		}
		report := c.learn(t, 2)
		if _, isKnown := c.sums[0][someBlock]; isKnown || len(c.sums[0]) != allBlocks-1 || len(report.Blocks) != 1 {
			t.Fatalf("%d checksums, and %+v", len(c.sums[0]), report)
		}
		if b := report.Blocks[0]; b.IsDecidedByChecksum() != otherKnows || otherKnows && !slices.Equal(b.Outvoted(), []uint8{0}) {
			t.Errorf("the other disk knows the checksum: %v, and outvoted are %v", otherKnows, b.Outvoted())
		}
	}
}

func TestNothingStaysOfADroppedLook(t *testing.T) {
	c := newSummed(true, true)
	c.outcome = func(r look.Request) look.Outcome {
		if r.Kind == look.Sums && r.Learners != 0 {
			return look.Dropped
		}
		return look.Seen
	}
	if _, err := Volume(c.look).Learn(t.Context(), Range{Bytes: volumeBytes}, 2); !errors.Is(err, ErrInterrupted) || len(c.sums[0])+len(c.sums[1]) > 0 {
		t.Errorf("%d checksums, and %v", len(c.sums[0]), err)
	}
}

func TestWhatChecksumsDecide(t *testing.T) {
	const none = 255 // The disk has no checksum of the block.
	for _, k := range []struct {
		name              string
		repair            bool
		sums, before, end []byte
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
		c := newSummed(slices.Repeat([]bool{true}, len(k.sums))...)
		for node, sum := range k.sums {
			if copy(c.data[node][someBlock:], bytes.Repeat(k.before[node:node+1], 4096)); sum != none {
				c.sums[node][someBlock] = sum
			}
		}
		saved := slices.Clone(k.end)
		policy := Policy{Repair: k.repair, Save: func(change Change) error {
			for node, loser := range change.Losers {
				saved[node] = loser[0]
			}
			return nil
		}}
		blocks := c.learn(t, 0).Blocks
		if len(blocks) != 1 || blocks[0].Bytes != 4096 {
			t.Fatalf("%s: %+v", k.name, blocks)
		}
		if _, err := Volume(c.look).Mend(t.Context(), blocks[0], policy); err != nil || !bytes.Equal(c.at(someBlock), k.end) || !bytes.Equal(saved, k.before) {
			t.Errorf("%s: the disks have %v, saved is %v: %v", k.name, c.at(someBlock), saved, err)
		}
	}
}

// Both disks have a bad sector in a block. The one with checksums cannot check the other sectors, of which one is corrupt.
func TestAnUncheckedSectorOutvotesNobody(t *testing.T) {
	c := newSummed(false, true)
	c.learn(t, 2)
	const rotten = someBlock + 512
	c.bad[0], c.bad[1], c.data[1][rotten] = []int{someBlock + 1024}, []int{someBlock + 1024}, 1
	blocks := c.learn(t, 0).Blocks
	if !slices.ContainsFunc(blocks, Block.Differs) {
		t.Fatalf("the difference is not among %+v", blocks)
	}
	for _, b := range blocks {
		outcome, err := Volume(c.look).Mend(t.Context(), b, Policy{Repair: true, Save: func(Change) error { return nil }})
		if outcome != Left || err != nil || c.data[0][rotten] != 7 {
			t.Fatalf("at %d: outcome %v, %v, and the good copy has %d", b.Offset, outcome, err, c.data[0][rotten])
		}
	}
}

func TestARottenCopyStaysUnlessItIsSaved(t *testing.T) {
	c, full := newSummed(true, true), errors.New("full")
	c.learn(t, 2)
	c.data[1][someBlock] = 1
	_, err := Volume(c.look).Mend(t.Context(), c.learn(t, 2).Blocks[0], Policy{Save: func(Change) error { return full }})
	if !errors.Is(err, full) || c.data[1][someBlock] != 1 {
		t.Errorf("the disks have %v: %v", c.at(someBlock), err)
	}
}

func TestGivingUpTakesNothingFromARottenCopy(t *testing.T) {
	c := newSummed(true, true)
	c.learn(t, 2)
	c.data[0][someBlock], c.bad[1] = 1, []int{someBlock + 512}
	want, saved := bytes.Repeat([]byte{7}, 4096), Change{}
	clear(want[512:1024])
	rotten := sha256.Sum256(c.data[0][someBlock:][:4096])
	_, err := Volume(c.look).Mend(t.Context(), c.learn(t, 2).Blocks[0], Policy{GiveUp: true, Save: func(c Change) error { saved = c; return nil }})
	if err != nil || !bytes.Equal(c.data[0][someBlock:][:4096], want) || sha256.Sum256(saved.Losers[0]) != rotten {
		t.Errorf("the disks have %v: %v", c.at(someBlock), err)
	}
}
