package splitbrain

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/internal/cli/refusal"
)

// This file implements "urbdadm split-brain-image", which rebuilds the volume as the victim had it, so that files can
// be recovered. The victim is the node whose changes were discarded in favour of the kept node's. The image is a copy
// of the base, which is the present disk or a snapshot of it, with the victim's saved blocks written over it. It is
// exact only if no other block has changed since, which a digest of the whole volume shows.

// RefuseInexact returns the error for an image that may mix the discarded data with later writes.
func RefuseInexact(why string) error {
	return refusal.Because("%s", why).
		Then("Name a snapshot of the lower disk from before the repair with --base. With --force, later writes show in the image, and may damage files in it.")
}

// Image says what is known of an image that was built.
type Image struct {
	IsExact       bool          // It has the digest that the volume had.
	IsComplete    bool          // The file also had the victim's content of the blocks that only the kept node had changed.
	CorruptBlocks CorruptBlocks // The blocks of the base that fail their checksums.
}

// BuildImage creates the file path as a copy of base with the saved blocks put back. Unless mayBeMixed is set, it fails
// and removes the file in two cases: a block taken from base fails its stored checksum, or the image does not match the
// digest in the header.
func (s *Saved) BuildImage(ctx context.Context, base, path string, mayBeMixed bool) (built Image, err error) {
	volume, err := os.Open(base)
	if err != nil {
		return built, err
	}
	defer volume.Close()
	if size, err := volume.Seek(0, io.SeekEnd); err != nil {
		return built, err
	} else if uint64(size) < s.Size {
		return built, fmt.Errorf("%s has %d bytes, and the volume had %d: this is not its disk. Name the right one with --base", base, size, s.Size)
	}
	if err := dropCache(volume); err != nil {
		return built, err
	}
	image, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o600)
	if errors.Is(err, os.ErrExist) {
		return built, fmt.Errorf("%s exists, and is not overwritten: name a new file", path)
	}
	if err != nil {
		return built, err
	}
	checked := newCheckedDisk(volume)
	built.IsComplete, err = s.fill(ctx, image, checked)
	built.CorruptBlocks = checked.corrupt
	if err == nil && len(built.CorruptBlocks) > 0 && !mayBeMixed {
		err = refusal.Because("on %s, %v", base, built.CorruptBlocks).
			Then("'urbdadm scrub %s' repairs such blocks from another disk. Repeat the command then. With --force, the image gets them as they are.", s.Resource)
	}
	if err == nil && s.Digest != "" {
		var digest string
		digest, err = digestOf(ctx, image, s.Size)
		built.IsExact = digest == s.Digest
		if err == nil && !built.IsExact && !mayBeMixed {
			err = RefuseInexact("blocks that were not saved have changed on " + base + ", so the image would be a mix of both sides")
		}
	}
	if err = errors.Join(err, image.Sync(), image.Close()); err != nil {
		return built, errors.Join(err, os.Remove(path))
	}
	return built, nil
}

func (s *Saved) fill(ctx context.Context, image *os.File, volume *checkedDisk) (complete bool, err error) {
	if err := image.Truncate(int64(s.Size)); err != nil {
		return false, err
	}
	out := spaceCheckingWriter{image}
	buf, zero := make([]byte, maxRecord), make([]byte, maxRecord)
	for at := uint64(0); at < s.Size; at += maxRecord {
		chunk := buf[:min(maxRecord, s.Size-at)]
		if _, err := volume.ReadAt(chunk, int64(at)); err != nil || ctx.Err() != nil {
			return false, errors.Join(err, ctx.Err())
		}
		if bytes.Equal(chunk, zero[:len(chunk)]) {
			continue // The image is sparse.
		}
		if _, err := out.WriteAt(chunk, int64(at)); err != nil {
			return false, err
		}
	}
	if err := s.copyPart(ownBlocks, overlayWriter{out, volume}); err != nil {
		return false, err
	}
	if err = s.copyPart(peerBlocks, overlayWriter{out, volume}); errors.Is(err, errDamaged) {
		return false, nil
	}
	return err == nil, err
}

// overlayWriter writes saved blocks over those of the base.
type overlayWriter struct {
	image io.WriterAt
	base  *checkedDisk
}

func (o overlayWriter) WriteAt(p []byte, offset int64) (int, error) {
	o.base.replaced(offset, len(p))
	return o.image.WriteAt(p, offset)
}

// spaceCheckingWriter writes to a file, and fails before it would fill the file system.
type spaceCheckingWriter struct{ file *os.File }

func (c spaceCheckingWriter) WriteAt(p []byte, offset int64) (int, error) {
	dir := filepath.Dir(c.file.Name())
	if free, err := freeBytes(dir); err != nil {
		return 0, err
	} else if free < uint64(len(p)) {
		return 0, fmt.Errorf("%s has no room for the image: name a file on a larger file system", dir)
	}
	return c.file.WriteAt(p, offset)
}

// freeBytes is what may be written below dir. Some room is left for other programs.
func freeBytes(dir string) (uint64, error) {
	var fs unix.Statfs_t
	if err := unix.Statfs(dir, &fs); err != nil {
		return 0, fmt.Errorf("%s: %w", dir, err)
	}
	free, reserve := fs.Bavail*uint64(fs.Bsize), min(256<<20, fs.Blocks*uint64(fs.Bsize)/20)
	return free - min(free, reserve), nil
}

// dropCache has the next reads come from the device: the daemon writes past the page cache.
func dropCache(f *os.File) error {
	if err := unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED); err != nil {
		return fmt.Errorf("dropping the cache of %s: %w", f.Name(), err)
	}
	return nil
}
