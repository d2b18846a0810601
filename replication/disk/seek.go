package disk

import (
	"errors"
	"fmt"
	"io"

	"golang.org/x/sys/unix"
)

// Seek is lseek(2), with which meta data find the holes of a sparse file. All reads and writes
// name their offset, so the position that Seek leaves means nothing. The error is io.EOF if
// SEEK_DATA finds no data.
func (f *File) Seek(offset int64, whence int) (int64, error) { return Seek(f.fd, offset, whence) }

// Seek is File.Seek for any descriptor. It refuses SEEK_DATA on a file system that may call data a hole.
func Seek(fd int, offset int64, whence int) (int64, error) {
	if whence == unix.SEEK_DATA && !hasHoleMap(fd) {
		return 0, errors.ErrUnsupported
	}
	at, err := unix.Seek(fd, offset, whence)
	if err == unix.ENXIO {
		err = io.EOF
	}
	return at, err
}

// SeekData is Seek for SEEK_DATA and SEEK_HOLE, which also asks the file behind a loop device.
func SeekData(fd int, offset int64, whence int) (int64, error) {
	const loopMajor = 7
	var st unix.Stat_t
	if unix.Fstat(fd, &st) != nil || st.Mode&unix.S_IFMT != unix.S_IFBLK || unix.Major(st.Rdev) != loopMajor {
		return Seek(fd, offset, whence)
	}
	dir, err := sysfsDir(st.Rdev)
	if err != nil {
		return 0, err
	}
	loop := loopProvisioning(fd, dir).loop
	file, ok := loop.openBelow(fd)
	if !ok {
		return 0, errors.ErrUnsupported
	}
	defer unix.Close(file)
	at, err := Seek(file, offset+int64(loop.offset), whence)
	return at - int64(loop.offset), err
}

// hasHoleMap reports whether we rely on what SEEK_DATA says about an open file.
func hasHoleMap(fd int) bool {
	var fs unix.Statfs_t
	var kernel unix.Utsname
	return unix.Fstatfs(fd, &fs) == nil && unix.Uname(&kernel) == nil && mapsHoles(uint32(fs.Type), unix.ByteSliceToString(kernel.Release[:]))
}

// mapsHoles reports whether SEEK_DATA never skips data on a kind of file system, under a release of Linux. ZFS is
// missing because some of its releases report holes where data were just written.
func mapsHoles(fileSystem uint32, release string) bool {
	switch fileSystem {
	case unix.EXT4_SUPER_MAGIC, unix.BTRFS_SUPER_MAGIC, unix.TMPFS_MAGIC:
		return true
	case unix.XFS_SUPER_MAGIC: // Before Linux commit 4b2f459d8625, XFS could skip data in a file that was copied by reflink.
		var major, minor int
		_, err := fmt.Sscanf(release, "%d.%d", &major, &minor)
		return err == nil && (major > 6 || major == 6 && minor >= 9)
	}
	return false
}
