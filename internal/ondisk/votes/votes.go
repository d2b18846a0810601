// Package votes keeps a node's votes on stable storage, one file for each volume:
//
//	/var/lib/urbd/votes/RESOURCE/NODE-ID.VOLUME
//
// A file is one sector of 512 bytes, which is overwritten in place. A disk writes a sector whole or not at
// all, and a full file system does not keep it from doing so, except for Btrfs (spare.go). All numbers are big-endian.
//
//	bytes 0 to 7      "urbdvote"
//	bytes 8 and 9     the version of this format, 1
//	bytes 10 and 11   the length of the vote
//	from byte 12      the vote, and then zeroes
//	bytes 492 to 507  the annex, or zeroes
//	bytes 508 to 511  the CRC-32C of all bytes before them
//
// The annex is what a vote remembers of its node's disk. Callers get it as the last 16 bytes of a vote of more than 195
// bytes. The length in the file leaves it out, and a file that 0.3 has stored has none.
package votes

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/internal/atomicfile"
	"github.com/urbd/urbd/internal/filelock"
	"github.com/urbd/urbd/internal/statefile"
	"github.com/urbd/urbd/internal/stored"
)

const (
	magic   = "urbdvote"
	version = 1
	size    = 512
	dataAt  = 12
	sumAt   = size - 4

	longestWithoutAnnex = 195
	annexSize           = 16
	annexAt             = sumAt - annexSize
)

// castagnoli returns the table of CRC-32C. It is built at its first use, so that no command pays for it at its start.
func castagnoli() *crc32.Table { return crc32.MakeTable(crc32.Castagnoli) }

// Dir returns the directory with the votes of a resource.
func Dir(varLib, resource string) string { return statefile.Votes.Path(varLib, resource) }

// File returns the name of the file with a volume's vote.
func File(varLib, resource string, nodeID, volume uint32) string {
	return statefile.Vote.Path(varLib, resource, nodeID, volume)
}

// Load returns the vote in a file, or nil if there is no such file. The vote is on stable storage when
// Load returns, even if the daemon that wrote it died before its flush. Load waits for a store that is under way,
// also in another process, because that store would otherwise overwrite a later vote.
func Load(file string) ([]byte, error) { return load(file, decodeVote) }

var voteFile = stored.Kind{Limit: spareSize, Next: "It counts as lost when the resource comes up, and is recovered from the peers. So keep them up when you next restart this node"}

// Check returns the errors of a vote's file and of its high-water marks. Unlike Load it changes nothing, and waits for
// no store. So it reads a file a second time before it reports damage.
func Check(file string) []error {
	check := func(file string, decode func([]byte) ([]byte, error)) error {
		b, err := voteFile.ReadBytes(file)
		if err != nil {
			return err
		}
		if _, err := decode(b); err != nil && voteFile.Has(file, b) {
			return voteFile.Refuse(file, err)
		}
		return nil
	}
	return []error{check(file, decodeVote), check(HighWaterFile(file), decodeHighWater), check(GenerationFile(file), decodeHighWater)}
}

func load(file string, decode func([]byte) ([]byte, error)) ([]byte, error) {
	unlock, err := lock(file, filelock.Wait)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	if !IsHighWater(filepath.Base(file)) {
		keepSpares(file) // A vote that 0.3 has stored has none.
	}
	unlock()
	f, err := voteFile.Open(file, os.O_RDONLY, 0)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	defer f.Close()
	// After a failed write, the page cache may keep the new vote as if it had been written. Only the disk's vote counts.
	if err := errors.Join(f.Sync(), syncParents(file), unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED)); err != nil {
		return nil, err
	}
	b, err := voteFile.ReadAll(file, f)
	if err != nil {
		return nil, err
	}
	vote, err := decode(b)
	if err != nil {
		return nil, voteFile.Refuse(file, err)
	}
	return vote, nil
}

func decodeVote(b []byte) ([]byte, error) {
	b = withoutPadding(b)
	switch {
	case len(b) >= dataAt && string(b[:len(magic)]) == magic && binary.BigEndian.Uint16(b[8:]) > version:
		return nil, fmt.Errorf("it has format version %d, and this urbd knows only version %d", binary.BigEndian.Uint16(b[8:]), version)
	case len(b) != size:
		return nil, fmt.Errorf("it is torn: it does not have %d bytes", size)
	case string(b[:len(magic)]) != magic || binary.BigEndian.Uint32(b[sumAt:]) != crc32.Checksum(b[:sumAt], castagnoli()):
		return nil, errors.New("it is damaged: its checksum is wrong")
	}
	end := dataAt + int(binary.BigEndian.Uint16(b[10:]))
	if end > annexAt {
		return nil, errors.New("it is damaged: its vote is longer than the file")
	}
	if annex := b[annexAt:sumAt]; [annexSize]byte(annex) != [annexSize]byte{} {
		return slices.Concat(b[dataAt:end], annex), nil
	}
	return b[dataAt:end], nil
}

// Store puts a vote on stable storage, in the place of the one that the file has.
// It first locks Load out, and then fails if ctx has ended. So a Load that begins after the end of ctx sees the last
// vote that is ever stored with that ctx.
func Store(ctx context.Context, file string, vote []byte) error {
	if dataAt+len(vote) > sumAt {
		panic("votes: a vote does not fit into a sector")
	}
	b := make([]byte, size)
	if end := len(vote) - annexSize; len(vote) > longestWithoutAnnex {
		copy(b[annexAt:], vote[end:])
		vote = vote[:end]
	}
	copy(b, magic)
	binary.BigEndian.PutUint16(b[8:], version)
	binary.BigEndian.PutUint16(b[10:], uint16(len(vote)))
	copy(b[dataAt:], vote)
	binary.BigEndian.PutUint32(b[sumAt:], crc32.Checksum(b[:sumAt], castagnoli()))

	return whileLocked(ctx, file, func() error { return put(file, b) })
}

// put stores the sector of a vote.
func put(file string, b []byte) error {
	info, err := os.Stat(file)
	if err != nil || !isSector(info) {
		err = create(file, b)
	} else {
		err = write(file, 0, b)
	}
	if errors.Is(err, unix.ENOSPC) || errors.Is(err, unix.EDQUOT) {
		err = putWithoutRoom(file, b, err)
	}
	if err == nil {
		keepSpares(file)
	}
	return err
}

func isSector(info fs.FileInfo) bool { return info.Mode().IsRegular() && info.Size() == size }

// Probe finds out whether Store would succeed, and leaves the vote as it is. No Store of the same file may run
// meanwhile. It treats ctx as Store does.
func Probe(ctx context.Context, file string) error {
	return whileLocked(ctx, file, func() error {
		b, err := voteFile.ReadBytes(file)
		if b = withoutPadding(b); err == nil && len(b) == size {
			return put(file, b)
		}
		if err := write(file+".new", os.O_CREATE|os.O_TRUNC, make([]byte, size)); err != nil {
			return err
		}
		return os.Remove(file + ".new")
	})
}

// whileLocked makes the directory of a vote, locks Load out, and calls change unless ctx has ended.
func whileLocked(ctx context.Context, file string, change func() error) error {
	unlock, err := lock(file, filelock.WaitShared) // Nodes that share the directory do not wait for each other's stores.
	if err != nil {
		dir := filepath.Dir(file)
		if err := os.MkdirAll(filepath.Dir(dir), 0o755); err != nil {
			return err
		}
		if err := os.MkdirAll(dir, 0o700); err != nil {
			return err
		}
		unlock, err = lock(file, filelock.WaitShared)
	}
	if err != nil {
		return err
	}
	defer unlock()
	if err := ctx.Err(); err != nil {
		return err
	}
	return change()
}

// lock waits for a lock on the directory of a vote. The file itself may not exist yet, or be replaced.
func lock(file string, take func(*os.File) error) (unlock func(), err error) {
	dir, err := os.OpenFile(filepath.Dir(file), os.O_RDONLY|unix.O_DIRECTORY, 0)
	if err != nil {
		return nil, err
	}
	if info, err := dir.Stat(); err == nil && info.Mode().Perm() != 0o700 {
		_ = dir.Chmod(0o700) // Any user who may read the directory could hold its lock. A read-only file system refuses this.
	}
	if err := take(dir); err != nil {
		return nil, errors.Join(err, dir.Close())
	}
	return func() { _ = dir.Close() }, nil // Nothing was written, so the close has nothing to report.
}

// create makes the file appear whole or not at all. If it fails, the next Store creates the file again.
func create(file string, b []byte) error {
	if err := write(file+".new", os.O_CREATE|os.O_TRUNC, b); err != nil {
		return err
	}
	return replace(file, file+".new")
}

// replace puts a stable file in the place of a vote.
func replace(file, with string) error {
	_ = unix.Rmdir(file) // An empty folder in the file's place would make the rename fail.
	if err := os.Rename(with, file); err != nil {
		return err
	}
	if err := syncParents(file); err != nil {
		return errors.Join(err, os.Remove(file))
	}
	return nil
}

func write(file string, flags int, b []byte) error {
	if flags&os.O_TRUNC != 0 {
		_ = os.Remove(file) // It is a draft, and may be anything.
	}
	f, err := voteFile.Open(file, os.O_WRONLY|unix.O_DSYNC|flags, 0o644)
	if err != nil {
		return err
	}
	_, err = f.WriteAt(b, 0)
	return errors.Join(err, f.Close())
}

// syncParents flushes the directories that Store may have made: the resource's, votes, and the two above.
func syncParents(file string) error { return atomicfile.SyncParents(file, 4) }
