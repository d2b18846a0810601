package main

import (
	"errors"
	"fmt"

	"github.com/urbd/urbd/internal/cli/refusal"
	"github.com/urbd/urbd/internal/ondisk/lastknown"
	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/md/mdfile"
)

// addSlots gives the meta data as many bitmap slots as the argument says. It does not use
// load, which would first move the meta data of a device that has grown.
func (c *call) addSlots() error {
	f, err := c.findOwn()
	if err != nil {
		return err
	}
	if f.Super.Version == md.V08 {
		return fail(exitFailed, refusal.Because("%s has meta data of version 8, which know one peer only.", c.device).
			Then("Convert them first: '%s' offers that.", c.commandFor("create-md")))
	}
	if err := c.checkVersion(f); err != nil {
		return err
	}
	if len(c.args) == 0 {
		return fail(exitUsage, refusal.Because("USAGE: urbdmeta MINOR v09 ... add-slots MAX_PEERS\n\n  MAX_PEERS argument missing").
			Then("Add the number of peers with a disk that the volume may ever have, such as 3."))
	}
	slots, err := c.maxPeers()
	if err != nil {
		return err
	}
	had := f.Super.MaxPeers
	if slots <= had {
		fmt.Fprintf(c.stdout, "Nothing was changed: the number of bitmap slots on %s is %d already.\n", c.device, had)
		return nil
	}
	if f.Capacity != c.dev.size {
		if err := lastknown.CheckEndIsFree(f); err != nil {
			return err
		}
	}
	hadChecksums := f.Super.ChecksumEpoch.IsActive()
	f, err = f.AddSlots(slots, c.dev.size)
	if room, ok := errors.AsType[*mdfile.NoRoomError](err); ok {
		return fail(exitFailed, refusal.Because("%s has no room for %d bitmap slots. Nothing was changed.", c.device, slots).
			Then("Make it at least %d KiB larger, and repeat this command before the resource is brought up or resized.", room.Missing>>10))
	}
	if err != nil {
		return err
	}
	c.note(f)
	fmt.Fprintf(c.stdout, "The meta data on %s now have %d bitmap slots instead of %d.\n", c.device, slots, had)
	if _, fit := mdfile.ChecksumsArea(md.V09, f.Layout, mdfile.Needs{Used: f.Super.EffectiveSize}); hadChecksums && !fit {
		fmt.Fprintln(c.stdout, "They have taken room from the checksums, so the disk goes without those until it has grown.")
	}
	return nil
}
