package votes

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"
)

// This file stores a vote, the one-sector file with this node's part of the quorum agreement, on a full Btrfs. Btrfs
// writes each change to a new place. It overwrites in place only a file that has the flag FS_NOCOW_FL and a block of
// its own, and it stores a file of one sector among its meta data, without a block.
//
// So each vote on Btrfs has two spare files of one block. If there is no room, the vote is written into a spare, which
// is cut to one sector and takes the place of the vote's file. The block that this frees makes the next spare, unless
// another program takes it first. The last spare is therefore not cut, and is overwritten in place until there is room
// again.
//
// A snapshot shares the blocks of the spares, and they cannot be overwritten in place while it exists.

const (
	spareSize     = 4096
	noCopyOnWrite = 0x00800000 // FS_NOCOW_FL of linux/fs.h.
)

func sparesOf(file string) []string { return []string{file + ".spare1", file + ".spare2"} }

func isWholeBlock(file string) bool {
	info, err := os.Stat(file)
	return err == nil && info.Mode().IsRegular() && info.Size() == spareSize
}

// withoutPadding returns the sector of a spare that was not cut. It returns all other contents as they are.
func withoutPadding(b []byte) []byte {
	if len(b) == spareSize && bytes.Equal(b[size:], make([]byte, spareSize-size)) {
		return b[:size]
	}
	return b
}

// keepSpares makes the spares that a vote on Btrfs lacks, as far as there is room.
func keepSpares(file string) {
	var fs unix.Statfs_t
	if unix.Statfs(filepath.Dir(file), &fs) != nil || uint32(fs.Type) != unix.BTRFS_SUPER_MAGIC {
		return
	}
	for _, spare := range sparesOf(file) {
		if !isWholeBlock(spare) && makeSpare(spare) != nil {
			_ = os.Remove(spare) // The next store tries again.
			return
		}
	}
}

func makeSpare(spare string) error {
	f, err := voteFile.Open(spare, os.O_WRONLY|unix.O_DSYNC|os.O_CREATE|os.O_TRUNC, 0o644)
	if err != nil {
		return err
	}
	if err = unix.IoctlSetPointerInt(int(f.Fd()), unix.FS_IOC_SETFLAGS, noCopyOnWrite); err == nil { // Only an empty file takes the flag.
		_, err = f.Write(make([]byte, spareSize))
	}
	return errors.Join(err, f.Close())
}

// putWithoutRoom stores the sector of a vote in a block that is there already. It returns noRoom if there is none.
func putWithoutRoom(file string, b []byte, noRoom error) error {
	if isWholeBlock(file) {
		return write(file, 0, padded(b))
	}
	spares := slices.DeleteFunc(sparesOf(file), func(spare string) bool { return !isWholeBlock(spare) })
	if len(spares) == 0 {
		return noRoom
	}
	if err := write(spares[0], 0, padded(b)); err != nil {
		return err
	}
	if len(spares) > 1 {
		if err := cutToSector(spares[0]); err != nil {
			return err
		}
	}
	return replace(file, spares[0])
}

func padded(b []byte) []byte { return slices.Concat(b, make([]byte, spareSize-len(b))) }

func cutToSector(file string) error {
	f, err := os.OpenFile(file, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	return errors.Join(f.Truncate(size), f.Sync(), f.Close())
}
