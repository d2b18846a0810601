package ublk

import (
	"context"
	"errors"
	"fmt"
	"math/bits"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/ublk/uapi"
)

// Features is what the driver said of itself.
type Features struct {
	Mask uint64 // uapi.F*
}

// Features asks the driver once (GET_FEATURES) and caches the answer. Callers go by features and not by kernel
// versions, because vendors backport them.
func (c *Controller) Features(ctx context.Context) (Features, error) {
	c.mu.Lock()
	known := c.features
	c.mu.Unlock()
	if known != nil {
		return *known, nil
	}
	var f Features
	err := c.do(ctx, uapi.CmdGetFeatures, uapi.CtrlCmd{DevID: uapi.AnyDev, QueueID: uapi.NoQueue}, bytesOf(&f.Mask))
	switch {
	case errors.Is(err, unix.EOPNOTSUPP), errors.Is(err, unix.ENODEV), errors.Is(err, unix.EINVAL):
		return f, fmt.Errorf("%w: it has no GET_FEATURES; kernel 6.5 or newer is needed: %w", ErrUnsupported, err)
	case err != nil:
		return f, err
	}
	c.mu.Lock()
	c.features = &f
	c.mu.Unlock()
	return f, nil
}

// Has reports whether the driver knows all of flags.
func (f Features) Has(flags uint64) bool { return f.Mask&flags == flags }

// Need is an ErrUnsupported that names what is missing of flags, or nil.
func (f Features) Need(flags uint64) error {
	if missing := flags &^ f.Mask; missing != 0 {
		return fmt.Errorf("%w: %s", ErrUnsupported, FlagNames(missing))
	}
	return nil
}

func (f Features) String() string { return FlagNames(f.Mask) }

// flagNames are the UBLK_F_* by bit, and the kernel they came with.
var flagNames = [...]struct{ name, since string }{
	{"SUPPORT_ZERO_COPY", "6.15"}, {"URING_CMD_COMP_IN_TASK", "6.0"}, {"NEED_GET_DATA", "6.0"},
	{"USER_RECOVERY", "6.1"}, {"USER_RECOVERY_REISSUE", "6.1"}, {"UNPRIVILEGED_DEV", "6.3"},
	{"CMD_IOCTL_ENCODE", "6.4"}, {"USER_COPY", "6.5"}, {"ZONED", "6.6"},
	{"USER_RECOVERY_FAIL_IO", "6.13"}, {"UPDATE_SIZE", "6.16"}, {"AUTO_BUF_REG", "6.16"},
	{"QUIESCE", "6.16"}, {"PER_IO_DAEMON", "6.16"}, {"BUF_REG_OFF_DAEMON", "6.17"},
	{"BATCH_IO", "7.0"}, {"INTEGRITY", "7.0"}, {"SAFE_STOP_DEV", "7.0"},
	{"NO_AUTO_PART_SCAN", "7.0"}, {"SHMEM_ZC", "7.1"}, {"IO_DESC_SIZE", "7.3"},
}

// FlagNames lists flags by name, with the kernel each came with.
func FlagNames(flags uint64) string {
	var names []string
	for ; flags != 0; flags &= flags - 1 {
		bit := bits.TrailingZeros64(flags)
		if bit < len(flagNames) {
			names = append(names, fmt.Sprintf("%s (kernel %s)", flagNames[bit].name, flagNames[bit].since))
		} else {
			names = append(names, fmt.Sprintf("bit %d", bit))
		}
	}
	return strings.Join(names, ", ")
}
