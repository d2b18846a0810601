package main

import (
	"errors"
	"fmt"

	"github.com/urbd/urbd/internal/cli/refusal"
	"github.com/urbd/urbd/internal/ondisk/lastknown"
	"github.com/urbd/urbd/internal/stored"
	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/md/mdfile"
)

// This file finds internal meta data after their disk has grown while it was detached. They then lie where the disk
// used to end. A note in /var/lib/urbd (package lastknown) has the disk's last size, which leads to them, and they are
// then moved to the new end.

// note records where the meta data are, so that they can be found when the device has grown. The meta data work without
// the note, so an error is only printed.
func (c *call) note(f *mdfile.File) {
	n, ok := lastknown.Of(f, c.device)
	if !ok || !c.notes() || c.opt.dryRun {
		return
	}
	if _, err := lastknown.Read(c.minor, c.varLib[0]); stored.IsRefused(err) {
		fmt.Fprintf(c.stderr, "%s is written anew, because it cannot be used: %v\n", lastknown.File(c.varLib[0], c.minor), errors.Unwrap(err))
	}
	if err := n.Write(c.varLib[0], c.minor); err != nil {
		fmt.Fprintf(c.stderr, "the size of %s could not be noted: %v\n", c.device, err)
	}
}

// notes reports whether the device's size is recorded. All devices without a minor share one note, so theirs is
// recorded only in a folder that the user has named.
func (c *call) notes() bool { return c.minor >= 0 || c.opt.varLib != "" }

// find opens the meta data of any version, at their proper place or where the device ended before it grew. In the
// second case, the result's Capacity is the old size.
func (c *call) find() (*mdfile.File, error) {
	f, err := mdfile.Open(c.place())
	if err == nil || !c.notes() {
		return f, err
	}
	n, noNote := lastknown.Read(c.minor, c.varLib...)
	if noNote != nil || c.minor < 0 && n.Device != c.device {
		return nil, lastknown.WithoutNote(err, noNote)
	}
	return n.Find(c.place(), c.device, err)
}

// findOwn is find for a command that has to be certain that the meta data belong to this device.
func (c *call) findOwn() (*mdfile.File, error) {
	f, err := c.find()
	other, isOther := errors.AsType[*lastknown.UUIDError](err)
	switch {
	case !isOther:
		return f, err
	case c.opt.force:
		return f, nil
	}
	return nil, fail(exitFailed, refusal.Because("%v\nYou may --force me to ignore that.", other).
		Then("Check that %s is the disk of this volume. Only then repeat the command with --force.", c.device))
}

// inPlace moves f to the end of the device, if it has grown.
func (c *call) inPlace(f *mdfile.File) (*mdfile.File, error) {
	if f.Capacity == c.dev.size {
		return f, nil
	}
	fmt.Fprintln(c.stderr, "Moving the internal meta data to its proper location")
	old := f.Layout
	f, err := lastknown.Move(f, c.dev.size)
	if err != nil {
		return nil, err
	}
	fmt.Fprintln(c.stdout, "Internal drbd meta data successfully moved.")
	if old.Bitmap < f.Layout.Bitmap {
		fmt.Fprintln(c.stdout, "Old meta data region zeroed.")
	}
	c.note(f)
	return f, nil
}

// wipeOverlapped wipes a superblock that stayed behind when the device grew, if new meta data at l are going to cover
// it. After an interruption, the note would otherwise lead to that superblock and its erased bitmap.
func (c *call) wipeOverlapped(l md.Layout) error {
	if old, err := c.find(); err == nil && old.Capacity != c.dev.size && l.Bitmap <= old.Layout.Superblock {
		return old.Wipe()
	}
	return nil
}

// checkResize moves internal meta data to the end of a device that has grown
// while nobody used it, and notes where they are.
func (c *call) checkResize() error {
	f, err := c.load()
	bad, isBad := errors.AsType[*md.Error](err)
	switch {
	case err == nil:
		c.note(f)
	case isBad && bad.Problem != md.Shrunk && bad.Problem != md.UnknownFeature:
		return fail(exitFailed, refusal.Because("no suitable meta data found :(").
			Then("Check that %s is the right disk. Only if it is new, or another node has good data, run: %s", c.device, c.commandFor("create-md")))
	}
	return err
}
