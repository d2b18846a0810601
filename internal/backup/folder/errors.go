package folder

import (
	"errors"
	"fmt"
)

// These are the refusals that a caller may want to tell apart.
var (
	ErrBusy    = errors.New("another sender has the folder")
	ErrOlder   = errors.New("this node's data are older than the folder's newest state")
	ErrForeign = errors.New("the folder belongs to another volume")
	ErrDamaged = errors.New("the backup has been changed or damaged")
)

func damaged(format string, args ...any) error {
	return fmt.Errorf("%w: %s", ErrDamaged, fmt.Sprintf(format, args...))
}
