package restore

import (
	"bytes"
	"context"
	"io"
	"math/rand/v2"
	"os"
	"slices"
	"testing"

	"github.com/urbd/urbd/internal/backup"
	"github.com/urbd/urbd/internal/backup/block"
	"github.com/urbd/urbd/internal/backup/model"
	"github.com/urbd/urbd/internal/view"
)

// memoryState is a backup with one volume. It hands on its blocks shift places too late.
type memoryState struct {
	backup.Reader
	data  []byte
	shift int64
}

func (s memoryState) block(number int64) []byte {
	return s.data[number*block.Size : min((number+1)*block.Size, int64(len(s.data)))]
}

func (s memoryState) Differences(_ context.Context, _ int, present io.ReaderAt, _ string, found func(block.Run), _ model.Progress) error {
	has := view.Buffer(block.Size)
	for number := range block.Count(int64(len(s.data))) {
		if _, err := present.ReadAt(has, number*block.Size); err != nil {
			return err
		} else if !bytes.HasPrefix(has, s.block(number)) {
			found(block.Run{First: number, Count: 1})
		}
	}
	return nil
}

func (s memoryState) ReadRuns(_ context.Context, _ int, runs []block.Run, take func(*block.Batch) error) error {
	for _, r := range runs {
		for number := r.First; number < r.End() && take != nil; number++ {
			b := block.Batch{Runs: []block.Run{{First: number + s.shift, Count: 1}}, Data: make([]byte, block.Size)}
			copy(b.Data, s.block(number))
			b.Hash()
			if b.Hashes[0] != (block.Hash{}) {
				if err := take(&b); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

// A file stands in for the block device, whose head is erased and has to come back also where it does not differ.
func TestDiskGetsItsHeadAndTheDifferences(t *testing.T) {
	const size = 24<<20 + 512
	want := make([]byte, size+block.Size)
	_, _ = rand.NewChaCha8([32]byte{}).Read(want)
	clear(want[2<<20:][:3*block.Size])
	has, changed := bytes.Clone(want), int64(0)
	for at := 2 << 20; at < size; at += 2 * block.Size { // These are more runs than one request has. The last is the volume's end.
		has[at]++
		changed += int64(min(block.Size, size-at))
	}
	clear(want[5*block.Size:][:block.Size]) // The head differs in a block of zeroes, and in one with data.
	has[7*block.Size]++
	changed += 2 * block.Size
	for _, shift := range []int64{0, 1} {
		path := t.TempDir() + "/disk"
		if err := os.WriteFile(path, has, 0o600); err != nil {
			t.Fatal(err)
		}
		to, err := openDisk(path, size)
		if err != nil {
			t.Fatal(err)
		}
		defer to.Close()
		unseen := func(string) model.Progress { return func(_, _ int64) {} }
		d, err := findDifferences(t.Context(), memoryState{data: want[:size], shift: shift}, model.Volume{Size: size}, to.(readableTarget), "", unseen)
		if err != nil {
			t.Fatal(err)
		}
		written, err := d.write(t.Context(), to, unseen(""))
		got, _ := os.ReadFile(path)
		if shift != 0 && err == nil {
			t.Error("blocks that nobody has asked for were taken")
		} else if shift == 0 && (err != nil || written != changed || !bytes.Equal(got, want)) {
			t.Errorf("%d bytes were written in place of %d (%v). The disk is right: %v", written, changed, err, bytes.Equal(got, want))
		}
	}
}

// A grain of this volume has 256 KiB, and only a flood of differences is rounded to grains.
func TestDifferencesOfALargeVolumeAreSingleBlocks(t *testing.T) {
	d := &differences{volume: model.Volume{Size: 10 << 40}}
	for _, r := range []block.Run{{First: 900, Count: 1}, {First: 5, Count: 3, IsZero: true}, {First: 6, Count: 1}, {First: 8, Count: 1}} {
		d.add(r)
	}
	if got, want := slices.Concat(slices.Collect(d.requests())...), []block.Run{{First: 5, Count: 4}, {First: 900, Count: 1}}; !slices.Equal(got, want) {
		t.Errorf("it asks for %v, want %v", got, want)
	}
	for i := range int64(block.MostListed) {
		d.add(block.Run{First: 1024 + 2*i, Count: 1})
	}
	want := []block.Run{{Count: 64}, {First: 896, Count: 64}, {First: 1024, Count: 2 * block.MostListed}}
	var got []block.Run
	for first, end := range d.ranges {
		got = append(got, block.Run{First: first, Count: end - first})
	}
	if !slices.Equal(got, want) {
		t.Errorf("after a flood it asks for %v, want %v", got, want)
	}
}
