package main

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/urbd/urbd/internal/cli/refusal"
	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/unit"
)

// This file has get-gi, show-gi and set-gi. The generation identifiers (GI) are four UUIDs and a list of flags, which
// drbdmeta writes as one line with colons between them.

// giFlag is one flag of the generation identifiers, of the device or the peer.
type giFlag struct {
	device md.Flags
	peer   md.PeerFlags
	text   string // explanation for show-gi, up to the corner
}

var giFlags09 = []giFlag{
	{device: md.Consistent, text: "                                      -<  Data consistency flag  >--+"},
	{device: md.WasUpToDate, text: "                             -<  Data was/is currently up-to-date  >--+"},
	{device: md.PrimaryInd, text: "                                  -<  Node was/is currently primary  >--+"},
	{device: md.CrashedPrimary, text: " -<  This node was a crashed primary, and has not seen its peer since  >--+"},
	{device: md.ALClean, text: "             -<  The activity-log was applied, the disk can be attached  >--+"},
	{device: md.ALDisabled, text: "        -<  The activity-log was disabled, peer is completely out of sync  >--+"},
	{device: md.PrimaryLostQuorum, text: "                              -<  This node was primary when it lost quorum  >--+"},
	{peer: md.PeerConnected, text: "                                          -<  Node was/is currently connected  >--+"},
	{peer: md.PeerOutdated, text: "                              -<  The peer's disk was out-dated or inconsistent  >--+"},
	{peer: md.PeerFencing, text: "                                 -<   A fence policy other the dont-care was used  >--+"},
	{peer: md.PeerFullSync, text: "                  -<  Node was in the progress of marking all blocks as out of sync  >--+"},
	{peer: md.PeerDeviceSeen, text: "                     -<  At least once we saw this node with a backing device attached >--+"},
}

var giFlags08 = []giFlag{
	{device: md.Consistent, text: "                                      -<  Data consistency flag  >--+"},
	{device: md.WasUpToDate, text: "                             -<  Data was/is currently up-to-date  >--+"},
	{device: md.PrimaryInd, text: "                                  -<  Node was/is currently primary  >--+"},
	{peer: md.PeerConnected, text: "                                  -<  Node was/is currently connected  >--+"},
	{peer: md.PeerFullSync, text: "         -<  Node was in the progress of setting all bits in the bitmap  >--+"},
	{peer: md.PeerOutdated, text: "                        -<  The peer's disk was out-dated or inconsistent  >--+"},
	{device: md.CrashedPrimary, text: "      -<  This node was a crashed primary, and has not seen its peer since   >--+"},
}

// gi is a view of a superblock: the generation identifiers towards one peer.
type gi struct {
	sb    *md.Superblock
	peer  *md.Peer
	flags []giFlag
}

func (c *call) gi(sb *md.Superblock) gi {
	if sb.Version == md.V08 {
		return gi{sb, &sb.Peers[0], giFlags08}
	}
	return gi{sb, &sb.Peers[c.opt.nodeID], giFlags09}
}

// uuids are the four UUIDs in the order of the text.
func (g gi) uuids() [4]*uint64 {
	return [4]*uint64{&g.sb.CurrentUUID, &g.peer.BitmapUUID, &g.sb.History[0], &g.sb.History[1]}
}

func (g gi) has(f giFlag) bool { return g.sb.Flags&f.device != 0 || g.peer.Flags&f.peer != 0 }

func (g gi) set(f giFlag, on bool) {
	g.sb.Flags &^= f.device
	g.peer.Flags &^= f.peer
	if on {
		g.sb.Flags |= f.device
		g.peer.Flags |= f.peer
	}
}

func (g gi) String() string {
	var b strings.Builder
	for i, u := range g.uuids() {
		if i > 0 {
			b.WriteByte(':')
		}
		fmt.Fprintf(&b, "%016X", *u)
	}
	for _, f := range g.flags {
		if g.has(f) {
			b.WriteString(":1")
		} else {
			b.WriteString(":0")
		}
	}
	return b.String()
}

// parse sets the values in s, which has UUIDs and flags separated by colons. A field that is empty or missing keeps its
// old value.
func (g gi) parse(s string) error {
	fields := strings.Split(s, ":")
	uuids := g.uuids()
	if len(fields) > len(uuids)+len(g.flags)+1 {
		return fail(exitBadInput, refusal.Because("too many fields in '%s'", s).
			Then("Write the fields as get-gi prints them, with ':' between them. An empty field keeps its value, and show-gi explains each."))
	}
	for i, field := range fields {
		switch {
		case field == "":
		case i < len(uuids):
			v, err := strconv.ParseUint(strings.TrimPrefix(field, "0x"), 16, 64)
			if err != nil {
				return fail(exitBadInput, refusal.Because("'%s' is not a number.", field).
					Then("Write the fields as get-gi prints them, with ':' between them. An empty field keeps its value, and show-gi explains each."))
			}
			*uuids[i] = v
		case i >= len(uuids)+len(g.flags):
			return fail(exitBadInput, refusal.Because("too many fields in '%s'", s).
				Then("Write the fields as get-gi prints them, with ':' between them. An empty field keeps its value, and show-gi explains each."))
		case field != "0" && field != "1":
			return fail(exitBadInput, refusal.Because("'%s' is not 0 or 1.", field).
				Then("Write the fields as get-gi prints them, with ':' between them. An empty field keeps its value, and show-gi explains each."))
		default:
			g.set(g.flags[i-len(uuids)], field == "1")
		}
	}
	return nil
}

func (c *call) getGI() error {
	f, err := c.load()
	if err != nil {
		return err
	}
	fmt.Fprintln(c.stdout, c.gi(&f.Super))
	return nil
}

const giHead = `
       +--<  Current data generation UUID  >-
       |               +--<  Bitmap's base data generation UUID  >-
       |               |                 +--<  younger history UUID  >-
       |               |                 |         +-<  older history  >-
       V               V                 V         V
`

func (c *call) showGI() error {
	f, err := c.load()
	if err != nil {
		return err
	}
	g := c.gi(&f.Super)
	fmt.Fprintf(c.stdout, "%s%v\n", giHead, g)
	fmt.Fprintf(c.stdout, "%68s^%s\n", "", strings.Repeat(" ^", len(g.flags)-1))
	for i, flag := range g.flags {
		fmt.Fprintf(c.stdout, "%s%s\n", flag.text, strings.Repeat(" |", len(g.flags)-1-i))
	}
	fmt.Fprintln(c.stdout)
	c.showState(&f.Super)
	return nil
}

// showState prints what follows the UUIDs: for version 8 the flags in words.
func (c *call) showState(sb *md.Superblock) {
	if sb.Version == md.V08 {
		c.showFlags08(sb)
	}
	if sb.EffectiveSize == 0 {
		fmt.Fprintln(c.stdout, "zero size device -- never seen peer yet?")
		return
	}
	fmt.Fprintf(c.stdout, "last agreed size: %s (%d sectors)\n", ppsize(sb.EffectiveSize.Bytes()>>10), sb.EffectiveSize)
	fmt.Fprintf(c.stdout, "last agreed max bio size: %d Byte\n", sb.PeerMaxBioSize)
}

func (c *call) showFlags08(sb *md.Superblock) {
	pick := func(on bool, yes, no string) string {
		if on {
			return yes
		}
		return no
	}
	peer := sb.Peers[0].Flags
	fmt.Fprintf(c.stdout, "flags:%s %s, %s, %s%s%s\n",
		pick(sb.Flags&md.CrashedPrimary != 0, " crashed", ""),
		pick(sb.Flags&md.PrimaryInd != 0, "Primary", "Secondary"),
		pick(peer&md.PeerConnected != 0, "Connected", "StandAlone"),
		pick(sb.Flags&md.Consistent == 0, "Inconsistent", pick(sb.Flags&md.WasUpToDate != 0, "UpToDate", "Outdated")),
		pick(peer&md.PeerFullSync != 0, ", need full sync", ""),
		pick(peer&md.PeerOutdated != 0, ", peer Outdated", ""))
	fmt.Fprintf(c.stdout, "meta-data: %s\n", pick(sb.Unclean(), "need apply-al", "clean"))
}

// ppsize prints a size in KiB with at most four digits, as DRBD does.
func ppsize(kb uint64) string {
	units := "KMGTPE"
	for kb >= 10000 && len(units) > 1 {
		kb = kb>>10 + kb>>9&1
		units = units[1:]
	}
	return fmt.Sprintf("%d %cB", kb, units[0])
}

func (c *call) setGI() error {
	f, err := c.load()
	if err != nil {
		return err
	}
	if len(c.args) != 1 {
		return fail(exitUsage, refusal.Because("Required Argument missing").
			Then("%s", c.adviseOnArgument()))
	}
	g := c.gi(&f.Super)
	before := g.String()
	if err := g.parse(c.args[0]); err != nil {
		return err
	}
	fmt.Fprintf(c.stdout, "previously %s\nset GI to  %v\n", before, g)
	if !c.confirmed("Write new GI to disk?") {
		return c.cancelled()
	}
	return f.Store()
}

// outOfSync prints how much was marked, as apply-al does.
func outOfSync(bits uint64) string { return ppsize(bits * unit.BlockSize >> 10) }
