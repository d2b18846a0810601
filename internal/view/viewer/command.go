package viewer

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"os/signal"
	"syscall"

	"golang.org/x/sys/unix"
)

// This file runs the command, and passes signals on to it. The view stays open until the command has ended, so that the
// command can still unmount it.

var passedOn = []os.Signal{unix.SIGHUP, unix.SIGINT, unix.SIGQUIT, unix.SIGTERM, unix.SIGUSR1, unix.SIGUSR2}

func catchSignals() (_ <-chan os.Signal, stop func()) {
	signals := make(chan os.Signal, len(passedOn))
	for _, s := range passedOn {
		if !signal.Ignored(s) { // Below nohup the command has to ignore it too.
			signal.Notify(signals, s)
		}
	}
	return signals, func() { signal.Stop(signals) }
}

// runCommand returns the exit code as a shell has it. The error says why the command was not started.
func runCommand(command *exec.Cmd, signals <-chan os.Signal) (int, error) {
	if err := command.Start(); errors.Is(err, exec.ErrNotFound) || errors.Is(err, fs.ErrNotExist) {
		return exitNotFound, fmt.Errorf("%w. Install the program, or correct its name", err)
	} else if err != nil {
		return exitNotStarted, fmt.Errorf("%w. Give a program that can be run", err)
	}
	ended := make(chan struct{})
	go func() {
		_ = command.Wait() // Its state says how it has ended.
		close(ended)
	}()
	for {
		select {
		case s := <-signals:
			// The terminal has sent Ctrl-C to the command too, and many programs take a second one for an order not to clean up.
			if isTyped := (s == unix.SIGINT || s == unix.SIGQUIT) && isInForeground(); !isTyped {
				_ = command.Process.Signal(s) // It may have ended.
			}
		case <-ended:
			if status := command.ProcessState.Sys().(syscall.WaitStatus); status.Signaled() {
				return exitSignal + int(status.Signal()), nil
			}
			return command.ProcessState.ExitCode(), nil
		}
	}
}

// isInForeground reports whether the keys of a terminal send their signals to our process group.
func isInForeground() bool {
	terminal, err := os.Open("/dev/tty")
	if err != nil {
		return false
	}
	defer terminal.Close()
	group, err := unix.IoctlGetUint32(int(terminal.Fd()), unix.TIOCGPGRP)
	return err == nil && int(group) == unix.Getpgrp()
}
