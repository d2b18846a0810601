package agent

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/cmd/urbd-csi/internal/volume"
	"github.com/urbd/urbd/internal/atomicfile"
	"github.com/urbd/urbd/internal/prose"
	"github.com/urbd/urbd/internal/stored"
)

// This file manages the pool, the folder that has two files for each volume of this node: the disk, and the record,
// which is the volume's definition. Disk files are allocated in full, so that a write to a volume never fails for lack
// of space.

var records = stored.Kind{Next: "The controller writes it again while the other nodes have the volume", IsIndented: true, IsPrivate: true}

func configOf(id string) string { return resourceDir + "/" + id + ".res" }

// heldIDs returns the volumes that have a file in the pool.
func heldIDs() (ids []string, err error) {
	files, err := os.ReadDir(volume.Pool)
	for _, f := range files {
		if id := strings.TrimSuffix(f.Name(), filepath.Ext(f.Name())); volume.IsID(id) {
			ids = append(ids, id)
		}
	}
	return slices.Compact(ids), err
}

// held returns what this node's files (record, disk and configuration) say of a volume, or nil if it has none of them.
// A file that cannot be examined counts as present.
func held(id string) *volume.Copy {
	c := &volume.Copy{Record: &volume.Volume{}}
	recordErr := records.Read(volume.RecordOf(id), c.Record)
	if recordErr != nil || c.Record.ID != id || c.Record.Check() != nil || c.Record.Phase == volume.Deleting { // No agent stores that phase.
		c.Record = nil
	}
	var disk unix.Stat_t
	diskErr := unix.Stat(volume.DiskOf(id), &disk)
	switch {
	case diskErr != nil:
		diskErr = unix.Lstat(volume.DiskOf(id), &disk) // A logical volume may not be active.
	case disk.Mode&unix.S_IFMT == unix.S_IFBLK:
		c.DiskSize = deviceSize(uint64(disk.Rdev))
	default:
		c.DiskSize = disk.Size
	}
	_, err := os.Stat(configOf(id))
	c.IsConfigured = !errors.Is(err, fs.ErrNotExist)
	if errors.Is(recordErr, fs.ErrNotExist) && errors.Is(diskErr, fs.ErrNotExist) && !c.IsConfigured {
		return nil
	}
	return c
}

// free returns the bytes that further disks may take. The holes of existing disks count as taken, because writes will
// fill them.
func (a *Agent) free(ids []string) (int64, error) {
	var pool unix.Statfs_t
	if err := unix.Statfs(volume.Pool, &pool); err != nil {
		return 0, fmt.Errorf("%s: %w", volume.Pool, err)
	}
	free := (int64(pool.Bavail) - int64(pool.Blocks)*a.ReservePercent/100) * int64(pool.Frsize)
	for _, id := range ids {
		free -= holesOf(id)
	}
	return free, nil
}

// holesOf returns how many bytes of a volume's disk file are not allocated.
func holesOf(id string) int64 {
	var disk unix.Stat_t
	if unix.Stat(volume.DiskOf(id), &disk) != nil {
		return 0
	}
	return max(0, disk.Size-disk.Blocks*512)
}

// provide makes a volume's disk, or enlarges it from has bytes. The new blocks read as zeroes.
func (a *Agent) provide(ctx context.Context, v *volume.Volume, has int64) error {
	size := volume.DiskSize(v.Size)
	if has >= size {
		return nil
	}
	if v.Group != "" {
		return a.provideLogical(ctx, v, size)
	}
	a.space.Lock()
	defer a.space.Unlock()
	ids, err := heldIDs()
	if err != nil {
		return err
	}
	free, err := a.free(ids)
	if err != nil {
		return err
	}
	if free < size-has {
		return fmt.Errorf("%s has %s left, and the disk needs %s. Free some space there", volume.Pool, prose.Size(uint64(max(free, 0))), prose.Size(uint64(size-has)))
	}
	f, err := os.OpenFile(volume.DiskOf(v.ID), os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	defer f.Close()
	if has == 0 {
		forbidCopyOnWrite(f)
	}
	// The size changes in one step, because the meta data lie at the end. XFS wants free room also for what is allocated already.
	if err := unix.Fallocate(int(f.Fd()), unix.FALLOC_FL_KEEP_SIZE, has, size-has); err != nil && !errors.Is(err, unix.EOPNOTSUPP) {
		return fmt.Errorf("allocating %s: %w", f.Name(), err)
	}
	return errors.Join(f.Truncate(size), f.Sync(), atomicfile.SyncDir(volume.Pool))
}

// forbidCopyOnWrite has Btrfs write an empty file in place. Otherwise each write would need new room. Other file systems refuse it.
func forbidCopyOnWrite(f *os.File) {
	const noCopyOnWrite = 0x00800000 // FS_NOCOW_FL
	if flags, err := unix.IoctlGetUint32(int(f.Fd()), unix.FS_IOC_GETFLAGS); err == nil {
		_ = unix.IoctlSetPointerInt(int(f.Fd()), unix.FS_IOC_SETFLAGS, int(flags|noCopyOnWrite))
	}
}

// fillHoles allocates the holes that a restore or an earlier release has left in a disk file, so that no write finds
// the file system full.
func fillHoles(id string) error {
	const (
		piece = 1 << 20 // XFS wants free room for all of a piece, however small its hole is.
		zfs   = 0x2fc12fc1
	)
	var pool unix.Statfs_t
	if holesOf(id) == 0 || unix.Statfs(volume.Pool, &pool) == nil && pool.Type == zfs { // ZFS allocates nothing ahead.
		return nil
	}
	f, err := os.OpenFile(volume.DiskOf(id), os.O_RDWR, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	size, err := f.Seek(0, io.SeekEnd)
	for at := int64(0); at < size && err == nil; at += piece {
		err = unix.Fallocate(int(f.Fd()), unix.FALLOC_FL_KEEP_SIZE, at, min(piece, size-at))
	}
	return err
}

// poolSector returns the sector size that the daemon finds in a file of the pool.
func poolSector() int {
	var file unix.Statx_t
	if unix.Statx(unix.AT_FDCWD, markPath, 0, unix.STATX_DIOALIGN, &file) != nil || file.Dio_offset_align > volume.LargeSector {
		return volume.SmallSector // The page cache serves such a file.
	}
	return max(int(file.Dio_offset_align), volume.SmallSector)
}

func removeFile(path string) error {
	if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return atomicfile.SyncDir(filepath.Dir(path))
}
