package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/ublk"
)

// superviseMain runs the play in a process of its own, and removes all that the play has left, however it ended. The play
// cannot do that itself: it may be killed, or hang in the kernel on a device whose daemon has died.
func superviseMain(o options) error {
	stall := lab.Scale(o.stall)
	ctx, stop := interruptible()
	defer stop()
	args := o.args("-play", o.supervise)
	play := exec.Command(args[0], args[1:]...)
	play.Stdout, play.Stderr = os.Stdout, os.Stdout
	play.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET} // The lab's switch goes with this namespace.
	return supervise(ctx, play, stall, kernelDevices{stall})
}

// devices are the block devices of a play, whose processes are those of the process group.
type devices interface {
	// stop fails the requests that wait for a dead daemon. A process cannot die before its requests have ended.
	stop(group int) error
	// remove deletes the devices, after the last process has gone.
	remove(group int) error
}

// supervise runs play until it ends or ctx is cancelled. It then kills the play's process group, waits until all of its
// processes are gone, and removes its devices.
func supervise(ctx context.Context, play *exec.Cmd, stall time.Duration, d devices) error {
	// The play's orphans become our children, so we can wait for them.
	if err := unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0); err != nil {
		return fmt.Errorf("become a subreaper: %w", err)
	}
	play.SysProcAttr.Setpgid = true
	if err := play.Start(); err != nil {
		return err
	}
	group := play.Process.Pid
	var verdict error
	reaped := 0
	reapAll := func() (noneLeft bool) {
		for {
			var status unix.WaitStatus
			pid, err := unix.Wait4(-group, &status, unix.WNOHANG, nil)
			if pid <= 0 {
				return errors.Is(err, unix.ECHILD)
			}
			reaped++
			if pid == group && status != 0 {
				verdict = errors.New("demo: ended early")
			}
		}
	}
	awaitExit(ctx, group)

	var stopErr error
	err := awaitProgress(context.Background(), stall, func() (string, bool) {
		_ = unix.Kill(-group, unix.SIGKILL) // It fails if no process is left.
		stopErr = d.stop(group)
		noneLeft := reapAll()
		return fmt.Sprintf("%d processes have ended, and others of the process group %d survive SIGKILL", reaped, group), noneLeft
	})
	if err = errors.Join(err, stopErr, d.remove(group)); err != nil {
		return errors.Join(verdict, fmt.Errorf("demo: could not clean up: %w", err))
	}
	if verdict != nil {
		say("all processes and devices of the play are removed")
	}
	return verdict
}

// awaitExit returns when a child has ended or ctx is cancelled. It does not reap the child, so no other process group can
// get the child's number.
func awaitExit(ctx context.Context, pid int) {
	exited := make(chan struct{})
	go func() {
		defer close(exited)
		for errors.Is(unix.Waitid(unix.P_PID, pid, nil, unix.WEXITED|unix.WNOWAIT, nil), unix.EINTR) {
		}
	}()
	select {
	case <-exited:
	case <-ctx.Done():
	}
}

// minors are the ublk devices of testdata/demo.res.
var minors = []int{1, 2}

// kernelDevices are the real devices of a play: two ublk devices on two ram disks.
type kernelDevices struct{ stall time.Duration }

func (k kernelDevices) stop(group int) error { return k.eachUblk(group, (*ublk.Controller).Stop) }

func (k kernelDevices) remove(group int) error {
	err := k.eachUblk(group, (*ublk.Controller).Delete)
	folders, _ := filepath.Glob("/tmp/lab-" + labPrefix + "*")
	for _, folder := range folders {
		err = errors.Join(err, os.RemoveAll(folder))
	}
	// The kernel may close the files of a dead process a little later, and keeps the driver until then.
	return errors.Join(err, awaitProgress(context.Background(), k.stall, func() (string, bool) {
		if !exists("/sys/module/brd") {
			return "", true
		}
		err := lab.Here("rmmod", "brd")
		return strings.TrimSpace(fmt.Sprint(err)), err == nil
	}))
}

// eachUblk sends a command to each of the play's ublk devices. A device whose server lives outside of the play is
// somebody else's, who has taken that number since the demo began.
func (k kernelDevices) eachUblk(group int, command func(*ublk.Controller, context.Context, int) error) error {
	ids, err := ublk.List()
	ids = slices.DeleteFunc(ids, func(id int) bool { return !slices.Contains(minors, id) })
	if err != nil || len(ids) == 0 {
		return err
	}
	driver, err := ublk.NewController()
	if err != nil {
		return err
	}
	defer driver.Close()
	ctx, cancel := context.WithTimeout(context.Background(), k.stall)
	defer cancel()
	var all error
	for _, id := range ids {
		info, err := driver.Info(ctx, id)
		if err == nil && !livesOutside(int(info.SrvPID), group) {
			err = command(driver, ctx, id)
		}
		if !errors.Is(err, unix.ENODEV) {
			all = errors.Join(all, err)
		}
	}
	return all
}

// livesOutside reports whether the process exists, and is not in the process group.
func livesOutside(pid, group int) bool {
	if pid <= 0 {
		return false
	}
	its, err := unix.Getpgid(pid)
	return err == nil && its != group
}

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}
