package changes

import (
	"context"
	"encoding/binary"
	"errors"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"

	"golang.org/x/sys/unix"
)

// This file follows paths with inotify. It watches each folder on the way to a file, because any of them may be created,
// removed or renamed. fsnotify cannot be told to leave out the writes in such folders, and /run and /var have many.

const (
	entryEvents   = unix.IN_CREATE | unix.IN_DELETE | unix.IN_MOVE
	contentEvents = unix.IN_CLOSE_WRITE | unix.IN_ATTRIB
	anyName       = "*"
)

type files struct {
	mu    sync.Mutex
	fd    int
	names map[int32]map[string]bool // The entries that matter, by the watch of their folder. It is nil while fd is not open.
}

func (f *files) listen(ctx context.Context, changed func()) error {
	fd, err := unix.InotifyInit1(unix.IN_CLOEXEC | unix.IN_NONBLOCK)
	if err != nil {
		return os.NewSyscallError("inotify_init1", err)
	}
	events := os.NewFile(uintptr(fd), "inotify")
	f.mu.Lock()
	f.fd, f.names = fd, map[int32]map[string]bool{}
	f.mu.Unlock()
	end := func() {
		f.mu.Lock()
		defer f.mu.Unlock()
		f.names = nil
		events.Close()
	}
	defer end()
	defer context.AfterFunc(ctx, end)()
	changed()
	for buffer := make([]byte, 4096); ; {
		n, err := events.Read(buffer)
		if err != nil {
			return err
		}
		if f.take(buffer[:n]) {
			changed()
		}
	}
}

// take parses a buffer of struct inotify_event, and reports whether any event concerns a followed path.
func (f *files) take(events []byte) (matters bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for len(events) > 0 {
		watch, mask := int32(binary.NativeEndian.Uint32(events)), binary.NativeEndian.Uint32(events[4:])
		end := unix.SizeofInotifyEvent + binary.NativeEndian.Uint32(events[12:])
		name := strings.TrimRight(string(events[unix.SizeofInotifyEvent:end]), "\x00")
		matters = matters || mask&(unix.IN_Q_OVERFLOW|unix.IN_IGNORED) != 0 || f.names[watch][name] || f.names[watch][anyName]
		if mask&unix.IN_IGNORED != 0 { // The folder is gone.
			delete(f.names, watch)
		}
		events = events[end:]
	}
	return matters
}

// follow adds watches for paths, and reports whether all of them were already watched.
func (f *files) follow(paths []string) (wereFollowed bool) {
	wereFollowed = true
	for _, path := range paths {
		dir, names := "/", strings.Split(strings.TrimPrefix(filepath.Clean(path), "/"), "/")
		for i, name := range names {
			mask := uint32(entryEvents)
			if i == len(names)-1 {
				mask |= contentEvents
			}
			isOld, err := f.watch(dir, name, mask)
			if errors.Is(err, unix.ENOENT) || errors.Is(err, unix.ENOTDIR) {
				break // The watch on the parent reports when the folder is created.
			}
			wereFollowed, dir = wereFollowed && isOld, filepath.Join(dir, name)
		}
	}
	return wereFollowed
}

func (f *files) watch(dir, name string, mask uint32) (isOld bool, _ error) {
	// A file system may hang, so the folder is looked up without the lock.
	folder, err := unix.Open(dir, unix.O_PATH|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		return false, err
	}
	defer unix.Close(folder)
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.names == nil {
		return false, os.ErrClosed
	}
	id, err := unix.InotifyAddWatch(f.fd, "/proc/self/fd/"+strconv.Itoa(folder), mask|unix.IN_MASK_ADD)
	if err != nil {
		return false, err
	}
	watch := int32(id)
	if f.names[watch] == nil {
		f.names[watch] = map[string]bool{}
	}
	isOld, f.names[watch][name] = f.names[watch][name], true
	return isOld, nil
}
