package ublk

import (
	"context"
	"errors"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/ublk/uapi"
)

// scriptedDeleter answers each command with the next errno. 0 is success.
type scriptedDeleter []unix.Errno

func (s *scriptedDeleter) answer(op uapi.CmdOp) error {
	errno := (*s)[0]
	*s = (*s)[1:]
	if errno == 0 {
		return nil
	}
	return &CommandError{Command: op, Errno: errno}
}

func (s *scriptedDeleter) Delete(context.Context, int) error { return s.answer(uapi.CmdDelDev) }
func (s *scriptedDeleter) DeleteAsync(context.Context, int) error {
	return s.answer(uapi.CmdDelDevAsync)
}

func TestDeleteWithoutWaiting(t *testing.T) {
	for name, c := range map[string]struct {
		answers scriptedDeleter
		want    error
	}{
		"a current driver":                {scriptedDeleter{0}, nil},
		"no device":                       {scriptedDeleter{unix.ENODEV}, unix.ENODEV},
		"6.8 and a closed disk":           {scriptedDeleter{unix.EOPNOTSUPP, 0}, nil},
		"6.8 and an open disk":            {scriptedDeleter{errnoNotSupp, unix.EINTR}, nil},
		"DEL_DEV is cancelled too early":  {scriptedDeleter{unix.EOPNOTSUPP, unix.ECANCELED, unix.ECANCELED, unix.EINTR}, nil},
		"DEL_DEV fails for another cause": {scriptedDeleter{unix.EOPNOTSUPP, unix.EPERM}, unix.EPERM},
	} {
		if err := DeleteWithoutWaiting(t.Context(), &c.answers, 1); !errors.Is(err, c.want) || len(c.answers) > 0 {
			t.Errorf("%s: %v, and %d commands were not sent", name, err, len(c.answers))
		}
	}
}
