package restore

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/internal/atomicfile"
	"github.com/urbd/urbd/internal/view"
	"github.com/urbd/urbd/replication/md"
)

// OpenPath opens a file, which need not exist, or a disk, for a volume of size bytes. It refuses one that has DRBD's meta data,
// because the other nodes would not hear of what is written there.
func OpenPath(path string, size int64) (_ Target, exists bool, _ error) {
	info, err := os.Stat(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		t, err := newFile(path, size, nil)
		return t, false, err
	case err != nil:
		return nil, false, err
	case !info.Mode().IsRegular() && info.Mode().Type() != fs.ModeDevice:
		return nil, true, fmt.Errorf("%s is neither a plain file nor a disk. Name a file, a disk or a resource", path)
	}
	if has, err := hasMetaData(path); err != nil {
		return nil, true, err
	} else if has {
		return nil, true, fmt.Errorf("%s has DRBD's meta data, so it belongs to a resource. Restore to that resource on its Primary, or run 'urbdadm wipe-md' first", path)
	}
	if !info.Mode().IsRegular() {
		t, err := OpenDisk(path, size)
		return t, true, err
	}
	if path, err = filepath.EvalSymlinks(path); err != nil {
		return nil, true, err
	}
	t, err := newFile(path, size, info)
	return t, true, err
}

// hasMetaData looks for a superblock of any version at both ends. It reads past the page cache, as the daemon writes.
func hasMetaData(path string) (bool, error) {
	f, err := os.OpenFile(path, os.O_RDONLY|unix.O_DIRECT, 0)
	if errors.Is(err, unix.EINVAL) { // Some file systems have no direct I/O.
		f, err = os.Open(path)
	}
	if err != nil {
		return false, err
	}
	defer f.Close()
	size, err := f.Seek(0, io.SeekEnd)
	if err != nil {
		return false, err
	}
	superblock := view.Buffer(md.BlockSize)
	for _, placement := range []md.Placement{md.Internal, md.FlexExternal} {
		at, err := md.Locate(placement, uint64(size))
		if err != nil || at+md.BlockSize > uint64(size) { // It is too small for meta data.
			continue
		}
		if _, err := f.ReadAt(superblock, int64(at)); err != nil {
			return false, err
		}
		_, err = md.Decode(superblock)
		if problem, _ := errors.AsType[*md.Error](err); problem == nil || problem.Problem != md.NoSignature {
			return true, nil
		}
	}
	return false, nil
}

// A file is written under another name, so that its own name never has half a volume.
type file struct {
	*os.File
	path string
}

// newFile takes the owner and the mode from the file that is to be replaced, unless that is nil.
func newFile(path string, size int64, replaced fs.FileInfo) (Target, error) {
	if whole, err := filepath.Abs(path); err == nil && strings.HasPrefix(whole, "/dev/") && !strings.HasPrefix(whole, "/dev/shm/") {
		return nil, fmt.Errorf("there is no disk %s. 'lsblk' lists the disks", path)
	}
	f, err := os.CreateTemp(filepath.Dir(path), "urbd-restore-*.partial")
	if err != nil {
		return nil, err
	}
	t := &file{f, path}
	if err = f.Truncate(size); err == nil && replaced != nil {
		owner := replaced.Sys().(*syscall.Stat_t)
		_ = f.Chown(int(owner.Uid), int(owner.Gid)) // Only root can.
		err = f.Chmod(replaced.Mode().Perm())
	}
	if err != nil {
		t.Close()
		return nil, err
	}
	return t, nil
}

func (f *file) Write(data []byte, offset int64) error {
	_, err := f.WriteAt(data, offset)
	return err
}

func (f *file) Zero(_, _ int64) error { return nil }

func (f *file) Finish() error {
	if err := f.Sync(); err != nil {
		return err
	}
	if err := os.Rename(f.Name(), f.path); err != nil {
		return err
	}
	return atomicfile.SyncDir(filepath.Dir(f.path))
}

func (f *file) Close() error {
	_ = os.Remove(f.Name()) // After Finish it is gone.
	return f.File.Close()
}

// A disk is written in place. What lies behind the volume's end stays as it is.
type disk struct{ *os.File }

// OpenDisk opens a block device, which nobody can mount until Close.
func OpenDisk(path string, size int64) (Target, error) {
	f, err := os.OpenFile(path, os.O_WRONLY|unix.O_EXCL, 0)
	if errors.Is(err, unix.EBUSY) {
		return nil, fmt.Errorf("%s is in use. Stop what has it open, or unmount it", path)
	} else if err != nil {
		return nil, err
	}
	has, err := f.Seek(0, io.SeekEnd)
	if err == nil && has < size {
		err = tooSmall(path, has, size)
	}
	if err != nil {
		f.Close()
		return nil, err
	}
	return disk{f}, nil
}

func (d disk) Write(data []byte, offset int64) error {
	_, err := d.WriteAt(data, offset)
	return err
}

var zeroes [1 << 20]byte

// Zero frees the range on a disk that then reads zeroes there. It writes short ranges, which the page cache joins with their
// neighbours.
func (d disk) Zero(offset, length int64) error {
	if length > int64(len(zeroes)) && unix.Fallocate(int(d.Fd()), unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, offset, length) == nil {
		return nil
	}
	for end := offset + length; offset < end; offset += int64(len(zeroes)) {
		if err := d.Write(zeroes[:min(end-offset, int64(len(zeroes)))], offset); err != nil {
			return err
		}
	}
	return nil
}

func (d disk) Finish() error { return d.Sync() }
