package ublk

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"

	"golang.org/x/sys/unix"
)

// This file is the part of the claim helper (claim.go) that writes a disk's page cache back before the disk is stopped.
// STOP_DEV of a recoverable device fails all I/O from then on (ublk_stop_dev sets force_abort before del_gendisk).
// Dirty pages in the page cache would be thrown away, although their write and close have succeeded. A close does not
// write them back either, unless it is the last one.

// UnwrittenError says that the kernel could not write back what applications had written to a disk. The kernel reports
// that only once, because the pages count as clean afterwards.
type UnwrittenError struct {
	Path string
	Why  string
}

func (e *UnwrittenError) Error() string {
	return fmt.Sprintf("what was written to %s did not reach it: %s", e.Path, e.Why)
}

// heldDisk is the disk on which a helper process works.
type heldDisk struct {
	path string

	mu       sync.Mutex
	fd       int  // The exclusive descriptor, or -1 while the disk is not claimed.
	readOnly bool // The helper has made the disk read-only, and has to undo that.
	over     bool // letGo was called, so the disk must not be claimed any more.
}

// take claims the disk and writes its page cache back, in two rounds.
//
// The first round may take long, and leaves the disk writable. Then the disk is made read-only. A program that has
// opened it meanwhile is found by its descriptor, and the second round writes back what that program has written.
func (h *heldDisk) take() report {
	fd, holders, err := claim(h.path)
	if err != nil || len(holders) > 0 {
		return refusal(holders, err)
	}
	if !h.keep(fd) {
		return report{Err: "let go"}
	}
	if r := h.writeOut(); r.Lost {
		_ = h.letGo() // the error that counts is the first
		return r
	}
	if err := h.makeReadOnly(); err != nil {
		_ = h.letGo()
		return report{Err: err.Error()}
	}
	holders, err = Holders(h.path)
	if holders = others(holders); err != nil || len(holders) > 0 {
		_ = h.letGo()
		return refusal(holders, err)
	}
	r := h.writeOut()
	if r.Lost {
		_ = h.letGo()
	}
	return r
}

func (h *heldDisk) writeOut() report {
	if err := writeOut(h.path); err != nil {
		return report{Err: err.Error(), Lost: true}
	}
	return report{}
}

func refusal(holders []Holder, err error) report {
	r := report{Holders: holders}
	if err != nil {
		r.Err = err.Error()
	}
	return r
}

// keep stores the exclusive descriptor. If letGo was called meanwhile, it closes the descriptor and returns false.
func (h *heldDisk) keep(fd int) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.over {
		_ = unix.Close(fd)
		return false
	}
	h.fd = fd
	return true
}

// free tells whether the disk is not held.
func (h *heldDisk) free() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.fd < 0
}

// makeReadOnly makes the disk read-only. New writes to its page cache fail from then on, but the writeback of dirty
// pages does not.
func (h *heldDisk) makeReadOnly() error {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.fd < 0 {
		return fmt.Errorf("claim %s: let go", h.path)
	}
	already, err := unix.IoctlGetInt(h.fd, unix.BLKROGET)
	if err == nil && already == 0 {
		err = unix.IoctlSetPointerInt(h.fd, unix.BLKROSET, 1)
		h.readOnly = err == nil
	}
	if err != nil {
		return fmt.Errorf("claim %s: make it read-only: %w", h.path, err)
	}
	return nil
}

// letGo ends the claim and leaves the disk as it was. It may be called again.
func (h *heldDisk) letGo() error {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.over = true
	if h.fd < 0 {
		return nil
	}
	if h.readOnly {
		_ = unix.IoctlSetPointerInt(h.fd, unix.BLKROSET, 0) // the disk may be gone
	}
	err := unix.Close(h.fd)
	h.fd, h.readOnly = -1, false
	return err
}

// IsReadOnly tells whether the disk of device id is read-only.
func IsReadOnly(id int) bool {
	b, err := os.ReadFile(fmt.Sprintf("/sys/block/ublkb%d/ro", id))
	return err == nil && bytes.HasPrefix(b, []byte("1"))
}

// writeOut writes back the page cache of the disk at path and of its partitions, and waits for that. It also returns an
// earlier writeback error that nobody has been told of yet. It does not flush the disk's own cache, so a disk whose I/O
// is suspended passes if it has no dirty pages.
func writeOut(path string) error {
	var st unix.Stat_t
	if err := unix.Stat(path, &st); err != nil {
		return fmt.Errorf("write out %s: %w", path, err)
	}
	parts, err := filepath.Glob(sysDir(st.Rdev) + "/*/partition")
	if err != nil {
		return err
	}
	paths := []string{path}
	for _, p := range parts {
		paths = append(paths, filepath.Join("/dev", filepath.Base(filepath.Dir(p))))
	}
	for _, p := range paths {
		fd, err := unix.Open(p, unix.O_RDONLY|unix.O_CLOEXEC, 0)
		if err != nil {
			return fmt.Errorf("write out: open %s: %w", p, err)
		}
		err = unix.SyncFileRange(fd, 0, 0, unix.SYNC_FILE_RANGE_WRITE_AND_WAIT)
		_ = unix.Close(fd) // it was only read
		if err != nil {
			return fmt.Errorf("write %s: %w", p, err)
		}
	}
	return nil
}

// Written returns how many sectors were written to the disk of device id. During a writeback, a growing number shows
// progress.
func Written(id int) (uint64, error) {
	b, err := os.ReadFile(fmt.Sprintf("/sys/block/ublkb%d/stat", id))
	if err != nil {
		return 0, fmt.Errorf("ublk: %w", err)
	}
	const sectorsWritten = 6 // Documentation/block/stat.rst
	f := strings.Fields(string(b))
	if len(f) <= sectorsWritten {
		return 0, fmt.Errorf("ublk: statistics of device %d: %q", id, b)
	}
	return strconv.ParseUint(f[sectorsWritten], 10, 64)
}

// others returns the holders without those that are helper processes like this one.
func others(holders []Holder) []Holder { return slices.DeleteFunc(holders, leftBehind) }

// leftBehind reports whether a holder is a helper like this one: the same program for the same disk, with any verb.
// Such a helper waits for the same writeback, and ends with it.
func leftBehind(h Holder) bool {
	if h.PID == 0 || h.How != "open" {
		return false
	}
	his, err := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", h.PID))
	ours, err2 := os.ReadFile("/proc/self/cmdline")
	return err == nil && err2 == nil && len(his) > 0 && slices.Equal(withoutVerb(his), withoutVerb(ours))
}

func withoutVerb(cmdline []byte) []string {
	return slices.DeleteFunc(strings.Split(string(cmdline), "\x00"), func(arg string) bool { return strings.HasSuffix(arg, "-disk") })
}
