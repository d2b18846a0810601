package main

import (
	"fmt"

	"github.com/urbd/urbd/internal/cli/refusal"
	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/md/mdfile"
)

// repairMD removes what other tools may have left in meta data of version 9, and what DRBD 9 stumbles over: bits beyond
// the end, a bitmap UUID toward the node itself, and unused peer records that disagree about the UUID of day 0, the
// generation in which the disks were new. It moves no meta data.
func (c *call) repairMD() error {
	f, err := mdfile.OpenAsIs(c.place())
	if err != nil {
		return err
	}
	if err := c.checkVersion(f); err != nil || c.version != md.V09 {
		return err
	}
	surplus, err := c.repairBitmap(f)
	if err != nil {
		return err
	}
	before := f.Super
	c.repairRecords(&f.Super)
	switch {
	case f.Super == before && surplus == 0:
		return nil
	case c.opt.dryRun:
		return failPrinted(exitNeedsRepair, refusal.Because("the meta data need a repair").Then("Nothing was changed. To repair that, run: %s", c.commandFor("repair-md")))
	case f.Super == before:
		return f.Device.Sync()
	}
	fmt.Fprintln(c.stderr, "Repairing metadata")
	return f.Store()
}

func (c *call) repairBitmap(f *mdfile.File) (surplus int, err error) {
	surplus, err = f.ClearSurplusBits()
	if surplus > 0 {
		verb := "Cleared"
		if c.opt.dryRun {
			verb = "Found"
		}
		fmt.Fprintf(c.stderr, "%s %d bitmap bits past the device end\n", verb, surplus)
	}
	return surplus, err
}

// repairRecords changes sb in memory. Meta data that were never attached have no node-id, so --node-id may give it.
func (c *call) repairRecords(sb *md.Superblock) {
	self := int(sb.NodeID)
	if self < 0 {
		self = c.opt.nodeID
	}
	switch {
	case c.opt.nodeID >= 0 && c.opt.nodeID != self:
		fmt.Fprintf(c.stderr, "Node id %d of the meta data differs from --node-id=%d\n", self, c.opt.nodeID)
	case self < 0, sb.Peers[self].BitmapIndex >= 0: // A record with a slot is a peer's under a wrong id, which the attach refuses.
	case sb.Peers[self].BitmapUUID != 0:
		fmt.Fprintf(c.stderr, "Own peer slot %d has bitmap UUID 0x%016X, expected 0\n", self, sb.Peers[self].BitmapUUID)
		sb.ClearOwnRecord(self)
	}
	dayZero := sb.DayZero(self)
	for n, p := range sb.Peers {
		if n != self && p.IsUnused() && p.Generation() != 0 && p.Generation() != dayZero.Generation() {
			fmt.Fprintf(c.stderr, "Peer slot %d has \"day0\" UUID 0x%016X, expected 0x%016X\n", n, p.BitmapUUID, dayZero.BitmapUUID)
			sb.Peers[n] = dayZero
		}
	}
}
