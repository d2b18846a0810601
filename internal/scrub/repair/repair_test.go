package repair

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/urbd/urbd/replication/compare"
)

const volumeBytes = 2 << 20

// copies are disks in memory that answer looks as the core does.
type copies struct {
	data       [][]byte
	bad        [][]int // The offsets of each disk's bad sectors.
	configured int
	staysBad   bool
	givenUp    uint32
	failed     int // How many reads have failed.
	before     func(compare.Request)
	hasWriter  bool
}

func newCopies(good, configured int) *copies {
	c := &copies{bad: make([][]int, good), configured: configured}
	for range good {
		c.data = append(c.data, bytes.Repeat([]byte{7}, volumeBytes))
	}
	return c
}

func (c *copies) comparison(_ context.Context, r compare.Request, data []byte) (compare.Result, error) {
	if c.before != nil {
		c.before(r)
	}
	from := int(r.Sector.Bytes())
	end := from + int(r.Bytes)
	isInside := func(at int) bool { return at >= from && at < end }
	seen := compare.Result{Disks: c.configured, Block: 512, HasOtherPrimary: c.hasWriter}
	for node, disk := range c.data {
		if r.Kind == compare.Data && node != int(r.From) {
			continue
		}
		answer := compare.Copy{Node: uint8(node), IsUnreadable: slices.ContainsFunc(c.bad[node], isInside)}
		if answer.IsUnreadable {
			c.failed, c.givenUp = c.failed+1, c.givenUp|r.Tested&(1<<node)
		} else {
			answer.Digest = sha256.Sum256(disk[from:end])
			if r.Kind == compare.Data {
				copy(data, disk[from:end])
			}
		}
		seen.Copies = append(seen.Copies, answer)
	}
	if r.Expected == nil {
		return seen, nil
	}
	if !slices.Equal(seen.Copies, r.Expected) {
		return compare.Result{Outcome: compare.Changed}, nil
	}
	for node, disk := range c.data {
		copy(disk[from:end], data)
		if !c.staysBad {
			c.bad[node] = slices.DeleteFunc(c.bad[node], isInside)
		}
	}
	return compare.Result{Outcome: compare.Replaced}, nil
}

func (c *copies) compare(t *testing.T) []Block {
	t.Helper()
	report, err := Volume(c.comparison).Compare(t.Context(), Range{Bytes: volumeBytes})
	if err != nil || report.Copies != len(c.data) || report.Disks != c.configured {
		t.Fatalf("%+v, %v", report, err)
	}
	return report.Blocks
}

// at returns the byte that each disk has at an offset, with 0 for a bad sector.
func (c *copies) at(offset int) (all []byte) {
	for node, disk := range c.data {
		all = append(all, disk[offset])
		if slices.Contains(c.bad[node], offset) {
			all[node] = 0
		}
	}
	return all
}

func TestWhoWins(t *testing.T) {
	const offset = 1<<20 + 5*4096
	second := uint8(1)
	for _, k := range []struct {
		configured  int
		policy      Policy
		before, end []byte // 0 is a bad sector.
	}{
		{2, Policy{}, []byte{0, 7}, []byte{7, 7}},
		{3, Policy{}, []byte{0, 0, 7}, []byte{7, 7, 7}},
		{3, Policy{}, []byte{1, 7, 7}, []byte{1, 7, 7}},
		{3, Policy{Repair: true}, []byte{1, 7, 7}, []byte{7, 7, 7}},
		{3, Policy{Repair: true}, []byte{1, 0, 7}, []byte{1, 0, 7}},
		{3, Policy{Repair: true}, []byte{1, 2, 7}, []byte{1, 2, 7}},
		{2, Policy{Repair: true}, []byte{1, 7}, []byte{1, 7}},
		{4, Policy{Repair: true}, []byte{1, 7, 7}, []byte{1, 7, 7}},
		{5, Policy{Repair: true}, []byte{1, 0, 7, 7, 7}, []byte{7, 7, 7, 7, 7}},
		{2, Policy{Keep: &second}, []byte{1, 7}, []byte{7, 7}},
		{3, Policy{Keep: &second, Repair: true}, []byte{1, 0, 7}, []byte{1, 0, 7}},
		{1, Policy{Repair: true}, []byte{0}, []byte{0}},
		{2, Policy{GiveUp: true}, []byte{0, 7}, []byte{7, 7}},
	} {
		c := newCopies(len(k.before), k.configured)
		for node, fill := range k.before {
			c.data[node][offset] = max(fill, 1)
			if fill == 0 {
				c.bad[node] = []int{offset}
			}
		}
		saved := 0
		k.policy.Save = func(change Change) error {
			saved++
			if !bytes.Equal(c.at(offset), k.before) || change.Losers[0][0] != 1 || change.Winner[0] != 7 {
				t.Errorf("%v: saved too late, or the wrong data", k.before)
			}
			return nil
		}
		changes := !bytes.Equal(k.before, k.end)
		for _, b := range c.compare(t) {
			if outcome, err := Volume(c.comparison).Repair(t.Context(), b, k.policy); err != nil || (outcome == Repaired) != changes {
				t.Errorf("%v: outcome %d, %v", k.before, outcome, err)
			}
		}
		if got := c.at(offset); !bytes.Equal(got, k.end) || (saved == 1) != (changes && k.before[0] == 1) {
			t.Errorf("%v of %d disks became %v, want %v; saved %d times", k.before, k.configured, got, k.end, saved)
		}
	}
}

func TestABadSectorIsReadThreeTimes(t *testing.T) {
	c := newCopies(2, 2)
	c.bad[1] = []int{70_000}
	if blocks := c.compare(t); len(blocks) != 1 || blocks[0].Range != (Range{17 * 4096, 4096}) || c.failed != 3 {
		t.Errorf("%+v after %d failed reads", blocks, c.failed)
	}
}

func TestGivingUpCostsOnlyTheBadSector(t *testing.T) {
	c := newCopies(1, 2)
	c.bad[0] = []int{4608}
	for _, b := range c.compare(t) {
		if outcome, err := Volume(c.comparison).Repair(t.Context(), b, Policy{GiveUp: true}); outcome != Repaired {
			t.Fatal(outcome, err)
		}
	}
	if zeroes := bytes.Count(c.data[0], []byte{0}); zeroes != 512 || c.data[0][4608] != 0 || len(c.bad[0]) > 0 {
		t.Errorf("%d bytes are zero, and %v are bad", zeroes, c.bad[0])
	}
}

func TestNothingChangesIfTheLoserIsNotSaved(t *testing.T) {
	c := newCopies(3, 3)
	c.data[0][9] = 1
	full := errors.New("no space")
	outcome, err := Volume(c.comparison).Repair(t.Context(), c.compare(t)[0], Policy{Repair: true, Save: func(Change) error { return full }})
	if outcome != Left || !errors.Is(err, full) || c.data[0][9] != 1 {
		t.Error(outcome, err, c.at(9))
	}
}

func TestAWriteAtAnyMomentIsKept(t *testing.T) {
	for moment := range 3 {
		c := newCopies(3, 3)
		c.data[0][9] = 1
		b, comparisons := c.compare(t)[0], 0
		c.before = func(compare.Request) {
			comparisons++
			if comparisons == moment+1 {
				c.data[0][9], c.data[1][9], c.data[2][9] = 9, 9, 9
			}
		}
		outcome, err := Volume(c.comparison).Repair(t.Context(), b, Policy{Repair: true, Save: func(Change) error { return nil }})
		if outcome != Changed || err != nil || !bytes.Equal(c.at(9), []byte{9, 9, 9}) {
			t.Error(moment, outcome, err, c.at(9))
		}
	}
}

func TestOneDiskAtATimeIsGivenUp(t *testing.T) {
	c := newCopies(3, 3)
	c.bad[1], c.bad[2], c.staysBad = []int{0}, []int{0}, true
	if _, err := Volume(c.comparison).Repair(t.Context(), c.compare(t)[0], Policy{}); err != nil || c.givenUp != 1<<1 {
		t.Errorf("given up: %b, %v", c.givenUp, err)
	}
}

func TestUndo(t *testing.T) {
	for _, isWritten := range []bool{false, true} {
		c := newCopies(3, 3)
		c.data[2][9] = 1
		var saved Change
		v := Volume(c.comparison)
		if _, err := v.Repair(t.Context(), c.compare(t)[0], Policy{Repair: true, Save: func(c Change) error { saved = c; return nil }}); err != nil {
			t.Fatal(err)
		}
		want := "1 [1 1 1] <nil>"
		if isWritten {
			c.data[0][10], c.data[1][10], c.data[2][10] = 9, 9, 9
			want = "2 [7 7 7] <nil>"
		}
		outcome, err := v.Undo(t.Context(), saved, 2)
		if got := fmt.Sprint(outcome, c.at(9), err); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}

func TestAWriteOfAnotherPrimaryIsNoDifference(t *testing.T) {
	c := newCopies(2, 2)
	c.hasWriter, c.data[1][8192] = true, 1
	c.before = func(compare.Request) { c.data[0][0]++ }
	if blocks := c.compare(t); len(blocks) != 1 || blocks[0].Offset != 8192 {
		t.Errorf("%+v", blocks)
	}
}
