package main

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/urbd/urbd/internal/cli/refusal"
	"github.com/urbd/urbd/internal/ondisk/signature"
	"github.com/urbd/urbd/internal/textfile"
	"github.com/urbd/urbd/replication/actlog"
	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/md/mdfile"
)

// parseDump reads the dump that the command line names, or standard input.
func (c *call) parseDump() (*mdfile.Image, error) {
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
	if err == nil && img.Super.Version != c.version {
		return nil, fail(exitBadInput, refusal.Because("dump is '%v' you requested '%v'.", img.Super.Version, c.version).
			Then("Write %v as the second argument.", img.Super.Version))
	}
	if err != nil {
		return nil, err
	}
	return img, img.Admit()
}

func (c *call) verifyDump() error {
	if _, err := c.parseDump(); err != nil {
		return err
	}
	fmt.Fprintln(c.stdout, "input file parsed ok")
	return nil
}

func (c *call) restoreMD() error {
	img, err := c.parseDump()
	if err != nil {
		return err
	}
	var ring *actlog.Ring
	if c.opt.stripesGiven {
		if ring, err = c.ring(); err != nil {
			return err
		}
		fmt.Fprintln(c.stderr, "override activity log striping from commandline")
	}
	l, err := c.checkRestore(img.Super, ring)
	if err != nil {
		return err
	}
	if err := c.wipeOverlapped(l); err != nil {
		return err
	}
	fmt.Fprintln(c.stderr, "reinitializing")
	f, r, err := img.Restore(c.place(), ring)
	if err != nil {
		return err
	}
	c.note(f)
	if r.SizeWas != 0 {
		fmt.Fprintf(c.stderr, "# la-size-sect was too big (%d), truncated (%d)!\n", r.SizeWas, r.EffectiveIs)
	}
	if r.Truncated {
		fmt.Fprintln(c.stderr, "Bitmap info too large, truncated!")
	}
	fmt.Fprintln(c.stdout, "Successfully restored meta data")
	return nil
}

// checkRestore asks or refuses if a restore of sb would overwrite meta data or data, and returns the final layout.
// If ring is not nil, it replaces the activity log of sb.
func (c *call) checkRestore(sb md.Superblock, ring *actlog.Ring) (md.Layout, error) {
	old, err := mdfile.OpenIgnoringUnknown(c.place())
	hasOld := err == nil
	if hasOld && !c.confirmed("Valid meta-data in place, overwrite?") {
		return md.Layout{}, c.cancelled()
	}
	if ring != nil {
		sb.Ring = *ring
	}
	l, err := sb.Shape(c.placement, c.dev.size).Layout()
	if err != nil {
		return l, err
	}
	if hasOld {
		if reaches, err := c.reachesIntoData(old, l); err != nil || !reaches {
			return l, err
		}
	}
	return l, c.checkData(l)
}

// reachesIntoData reports whether meta data at l would cover data that the old meta data leave alone. A file system
// says where its data end. Other data end at the agreed size, or anywhere if no size was ever agreed.
func (c *call) reachesIntoData(old *mdfile.File, l md.Layout) (bool, error) {
	if c.placement != md.Internal && c.placement != md.FlexInternal || l.MaxData >= old.Layout.MaxData {
		return false, nil
	}
	found, _, err := signature.Read(c.dev, c.dev.size)
	end := cmp.Or(found.Bytes, old.Super.EffectiveSize.Bytes(), old.Layout.MaxData.Bytes())
	return end > l.MaxData.Bytes(), err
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
