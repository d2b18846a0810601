package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"

	"github.com/urbd/urbd/scripts/bench/slow"
	"github.com/urbd/urbd/scripts/gotool"
	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/lab/vm"
)

// Files in the guest's /result.
const (
	databaseArchive = "database.tar" // The image is sparse, and the way into the guest does not show holes.
	cellsFile       = "cells.json"
)

// guestOps is enough for a guest, in which every op of a kind takes the same time, and much of the emulator's.
const guestOps = 12

func (o options) slow() slow.Options {
	return slow.Options{Run: regexp.MustCompile(o.run), Time: o.slowTime, Unit: o.unit, Say: say}
}

// slowOutside has a guest measure urbd and kernel DRBD on slow disks and links. The guest's clock counts instructions
// and skips the waits, so its figures do not depend on what else this machine does.
func slowOutside(ctx context.Context, o options) error {
	work, err := os.MkdirTemp("", "urbd-bench-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(work)
	if err := gotool.Build(ctx, work, guestPrograms...); err != nil {
		return err
	}
	if wanted := o.slow(); wanted.NeedsDatabase() {
		image := filepath.Join(work, databaseFile)
		if err := slow.MakeDatabase(ctx, image); err != nil {
			return err
		}
		if err := errors.Join(try(ctx, "tar", "-C", work, "-cSf", filepath.Join(work, databaseArchive), databaseFile), os.Remove(image)); err != nil {
			return err
		}
	}
	wanted := o.slow()
	played, err := cellsOfGuest(ctx, o, wanted.Part(false), "icount-warp", work)
	if err != nil {
		return err
	}
	// These rows run programs from the host's files. A clock that skips the waits would leap to the next timer for each.
	scaled, err := cellsOfGuest(ctx, o, wanted.Part(true), "icount", work)
	if err != nil {
		return err
	}
	cells := append(played, scaled...)
	return errors.Join(writeSlow(o.out, "slow", cells.Markdown(), cells), reportProfiles(work, o.out))
}

// cellsOfGuest measures the cells that match run, or none for "".
func cellsOfGuest(ctx context.Context, o options, run, accel, work string) (cells slow.Cells, err error) {
	o.run = run
	if run == "" {
		return nil, nil
	}
	if err := runGuest(ctx, o, vm.Config{CPUs: 1, Accel: accel, Result: work}); err != nil {
		return nil, err
	}
	text, err := os.ReadFile(filepath.Join(work, cellsFile))
	if err != nil {
		return nil, err
	}
	err = json.Unmarshal(text, &cells)
	return cells, err
}

// slowInside is the guest's part.
func slowInside(ctx context.Context, o options) error {
	if err := try(ctx, "modprobe", "-a", "ublk_drv", "loop", "fuse", "sch_netem"); err != nil {
		return err
	}
	wanted := o.slow()
	wanted.MostOps = guestOps
	if o.profile {
		wanted.Profiled = func(name string, load func() error) error { return profiled(ctx, name, load) }
	}
	if wanted.NeedsDatabase() {
		wanted.Database = filepath.Join(o.play, databaseFile)
		if err := try(ctx, "tar", "-C", o.play, "-xf", filepath.Join(o.play, databaseArchive)); err != nil {
			return err
		}
	}
	cells, err := slow.Run(ctx, wanted, func(p lab.Profile, nodes int, use func([]*slow.Subject) error) error {
		if nodes > 2 { // The kernel's DRBD 8.4 has only pairs.
			return nil
		}
		s := &guestStand{ctx: ctx, o: o, profile: p}
		err := s.setUp()
		if err == nil {
			err = use(s.subjects)
		}
		return errors.Join(err, s.takeDown())
	})
	if err != nil {
		return err
	}
	text, err := json.Marshal(cells)
	return errors.Join(err, os.WriteFile(filepath.Join(logDir, cellsFile), text, 0o644))
}

// guestStand is both pairs and a disk alone. The loopback device is the link of both pairs.
type guestStand struct {
	ctx      context.Context
	o        options
	profile  lab.Profile
	subjects []*slow.Subject
	undo     []func() error
}

func (s *guestStand) setUp() error {
	disk := fmt.Sprintf("al-extents %d; ", slow.LogExtents)
	return errors.Join(
		s.add(slow.URBD, 2, func(disks []string) (subject, error) {
			return newURBDPair(s.ctx, s.o, pairConfig{disks: disks, disk: disk})
		}),
		s.add(slow.DRBD, 2, func(disks []string) (subject, error) {
			return newKernelPair(s.ctx, pairConfig{disks: disks, disk: disk})
		}),
		s.add(slow.Alone, 1, func(disks []string) (subject, error) { return raw{disks[0]}, nil }))
}

// add makes a subject on disks of its own.
func (s *guestStand) add(name string, disks int, start func(disks []string) (subject, error)) error {
	x := &slow.Subject{Name: name}
	var paths []string
	for i := range disks {
		file := fmt.Sprintf("/tmp/slow-%s-%d", name, i)
		d, err := lab.NewPlayedDisk(file, slow.DiskMB<<20, s.profile.NoCache)
		if err != nil {
			return err
		}
		s.undo = append(s.undo, func() error { return errors.Join(d.Close(), os.Remove(d.Store())) })
		x.Disks, paths = append(x.Disks, d.Disk), append(paths, d.Path())
	}
	x.Play = func(p lab.Profile) error {
		err := p.Line().ApplyTo("lo")
		for _, d := range x.Disks {
			err = errors.Join(err, d.Play(p.Speed()))
		}
		return err
	}
	if err := x.Play(s.profile); err != nil {
		return err
	}
	started, err := start(paths)
	if err != nil {
		return err
	}
	s.undo = append(s.undo, started.close)
	device, err := slow.OpenDevice(started.device())
	if err != nil {
		return err
	}
	s.undo = append(s.undo, device.Close)
	x.Volume = device
	x.OnDevice = func(use func(string) error) error { return use(started.device()) }
	if p, ok := started.(pair); ok {
		x.Protocol = func(protocol string) error { return p.protocol(s.ctx, protocol) }
		x.Sent = func() (int64, error) { return sentBy("lo") }
	}
	s.subjects = append(s.subjects, x)
	say("%s is set up", name)
	return nil
}

func (s *guestStand) takeDown() (err error) {
	for _, undo := range slices.Backward(s.undo) {
		err = errors.Join(err, undo())
	}
	return err
}
