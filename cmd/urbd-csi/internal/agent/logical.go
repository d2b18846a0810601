package agent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/cmd/urbd-csi/internal/volume"
	"github.com/urbd/urbd/internal/atomicfile"
)

// This file has the disks that are logical volumes of LVM. The pool, the folder of the node's disks, has a link to each
// in place of a file.
//
// Free extents of a volume group still hold the data and the meta data of earlier volumes, and the daemon reads the end
// of a disk as soon as the disk has grown. So new extents are first zeroed in a temporary "scratch" logical volume,
// which then becomes the disk or is appended to it. An interrupted step leaves at most that scratch volume behind, and
// starts over.

const (
	// zeroingTimeout is how long a request waits for the zeroing. The request holds the volume's lock, which a pod may
	// need.
	zeroingTimeout = 10 * time.Second
	zeroingChunk   = 64 << 20
)

func logicalName(id string) string { return "urbd-" + id }
func scratchName(id string) string { return "urbd-" + id + "-new" }

// linkedGroup returns the volume group that has a volume's disk, or "".
func linkedGroup(id string) string {
	target, err := os.Readlink(volume.DiskOf(id))
	if err != nil || filepath.Base(target) != logicalName(id) {
		return ""
	}
	return filepath.Base(filepath.Dir(target))
}

// deviceSize does not open the device, which may hang. It returns 0 if the size is not known.
func deviceSize(number uint64) int64 {
	text, _ := os.ReadFile(fmt.Sprintf("/sys/dev/block/%d:%d/size", unix.Major(number), unix.Minor(number)))
	sectors, _ := strconv.ParseInt(strings.TrimSpace(string(text)), 10, 64)
	return sectors << 9
}

// logicalVolumes returns the sizes of a group's logical volumes, by name. It refuses a group that the agent may not
// use.
func (a *Agent) logicalVolumes(ctx context.Context, group string) (map[string]int64, error) {
	if !slices.Contains(a.Groups, group) {
		return nil, fmt.Errorf("the volume group %s is not among the chart's csi.volumeGroups. Add it there", group)
	}
	return sizesOf(ctx, "lvs", "lv_name,lv_size", group)
}

// checkNew refuses to create a volume whose logical volume exists already, as it may after the node was installed anew.
func (a *Agent) checkNew(ctx context.Context, v *volume.Volume) error {
	sizes, err := a.logicalVolumes(ctx, v.Group)
	if sizes[logicalName(v.ID)] > 0 {
		return fmt.Errorf("%s/%s is not new on this node, which changes nothing", v.Group, logicalName(v.ID))
	}
	return err
}

// activate activates a volume's logical volume if its device is missing, because some nodes do not do that at boot.
func activate(ctx context.Context, id string) error {
	group := linkedGroup(id)
	if _, err := os.Stat(volume.DiskOf(id)); err == nil || group == "" {
		return nil
	}
	_, err := lvm(ctx, "lvchange", "--activate=y", group+"/"+logicalName(id))
	return err
}

// provideLogical makes a volume's disk, or enlarges it. It returns an error while the zeroing still runs, and the
// caller repeats it.
func (a *Agent) provideLogical(ctx context.Context, v *volume.Volume, size int64) error {
	sizes, err := a.logicalVolumes(ctx, v.Group)
	if err != nil {
		return err
	}
	defer a.measureGroups(ctx)
	disk, scratch, has := v.Group+"/"+logicalName(v.ID), v.Group+"/"+scratchName(v.ID), sizes[logicalName(v.ID)]
	if has > 0 && linkedGroup(v.ID) == "" { // It is from an earlier installation, and the volume has a current copy elsewhere.
		if _, err := lvm(ctx, "lvremove", "--yes", disk); err != nil {
			return err
		}
		has = 0
	}
	if has >= size {
		return activate(ctx, v.ID)
	}
	if err := a.makeZeroes(ctx, v.ID, scratch, sizes[scratchName(v.ID)], size-has); err != nil {
		return err
	}
	if has > 0 {
		return moveExtents(ctx, scratch, disk)
	}
	if linkedGroup(v.ID) == "" {
		if err := errors.Join(os.Symlink("/dev/"+disk, volume.DiskOf(v.ID)), atomicfile.SyncDir(volume.Pool)); err != nil {
			return err
		}
	}
	_, err = lvm(ctx, "lvrename", scratch, disk)
	return err
}

// moveExtents removes one logical volume, and appends exactly its extents to another.
func moveExtents(ctx context.Context, from, to string) error {
	segments, err := listLVM(ctx, "lvs", "seg_size_pe,seg_pe_ranges", from)
	if err != nil {
		return err
	}
	count, ranges := 0, []string{}
	for _, s := range segments {
		extents, err := strconv.Atoi(s[0])
		if err != nil {
			return fmt.Errorf("lvs has printed %q: %w", s, err)
		}
		count, ranges = count+extents, append(ranges, s[1:]...)
	}
	if _, err := lvm(ctx, "lvremove", "--yes", from); err != nil {
		return err
	}
	_, err = lvm(ctx, "lvextend", slices.Concat([]string{"--extents", fmt.Sprint("+", count), to}, ranges)...)
	return err
}

// A zeroing is the background job that zeroes a scratch volume. It outlasts the request that began it, because it may
// take hours.
type zeroing struct {
	stop context.CancelFunc
	done chan struct{}
	err  error
}

// makeZeroes succeeds when the scratch volume has at least size bytes, all zero. has is its size now.
func (a *Agent) makeZeroes(ctx context.Context, id, scratch string, has, size int64) error {
	z := a.zeroingOf(id)
	if z == nil || has < size {
		if err := a.dropScratch(ctx, id, scratch, has > 0); err != nil {
			return err
		}
		group, name, _ := strings.Cut(scratch, "/")
		if _, err := lvm(ctx, "lvcreate", "--yes", "--type=linear", "--zero=n", "--wipesignatures=n", "--size", fmt.Sprint((size+511)&^511, "b"), "--name", name, group); err != nil {
			return err
		}
		job, stop := context.WithCancel(context.Background())
		z = &zeroing{stop: stop, done: make(chan struct{})}
		a.zeroings.Store(id, z)
		go func() {
			defer close(z.done)
			defer stop()
			z.err = zeroDevice(job, "/dev/"+scratch)
		}()
	}
	select {
	case <-z.done:
		a.zeroings.Delete(id)
		return z.err
	case <-time.After(zeroingTimeout):
		return fmt.Errorf("%s is still being filled with zeroes. Wait for that", scratch)
	}
}

func (a *Agent) zeroingOf(id string) *zeroing {
	found, _ := a.zeroings.Load(id)
	z, _ := found.(*zeroing)
	return z
}

// isRunning reports whether the zeroing has yet to end. z may be nil.
func (z *zeroing) isRunning() bool {
	if z == nil {
		return false
	}
	select {
	case <-z.done:
		return false
	default:
		return true
	}
}

// dropScratch stops the zeroing of a volume, and removes its scratch volume if that exists.
func (a *Agent) dropScratch(ctx context.Context, id, scratch string, exists bool) (err error) {
	if z := a.zeroingOf(id); z != nil {
		z.stop()
		<-z.done
		a.zeroings.Delete(id)
	}
	if exists {
		_, err = lvm(ctx, "lvremove", "--yes", scratch)
	}
	return err
}

func zeroDevice(ctx context.Context, path string) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_EXCL, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	size, err := f.Seek(0, unix.SEEK_END)
	for at := int64(0); at < size && err == nil; at += zeroingChunk {
		err = errors.Join(ctx.Err(), unix.Fallocate(int(f.Fd()), unix.FALLOC_FL_ZERO_RANGE, at, min(zeroingChunk, size-at)))
	}
	if err != nil {
		return fmt.Errorf("zeroing %s: %w", path, err)
	}
	return f.Sync()
}

// removeDisk removes a volume's disk of either kind.
func (a *Agent) removeDisk(ctx context.Context, v *volume.Volume) error {
	linked := linkedGroup(v.ID) // It names the group also if all records are lost.
	if group := cmp.Or(linked, v.Group); linked != "" || a.hasGroup(group) {
		sizes, err := a.logicalVolumes(ctx, group)
		if err == nil {
			err = a.dropScratch(ctx, v.ID, group+"/"+scratchName(v.ID), sizes[scratchName(v.ID)] > 0)
		}
		if err == nil && sizes[logicalName(v.ID)] > 0 && linked != "" {
			_, err = lvm(ctx, "lvremove", "--yes", group+"/"+logicalName(v.ID))
		}
		a.measureGroups(ctx)
		if err != nil {
			return err
		}
	}
	return removeFile(volume.DiskOf(v.ID))
}

func (a *Agent) hasGroup(name string) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	_, has := a.groups[name]
	return has
}
