package main

import (
	"cmp"
	"fmt"

	"github.com/urbd/urbd/internal/cli/refusal"
	"github.com/urbd/urbd/internal/ondisk/signature"
	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/md/mdfile"
	"github.com/urbd/urbd/replication/unit"
)

// This file keeps restored or converted meta data from taking room that data need.

func (c *call) isInternal() bool { return c.placement == md.Internal || c.placement == md.FlexInternal }

// checkRoom returns the layout of the new meta data sb, which replace old (or nil). It asks or refuses if they would
// overwrite data. A refusal begins with the text taker, which names what needs the room, and ends with the line
// verdict.
func (c *call) checkRoom(old *mdfile.File, sb md.Superblock, taker, verdict string) (md.Layout, error) {
	l, err := sb.Shape(c.placement, c.dev.size).Layout()
	if err != nil {
		return l, c.tooSmall(err)
	}
	mayCoverData := old == nil
	if old != nil {
		if mayCoverData, err = c.reachesIntoData(old, l); err != nil {
			return l, err
		}
	}
	if mayCoverData {
		if err := c.checkData(sb, l); err != nil {
			return l, err
		}
	}
	if sb.EffectiveSize <= l.MaxData {
		return l, nil
	}
	amount := func(n unit.Sector) string { return fmt.Sprintf("%d kB", n/2) }
	if sb.EffectiveSize%2 != 0 {
		amount = func(n unit.Sector) string { return counted(uint64(n), "sector") }
	}
	ways := fmt.Sprintf("   * reduce the data area by at least %s\n", amount(sb.EffectiveSize-l.MaxData))
	if growth, ok := sb.Shape(c.placement, c.dev.size).GrowthFor(sb.EffectiveSize); ok {
		kind := "meta data"
		if c.isInternal() {
			kind = "backing"
		}
		ways += fmt.Sprintf("   * grow the %s device %s by at least %s\n", kind, c.device, amount(unit.SectorsOf(growth)))
	}
	return l, fail(exitBadInput, refusal.Because("%s leaves room for only %s of data,\nwhile the last agreed device size is %s.\nYou need to either\n%s%s",
		taker, amount(l.MaxData), amount(sb.EffectiveSize), ways, verdict).
		Then("Nothing was changed. Grow the device. Or shrink the data and then the volume, whose size is la-size-sect in a dump."))
}

// reachesIntoData reports whether meta data at l would cover data that the old meta data leave alone. A file system
// says where its data end. Other data end at the agreed size, or anywhere if no size was ever agreed.
func (c *call) reachesIntoData(old *mdfile.File, l md.Layout) (bool, error) {
	if !c.isInternal() || l.MaxData >= old.Layout.MaxData {
		return false, nil
	}
	found, _, err := signature.Read(c.dev, c.dev.size)
	end := cmp.Or(found.Bytes, old.Super.EffectiveSize.Bytes(), old.Layout.MaxData.Bytes())
	return end > l.MaxData.Bytes(), err
}

// counted returns a number with a noun in the singular or the plural.
func counted(n uint64, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return fmt.Sprintf("%d %ss", n, noun)
}
