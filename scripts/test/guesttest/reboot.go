package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/urbd/urbd/scripts/lab/vm"
)

// rebootGroup is the group whose tests reboot their machine, which has systemd as process 1. Such a test runs again
// after each boot, until it ends.
const rebootGroup = "Reboot"

// The machines of that group have two disks for each of two nodes, and a limit on their boots.
const (
	rebootDisks  = 4
	rebootDiskMB = 64
	rebootLives  = 5
)

// runReboots runs each test of g in the boots of a machine of its own.
func runReboots(ctx context.Context, o options, g group, out *reporter) {
	for _, j := range g.jobs {
		for _, test := range j.tests {
			start := time.Now()
			lives, err := rebooting(ctx, o, j.program, test)
			for faults := 0; errors.Is(err, errEmulator) && faults < maxFaults; faults++ {
				out.note(fmt.Sprintf("%s: WARNING: the emulator broke the kernel (int3), it runs again", test))
				lives, err = rebooting(ctx, o, j.program, test)
			}
			if err != nil {
				out.verdict(j.pkg, test, "fail", fmt.Sprintf("life %d: %v\n", lives, err))
				continue
			}
			out.verdict(j.pkg, test, "pass", "")
			out.note(fmt.Sprintf("%s: %d lives in %v", test, lives, time.Since(start).Round(time.Second)))
		}
	}
}

var errEmulator = errors.New("the emulator broke the kernel")

// rebooting returns how many times the machine was started until the test ended.
func rebooting(ctx context.Context, o options, p program, test string) (lives int, err error) {
	dir, err := filepath.Abs(filepath.Join(o.out, test))
	if err == nil {
		err = errors.Join(os.RemoveAll(dir), os.MkdirAll(dir, 0o755))
	}
	if err != nil {
		return 0, err
	}
	program := vm.Inside(p.path)
	c := vm.Config{Args: []string{"sh", "-c", commands(inside([]job{{p, []string{test}}}))}, Init: []string{"env", "URBD_SYSTEMD=1", program},
		FewSwitches: true, CPUs: o.cpus, MemMB: o.mem, Timeout: o.timeout, Shares: []string{dir}}
	for i := range rebootDisks {
		c.Disks = append(c.Disks, vm.Disk{Size: rebootDiskMB << 20, File: filepath.Join(dir, fmt.Sprintf("disk%d", i))})
	}
	for lives = 1; lives <= rebootLives; lives++ {
		c.Result = filepath.Join(dir, fmt.Sprintf("life-%d", lives))
		c.Env = []string{"URBD_BIN=" + vm.Inside(filepath.Dir(p.path)), "URBD_CHECKOUT=" + vm.Checkout, "URBD_REBOOT_DIR=" + dir, fmt.Sprintf("URBD_REBOOT_LIFE=%d", lives)}
		r, err := vm.Run(ctx, c)
		said, _ := os.ReadFile(filepath.Join(c.Result, vm.Output))
		switch {
		case emulatorFault(c.Result):
			return lives, errEmulator
		case err != nil:
			return lives, fmt.Errorf("%w\n%s", err, said)
		case vm.Complaint(c.Result) != "":
			return lives, errors.New(vm.Complaint(c.Result))
		case r.Reboot:
			continue
		case r.Status != 0:
			return lives, fmt.Errorf("the test failed:\n%s", said)
		}
		return lives, nil
	}
	return rebootLives, fmt.Errorf("the test has not ended after %d lives", rebootLives)
}
