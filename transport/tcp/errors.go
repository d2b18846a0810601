package tcp

import (
	"errors"
	"fmt"
)

// These are the kinds of error that Dial returns and tells Params.Trouble of, beside those of the operating system.
// Find them with errors.Is. The text of an error says more than that of its kind, and may change.
var (
	ErrParams         = errors.New("no connection can be made with these options")
	ErrWrongPacket    = errors.New("the peer does not begin as DRBD does")
	ErrDialects       = errors.New("the nodes have no dialect in common")
	ErrPeerInClear    = errors.New("the peer does not encrypt, and 'require-encryption yes' demands that")
	ErrTLSHandshake   = errors.New("the handshake with certificates has failed")
	ErrAuthentication = errors.New("the nodes do not have the same secret")
	ErrStranger       = errors.New("the peer is not the machine that this node remembers")
	ErrRemoved        = errors.New("the peer says that this node has been removed from the resource")
	ErrUnknownToPeer  = errors.New("the peer remembers another key for this node")
)

// Refused is a final error: the connection goes StandAlone.
type Refused struct {
	Kind error // One of the errors above.
	Why  string
}

func (r *Refused) Error() string { return r.Why }
func (r *Refused) Unwrap() error { return r.Kind }

func refuse(kind error, format string, args ...any) error {
	return &Refused{kind, fmt.Sprintf(format, args...)}
}

// failure is an error of some kind, after which Dial tries again.
type failure struct{ kind, err error }

func (f *failure) Error() string   { return f.err.Error() }
func (f *failure) Unwrap() []error { return []error{f.kind, f.err} }

func fail(kind error, format string, args ...any) error {
	return &failure{kind, fmt.Errorf(format, args...)}
}
