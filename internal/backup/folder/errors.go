package folder

import (
	"errors"
	"fmt"
	"syscall"
)

// These are the refusals that a caller may want to tell apart.
var (
	ErrBusy     = errors.New("another sender has the folder")
	ErrOlder    = errors.New("this node's data are older than the folder's newest state")
	ErrForeign  = errors.New("the folder belongs to another volume")
	ErrDamaged  = errors.New("the backup has been changed or damaged")
	ErrVanished = errors.New("the folder of the earlier backups is not there. Mount its disk. If it is lost for good, add --anew to begin a new one")
)

func damaged(format string, args ...any) error {
	return fmt.Errorf("%w: %s", ErrDamaged, fmt.Sprintf(format, args...))
}

// isDamage reports whether the error of a read says that stored bytes are lost. A bad sector does, and so does a file system
// that has checksums of its own.
func isDamage(err error) bool {
	return errors.Is(err, ErrDamaged) || errors.Is(err, syscall.EIO) || errors.Is(err, syscall.EBADMSG) || errors.Is(err, syscall.EUCLEAN)
}
