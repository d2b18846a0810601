package disk

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// This file finds out how a backing device allocates its space. Everything here may block, so it
// runs in a goroutine and never on the engine's thread.

// provisioning is how a backing device allocates its space. The zero value describes a device
// about which nothing is known.
type provisioning struct {
	// zeroesStay is true if a range that reads as zeroes will do so until that range is written. A
	// thin pool that does not zero new chunks lacks this property: the first write to a chunk makes
	// old data of the pool appear in the rest of the chunk. Any virtual disk may lie on such a pool.
	zeroesStay bool
	sparse     bool // Some of its space is known not to be allocated.
	full       bool // All of its space is known to be allocated.
	hasMap     bool // SEEK_DATA tells where its holes are.

	showsOldData bool // It is known to lie in a thin pool that does not zero new chunks.
	isThin       bool // It is a volume of a thin pool that zeroes new chunks, and has no external origin.
	isEmpty      bool // It is such a volume, and no chunk of it is mapped.

	// readProves is true if a discarded range that reads as zeroes once has no other data, as far as the
	// layers of this machine tell. It is false for a mirror, for example.
	readProves bool

	loop loopFile // The file behind a loop device. The path is empty for all other devices.
}

// loopFile names the file behind a loop device.
type loopFile struct {
	path     string
	dev, ino uint64
	offset   uint64 // The byte of the file at which the device begins.
}

// provisioningOf examines the open file or block device fd.
func provisioningOf(fd int) provisioning {
	var st unix.Stat_t
	if unix.Fstat(fd, &st) != nil {
		return provisioning{}
	}
	if st.Mode&unix.S_IFMT == unix.S_IFREG {
		return fileProvisioning(fd)
	}
	dir, err := sysfsDir(st.Rdev)
	if err != nil {
		return provisioning{}
	}
	var p provisioning
	switch name := filepath.Base(dir); {
	case strings.HasPrefix(name, "loop"):
		p = loopProvisioning(fd, dir)
	case strings.HasPrefix(name, "dm-"):
		p = thinProvisioning(st.Rdev, askMapper)
	case strings.HasPrefix(name, "zd"):
		// A discard does not take its reservation from a ZFS volume that has one.
		p = provisioning{zeroesStay: true, sparse: true}
	}
	p.readProves = p.zeroesStay
	if !p.zeroesStay {
		layers := stackOf(dir, askMapper)
		p.readProves = !layers.hidesCopies && !layers.showsOldData
	}
	return p
}

func fileProvisioning(fd int) provisioning {
	var st unix.Stat_t
	if unix.Fstat(fd, &st) != nil || st.Mode&unix.S_IFMT != unix.S_IFREG {
		return provisioning{}
	}
	full := st.Blocks*sectorSize >= st.Size-st.Size/128 // Internal meta data may have been zeroed by a hole.
	return provisioning{zeroesStay: true, sparse: !full, full: full, hasMap: hasHoleMap(fd)}
}

// loopProvisioning examines the file behind a loop device. dir is the device's folder in sysfs.
func loopProvisioning(fd int, dir string) provisioning {
	info, err := unix.IoctlLoopGetStatus64(fd)
	if err != nil || info.Rdevice != 0 { // Rdevice is set where another block device lies behind the loop.
		return provisioning{}
	}
	name, err := os.ReadFile(dir + "/loop/backing_file")
	if err != nil { // A partition has no such attribute.
		return provisioning{zeroesStay: true}
	}
	loop := loopFile{path: strings.TrimSuffix(string(name), "\n"), dev: info.Device, ino: info.Inode, offset: info.Offset}
	file, ok := loop.open()
	if !ok {
		return provisioning{zeroesStay: true}
	}
	defer unix.Close(file)
	p := fileProvisioning(file)
	p.loop = loop
	return p
}

// open opens the file, unless its path leads to another file by now or in our mount namespace.
func (l *loopFile) open() (fd int, ok bool) {
	same := func(st *unix.Stat_t) bool { return st.Dev == l.dev && st.Ino == l.ino }
	var st unix.Stat_t
	if unix.Stat(l.path, &st) != nil || !same(&st) {
		return -1, false
	}
	fd, err := unix.Open(l.path, unix.O_RDONLY|unix.O_CLOEXEC|unix.O_NONBLOCK, 0)
	if err != nil {
		return -1, false
	}
	if unix.Fstat(fd, &st) != nil || !same(&st) {
		_ = unix.Close(fd) // Nothing was written.
		return -1, false
	}
	return fd, true
}

// openBelow opens the file in order to find the holes of the loop device fd. It first writes out what another program
// has left in the page cache of that device, because a direct read would see it.
func (l *loopFile) openBelow(fd int) (file int, ok bool) {
	if unix.SyncFileRange(fd, 0, 0, unix.SYNC_FILE_RANGE_WRITE_AND_WAIT) != nil {
		return -1, false
	}
	return l.open()
}

// thinProvisioning examines a device of the device mapper. Only a thin volume whose pool zeroes new
// chunks is known to keep zeroes. The formats are those of the kernel's thin-provisioning.rst.
func thinProvisioning(dev uint64, ask func(dev uint64, table bool) (mapperTarget, error)) provisioning {
	volume, err := ask(dev, true)
	if err != nil || volume.kind != "thin" || len(volume.words) < 2 {
		return provisioning{}
	}
	var major, minor uint32
	if _, err := fmt.Sscanf(volume.words[0], "%d:%d", &major, &minor); err != nil {
		return provisioning{}
	}
	pool, err := ask(unix.Mkdev(major, minor), true)
	if err != nil || pool.kind != "thin-pool" {
		return provisioning{}
	}
	if slices.Contains(pool.words, "skip_block_zeroing") {
		return provisioning{showsOldData: true}
	}
	p := provisioning{zeroesStay: true, isThin: len(volume.words) == 2}
	if status, err := ask(dev, false); err == nil && len(status.words) > 0 {
		if mapped, err := strconv.ParseUint(status.words[0], 10, 64); err == nil {
			p.sparse, p.full = mapped < volume.sectors, mapped >= volume.sectors
			p.isEmpty = p.isThin && mapped == 0
		}
	}
	return p
}

// findHoles reports for each range of the device fd whether all of it is known to be a hole.
func (p *provisioning) findHoles(fd int, ranges []span) []bool {
	holes := make([]bool, len(ranges))
	if !p.hasMap {
		return holes
	}
	if p.loop.path != "" {
		var ok bool
		if fd, ok = p.loop.openBelow(fd); !ok {
			return holes
		}
		defer unix.Close(fd)
	}
	var hole span // The hole that was found last. It often covers the following ranges, too.
	for i, r := range ranges {
		from, end := r.from+p.loop.offset, r.end+p.loop.offset
		if from < hole.from || from >= hole.end {
			hole = span{from, nextData(fd, from)}
		}
		holes[i] = end <= hole.end
	}
	return holes
}

// nextData returns the end of the hole that begins at from. It returns from if there are data, or after an error.
func nextData(fd int, from uint64) uint64 {
	at, err := unix.Seek(fd, int64(from), unix.SEEK_DATA)
	if err == unix.ENXIO { // No data follow.
		at, err = unix.Seek(fd, 0, unix.SEEK_END)
	}
	if err != nil {
		return from
	}
	return max(uint64(at), from)
}
