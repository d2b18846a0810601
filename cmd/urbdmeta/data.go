package main

import (
	"fmt"

	"github.com/urbd/urbd/internal/cli/refusal"
	"github.com/urbd/urbd/internal/ondisk/signature"
	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/unit"
)

const refusedTruncate = `
Device size would be truncated, which
would corrupt data and result in
'access beyond end of device' errors.
You need to either
   * use external meta data (recommended)
   * shrink that filesystem by at least %d kB first
   * grow %s by at least %d kB
   * zero out the device (destroy the filesystem)
Operation refused.
`

const refusedUnknown = `
This would corrupt existing data.
If you want me to do this, you need to zero out the first part
of the device (destroy the content).
You should be very sure that you mean it.
Operation refused.
`

// checkData looks for data that the meta data sb at l would damage, and asks or refuses.
func (c *call) checkData(sb md.Superblock, l md.Layout) error {
	found, ok, err := signature.Read(c.dev, c.dev.size)
	if err != nil || !ok {
		return err
	}
	fmt.Fprintf(c.stdout, "md_offset %d\nal_offset %d\nbm_offset %d\n\nFound %s\n", l.Superblock, l.AL, l.Bitmap, found.Name)
	if err := c.checkUse(found, sb, l); err != nil {
		return err
	}
	if !c.confirmed("Do you want to proceed?") {
		return c.cancelled()
	}
	return nil
}

// checkUse compares the size of the data that were found with the room that the meta data leave. Internal meta data
// leave the space before them, and external ones leave nothing.
func (c *call) checkUse(found signature.Signature, sb md.Superblock, l md.Layout) error {
	left := l.MaxData.Bytes()
	switch {
	case !found.Known:
		fmt.Fprint(c.stdout, "\n ==> This might destroy existing data! <==\n")
		return nil
	case !c.isInternal() || found.Bytes == 0:
		return c.refuseData(refusedUnknown)
	}
	fmt.Fprintf(c.stdout, "%12d kB data area apparently used\n%12d kB left usable by current configuration\n", found.Bytes>>10, left>>10)
	if found.Bytes > left {
		growth, _ := sb.Shape(c.placement, c.dev.size).GrowthFor(unit.SectorsOf(found.Bytes))
		return c.refuseData(fmt.Sprintf(refusedTruncate, (found.Bytes-left+1023)>>10, c.device, growth>>10))
	}
	fmt.Fprint(c.stdout, "\nEven though it looks like this would place the new meta data into\nunused space, you still need to confirm, as this is only a guess.\n")
	return nil
}

func (c *call) refuseData(text string) error {
	if c.opt.ignoreSanity {
		fmt.Fprintln(c.stdout, "\nIgnoring sanity check on user request.")
		return nil
	}
	fmt.Fprintln(c.stdout, text)
	return failPrinted(exitTruncates, refusal.Because("the meta data would overwrite data").
		Then("Nothing was changed. To keep the data, make %s larger without growing the file system, or name another device with 'meta-disk'. To give them up, run: wipefs --all %[1]s", c.device))
}
