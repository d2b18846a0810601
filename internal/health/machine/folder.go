package machine

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"
)

// This file checks a folder for files that must be durable: the votes, and the blocks that a repair saves. The results
// hold for the mount namespace of the calling process. Each call may hang if the folder's file system does.

// WhyUnwritable says why no new file can be stored in a folder, or returns "". For a missing folder it checks the
// nearest existing ancestor.
func WhyUnwritable(folder string) string {
	dir := nearestExisting(folder)
	var stat unix.Statfs_t
	switch info, err := os.Stat(dir); {
	case errors.Is(err, fs.ErrNotExist):
		return dir + " is a link to a folder that is missing"
	case err != nil:
		return err.Error()
	case !info.IsDir():
		return dir + " is no folder"
	}
	switch err := errors.Join(unix.Faccessat(unix.AT_FDCWD, dir, unix.W_OK, unix.AT_EACCESS), unix.Statfs(dir, &stat)); {
	case errors.Is(err, unix.EROFS), stat.Flags&unix.ST_RDONLY != 0:
		return "its file system is read-only"
	case err != nil:
		return fmt.Sprintf("%s cannot be written to: %v", dir, err)
	}
	// Root may use reserved blocks, so a file system that seems nearly full is tested with a write.
	const tight = 1 << 20
	looksTight := stat.Bavail*uint64(stat.Bsize) < tight || stat.Files != 0 && stat.Ffree == 0
	if looksTight && !hasRoom(dir) {
		return "its file system is full"
	}
	return ""
}

// hasRoom reports whether one more small file fits into a folder. The test file is anonymous.
func hasRoom(dir string) bool {
	f, err := os.OpenFile(dir, unix.O_TMPFILE|os.O_WRONLY, 0o600)
	if err != nil {
		return false
	}
	defer f.Close()
	_, err = f.Write(make([]byte, 4096))
	return err == nil
}

// nearestExisting returns a path, or the nearest folder above it that exists.
func nearestExisting(name string) string {
	for {
		_, err := os.Lstat(name)
		above := filepath.Dir(name)
		if above == name || !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, unix.ENOTDIR) {
			return name
		}
		name = above
	}
}

// WhyVolatile says why the files in a folder may be gone, or out of reach, after a reboot. It returns "" if no reason
// is known.
func WhyVolatile(folder string) string {
	place := layerWalker{This(), mountIDOf}.volatileLayer(nearestExisting(folder), 0)
	if place == "" {
		return ""
	}
	return "it lies on " + place
}

// A layerWalker follows a file down through the storage layers that hold it.
type layerWalker struct {
	Machine
	mountID func(file string) (id uint64, found bool)
}

func mountIDOf(file string) (id uint64, found bool) {
	var stat unix.Statx_t
	err := unix.Statx(unix.AT_FDCWD, file, unix.AT_STATX_DONT_SYNC, unix.STATX_MNT_ID, &stat)
	return stat.Mnt_id, err == nil && stat.Mask&unix.STATX_MNT_ID != 0
}

func (p layerWalker) mountOf(file string) (m *mountinfo.Info, found bool) {
	id, found := p.mountID(file)
	all, _ := mountinfo.GetMountsFromReader(strings.NewReader(p.read("proc/self/mountinfo")), nil) // What cannot be read is not known.
	if at := slices.IndexFunc(all, func(m *mountinfo.Info) bool { return uint64(m.ID) == id }); found && at >= 0 {
		return all[at], true
	}
	return nil, false
}

// maxLayers ends the search where a path leads back to itself, as when an overlay covers its own upper layer.
const maxLayers = 8

// volatileLayer describes the layer below a file that does not outlast a reboot, or returns "".
func (p layerWalker) volatileLayer(file string, depth int) string {
	m, found := p.mountOf(file)
	switch {
	case !found || depth > maxLayers:
		return ""
	case slices.Contains([]string{"tmpfs", "ramfs", "devtmpfs", "rootfs", "hugetlbfs"}, m.FSType):
		return m.FSType + ", which is in memory"
	case m.FSType == "overlay":
		return p.volatileOverlay(m, depth)
	}
	if link, err := fs.ReadLink(p.Root, fmt.Sprintf("sys/dev/block/%d:%d", m.Major, m.Minor)); err == nil {
		return p.volatileDevice(path.Base(link), depth)
	}
	// A file system such as btrfs has numbers of its own, and only its source names the device.
	if device, err := filepath.EvalSymlinks(m.Source); err == nil && strings.HasPrefix(device, "/dev/") {
		return p.volatileDevice(path.Base(device), depth)
	}
	return ""
}

func (p layerWalker) volatileOverlay(m *mountinfo.Info, depth int) string {
	options := strings.Split(m.VFSOptions, ",")
	if slices.Contains(options, "volatile") || slices.Contains(options, "fsync=volatile") {
		return "an overlay with the option volatile, which ignores flushes"
	}
	for _, option := range options {
		upper, isUpper := strings.CutPrefix(option, "upperdir=")
		if !isUpper {
			continue
		}
		if plain, err := strconv.Unquote(`"` + upper + `"`); err == nil { // The kernel writes a blank as \040.
			upper = plain
		}
		below, inSight := p.mountOf(upper)
		if !inSight || below.FSType == "overlay" { // No overlay can be an upper layer, so the path means something else here.
			return "an overlay whose upper layer is out of sight, like the files of a container that end with it"
		}
		if place := p.volatileLayer(upper, depth+1); place != "" {
			return "an overlay whose upper layer lies on " + place
		}
	}
	return ""
}

// volatileDevice is volatileLayer for a block device, which is named as in /sys/class/block.
func (p layerWalker) volatileDevice(name string, depth int) string {
	dir := "sys/class/block/" + name
	if link, err := fs.ReadLink(p.Root, dir); err == nil && p.has(dir+"/partition") {
		name = path.Base(path.Dir(link))
		dir = "sys/class/block/" + name
	}
	switch kind := strings.TrimRight(name, "0123456789"); {
	case kind == "ram" || kind == "zram":
		return "/dev/" + name + ", which is in memory"
	case kind == "ublkb" || kind == "drbd" || kind == "nbd" && strings.HasPrefix(p.read(dir+"/backend"), "urbd-"):
		return "the replicated volume /dev/" + name + ", which is not there when the daemon starts"
	case kind == "loop":
		if place := p.volatileLayer(p.read(dir+"/loop/backing_file"), depth+1); place != "" {
			return "/dev/" + name + ", whose file lies on " + place
		}
	}
	below, _ := fs.ReadDir(p.Root, dir+"/slaves") // A device without that folder has nothing below it.
	for _, device := range below {
		if place := p.volatileDevice(device.Name(), depth); place != "" {
			return place
		}
	}
	return ""
}
