// Package filelock locks whole files until they are closed. The lock also ends with its process.
//
// Linux has two kinds of locks that do not see each other, and a running program of the release before this one may hold
// either. So each file keeps the kind that it has. Wait and Try are flock(2), which is the kind for a new file. Claim is the
// kind about which another program can ask without taking it.
package filelock

import (
	"io/fs"
	"os"

	"golang.org/x/sys/unix"
)

// ErrHeld says that somebody else has the lock.
var ErrHeld error = unix.EWOULDBLOCK

// Wait waits until it has the only lock on a file.
func Wait(f *os.File) error { return flock(f, unix.LOCK_EX) }

// WaitShared waits until it has a lock that others may have too.
func WaitShared(f *os.File) error { return flock(f, unix.LOCK_SH) }

// Try is Wait, but fails with ErrHeld instead of waiting.
func Try(f *os.File) error { return flock(f, unix.LOCK_EX|unix.LOCK_NB) }

func flock(f *os.File, how int) error {
	for {
		switch err := unix.Flock(int(f.Fd()), how); err {
		case nil:
			return nil
		case unix.EINTR:
		default:
			return &fs.PathError{Op: "lock", Path: f.Name(), Err: err}
		}
	}
}

// Claim is Try for a lock that IsClaimed sees. The file has to be open for writing.
func Claim(f *os.File) error {
	return unix.FcntlFlock(f.Fd(), unix.F_OFD_SETLK, &unix.Flock_t{Type: unix.F_WRLCK})
}

// IsClaimed reports whether somebody else is known to have claimed a file, or a part of it. It takes no lock itself.
func IsClaimed(f *os.File) bool {
	lock := unix.Flock_t{Type: unix.F_WRLCK}
	return unix.FcntlFlock(f.Fd(), unix.F_OFD_GETLK, &lock) == nil && lock.Type != unix.F_UNLCK
}
