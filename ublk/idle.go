package ublk

import (
	"fmt"
	"io"

	"golang.org/x/sys/unix"
)

// ServeIdle is the main of a helper that reports, to ClaimDisk, whether nobody uses the disk
// at path and all that was written to it is written out. It keeps nobody out: the next user may
// be on his way.
func ServeIdle(path string, in io.Reader, out io.Writer) error {
	h := &hold{path: path, fd: -1}
	return h.serve(h.idle, in, out)
}

func (h *hold) idle() report {
	if r := h.writeOut(); r.Lost {
		return r
	}
	holders, err := Holders(h.path)
	if holders = others(holders); err != nil || len(holders) > 0 {
		return refusal(holders, err)
	}
	// A file system that is still being unmounted, or a user inside the kernel, is in no list.
	// Beside a plain descriptor the exclusive one is not the last, and gone in microseconds.
	plain, err := unix.Open(h.path, unix.O_RDONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		return refusal(nil, fmt.Errorf("open %s: %w", h.path, err))
	}
	defer unix.Close(plain)
	fd, err := unix.Open(h.path, unix.O_RDONLY|unix.O_EXCL|unix.O_CLOEXEC, 0)
	switch err {
	case nil:
		return refusal(nil, unix.Close(fd))
	case unix.EBUSY:
		return refusal([]Holder{unknownHolder}, nil)
	}
	return refusal(nil, fmt.Errorf("claim %s: %w", h.path, err))
}
