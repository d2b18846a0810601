package ublk

import (
	"errors"
	"fmt"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/ublk/uapi"
)

// Errors of this package that callers tell apart, beside the errno in a
// CommandError.
var (
	// ErrNoDriver: /dev/ublk-control is missing.
	ErrNoDriver = errors.New("the ublk driver is not loaded: run modprobe ublk_drv (the kernel needs CONFIG_BLK_DEV_UBLK)")
	// ErrPermission: ublk is for root.
	ErrPermission = errors.New("ublk needs CAP_SYS_ADMIN: run as root")
	// ErrUnsupported: the driver lacks the feature that was asked for.
	ErrUnsupported = errors.New("not supported by this kernel's ublk driver")
	// ErrClosed: the Controller was closed.
	ErrClosed = errors.New("the ublk controller is closed")
)

// CommandError is the driver's refusal of a control command. errors.Is sees the
// errno.
type CommandError struct {
	Command uapi.CmdOp
	DevID   uint32
	Errno   unix.Errno
}

func (e *CommandError) Error() string {
	dev := fmt.Sprintf(" of device %d", e.DevID)
	if e.DevID == uapi.AnyDev {
		dev = ""
	}
	return fmt.Sprintf("ublk: %s%s: %v%s", commandName(e.Command), dev, e.Errno, e.hint())
}

// Unwrap returns the errno.
func (e *CommandError) Unwrap() error { return e.Errno }

// Is knows the errnos that mean an error of this package.
func (e *CommandError) Is(target error) bool {
	return target == ErrPermission && e.Errno == unix.EPERM || target == ErrUnsupported && (e.Errno == unix.EOPNOTSUPP || e.Errno == errnoNotSupp)
}

// errnoNotSupp is the kernel's own ENOTSUPP. Until a fix of November 2024 the driver answers an unknown command with it.
const errnoNotSupp = unix.Errno(524)

// hint says what the errno means for the command and what to do.
func (e *CommandError) hint() string {
	switch e.Errno {
	case unix.EPERM:
		return " (" + ErrPermission.Error() + ")"
	case unix.EOPNOTSUPP, errnoNotSupp:
		return " (" + ErrUnsupported.Error() + ")"
	}
	type key struct {
		op    uapi.CmdOp
		errno unix.Errno
	}
	switch (key{e.Command, e.Errno}) {
	case key{uapi.CmdAddDev, unix.EEXIST}:
		return " (the id is taken)"
	case key{uapi.CmdAddDev, unix.EACCES}:
		return " (raise the module's parameter ublks_max)"
	case key{uapi.CmdStartDev, unix.EEXIST}:
		return " (it is live already)"
	case key{uapi.CmdStartDev, unix.EINVAL}:
		return " (parameters missing, or not the process that opened the device)"
	case key{uapi.CmdSetParams, unix.EACCES}:
		return " (it is live)"
	case key{uapi.CmdStartUserRecovery, unix.EBUSY}:
		return " (its server still holds it)"
	case key{uapi.CmdStartUserRecovery, unix.EINVAL}, key{uapi.CmdEndUserRecovery, unix.EINVAL}:
		return " (not added for recovery, or not quiesced)"
	}
	return ""
}

// commandName is the command's name in linux/ublk_cmd.h.
func commandName(op uapi.CmdOp) string {
	switch op {
	case uapi.CmdGetDevInfo:
		return "GET_DEV_INFO"
	case uapi.CmdAddDev:
		return "ADD_DEV"
	case uapi.CmdDelDev:
		return "DEL_DEV"
	case uapi.CmdDelDevAsync:
		return "DEL_DEV_ASYNC"
	case uapi.CmdStartDev:
		return "START_DEV"
	case uapi.CmdStopDev:
		return "STOP_DEV"
	case uapi.CmdSetParams:
		return "SET_PARAMS"
	case uapi.CmdGetParams:
		return "GET_PARAMS"
	case uapi.CmdStartUserRecovery:
		return "START_USER_RECOVERY"
	case uapi.CmdEndUserRecovery:
		return "END_USER_RECOVERY"
	case uapi.CmdGetFeatures:
		return "GET_FEATURES"
	case uapi.CmdUpdateSize:
		return "UPDATE_SIZE"
	}
	return fmt.Sprintf("command %#x", uint32(op))
}
