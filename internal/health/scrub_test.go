package health

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/replication/state"
)

func TestScrubsAndBadSectors(t *testing.T) {
	now := time.Unix(1_800_000_000, 0)
	daysAgo := func(n int64) int64 { return now.Unix() - n*24*3600 }
	ended := func(days int64, blocks ...control.ScrubBlocks) *control.Scrub {
		return &control.Scrub{State: control.ScrubFinished, Ended: daysAgo(days), Left: uint64(len(blocks)), Blocks: blocks}
	}
	at := control.ScrubPosition{Offset: 8192}
	outvoted, tied := control.ScrubBlocks{ScrubPosition: at, Bytes: 4096, Differs: true, Outvoted: 1}, control.ScrubBlocks{ScrubPosition: at, Bytes: 4096, Differs: true}
	lost := control.ScrubBlocks{ScrubPosition: at, Bytes: 4096, Unreadable: 3, IsLost: true}
	repaired, stopped := ended(1, tied), &control.Scrub{State: control.ScrubStopped, Ended: daysAgo(1)}
	repaired.Options.Repair, repaired.HadPrimary = true, true
	found := genl.PeerDeviceStatistics{OutOfSync: 8, Found: 8, OnlyFound: 8}
	oddOneOut := func(s scene) { s.onBeta.Stats, s.onGamma.Stats = found, found }
	badSector := func(s scene) {
		s.disk.Facts.Unreadable[0], s.disk.Facts.Unreadable[1], s.disk.Facts.UnreadableCount, s.disk.Facts.BadLocations = 17, 1, 1, 1
	}
	noPrimary := func(s scene) { s.Info.Role = genl.RoleSecondary }
	sums := func(known, unlearnt uint64) func(scene) {
		return func(s scene) {
			f := &s.disk.Facts
			s.disk.Stats.Size, f.HasChecksums, f.ChecksumsAreCounted, f.ChecksumsKnown, f.ChecksumsMissing = 1<<21, true, true, known, unlearnt
		}
	}
	corrupt := func(s scene) { s.disk.Facts.CorruptRanges, s.disk.Facts.Mismatches = 1, 3 }
	vouched := outvoted
	vouched.ByChecksum = true
	type changes = []func(scene)
	const repair, giveUp = "urbdadm scrub --repair r0", "urbdadm scrub --give-up 8192 r0/0"

	for _, c := range []struct {
		name            string
		nodes           int
		scrubs          control.Scrubs
		changes         changes
		kinds, commands string
		says, never     string
	}{
		{name: "a new resource", nodes: 2, scrubs: control.Scrubs{Since: daysAgo(44)}, says: "No scrub of r0 has been complete yet"},
		{name: "never scrubbed", nodes: 2, scrubs: control.Scrubs{Since: daysAgo(46)}, kinds: "scrub-overdue", commands: "urbdadm scrub r0", says: "urbd-scrub.timer"},
		{name: "scrubbed lately", nodes: 2, scrubs: control.Scrubs{Since: daysAgo(400), Complete: ended(31)}, says: "All copies were equal"},
		{name: "only a part was scrubbed lately", nodes: 2, scrubs: control.Scrubs{Since: daysAgo(400), Complete: ended(60), Latest: stopped}, kinds: "scrub-overdue", commands: "urbdadm scrub r0"},
		{name: "an overdue scrub runs", nodes: 2, scrubs: control.Scrubs{Since: daysAgo(46), Latest: &control.Scrub{State: control.ScrubRunning}}, kinds: "scrub-overdue", says: "SelfHealing:true"},
		{name: "overdue, because a disk is away", nodes: 3, scrubs: control.Scrubs{Since: daysAgo(46)}, changes: changes{scene.loseGamma}, kinds: "not-connected", commands: "*"},
		{name: "no scrub is due beside a kernel", nodes: 2, scrubs: control.Scrubs{Since: daysAgo(46)}, changes: changes{func(s scene) { s.beta.Facts.LacksScrubs = true }}, never: "No scrub of"},

		{name: "the Primary differs from two disks", nodes: 3, changes: changes{oddOneOut}, kinds: "blocks-differ", commands: repair, says: "on beta, and 4 KiB on gamma", never: "invalidate"},
		{name: "the same without a Primary", nodes: 3, changes: changes{oddOneOut, noPrimary}, kinds: "blocks-differ", commands: "urbdadm primary r0; " + repair + "; urbdadm secondary r0"},
		{name: "the same with two Primaries", nodes: 3, changes: changes{oddOneOut, func(s scene) { s.beta.Info.Role = genl.RolePrimary }}, kinds: "blocks-differ", says: "Only one node may be Primary"},
		{name: "the same beside a kernel", nodes: 3, changes: changes{oddOneOut, func(s scene) { s.gamma.Facts.LacksScrubs = true }}, kinds: "blocks-differ",
			says: "its own disk is likely the wrong one", never: "invalidate-remote"},
		{name: "two disks differ", nodes: 2, changes: changes{oddOneOut}, kinds: "blocks-differ", says: "urbdadm scrub --keep NODE r0", never: "invalidate"},
		{name: "a scrub knows more than a verify", nodes: 3, scrubs: control.Scrubs{Complete: ended(1, outvoted)}, changes: changes{oddOneOut}, kinds: "blocks-differ", commands: repair, says: "alpha is outvoted"},
		{name: "the majority comes before a choice", nodes: 3, scrubs: control.Scrubs{Complete: ended(1, tied)}, kinds: "blocks-differ", commands: repair},
		{name: "a repair has left three versions", nodes: 3, scrubs: control.Scrubs{Complete: repaired}, kinds: "blocks-differ", says: "No copy has a majority", never: "--repair"},
		{name: "a part of a scrub clears nothing", nodes: 3, scrubs: control.Scrubs{Complete: ended(2, outvoted), Latest: stopped}, kinds: "blocks-differ", commands: repair},
		{name: "very many blocks differ", nodes: 3, scrubs: control.Scrubs{Latest: &control.Scrub{State: control.ScrubAsking, Left: 9999, Blocks: []control.ScrubBlocks{outvoted}}},
			kinds: "blocks-differ", says: "the majority may be wrong"},

		{name: "a bad sector waits for a Primary", nodes: 2, changes: changes{badSector, noPrimary}, kinds: "bad-sector", commands: "urbdadm primary r0", says: "at offset 8704", never: "give-up"},
		{name: "a bad sector was repaired", nodes: 2, changes: changes{func(s scene) { s.disk.Facts.BadLocations = 3 }}, kinds: "disk-errors", commands: "dmesg"},
		{name: "a resync stands at a bad sector", nodes: 2, changes: changes{badSector, scene.resync, func(s scene) { s.onBeta.Stats.OutOfSync = 8 }}, kinds: "bad-sector", says: giveUp},
		{name: "a resync goes past it", nodes: 2, changes: changes{badSector, scene.resync}, kinds: "resync bad-sector", never: "give-up"},
		{name: "a disk that is away may have the block", nodes: 2, changes: changes{badSector, func(s scene) { lose(s.beta, genl.Connecting, state.CauseNoAnswer) }},
			kinds: "not-connected bad-sector", commands: "*", says: "Bring the disk of beta back"},
		{name: "no disk can read the block", nodes: 2, scrubs: control.Scrubs{Complete: ended(1, lost)}, changes: changes{badSector}, kinds: "bad-sector", says: giveUp},
		{name: "the same after a reboot", nodes: 2, scrubs: control.Scrubs{Complete: ended(1, lost)}, kinds: "bad-sector", says: giveUp},

		{name: "no checksums", nodes: 2, says: "keeps no checksums"},
		{name: "an empty volume is protected", nodes: 2, changes: changes{sums(0, 0)}, says: "has lost none (100 %)"},
		{name: "after a crash", nodes: 2, changes: changes{sums(3<<19, 1<<19)}, says: "75.0 % of the blocks"},
		{name: "nothing is learnt beside a kernel", nodes: 2, changes: changes{sums(0, 1<<19), func(s scene) { s.beta.Facts.LacksScrubs = true }}, says: "only when it is written"},
		{name: "corruption was repaired", nodes: 2, changes: changes{sums(8, 0), func(s scene) {
			s.disk.Facts.BadLocations, s.disk.Facts.Mismatches, s.disk.Facts.RepairedCorrupt = 1, 3, 2
		}},
			kinds: "disk-errors", commands: "dmesg", says: "Corrupt blocks that were repaired: 2"},
		{name: "the same after a reboot", nodes: 2, changes: changes{sums(8, 0), func(s scene) { s.disk.Facts.RepairedCorrupt, s.disk.Facts.LastFault = 48, uint64(now.Unix()-60) }},
			kinds: "disk-errors", commands: "dmesg", says: "Corrupt blocks that were repaired: 48"},
		{name: "the same after two days", nodes: 2, changes: changes{sums(8, 0), func(s scene) { s.disk.Facts.RepairedCorrupt, s.disk.Facts.LastFault = 48, uint64(daysAgo(2)) }},
			says: "Corrupt blocks that were repaired: 48"},
		{name: "checksums were damaged", nodes: 2, changes: changes{sums(8, 0), func(s scene) { s.disk.Facts.DamagedChecksums, s.disk.Facts.LastFault = 1, uint64(now.Unix()) }},
			kinds: "disk-errors", commands: "dmesg", says: "has damaged the checksums"},
		{name: "one block was written in part", nodes: 2, changes: changes{sums(1<<20, 8)}, says: "99.9 % of the blocks"},
		{name: "the target's copy comes before zeroes", nodes: 2, changes: changes{badSector, scene.resync, func(s scene) { s.onBeta.Stats.OutOfSync = 8 }}, kinds: "bad-sector",
			says: "--keep beta --offset 8192' takes it. Only if no copy is of use"},
		{name: "a finding names its first range", nodes: 2, changes: changes{oddOneOut, func(s scene) { s.onBeta.Stats.FirstFound, s.onBeta.Stats.FirstFoundSize = 16, 8 }},
			kinds: "blocks-differ", says: "urbdadm scrub r0/0 --keep NODE --offset 8192 --length 4096"},
		{name: "corruption waits for a Primary", nodes: 2, changes: changes{sums(8, 0), badSector, corrupt, noPrimary}, kinds: "bad-sector", commands: "urbdadm primary r0", says: "fails its checksum"},
		{name: "all copies are corrupt", nodes: 2, scrubs: control.Scrubs{Complete: ended(1, lost)}, changes: changes{sums(8, 0), badSector, corrupt}, kinds: "bad-sector", says: "--copy-out 8192"},
		{name: "a checksum decides between two disks", nodes: 2, scrubs: control.Scrubs{Complete: ended(1, vouched)}, kinds: "blocks-differ", commands: repair},
	} {
		s := newScene(c.nodes)
		text, _ := json.Marshal(c.scrubs)
		s.Info.Role, s.Facts.Scrubs = genl.RolePrimary, string(text)
		for _, change := range c.changes {
			change(s)
		}
		report := Evaluate(s.Resource, Context{Node: "alpha", Now: now})
		var kinds, commands []string
		for _, f := range report.Findings {
			kinds = append(kinds, string(f.Kind))
			for _, command := range f.Commands {
				commands = append(commands, strings.Join(command.Args, " "))
			}
		}
		all := fmt.Sprintf("%+v", report)
		hasCommands := c.commands == "*" || c.commands == strings.Join(commands, "; ")
		if strings.Join(kinds, " ") != c.kinds || !hasCommands || !strings.Contains(all, c.says) || c.never != "" && strings.Contains(all, c.never) {
			t.Errorf("%s: want %q, %q, %q and not %q, got\n%s", c.name, c.kinds, c.commands, c.says, c.never, all)
		}
	}
}
