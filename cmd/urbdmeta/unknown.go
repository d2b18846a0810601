package main

import (
	"errors"
	"fmt"

	"github.com/urbd/urbd/internal/ondisk/lastknown"
	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/md/mdfile"
)

func hasUnknownFlags(err error) bool {
	bad, ok := errors.AsType[*md.Error](err)
	return ok && bad.Problem == md.UnknownFeature
}

// clearUnknownFlags removes the flags of a later version, after a question. It takes meta
// data of either version, because urbdadm cannot tell the version of those that are refused.
func (c *call) clearUnknownFlags() error {
	_, err := c.findOwn()
	if err == nil {
		fmt.Fprintln(c.stdout, "The meta data have no unknown flags.")
		return nil
	}
	bad, ok := errors.AsType[*md.Error](err)
	if !ok || bad.Problem != md.UnknownFeature {
		return err
	}
	place := c.place()
	if _, err := mdfile.Open(place); !hasUnknownFlags(err) { // The device has grown since.
		note, _ := lastknown.Read(c.minor, c.varLib...)
		place.Capacity = note.Size
	}
	f, err := mdfile.OpenIgnoringUnknown(place)
	if err != nil {
		return err
	}
	fmt.Fprintf(c.stderr, "On %s, %s.\n", c.device, bad.Detail)
	fmt.Fprintln(c.stderr, "What the later version has recorded with these flags will be lost. Clear them only if the\n"+
		"node was in sync and shut down in order, and compare the disks with 'urbdadm verify' afterwards.")
	if !c.confirmed("Do you want to clear the unknown flags?") {
		return c.cancelled()
	}
	if err := f.DropUnknown(); err != nil {
		return err
	}
	fmt.Fprintln(c.stdout, "The unknown flags are cleared.")
	return nil
}
