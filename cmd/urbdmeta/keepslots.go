package main

import (
	"fmt"
	"math/bits"
	"slices"
	"strings"

	"github.com/urbd/urbd/internal/cli/refusal"
	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/md/mdfile"
)

// This file chooses the bitmap slots that survive a conversion to version 8, or a restore with --max-peers. A slot is
// the bitmap for one peer, which is its owner. A slot without an owner is a spare: it marks all writes since day 0, the
// generation in which the disks were new.

// namesSlots reports whether the command line has --peers or --bitmap-slots.
func (c *call) namesSlots() bool { return c.opt.keptPeers|c.opt.keptSlots != 0 }

func refuseNeedlessChoice() error {
	return fail(exitBadInput, refusal.Because("--peers and --bitmap-slots choose among bitmap slots, and this command drops none").
		Then("Leave the option out."))
}

// ownedSlots returns the slots of the peers that --peers names, or without that option all slots that have an owner.
// The text where is appended to the refusal of a peer without a slot.
func (c *call) ownedSlots(sb *md.Superblock, where string) (slots []int, err error) {
	for node, p := range sb.Peers {
		isNamed := c.opt.keptPeers>>node&1 != 0
		switch {
		case isNamed && p.BitmapIndex < 0:
			return nil, fail(exitBadInput, refusal.Because("--peers: peer node id %d has no bitmap slot%s", node, where).
				Then("Name a peer for which dump-md shows a bitmap-index of 0 or more."))
		case isNamed, c.opt.keptPeers == 0 && p.BitmapIndex >= 0:
			slots = append(slots, int(p.BitmapIndex))
		}
	}
	slices.Sort(slots)
	return slots, nil
}

// refuseAmbiguity lists the slots among which the administrator has to choose.
func refuseAmbiguity(sb *md.Superblock, slots []int, source, keeper string, kept uint32) error {
	var text strings.Builder
	fmt.Fprintf(&text, "This %s has %d bitmap slots in use, %s keeps %d:\n", source, len(slots), keeper, kept)
	for _, slot := range slots {
		fmt.Fprintf(&text, "  peer node id %d owns bitmap slot %d\n", sb.OwnerOf(slot), slot)
	}
	return fail(exitBadInput, refusal.Because("%sChoose with --peers.", text.String()).
		Then("Nothing was changed. Add --peers=IDS with the node-ids that stay."))
}

// slotForV08 returns the one slot that version 8 keeps. It is -1 if there are several, and none has an owner or was named.
// source says in a refusal where sb comes from.
func (c *call) slotForV08(sb *md.Superblock, source string) (int, error) {
	option, named := "--peers", c.opt.keptPeers
	if c.opt.keptSlots != 0 {
		option, named = "--bitmap-slots", c.opt.keptSlots
	}
	switch count := bits.OnesCount64(named); {
	case c.opt.keptPeers != 0 && c.opt.keptSlots != 0:
		return 0, fail(exitBadInput, refusal.Because("Name either peers or bitmap slots to keep, not both").Then("Leave one of the options out."))
	case count > 1:
		return 0, fail(exitBadInput, refusal.Because("%s: %d named, but only 1 bitmap slot survives the conversion", option, count).Then("Name only one."))
	case c.opt.keptSlots>>sb.MaxPeers != 0:
		return 0, fail(exitBadInput, refusal.Because("--bitmap-slots: this %s has %d bitmap slots, numbered 0 to %d", source, sb.MaxPeers, sb.MaxPeers-1).
			Then("Name one of these."))
	case c.opt.keptSlots != 0:
		return bits.TrailingZeros64(named), nil
	}
	slots, err := c.ownedSlots(sb, "")
	switch {
	case err != nil:
		return 0, err
	case len(slots) > 1:
		return 0, refuseAmbiguity(sb, slots, source, "the conversion", 1)
	case len(slots) == 1:
		return slots[0], nil
	case sb.MaxPeers == 1:
		return 0, nil
	}
	return -1, nil
}

func describeSlot(sb *md.Superblock, slot int) string {
	if owner := sb.OwnerOf(slot); owner >= 0 {
		return fmt.Sprintf("bitmap slot %d of peer node id %d", slot, owner)
	}
	return fmt.Sprintf("bitmap slot %d, which no peer owns", slot)
}

// describeKeptSlot prints what becomes of the slots if only one is kept, and reports whether that one marks any block.
// If kept is -1, any slot may be the one that matters.
func (c *call) describeKeptSlot(img *mdfile.Image, kept int) (isMarked bool) {
	sb := &img.Super
	if kept >= 0 && sb.MaxPeers > 1 {
		fmt.Fprintf(c.stderr, "keeping %s\n", describeSlot(sb, kept))
	}
	for slot := range img.Bitmaps {
		switch owner := sb.OwnerOf(slot); {
		case img.Marked(slot) == 0:
		case slot == kept || kept < 0:
			isMarked = true
		case owner >= 0:
			fmt.Fprintf(c.stderr, "dropping the out-of-sync bits of peer node id %d (bitmap slot %d)\n", owner, slot)
		default:
			fmt.Fprintf(c.stderr, "dropping the out-of-sync bits of %s\n", describeSlot(sb, slot))
		}
	}
	return isMarked
}

// applyMaxPeers gives img the number of slots that --max-peers asks for.
func (c *call) applyMaxPeers(img *mdfile.Image) error {
	had, wanted := img.Super.MaxPeers, c.opt.maxPeers
	switch {
	case wanted > 1 && c.version == md.V08:
		return fail(exitBadInput, refusal.Because("Meta data of version 8 know one peer only.").Then("Leave --max-peers out."))
	case wanted != 0 && wanted < had:
		return c.dropSlots(img, wanted)
	case c.namesSlots():
		return refuseNeedlessChoice()
	case wanted > had:
		c.addSlotsTo(img, wanted)
	}
	return nil
}

// dropSlots keeps the slots of the peers, and as many of those without an owner as there is room for.
func (c *call) dropSlots(img *mdfile.Image, wanted uint32) error {
	sb := &img.Super
	if err := sb.CheckFields(); err != nil {
		return refuseInvalidDump(err)
	}
	kept, err := c.ownedSlots(sb, " in this dump")
	if err != nil {
		return err
	}
	if len(kept) > int(wanted) {
		return refuseAmbiguity(sb, kept, "dump", "--max-peers", wanted)
	}
	for slot := range int(sb.MaxPeers) {
		if !sb.SlotTaken(slot) && len(kept) < int(wanted) {
			kept = append(kept, slot)
		}
	}
	slices.Sort(kept)
	for slot := range int(sb.MaxPeers) {
		switch to := slices.Index(kept, slot); {
		case to < 0 && sb.SlotTaken(slot):
			fmt.Fprintf(c.stderr, "dropping %s\n", describeSlot(sb, slot))
		case to < 0 || to == slot:
		case sb.SlotTaken(slot):
			fmt.Fprintf(c.stderr, "%s becomes slot %d\n", describeSlot(sb, slot), to)
		default:
			fmt.Fprintf(c.stderr, "%s, becomes slot %d\n", describeSlot(sb, slot), to)
		}
	}
	img.KeepSlots(kept)
	if sb.MaxPeers < wanted {
		c.addSlotsTo(img, wanted)
	}
	return nil
}

func (c *call) addSlotsTo(img *mdfile.Image, wanted uint32) {
	added := fmt.Sprintf("slots %d to %d", img.Super.MaxPeers, wanted-1)
	if wanted == img.Super.MaxPeers+1 {
		added = fmt.Sprintf("slot %d", wanted-1)
	}
	content := "all out of sync: no day0 slot to copy"
	if copied := img.AddSlots(wanted); copied >= 0 {
		content = fmt.Sprintf("as a copy of day0 slot %d", copied)
	}
	fmt.Fprintf(c.stderr, "adding bitmap %s, %s\n", added, content)
}
