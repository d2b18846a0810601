package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/urbd/urbd/scripts/gotool"
	"github.com/urbd/urbd/scripts/lab/vm"
)

// disksOf is how many lower disks of each medium there are.
const disksOf = 5

// releaseDir is the folder, beside this tree's programs, that has those of -release.
const releaseDir = "release"

var guestPrograms = []string{"./cmd/urbd", "./cmd/urbdadm", "./cmd/urbdsetup", "./cmd/urbdmeta", "./scripts/bench"}

// outside has guests measure what -run asks for. If that is everything, the slow disks and links come first.
func outside(ctx context.Context, o options) error {
	if strings.HasPrefix(o.run, slowPrefix) {
		return slowOutside(ctx, o)
	}
	if o.run == "." && !o.nine {
		all := o
		all.run = slowPrefix
		if err := slowOutside(ctx, all); err != nil {
			return err
		}
	}
	return fastOutside(ctx, o)
}

// fastOutside builds the programs, has a guest measure on disks without delays, and writes what came of it.
func fastOutside(ctx context.Context, o options) error {
	var shares []string
	if o.nine && o.release == "" {
		if shares = []string{os.Getenv(modules9Env)}; shares[0] == "" {
			return fmt.Errorf("-drbd9 needs the modules of DRBD 9: name their folder in %s", modules9Env)
		}
	}
	out, err := filepath.Abs(o.out)
	if err != nil {
		return err
	}
	work, err := os.MkdirTemp("", "urbd-bench-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(work)
	if err := gotool.Build(ctx, work, guestPrograms...); err != nil {
		return err
	}
	if err := buildC(ctx, work); err != nil {
		return err
	}
	if o.release != "" {
		if err := gotool.BuildPrograms(ctx, filepath.Join(work, releaseDir), o.release); err != nil {
			return err
		}
	}
	var host busyness
	host.begin()
	if err := runGuest(ctx, o, vm.Config{CPUs: o.cpus, Accel: o.accel, Result: work, Disks: virtioDisks(o), Shares: shares}); err != nil {
		return err
	}
	res, err := loadResults(filepath.Join(work, resultsFile))
	if err != nil {
		return err
	}
	res.Machine = machine(ctx, o, host.end())
	res.Command = command(o)
	return errors.Join(res.write(out), reportProfiles(work, out))
}

// runGuest has a guest run this program, with the files that c.Result has.
func runGuest(ctx context.Context, o options, c vm.Config) error {
	c.Args = []string{"sh", "-c", "mkdir /tmp/bench && cp -r /result/* /tmp/bench/ 2>/dev/null; exec " + guestCommand(o)}
	c.MemMB, c.Timeout, c.Stdout, c.Stderr = o.mem, o.timeout, os.Stdout, os.Stderr
	c.Say = func(f string, a ...any) { fmt.Fprintf(os.Stderr, f+"\n", a...) }
	r, err := vm.Run(ctx, c)
	if err == nil && r.Status != 0 {
		err = fmt.Errorf("the guest's part ended with status %d", r.Status)
	}
	return err
}

// guestCommand is what the guest runs: this program, from memory.
func guestCommand(o options) string {
	return fmt.Sprintf("/tmp/bench/bench -play /tmp/bench -run %s -subjects %s -rounds %d -time %v -slow-time %v -unit %v -size %d -v=%v -profile=%v -plain=%v -drbd9=%v -release %s -cpu-mask %s",
		vm.Quote(o.run), vm.Quote(o.subjects), o.rounds, o.time, o.slowTime, o.unit, o.sizeMB, o.verbose, o.profile, o.plain, o.nine, vm.Quote(o.release), vm.Quote(o.mask))
}

func virtioDisks(o options) []vm.Disk {
	if !selects(o, "virtio") {
		return nil
	}
	disks := make([]vm.Disk, disksOf)
	for i := range disks {
		disks[i].Size = int64(o.sizeMB) << 20
	}
	return disks
}

// command returns the command line that repeats this run.
func command(o options) string {
	if o.nine {
		beside := "-drbd9"
		if o.release != "" {
			beside = "-release " + o.release
		}
		return fmt.Sprintf("go run ./scripts/bench %s -run '%s' -rounds %d -time %v -size %d -accel %s", beside, o.run, o.rounds, o.time, o.sizeMB, o.accel)
	}
	return fmt.Sprintf("make bench RUN='%s' ROUNDS=%d TIME=%v ACCEL=%s", o.run, o.rounds, o.time, o.accel)
}

// machine describes where it ran.
func machine(ctx context.Context, o options, busy string) []string {
	guest := fmt.Sprintf("guest: QEMU, %s, %d virtual CPUs, %d MiB", o.accel, o.cpus, o.mem)
	if o.mask != "" {
		guest += ", cpu-mask " + o.mask + " for all nodes"
	}
	settings := "encrypted by the kernel, with checksums"
	if o.plain {
		settings = "in clear text, without checksums"
	}
	return []string{
		guest,
		"host: " + cpuModel(),
		busy,
		"urbd: " + commit(ctx) + ", " + settings,
	}
}

func commit(ctx context.Context) string {
	text, _ := exec.CommandContext(ctx, "git", "rev-parse", "--short", "HEAD").Output()
	return string(bytes.TrimSpace(text))
}

// cpuModel names the host's processor and how many there are.
func cpuModel() string {
	text, _ := os.ReadFile("/proc/cpuinfo")
	model, n := "unknown processor", 0
	for line := range strings.Lines(string(text)) {
		key, value, _ := strings.Cut(line, ":")
		switch strings.TrimSpace(key) {
		case "processor":
			n++
		case "model name":
			model = strings.TrimSpace(value)
		}
	}
	return fmt.Sprintf("%d x %s", n, model)
}
