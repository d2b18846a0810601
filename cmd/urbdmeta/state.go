package main

import (
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"

	"github.com/urbd/urbd/internal/cli/refusal"
	"github.com/urbd/urbd/replication/actlog"
	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/md/mdfile"
)

// applyAL marks all extents of the activity log as out of sync, as is needed after a crash.
// This file has the small commands that read or change one aspect of existing meta data, such as apply-al, outdate and
// forget-peer, and dump-md.

func (c *call) applyAL() error {
	f, err := c.load()
	if err != nil {
		return err
	}
	if f.Super.CrashedWithoutLog() { // urbd's daemon would mark the blocks at its attach, but not every DRBD does.
		fmt.Fprintln(c.stderr, "The node has crashed as Primary while its activity log was off, so all blocks are marked as out of sync.")
		if err := f.MarkAll(); err != nil {
			return err
		}
	}
	applied, err := f.ApplyAL()
	_, isCorrupt := errors.AsType[*actlog.CorruptError](err)
	switch {
	case errors.Is(err, actlog.ErrNoTransaction):
		return fail(exitFailed, refusal.Because("No usable activity log found: which blocks were being written is not known.\n"+
			"The other meta data are good. dump-md --force and restore-md give them a new log;\n"+
			"afterwards verify the data with the peer.").
			Then("Begin with: %s", c.commandFor("dump-md --force")))
	case isCorrupt:
		return fail(exitApplyAL, refusal.Because("%v", err).
			Then("The activity log is damaged, so nobody knows which blocks were being written. If another node has good data, run '%s' and let it resynchronise this disk.", c.commandFor("create-md")))
	case err != nil:
		return err
	}
	if applied.Extents > 0 {
		fmt.Fprintf(c.stderr, "Marked additional %s as out-of-sync based on AL.\n", outOfSync(applied.Bits))
	}
	return nil
}

func (c *call) wipeMD() error {
	f, err := mdfile.OpenIgnoringUnknown(c.place())
	if _, ok := errors.AsType[*md.Error](err); ok {
		fmt.Fprintln(c.stderr, "There appears to be no drbd meta data to wipe out?")
		return nil
	}
	if err != nil {
		return err
	}
	if !c.confirmed("Do you really want to wipe out the DRBD meta data?") {
		return c.cancelled()
	}
	fmt.Fprintln(c.stdout, "Wiping meta data...")
	if err := f.Wipe(); err != nil {
		return err
	}
	fmt.Fprintln(c.stdout, "DRBD meta data block successfully wiped out.")
	return nil
}

func (c *call) outdate() error {
	f, err := c.load()
	if err != nil {
		return err
	}
	if f.Super.Flags&md.Consistent == 0 {
		return fail(exitOutdate, refusal.Because("Device is inconsistent.").
			Then("Nothing needs to be done: an Inconsistent disk is not used until a resync has ended."))
	}
	f.Super.Flags &^= md.WasUpToDate
	return f.Store()
}

// invalidate marks the disk as Inconsistent, and asks for a full resync from every peer. The bits are set at the next
// attach.
func (c *call) invalidate() error {
	f, err := c.load()
	if err != nil {
		return err
	}
	f.Super.Flags &^= md.Consistent | md.WasUpToDate
	for n := range f.Super.Peers {
		f.Super.Peers[n].Flags |= md.PeerFullSync
	}
	return f.Store()
}

func (c *call) dstate() error {
	f, err := c.load()
	if err != nil {
		return err
	}
	state := "Inconsistent"
	switch flags := f.Super.Flags; {
	case flags&md.Consistent == 0:
	case flags&md.WasUpToDate == 0:
		state = "Outdated"
	case f.Super.Version == md.V08 && f.Super.Peers[0].Flags&md.PeerOutdated != 0:
		state = "UpToDate"
	default:
		state = "Consistent"
	}
	fmt.Fprintln(c.stdout, state)
	return nil
}

func (c *call) readDevUUID() error {
	f, err := c.load()
	if err != nil {
		return err
	}
	fmt.Fprintf(c.stdout, "%016X\n", f.Super.DeviceUUID)
	return nil
}

func (c *call) writeDevUUID() error {
	if len(c.args) != 1 {
		return fail(exitUsage, refusal.Because("Required Argument missing").
			Then("%s", c.adviseOnArgument()))
	}
	uuid, err := strconv.ParseUint(strings.TrimPrefix(c.args[0], "0x"), 16, 64)
	if err != nil {
		return fail(exitBadInput, refusal.Because("'%s' is not a number.", c.args[0]).
			Then("Write the UUID as up to 16 hexadecimal digits."))
	}
	f, err := c.load()
	if err != nil {
		return err
	}
	f.Super.DeviceUUID = uuid
	if err := f.Store(); err != nil {
		return err
	}
	c.note(f)
	return nil
}

// forgetPeer frees the bitmap slot of a peer. The slot then marks all blocks that a new peer would lack: it becomes a
// copy of a spare slot, or gets all bits set.
func (c *call) forgetPeer() error {
	f, err := c.loadClean()
	if err != nil {
		return err
	}
	sb, node := &f.Super, c.opt.nodeID
	switch {
	case sb.Version != md.V09:
		return fail(exitBadInput, refusal.Because("Meta data of version 8 name no peers: there is nothing to forget.").
			Then("To convert them to version 9, run: %s", c.commandFor("create-md")))
	case node == int(sb.NodeID):
		return fail(exitBadInput, refusal.Because("node-id %d is this node's own node-id, not a peer", node).
			Then("Give the node-id of the node that has left."))
	case sb.Peers[node].BitmapIndex < 0:
	case sb.FreeSlot() >= 0:
		fmt.Fprintf(c.stderr, "Copying day0 bitmap slot %d to the freed slot %d\n", sb.FreeSlot(), sb.Peers[node].BitmapIndex)
	default:
		fmt.Fprintf(c.stderr, "No day0 bitmap slot to copy: setting all bits of the freed slot %d\n", sb.Peers[node].BitmapIndex)
	}
	return f.ForgetPeer(node)
}

func (c *call) dumpMD() error {
	f, err := mdfile.OpenAsIs(c.place())
	if err == nil {
		err = c.checkVersion(f)
	} else {
		f, err = c.load() // The device may have grown.
	}
	if err != nil {
		return err
	}
	if f.Super.Unclean() {
		if !c.opt.force {
			return c.unclean()
		}
		fmt.Fprintln(c.stderr, c.unclean())
	}
	header := c.dumpHeader()
	if f.Capacity != c.dev.size {
		header = append(header, fmt.Sprintf("The device has grown to %d bytes: from where it ended when it had %d", c.dev.size, f.Capacity))
	}
	if c.inUse() {
		header = append(header, fmt.Sprintf("Output might be stale, since minor %d is attached", c.minor))
	}
	return f.Dump(c.stdout, header...)
}

// dumpHeader returns the comments that say when and how a dump was made.
func (c *call) dumpHeader() []string {
	now := c.now()
	host, err := os.Hostname()
	if err != nil {
		host = "localhost"
	}
	return []string{
		fmt.Sprintf("%s [%d]", now.Format("2006-01-02 15:04:05 -0700"), now.Unix()),
		host + "> " + strings.Join(c.argv, " "),
	}
}
