package restore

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
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/internal/atomicfile"
	"github.com/urbd/urbd/internal/backup/model"
	"github.com/urbd/urbd/internal/backup/unfinished"
	"github.com/urbd/urbd/internal/cli/terminal"
	"github.com/urbd/urbd/internal/filelock"
	"github.com/urbd/urbd/internal/view"
	"github.com/urbd/urbd/replication/md"
)

// This file restores one volume to a plain file or to a block device. A file is written under a temporary name and then
// renamed. A block device is overwritten in place, by disk.go. The record that a restore is unfinished is kept in a
// state file on this machine.

// A Path is a Target that is a file, which need not exist, or a disk. A file on this machine records the restore.
type Path struct {
	unfinished.Path
	Exists bool

	name   string // As the user has written it.
	info   fs.FileInfo
	varLib string
	stderr io.Writer
}

// FindPath resolves a path, and reads its record below varLib.
func FindPath(name, varLib string, stderr io.Writer) (_ *Path, err error) {
	p := &Path{name: name, varLib: varLib, stderr: stderr}
	if p.info, err = os.Stat(name); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	if p.Target, err = filepath.Abs(name); err != nil {
		return nil, err
	}
	p.Exists = p.info != nil
	if p.Exists {
		p.Target, err = filepath.EvalSymlinks(p.Target)
	} else if dir, missing := filepath.EvalSymlinks(filepath.Dir(p.Target)); missing == nil {
		p.Target = filepath.Join(dir, filepath.Base(p.Target))
	}
	if err == nil {
		p.Restore, err = unfinished.ReadPath(varLib, p.Target)
	}
	return p, err
}

// Last implements Target.
func (p *Path) Last() control.Restore { return p.Restore }

// IsInPlace implements Target.
func (p *Path) IsInPlace() bool { return p.Exists && !p.info.Mode().IsRegular() }

// Remember implements Target. A rescue system may be unable to store the record, and that must not stop a restore.
func (p *Path) Remember(_ context.Context, next control.Restore) error {
	p.Restore = next
	if err := p.Write(p.varLib); err != nil && next.IsUnfinished() {
		terminal.Labelled(p.stderr, "warning", fmt.Sprintf("This restore cannot be remembered: %v. If you have to repeat it, add --state %s.", err, next.Backup))
	} else if left, _ := unfinished.ReadPath(p.varLib, p.Target); err != nil && left.IsUnfinished() {
		return err
	}
	return nil
}

// CheckIdle refuses a path that a restore is writing. It removes what a killed one has left beside a file.
func (p *Path) CheckIdle() error {
	if !p.IsInPlace() {
		return removePartial(p.Target)
	}
	t, err := openDisk(p.Target, 0)
	if err != nil {
		return err
	}
	return t.Close()
}

// Open implements Target, for one volume. It refuses a path that has DRBD's meta data, because the write would not be
// replicated to the other nodes.
func (p *Path) Open(_ context.Context, volumes []model.Volume) ([]VolumeTarget, error) {
	if p.IsInPlace() && p.info.Mode().Type() != fs.ModeDevice {
		return nil, fmt.Errorf("%s is neither a plain file nor a disk. Name a file, a disk or a resource", p.name)
	}
	if p.Exists {
		if has, err := hasMetaData(p.Target); err != nil {
			return nil, err
		} else if has {
			return nil, fmt.Errorf("%s has DRBD's meta data, so it belongs to a resource. Restore to that resource on its Primary, or run 'urbdadm wipe-md' first", p.name)
		}
	}
	var t VolumeTarget
	var err error
	if p.IsInPlace() {
		t, err = openDisk(p.name, volumes[0].Size)
	} else {
		t, err = newFile(p.Target, volumes[0].Size, p.info)
	}
	if err != nil {
		return nil, err
	}
	return []VolumeTarget{t}, nil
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

// partialOf is the same for each restore to a path, so that killed ones do not fill the file system.
func partialOf(path string) string {
	return filepath.Join(filepath.Dir(path), "urbd-restore-"+unfinished.Key(path)+".partial")
}

func removePartial(path string) error {
	f, err := os.OpenFile(partialOf(path), os.O_RDWR|unix.O_NOFOLLOW|unix.O_NONBLOCK, 0)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	defer f.Close()
	if errors.Is(filelock.Try(f), filelock.ErrHeld) {
		return fmt.Errorf("another restore is writing %s. Wait for its end, or interrupt it", path)
	}
	return os.Remove(f.Name())
}

// isOpenElsewhere reports whether a loop device or another program has a file open. Only then does the kernel refuse a
// write lease with EAGAIN.
func isOpenElsewhere(path string) bool {
	f, err := os.Open(path)
	if err != nil {
		return false
	}
	defer f.Close()
	var where unix.Statfs_t
	if unix.Fstatfs(int(f.Fd()), &where) != nil || !slices.Contains(leasingFileSystems, uint32(where.Type)) {
		return false
	}
	_, err = unix.FcntlInt(f.Fd(), unix.F_SETLEASE, unix.F_WRLCK)
	return errors.Is(err, unix.EAGAIN)
}

// leasingFileSystems give a lease on each file that nobody else has open. Network file systems refuse one for other reasons too.
var leasingFileSystems = []uint32{unix.EXT4_SUPER_MAGIC, unix.XFS_SUPER_MAGIC, unix.BTRFS_SUPER_MAGIC, unix.TMPFS_MAGIC}

// newFile takes the owner and the mode from the file that is to be replaced, unless that is nil.
func newFile(path string, size int64, replaced fs.FileInfo) (VolumeTarget, error) {
	if strings.HasPrefix(path, "/dev/") && !strings.HasPrefix(path, "/dev/shm/") {
		return nil, fmt.Errorf("there is no disk %s. 'lsblk' lists the disks", path)
	}
	if replaced != nil && isOpenElsewhere(path) {
		return nil, fmt.Errorf("%s is in use, and its user would go on with the old data. Stop what has it open, or unmount it", path)
	}
	if err := removePartial(path); err != nil {
		return nil, err
	}
	f, err := os.OpenFile(partialOf(path), os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return nil, err
	}
	_ = filelock.Wait(f) // Some file systems have no locks.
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
