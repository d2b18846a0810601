package ublk

import (
	"fmt"
	"io"
	"slices"

	"golang.org/x/sys/unix"
)

// This file has two helper processes that examine a disk without claiming it. The daemon must not open a disk that it
// serves, so it starts a helper with ClaimDisk (claim.go), and reads the helper's report.

// ServeIdle is the main function of a helper that reports to ClaimDisk whether the disk at path is unused, and its page
// cache is clean. It locks nobody out, so the next user may come at once.
func ServeIdle(path string, in io.Reader, out io.Writer) error {
	h := &heldDisk{path: path, fd: -1}
	return h.serve(h.idle, in, out)
}

func (h *heldDisk) idle() report {
	if r := h.writeOut(); r.Lost {
		return r
	}
	holders, err := Holders(h.path)
	if holders = others(holders); err != nil || len(holders) > 0 {
		return refusal(holders, err)
	}
	return refusal(claimants(h.path))
}

// ServeUsers is the main of a helper that reports, to ClaimDisk, all users of the disk at path that can be found.
// It neither reads nor writes the disk.
func ServeUsers(path string, in io.Reader, out io.Writer) error {
	h := &heldDisk{path: path, fd: -1}
	return h.serve(h.users, in, out)
}

func (h *heldDisk) users() report {
	holders, err := Holders(h.path)
	if err != nil {
		return refusal(nil, err)
	}
	if slices.ContainsFunc(holders, func(u Holder) bool { return u.How != "open" }) { // That user may be the one that has the disk open exclusively.
		return refusal(holders, nil)
	}
	unknown, err := claimants(h.path)
	if err == nil && len(unknown) == 0 {
		unknown, err = unwrittenPages(h.path)
	}
	return refusal(append(holders, unknown...), err)
}

// unwrittenPages returns a holder if the page cache of the disk at path has something to write. A program leaves such pages
// behind if its close is not the last one.
func unwrittenPages(path string) ([]Holder, error) {
	fd, err := unix.Open(path, unix.O_RDONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, fmt.Errorf("open %s: %w", path, err)
	}
	defer unix.Close(fd)
	var cache unix.Cachestat_t
	if err := unix.Cachestat(uint(fd), &unix.CachestatRange{}, &cache, 0); err != nil {
		return nil, fmt.Errorf("page cache of %s: %w", path, err)
	}
	if cache.Dirty+cache.Writeback == 0 {
		return nil, nil
	}
	return []Holder{{Comm: "?", How: "a user whose writes are still in the page cache"}}, nil
}

// claimants returns unknownHolder if somebody has the disk at path open exclusively. That finds a file system which is
// still being unmounted, or was unmounted lazily, and so is in no list of mounts.
func claimants(path string) ([]Holder, error) {
	// While a plain descriptor is open, the close of the exclusive one is not the last close, and takes only
	// microseconds.
	plain, err := unix.Open(path, unix.O_RDONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, fmt.Errorf("open %s: %w", path, err)
	}
	defer unix.Close(plain)
	fd, err := unix.Open(path, unix.O_RDONLY|unix.O_EXCL|unix.O_CLOEXEC, 0)
	switch err {
	case nil:
		return nil, unix.Close(fd)
	case unix.EBUSY:
		return []Holder{unknownHolder}, nil
	}
	return nil, fmt.Errorf("claim %s: %w", path, err)
}
