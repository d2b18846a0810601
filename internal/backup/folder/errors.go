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

// isDamage reports whether a read error means that stored bytes are lost, as with a bad sector or a checksum error of
// the file system.
func isDamage(err error) bool {
	return errors.Is(err, model.ErrDamaged) || errors.Is(err, syscall.EIO) || errors.Is(err, syscall.EBADMSG) || errors.Is(err, syscall.EUCLEAN)
}
