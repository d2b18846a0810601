package main

import (
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"strconv"

	"github.com/urbd/urbd/internal/cli/refusal"
	"github.com/urbd/urbd/internal/cli/terminal"
	"github.com/urbd/urbd/internal/ondisk/lastknown"
	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/md/mdfile"
	"github.com/urbd/urbd/replication/unit"
)

// This file has the command create-md. It asks before it overwrites anything, with the questions and messages of
// drbdmeta. convert.go has the conversion of existing meta data, data.go the check for a file system, and checksums.go
// the decision on checksums.

// createMD makes fresh meta data, and first asks about what is on the device. It overwrites meta data of the same
// version, and converts those of the other version. It never cuts off a file system that reaches into their place.
func (c *call) createMD() error {
	sb, err := c.fresh()
	if err != nil {
		return err
	}
	old, err := c.find()
	bad, isBad := errors.AsType[*md.Error](err)
	_, isOther := errors.AsType[*lastknown.UUIDError](err)
	switch {
	case isBad && bad.Problem == md.Shrunk:
		fmt.Fprintln(c.stderr, bad.Detail)
		if !c.confirmed("Do you want to give up what was cut off?") {
			return c.cancelled()
		}
		old = nil
	case hasUnknownFlags(err):
		fmt.Fprintln(c.stderr, err)
		if !c.confirmed("Do you really want to overwrite the existing meta-data?") {
			return c.cancelled()
		}
		old = nil
	case isBad, isOther:
		old = nil
	case err != nil:
		return err
	}
	if c.namesSlots() && (old == nil || old.Super.Version != md.V09 || c.version != md.V08) {
		return refuseNeedlessChoice()
	}
	if old != nil {
		done, err := c.replace(old)
		if done || err != nil {
			return err
		}
	}
	l, err := sb.CheckPlace(c.placement, c.dev.size)
	if err != nil {
		return err
	}
	if err := c.checkData(sb, l); err != nil {
		return err
	}
	if err := c.wipeOverlapped(l); err != nil {
		return err
	}
	return c.create(sb, old)
}

// fresh returns the superblock that the command line asks for.
func (c *call) fresh() (md.Superblock, error) {
	peers, err := c.maxPeers()
	if err != nil {
		return md.Superblock{}, err
	}
	ring, err := c.ring()
	if err != nil {
		return md.Superblock{}, err
	}
	sb, err := md.New(c.version, md.Shape{
		Placement:   c.placement,
		Capacity:    c.dev.size,
		MaxPeers:    peers,
		Ring:        *ring,
		BytesPerBit: uint32(c.opt.bitmapBlock),
	})
	if err != nil {
		return sb, c.tooSmall(err)
	}
	if err := c.checkChecksumsPossible(); err != nil {
		return sb, err
	}
	sb.PeerMaxBioSize = uint32(c.opt.maxBioSize)
	return sb, c.preset(&sb)
}

func (c *call) maxPeers() (uint32, error) {
	if c.version == md.V08 {
		return 1, nil
	}
	if len(c.args) == 0 {
		return 0, fail(exitUsage, refusal.Because("USAGE: urbdmeta MINOR v09 ... create-md MAX_PEERS\n\n  MAX_PEERS argument missing").
			Then("Add the number of peers with a disk that the volume may ever have, such as 3."))
	}
	n, err := strconv.ParseUint(c.args[0], 10, 32)
	if err != nil || n < 1 || n >= md.MaxNodes {
		return 0, fail(exitUsage, refusal.Because("MAX_PEERS argument not in allowed range 1 .. %d.", md.MaxNodes-1).
			Then("Give the number of peers with a disk that the volume may ever have, such as 3."))
	}
	return uint32(n), nil
}

// tooSmall words the refusal of a device as drbdmeta does.
func (c *call) tooSmall(err error) error {
	if bad, ok := errors.AsType[*md.Error](err); !ok || bad.Problem != md.TooSmall {
		return fail(exitBadInput, refusal.Because("%s", detailOf(err)).
			Then("Correct the options of create-md. 'urbdmeta --help' explains them."))
	}
	if at := uint64(max(c.placement, 0)) * md.IndexedBytes; at >= c.dev.size {
		return fail(exitBadInput, refusal.Because("Device too small: expecting meta data block at\nbyte offset %d, but %s is only %d bytes.", at, c.device, c.dev.size).
			Then("Choose a lower index, or make %s larger: each index takes 128 MiB.", c.device))
	}
	return fail(exitBadInput, refusal.Because("%s is only %d bytes. That's not enough.", c.device, c.dev.size).
		Then("Make %s larger, or name another device. Meta data need about 32 KiB for each GiB of data and each peer, and 1 MiB more.", c.device))
}

// preset applies the options that give fresh meta data a size, a disk state, peers and generation UUIDs.
func (c *call) preset(sb *md.Superblock) error {
	l, err := sb.CheckPlace(c.placement, c.dev.size)
	if err != nil {
		return err
	}
	sb.EffectiveSize = c.effectiveSize()
	if sb.EffectiveSize > l.MaxData && c.actsAsDRBDMeta() {
		fmt.Fprintf(c.stderr, "effective-size is reduced to the %d sectors that are left\n", l.MaxData)
		sb.EffectiveSize = l.MaxData
	}
	if sb.EffectiveSize > l.MaxData {
		return fail(exitBadInput, refusal.Because("effective-size %d sectors is more than the %d that are left", sb.EffectiveSize, l.MaxData).
			Then("Lower --effective-size, or make %s larger.", c.device))
	}
	if c.opt.consistent || c.opt.upToDate {
		sb.Flags |= md.Consistent
	}
	if c.opt.upToDate {
		sb.Flags |= md.WasUpToDate
	}
	for n := range sb.Peers {
		if c.opt.diskfulPeers>>n&1 != 0 {
			sb.Peers[n].Flags |= md.PeerDeviceSeen
		}
		if c.opt.peersOutdated {
			sb.Peers[n].Flags |= md.PeerOutdated
		}
	}
	return c.presetUUIDs(sb)
}

// effectiveSize returns the value of --effective-size. A number without a unit counts sectors for drbdmeta, and bytes
// for urbdmeta.
func (c *call) effectiveSize() unit.Sector {
	if c.opt.effectiveSizeIsPlain && c.actsAsDRBDMeta() {
		return unit.Sector(c.opt.effectiveSize)
	}
	return unit.SectorsOf(c.opt.effectiveSize)
}

func (c *call) presetUUIDs(sb *md.Superblock) error {
	switch v := c.opt.currentUUID; {
	case v == "generate", v == "" && (c.opt.consistent || c.opt.upToDate):
		sb.CurrentUUID = randomUUID()
	case v != "":
		uuid, err := strconv.ParseUint(v, 16, 64)
		if err != nil {
			return fail(exitBadInput, refusal.Because("'%s' is not a number.", v).
				Then("Write the UUID as up to 16 hexadecimal digits, or 'generate'."))
		}
		if uuid == 0 {
			return fail(exitBadInput, refusal.Because("--initial-current-uuid: value must not be zero").
				Then("Write another UUID, or 'generate'."))
		}
		sb.CurrentUUID = uuid
	}
	if !c.opt.rotateUUIDs {
		return nil
	}
	for n := range sb.Peers {
		sb.Peers[n].BitmapUUID = sb.CurrentUUID
	}
	sb.History[0] = sb.CurrentUUID
	sb.CurrentUUID = randomUUID()
	return nil
}

// randomUUID returns a data generation UUID: bit 0 is not part of it.
func randomUUID() uint64 {
	var b [8]byte
	_, _ = rand.Read(b[:]) // never fails
	return binary.LittleEndian.Uint64(b[:]) &^ 1
}

func placementName(p md.Placement) string {
	switch {
	case p == md.Internal || p == md.FlexInternal:
		return "flexible-size internal"
	case p == md.FlexExternal:
		return "flexible-size external"
	}
	return "fixed-size external"
}

// replace asks what to do with the existing meta data. done says that they were converted.
func (c *call) replace(old *mdfile.File) (done bool, err error) {
	if c.isInternal() {
		fmt.Fprintf(c.stderr, "You want me to create a %v style %s meta data block.\n", c.version, placementName(c.placement))
		fmt.Fprintf(c.stderr, "There appears to be a %v %s meta data block\n", old.Super.Version, placementName(c.placement))
		fmt.Fprintf(c.stderr, "already in place on %s at byte offset %d\n", c.device, old.Layout.Superblock)
	}
	if old.Super.Version == c.version {
		if !c.confirmed("Do you really want to overwrite the existing meta-data?") {
			return false, c.cancelled()
		}
		return false, nil
	}
	if c.confirmed(fmt.Sprintf("Valid %v meta-data found, convert to %v?", old.Super.Version, c.version)) {
		return true, c.convert(old)
	}
	if !c.confirmed(fmt.Sprintf("So you want me to replace the %v meta-data\nwith newly initialized %v meta-data?", old.Super.Version, c.version)) {
		return false, c.cancelled()
	}
	return false, nil
}

// create writes fresh meta data in the place of old, which may be nil.
func (c *call) create(sb md.Superblock, old *mdfile.File) error {
	fmt.Fprintln(c.stdout, "initializing activity log")
	place := c.place()
	progress := &progress{Device: place.Device, total: md.BitmapBytes(unit.SectorsOf(c.dev.size), sb.BytesPerBit, sb.MaxPeers), line: terminal.NewLine(c.stderr)}
	if progress.total >= largeBitmap {
		place.Device = progress
	}
	f, err := c.createWithChecksumsIfDue(place, sb, old)
	progress.line.Set("")
	if err != nil {
		return err
	}
	if c.opt.bitmapMode == bitmapSetAll {
		fmt.Fprintf(c.stderr, "initializing bitmap (%s) to all one\n", ppsize(f.FreshBitmap()>>10))
		return c.finish(f, f.MarkAll())
	}
	fmt.Fprintf(c.stderr, "initializing bitmap (%s) to all zero\n", ppsize(f.FreshBitmap()>>10))
	return c.finish(f, nil)
}

// finish returns err, or else records where the meta data f are, and prints drbdmeta's line of success.
func (c *call) finish(f *mdfile.File, err error) error {
	if err != nil {
		return err
	}
	c.note(f)
	fmt.Fprintln(c.stdout, "Writing meta data...\nNew drbd meta data block successfully created.")
	return nil
}
