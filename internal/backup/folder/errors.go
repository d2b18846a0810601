package folder

import (
	"errors"
	"fmt"
	"syscall"

	"github.com/urbd/urbd/internal/backup/model"
)

func damaged(format string, args ...any) error {
	return fmt.Errorf("%w: %s", model.ErrDamaged, fmt.Sprintf(format, args...))
}

// isDamage reports whether the error of a read says that stored bytes are lost. A bad sector does, and so does a file system
// that has checksums of its own.
func isDamage(err error) bool {
	return errors.Is(err, model.ErrDamaged) || errors.Is(err, syscall.EIO) || errors.Is(err, syscall.EBADMSG) || errors.Is(err, syscall.EUCLEAN)
}
