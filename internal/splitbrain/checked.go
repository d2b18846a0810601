package splitbrain

import (
	"fmt"
	"io"
	"os"
	"slices"

	"github.com/urbd/urbd/internal/prose"
	"github.com/urbd/urbd/replication/checksum"
	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/md/mdfile"
)

// checkedDisk reads a lower disk directly, and records the blocks that fail their stored checksums. It still returns
// those blocks, because the split-brain victim has no other copy of its own writes.
type checkedDisk struct {
	file    *os.File
	plan    *checksum.Plan // It is nil if the disk has no checksums.
	page    []byte         // It has the checksums from pageAt on, or is nil.
	pageAt  int64
	corrupt CorruptBlocks
}

// CorruptBlocks has the offsets of blocks that fail their checksums, in ascending order.
type CorruptBlocks []int64

func (r CorruptBlocks) String() string {
	if len(r) == 1 {
		return fmt.Sprintf("the block at offset %d does not fit its checksum", r[0])
	}
	const mostNamed = 10
	var offsets []string
	for _, at := range r[:min(len(r), mostNamed)] {
		offsets = append(offsets, fmt.Sprint(at))
	}
	if len(r) > mostNamed {
		offsets = append(offsets, fmt.Sprintf("%d more", len(r)-mostNamed))
	}
	return "the blocks at the offsets " + prose.List(offsets, "and") + " do not fit their checksums"
}

// newCheckedDisk takes any file. Only one with internal meta data can have checksums.
func newCheckedDisk(file *os.File) *checkedDisk {
	d := &checkedDisk{file: file, pageAt: -1}
	if capacity, err := file.Seek(0, io.SeekEnd); err == nil {
		if f, err := mdfile.Open(mdfile.Location{Device: file, Placement: md.Internal, Capacity: uint64(capacity)}); err == nil {
			d.plan = f.StoredChecksums()
		}
	}
	return d
}

// ReadAt takes offsets of whole blocks, in ascending order.
func (d *checkedDisk) ReadAt(p []byte, offset int64) (int, error) {
	n, err := d.file.ReadAt(p, offset)
	for done := 0; d.plan != nil && done+checksum.BlockBytes <= n; done += checksum.BlockBytes {
		if block, at := p[done:][:checksum.BlockBytes], offset+int64(done); !d.fits(block, at) && d.failsAgain(block, at) {
			d.corrupt = append(d.corrupt, at)
		}
	}
	return n, err
}

func (d *checkedDisk) checksumOf(at int64) checksum.Sum {
	if pageAt := at - at%checksum.PageBytes; pageAt != d.pageAt {
		d.pageAt, d.page = pageAt, d.plan.StoredPage(uint64(at), d.read)
	}
	if d.page == nil {
		return checksum.Unknown
	}
	return checksum.At(d.page, int((at-d.pageAt)/checksum.BlockBytes))
}

func (d *checkedDisk) read(block []byte, at uint64) bool {
	_, err := d.file.ReadAt(block, int64(at))
	return err == nil
}

func (d *checkedDisk) fits(block []byte, at int64) bool {
	sum := d.checksumOf(at)
	return sum == checksum.Unknown || sum == checksum.Of(block)
}

// failsAgain reads a block again, and then its checksum, to rule out a race. The daemon may be writing to the disk, but
// it invalidates the stored checksum before it changes a block.
func (d *checkedDisk) failsAgain(block []byte, at int64) bool {
	first, again := d.checksumOf(at), make([]byte, len(block))
	if dropCache(d.file) != nil || !d.read(again, uint64(at)) {
		return true
	}
	copy(block, again)
	if dropCache(d.file) != nil {
		return true
	}
	*d = checkedDisk{file: d.file, plan: newCheckedDisk(d.file).plan, pageAt: -1, corrupt: d.corrupt}
	return d.plan != nil && d.checksumOf(at) == first && !d.fits(block, at)
}

// replaced forgets the corrupt blocks in a range whose content no longer comes from the disk.
func (d *checkedDisk) replaced(offset int64, length int) {
	from, _ := slices.BinarySearch(d.corrupt, offset)
	end, _ := slices.BinarySearch(d.corrupt, offset+int64(length))
	d.corrupt = slices.Delete(d.corrupt, from, end)
}
