package wire

import (
	"errors"
	"fmt"
)

// ErrShort says that the bytes given do not yet hold a whole header. It is the
// only error of this package that more bytes cure.
var ErrShort = errors.New("wire: header incomplete")

// Error is a packet that breaks the protocol. The connection it came from has
// to be dropped: the position of the next packet is not known.
type Error struct {
	Code   Code // 0xffff (CodeNone) if not even a header was found
	Reason string

	IsDamaged bool // The payload does not match its digest.
}

func (e *Error) Error() string {
	if e.Code == CodeNone {
		return "wire: " + e.Reason
	}
	return "wire: " + e.Code.String() + ": " + e.Reason
}

func malformed(c Code, format string, args ...any) error {
	return &Error{Code: c, Reason: fmt.Sprintf(format, args...)}
}
