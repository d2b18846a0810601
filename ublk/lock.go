package ublk

import (
	"fmt"
	"io"

	"golang.org/x/sys/unix"
)

// ServeLock is ServeClaim for a disk that the caller has just found closed. It searches no processes, so its cost does
// not depend on their number. A user that has opened the disk since is noticed by its claim or by its pages in the
// cache, and otherwise finds the disk read-only.
func ServeLock(path string, in io.Reader, out io.Writer) error {
	h := &heldDisk{path: path, fd: -1}
	return h.serve(h.lock, in, out)
}

func (h *heldDisk) lock() report {
	fd, err := unix.Open(h.path, unix.O_RDONLY|unix.O_EXCL|unix.O_CLOEXEC, 0)
	if err == unix.EBUSY {
		return refusal([]Holder{unknownHolder}, nil)
	}
	if err != nil {
		return refusal(nil, fmt.Errorf("claim %s: %w", h.path, err))
	}
	var r report
	var cache unix.Cachestat_t
	if !h.keep(fd) {
		return report{Err: "let go"}
	} else if err := h.makeReadOnly(); err != nil {
		r = refusal(nil, err)
	} else if err := unix.Cachestat(uint(fd), &unix.CachestatRange{}, &cache, 0); err != nil {
		r = refusal(nil, fmt.Errorf("look at the page cache of %s: %w", h.path, err))
	} else if cache.Cache > 0 {
		r = refusal([]Holder{{Comm: "?", How: "opened just now"}}, nil)
	} else if r = h.writeOut(); !r.Lost { // The error of an earlier write may not have been reported yet.
		return r
	}
	_ = h.letGo() // the error that counts is the first
	return r
}
