package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// fakeDevices records what the supervisor does to the devices.
type fakeDevices struct {
	t       *testing.T
	stopped bool
	removed bool
	err     error // of remove
}

func (f *fakeDevices) stop(int) error {
	f.stopped = true
	return nil
}

func (f *fakeDevices) remove(group int) error {
	if unix.Kill(-group, 0) == nil || !f.stopped {
		f.t.Error("the devices are removed before they are stopped and all processes are gone")
	}
	f.removed = true
	return f.err
}

// The play is a shell that starts a daemon, which ignores signals and outlives its parent.
func TestSupervisorLeavesNothing(t *testing.T) {
	for _, c := range []struct {
		name, end          string
		interrupted, fails bool
		removeError        error
	}{
		{name: "success", end: "exit 0"},
		{name: "failure", end: "exit 1", fails: true},
		{name: "killed", end: "kill -KILL $$", fails: true},
		{name: "interrupted", end: "wait", interrupted: true, fails: true},
		{name: "a device stays", end: "exit 0", removeError: unix.EBUSY, fails: true},
	} {
		t.Run(c.name, func(t *testing.T) {
			r, w, err := os.Pipe()
			if err != nil {
				t.Fatal(err)
			}
			defer r.Close()
			defer w.Close()
			play := exec.Command("sh", "-c", "trap '' INT TERM HUP; sleep 600 & echo $!; "+c.end)
			play.Stdout, play.SysProcAttr = w, &syscall.SysProcAttr{}
			ctx, interrupt := context.WithCancel(t.Context())
			defer interrupt()
			d := &fakeDevices{t: t, err: c.removeError}
			ended := make(chan error)
			go func() { ended <- supervise(ctx, play, time.Minute, d) }()
			var daemon int
			if _, err := fmt.Fscan(r, &daemon); err != nil {
				t.Fatal(err)
			}
			if c.interrupted {
				interrupt()
			}
			err = <-ended
			if (err != nil) != c.fails || c.removeError != nil && !errors.Is(err, c.removeError) {
				t.Errorf("the supervisor ended with %v", err)
			}
			if unix.Kill(daemon, unix.SIGKILL) == nil {
				t.Error("the daemon was left behind")
			}
			if !d.removed {
				t.Error("the devices were left behind")
			}
		})
	}
}

func TestOnlyThePlaysDevicesAreRemoved(t *testing.T) {
	text, err := os.ReadFile("../../testdata/demo.res")
	if err != nil {
		t.Fatal(err)
	}
	var configured []int
	for _, m := range regexp.MustCompile(`device minor (\d+);`).FindAllSubmatch(text, -1) {
		minor, _ := strconv.Atoi(string(m[1]))
		configured = append(configured, minor)
	}
	if !slices.Equal(configured, minors) {
		t.Errorf("demo.res has the minors %v, and the supervisor removes %v", configured, minors)
	}
	if !livesOutside(os.Getpid(), unix.Getpgrp()+1) {
		t.Error("a living server of another process group counts as the play's")
	}
	if livesOutside(os.Getpid(), unix.Getpgrp()) || livesOutside(-1, 1) {
		t.Error("the play's own server, or none, counts as somebody else's")
	}
}
