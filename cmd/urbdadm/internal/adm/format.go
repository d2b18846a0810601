package adm

import (
	"bytes"
	"errors"
	"io"
	"os"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/control/config"
	"github.com/urbd/urbd/internal/cli/build"
	"github.com/urbd/urbd/replication/md"
)

// This file reads a volume's superblock directly from its disk, to choose the format for urbdmeta and to check plans.

// newFormat returns the version of the meta data that create-md makes, which is that of the DRBD module that urbd
// claims to be.
func newFormat() string {
	if build.Module()[0] == 8 {
		return "v08"
	}
	return "v09"
}

// formatOf returns the version of a volume's meta data, as urbdmeta names it. A pair with a node of DRBD 8.4 has v08.
// For a disk without meta data it returns v09.
func formatOf(v *config.Volume) string {
	if sb, err := superblockOf(v); err == nil && sb.Version == md.V08 {
		return "v08"
	}
	return "v09"
}

// superblockOf reads the superblock of a volume whose disk is not attached.
func superblockOf(v *config.Volume) (md.Superblock, error) { return readSuperblock(v, false) }

// readSuperblock reads the superblock of a volume. Unless attached is set, it does not touch a disk that the daemon
// has, because that disk may hang and block the command. Tests replace it.
var readSuperblock = func(v *config.Volume, attached bool) (md.Superblock, error) {
	place, how := placementOf(v), 0
	if place == md.Internal && !attached {
		how = os.O_EXCL
	}
	block, err := readPastCache(v.MetaDevice(), how, func(size uint64) (uint64, error) { return md.Locate(place, size) }, md.BlockSize)
	if err != nil {
		return md.Superblock{}, err
	}
	return md.Decode(block)
}

// placementOf returns where on their device the meta data of a volume are.
func placementOf(v *config.Volume) md.Placement {
	switch {
	case v.MetaDisk == "internal":
		return md.Internal
	case v.MetaIndex >= 0:
		return md.Placement(v.MetaIndex)
	}
	return md.FlexExternal
}

// readPastCache reads n bytes of a device with direct I/O, because the daemon's writes bypass the page cache. flags are
// added to the open, and where computes the offset from the device's size.
func readPastCache(path string, flags int, where func(size uint64) (uint64, error), n int) ([]byte, error) {
	f, err := os.OpenFile(path, os.O_RDONLY|unix.O_DIRECT|flags, 0)
	if errors.Is(err, unix.EINVAL) { // Some file systems have no direct I/O.
		f, err = os.OpenFile(path, os.O_RDONLY|flags, 0)
	}
	if err != nil {
		return nil, err
	}
	defer f.Close()
	size, err := f.Seek(0, io.SeekEnd)
	if err != nil {
		return nil, err
	}
	at, err := where(uint64(size))
	if err != nil {
		return nil, err
	}
	aligned, err := unix.Mmap(-1, 0, n, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_ANON|unix.MAP_PRIVATE)
	if err != nil {
		return nil, err
	}
	defer func() { _ = unix.Munmap(aligned) }()
	_, err = f.ReadAt(aligned, int64(at))
	return bytes.Clone(aligned), err
}
