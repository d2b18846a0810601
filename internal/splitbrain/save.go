package splitbrain

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/urbd/urbd/internal/atomicfile"
	"github.com/urbd/urbd/internal/prose"
	"github.com/urbd/urbd/replication/bitmap"
	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/md/mdfile"
	"github.com/urbd/urbd/replication/unit"
)

// This file copies the blocks that the repair of a split brain is about to discard from the lower disk into a file;
// savefile.go has the format. It takes the blocks from the on-disk bitmap, so the disk has to be detached. It runs
// twice for each volume: for this node's own changes, and then for the blocks that only the peer has changed.

// Disk says where a volume and its meta data are on this node.
type Disk struct {
	Volume     int
	Data, Meta string // paths; the same for internal meta data
	Placement  md.Placement
}

// savedVolume is the file with the saved blocks of one volume, while a repair writes it.
type savedVolume struct {
	disk    Disk
	path    string
	header  Header
	saved   *bitmap.Bitmap // the blocks that the file has; nil before the first part
	corrupt CorruptBlocks  // of the part that was saved last
}

// save appends the blocks that are out of sync with a peer and that the file lacks, and makes
// them stable. The disk has to be detached.
func (r *savedVolume) save(ctx context.Context, which part, peer int) error {
	data, err := openLower(r.disk.Data)
	if err != nil {
		return err
	}
	defer data.Close()
	meta := data
	if r.disk.Meta != r.disk.Data {
		if meta, err = openLower(r.disk.Meta); err != nil {
			return err
		}
		defer meta.Close()
	}
	blocks, size, err := outOfSync(meta, r.disk.Placement, peer)
	if err != nil {
		return fmt.Errorf("reading the bitmap on %s: %w", r.disk.Meta, err)
	}
	if which == ownBlocks {
		r.header.Size = size
		if size <= MaxDigested {
			r.header.Digest, _ = digestOf(ctx, data, size) // A bad sector must not prevent the repair.
		}
	} else {
		for first, end := range runs(r.saved, 0) {
			blocks.Clear(0, min(first, blocks.Bits()), min(end, blocks.Bits()))
		}
	}
	if err := checkRoom(filepath.Dir(r.path), blocks.Weight(0)*unit.BlockSize); err != nil {
		return err
	}
	checked := newCheckedDisk(data)
	if err := r.appendPart(ctx, which, checked, blocks); err != nil {
		return fmt.Errorf("saving blocks to %s: %w", r.path, err)
	}
	r.saved, r.corrupt = blocks, checked.corrupt
	return nil
}

func openLower(path string) (*os.File, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	if err := dropCache(f); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}

// outOfSync returns, in slot 0, the blocks that a resync with a peer would copy by these meta
// data, and the size of the volume in bytes.
func outOfSync(dev *os.File, placement md.Placement, peer int) (*bitmap.Bitmap, uint64, error) {
	capacity, err := dev.Seek(0, io.SeekEnd)
	if err != nil {
		return nil, 0, err
	}
	f, err := mdfile.Open(mdfile.Location{Device: dev, Placement: placement, Capacity: uint64(capacity)})
	if err != nil {
		return nil, 0, err
	}
	all, err := f.LoadBitmap()
	if err != nil {
		return nil, 0, err
	}
	if f.Super.Unclean() && f.Super.Flags&md.PrimaryInd != 0 {
		log, err := f.ReplayAL()
		if err != nil {
			return nil, 0, err
		}
		md.Apply(all, log.Extents)
	}
	if f.Super.Version == md.V08 {
		peer = 0
	}
	record, blocks := f.Super.Peers[peer], bitmap.New(all.Bits(), 1, nil)
	if record.BitmapIndex < 0 || record.Flags&md.PeerFullSync != 0 {
		blocks.SetAll(0)
	} else {
		for first, end := range runs(all, int(record.BitmapIndex)) {
			blocks.Set(0, first, end)
		}
	}
	return blocks, f.Super.EffectiveSize.Bytes(), nil
}

// runs yields the ranges of set bits.
func runs(b *bitmap.Bitmap, slot int) func(yield func(first, end unit.Bit) bool) {
	return func(yield func(first, end unit.Bit) bool) {
		for first := unit.Bit(0); first < b.Bits(); {
			end, set := b.Run(slot, first)
			if set && !yield(first, end) {
				return
			}
			first = end
		}
	}
}

func (r *savedVolume) appendPart(ctx context.Context, which part, data io.ReaderAt, blocks *bitmap.Bitmap) (err error) {
	flags := os.O_WRONLY | os.O_APPEND
	if which == ownBlocks {
		flags |= os.O_CREATE | os.O_EXCL
	}
	file, err := os.OpenFile(r.path, flags, 0o600)
	if err != nil {
		return err
	}
	defer func() {
		if err = errors.Join(err, file.Close()); err != nil && which == ownBlocks {
			err = errors.Join(err, os.Remove(r.path))
		}
	}()
	out, buf := bufio.NewWriterSize(file, maxRecord), make([]byte, maxRecord)
	if which == ownBlocks {
		if err := writeHeader(out, r.header); err != nil {
			return err
		}
	}
	for first, last := range runs(blocks, 0) {
		end := min(uint64(last)*unit.BlockSize, r.header.Size)
		for at := uint64(first) * unit.BlockSize; at < end; at += maxRecord {
			chunk := buf[:min(maxRecord, end-at)]
			if _, err := data.ReadAt(chunk, int64(at)); err != nil || ctx.Err() != nil {
				return errors.Join(err, context.Cause(ctx))
			}
			if err := writeRecord(out, at, chunk); err != nil {
				return err
			}
		}
	}
	return errors.Join(writeRecord(out, uint64(which), nil), out.Flush(), file.Sync(), atomicfile.SyncParents(r.path, 3))
}

// checkRoom refuses if blocks of that many bytes do not fit below dir.
func checkRoom(dir string, bytes uint64) error {
	need := bytes + bytes/unit.BlockSize*recordHead + unit.BlockSize
	free, err := freeBytes(dir)
	if err == nil && free < need {
		return fmt.Errorf("%s has room for %s, and the blocks that will be overwritten take %s. Make room, or name another folder with --save-to", dir, prose.Size(free), prose.Size(need))
	}
	return err
}
