package main

import (
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/urbd/urbd/internal/cli/refusal"
	"github.com/urbd/urbd/internal/textfile"
	"github.com/urbd/urbd/replication/actlog"
	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/md/mdfile"
	"github.com/urbd/urbd/replication/unit"
)

// This file has verify-dump and restore-md. Both read the text that dump-md prints, and restore-md writes it to the
// device as meta data.

// readDump reads the dump that the command line names, or standard input.
func (c *call) readDump() (*mdfile.Image, error) {
	in := c.stdin
	if len(c.args) > 0 && c.args[0] != "-" {
		f, err := os.Open(c.args[0])
		if err != nil {
			return nil, fail(exitUsage, refusal.Because("open of '%s' failed.", c.args[0]).
				Then("%s", refusal.Next(err, "Name a file that dump-md has written.")))
		}
		defer f.Close()
		in = io.Reader(f)
	}
	img, err := mdfile.Parse(textfile.NewReader(in))
	if _, ok := errors.AsType[*mdfile.ParseError](err); ok {
		return nil, fail(exitBadInput, refusal.Because("%v", err).
			Then("Correct that line, or give the text as dump-md has printed it."))
	}
	return img, err
}

// dumpToRestore reads the dump, checks that it has the version that the command line names, and applies the options to
// it.
func (c *call) dumpToRestore() (*mdfile.Image, error) {
	img, err := c.readDump()
	if err != nil {
		return nil, err
	}
	sb := &img.Super
	if sb.Version != c.version {
		return nil, fail(exitBadInput, refusal.Because("dump is '%v' you requested '%v'.", sb.Version, c.version).
			Then("Write %v as the second argument.", sb.Version))
	}
	if sb.Version == md.V08 && sb.BytesPerBit != unit.BlockSize {
		return nil, fail(exitBadInput, refusal.Because("Invalid value for bm-byte-per-bit: 'v08' meta data supports only %d", unit.BlockSize).
			Then("Restore what convert-dump prints for this dump."))
	}
	if err := c.applyMaxPeers(img); err != nil {
		return nil, err
	}
	if c.opt.stripesGiven {
		ring, err := c.ring()
		if err != nil {
			return nil, err
		}
		sb.Ring = *ring
		fmt.Fprintln(c.stderr, "override activity log striping from commandline")
	}
	if err := sb.CheckFields(); err != nil {
		return nil, refuseInvalidDump(err)
	}
	return img, nil
}

// detailOf returns the text of an error. For an md.Error it returns only the detail, because the full text speaks of a
// disk, and not of a dump.
func detailOf(err error) string {
	if bad, ok := errors.AsType[*md.Error](err); ok {
		return bad.Detail
	}
	return err.Error()
}

func refuseInvalidDump(err error) error {
	return fail(exitBadInput, refusal.Because("The dump describes no valid meta data: %s", detailOf(err)).
		Then("Correct that, or give the text as dump-md has printed it."))
}

func (c *call) verifyDump() error {
	if _, err := c.dumpToRestore(); err != nil {
		return err
	}
	fmt.Fprintln(c.stdout, "input file parsed ok")
	return nil
}

func (c *call) restoreMD() error {
	img, err := c.dumpToRestore()
	if err != nil {
		return err
	}
	old, err := mdfile.OpenIgnoringUnknown(c.place())
	if err != nil {
		old = nil
	} else if !c.confirmed("Valid meta-data in place, overwrite?") {
		return c.cancelled()
	}
	taker := fmt.Sprintf("A bitmap of %s at %d bytes per bit", counted(uint64(img.Super.MaxPeers), "slot"), img.Super.BytesPerBit)
	l, err := c.checkRoom(old, img.Super, taker, "Restore refused.")
	if err != nil {
		return err
	}
	if err := c.wipeOverlapped(l); err != nil {
		return err
	}
	fmt.Fprintln(c.stderr, "reinitializing")
	f, r, err := img.Restore(c.place())
	if err != nil {
		return err
	}
	c.note(f)
	if r.Surplus > 0 {
		fmt.Fprintf(c.stderr, "Cleared %d bitmap bits past the device end\n", r.Surplus)
	}
	if r.Truncated {
		fmt.Fprintln(c.stderr, "Bitmap info too large, truncated!")
	}
	if _, err := mdfile.Open(c.place()); hasUnknownFlags(err) && !c.opt.dryRun {
		fmt.Fprintf(c.stderr, "DRBD can attach the disk, and urbd cannot. %v\n", err)
	}
	fmt.Fprintln(c.stdout, "Successfully restored meta data")
	return nil
}

// ring returns the activity log that the options ask for.
func (c *call) ring() (*actlog.Ring, error) {
	r := &actlog.Ring{Stripes: uint32(min(c.opt.stripes, 1<<31)), StripeBlocks: uint32(min(c.opt.stripeKB/4, 1<<31))}
	if err := mdfile.CheckRing(*r); err != nil {
		return nil, fail(exitBadInput, refusal.Because("%v", err).
			Then("Correct --al-stripes and --al-stripe-size-kB, or leave them out."))
	}
	return r, nil
}
