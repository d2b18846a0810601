package restore

import (
	"bytes"
	"context"
	"io"
	"math/rand/v2"
	"os"
	"testing"

	"github.com/urbd/urbd/internal/backup"
	"github.com/urbd/urbd/internal/backup/block"
	"github.com/urbd/urbd/internal/backup/folder"
	"github.com/urbd/urbd/internal/view"
)

// memoryState is a state with one volume. It hands on its blocks shift places too late.
type memoryState struct {
	backup.Reader
	data  []byte
	shift int64
}

func (s memoryState) block(number int64) []byte {
	return s.data[number*block.Size : min((number+1)*block.Size, int64(len(s.data)))]
}

func (s memoryState) Differences(_ context.Context, _ int, present io.ReaderAt, _ string, found func(block.Run), _ folder.Progress) error {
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
			if b.Hash(); b.Hashes[0] != (block.Hash{}) {
				if err := take(&b); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

// A file stands in for the block device, whose head is erased and has to come back although it does not differ.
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
		unseen := func(string) folder.Progress { return func(_, _ int64) {} }
		d, err := findDifferences(t.Context(), memoryState{data: want[:size], shift: shift}, folder.Volume{Size: size}, to.(readableTarget), "", unseen)
		if err != nil {
			t.Fatal(err)
		}
		written, err := d.write(t.Context(), to, unseen(""))
		got, _ := os.ReadFile(path)
		if shift != 0 && err == nil {
			t.Error("blocks that nobody has asked for were taken")
		} else if shift == 0 && (err != nil || written != headSize+changed || !bytes.Equal(got, want)) {
			t.Errorf("%d bytes were written in place of %d (%v). The disk is right: %v", written, headSize+changed, err, bytes.Equal(got, want))
		}
	}
}
