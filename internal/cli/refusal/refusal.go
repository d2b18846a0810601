// Package refusal pairs the cause of a refusal with the next step.
//
// The two are kept apart because the cause is often a line of DRBD's tools that programs match.
// A tool that is called by DRBD's name prints the cause alone.
package refusal

import (
	"errors"
	"fmt"
	"io/fs"
	"syscall"
)

// Cause is the first half of a refusal. It is no error yet, so nobody can forget the second half.
type Cause struct{ err error }

// Because says what is wrong. Its arguments are those of fmt.Errorf.
func Because(format string, args ...any) Cause { return Cause{fmt.Errorf(format, args...)} }

// Then says what to do next, in full sentences.
func (c Cause) Then(format string, args ...any) *Error {
	return &Error{c.err, fmt.Sprintf(format, args...)}
}

// Error is a refusal. Its text is the cause alone.
type Error struct {
	cause error
	next  string
}

func (e *Error) Error() string { return e.cause.Error() }
func (e *Error) Unwrap() error { return e.cause }

// NextStep returns what to do about the refusal.
func (e *Error) NextStep() string { return e.next }

// advisedError is an error that knows what to do next.
type advisedError interface {
	error
	NextStep() string
}

// Next returns the next step that err carries, or the usual one for an error of the operating
// system. It returns otherwise if it knows neither.
func Next(err error, otherwise string) string {
	if own, ok := errors.AsType[advisedError](err); ok {
		return own.NextStep()
	}
	file, named := errors.AsType[*fs.PathError](err)
	switch {
	case errors.Is(err, fs.ErrPermission):
		return "Run the command as root."
	case errors.Is(err, syscall.ENOSPC), errors.Is(err, syscall.EDQUOT):
		return "Make room, and repeat the command. 'df' shows which file system is full."
	case errors.Is(err, syscall.EROFS):
		return "Make the file system or the device writable, and repeat the command. 'findmnt' and 'lsblk' show what is read-only."
	case errors.Is(err, syscall.EIO):
		return "The disk reports errors. 'dmesg' shows them."
	case named && (errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.EISDIR) || errors.Is(err, syscall.ENOTDIR)):
		return fmt.Sprintf("Check the name %s, and repeat the command.", file.Path)
	}
	return otherwise
}
