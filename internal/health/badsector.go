package health

import (
	"fmt"
	"slices"
	"time"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/control/genl"
	"github.com/urbd/urbd/internal/prose"
)

// This file reports unreadable and corrupt blocks, and says which of them the daemon repairs by itself.

const blockBytes = 4096

// badSectors reports the blocks that this node's disk has failed to read, or else those that the last scrub could not
// read on some disk.
func (j *checker) badSectors(v *volume) {
	if len(v.Unreadable()) > 0 {
		j.unreadableHere(v)
	} else {
		j.unreadableInScrub(v)
	}
	j.pastFaults(v)
}

// faultsShownFor is how long a repaired fault of a disk stays a warning.
const faultsShownFor = 24 * time.Hour

// pastFaults reports the faults of this node's disk that have been repaired. They are a finding for a day, and then a
// note.
func (j *checker) pastFaults(v *volume) {
	facts, disk := &v.Facts, "This node's disk "+v.Info.BackingDevPath
	var counts string
	for _, c := range []struct {
		what string
		n    uint64
	}{{"Places at which a read has failed", uint64(facts.BadLocations)}, {"Corrupt blocks that were repaired", facts.RepairedCorrupt},
		{"Unreadable blocks that were repaired", facts.RepairedUnreadable}, {"Damaged blocks of the checksums themselves", facts.DamagedChecksums}} {
		if c.n > 0 {
			counts += fmt.Sprintf(" %s: %d.", c.what, c.n)
		}
	}
	if isRecent := j.Now.Sub(time.Unix(int64(facts.LastFault), 0)).Abs() < faultsShownFor; facts.BadLocations == 0 && !isRecent {
		if counts != "" {
			j.note("%s has had faults in %s, last at %s.%s", disk, v.target(), prose.Date(facts.LastFault), counts)
		}
		return
	}
	f := v.finding(DiskErrors, Warning, "")
	f.Doing, f.IsRecent = "The daemon has repaired them from another copy, or they were written since. It gives the disk up if there are very many.", true
	switch {
	case facts.Mismatches+facts.RepairedCorrupt > 0:
		f.Reason = fmt.Sprintf("%s has given wrong data for %s, and has had a fault within the last day.", disk, v.target())
	case facts.BadLocations == 0 && facts.RepairedUnreadable == 0:
		f.Reason = fmt.Sprintf("%s has damaged the checksums of %s within the last day.", disk, v.target())
		f.Doing = "The daemon computes those checksums again. Until then it checks their blocks against another disk."
	default:
		f.Reason = fmt.Sprintf("%s has had bad sectors of %s within the last day.", disk, v.target())
	}
	f.Reason += counts
	f.Risk, f.causes = riskOfDiskErrors, []cause{func(other *Finding) bool { return len(v.Unreadable()) > 0 && ofKind(BadSector).of(v)(other) }}
	f.Advise(fmt.Sprintf("Look at the disk's errors, and replace it if there are more and more. 'urbdadm scrub %s' finds and repairs those that no read has met.", v.resource), j.dmesg())
	j.add(f)
}

func (j *checker) unreadableHere(v *volume) {
	first := v.Unreadable()[0]
	offset := first.Offset / blockBytes * blockBytes
	f := v.finding(BadSector, Warning, "")
	f.Reason = fmt.Sprintf("This node's disk %s cannot read %s of %s at offset %d.", v.Info.BackingDevPath, prose.Size(first.Bytes), v.target(), first.Offset)
	isCorrupt := v.Facts.CorruptRanges&1 != 0
	if isCorrupt {
		f.Reason = fmt.Sprintf("This node's disk %s has wrong data in %s of %s at offset %d: a block there fails its checksum.",
			v.Info.BackingDevPath, prose.Size(first.Bytes), v.target(), first.Offset)
	}
	if n := v.Facts.UnreadableCount; n > 1 {
		f.Reason += fmt.Sprintf(" That is the first of %d such places.", n)
	}
	f.Risk = "Applications get the data from another disk, so this block has one copy less."
	switch {
	case len(v.goodPeers()) == 0:
		j.explainOnlyCopy(v, &f, offset, isCorrupt)
	case j.primaries() == 0:
		f.Doing = "The daemon waits for a Primary, which writes the block again from another copy."
		if j.Service.movesByItself() {
			f.Advise("The block is repaired when the service runs.")
		} else {
			f.Advise(j.repairPreconditions()+"The node may become Secondary again when this finding is gone.", j.adm("primary", v.resource))
		}
	case j.primaries() > 1:
		f.Doing = "The daemon waits until only one node is Primary, which then writes the block again from another copy."
		f.Advise("End the second Primary when its work is done.")
	case len(j.leftByScrub(v, func(b control.ScrubBlocks) bool { return b.IsLost && contains(b, offset) })) > 0:
		f.Doing, f.Risk = "The daemon cannot repair the block, because no good disk can read it.", riskOfLostBlock
		f.Advise(j.stepsToGiveUp(v, offset, isCorrupt))
	default:
		f.Doing = "The daemon writes the block again as soon as it can read other copies that agree."
		step := "If this finding stays, a scrub tells whether the other copies differ or are unreadable too."
		if isCorrupt {
			f.Risk = "Applications get the data from another disk. If no disk has a good copy, reads of that block fail."
			step = "Without a good copy, " + j.stepsForUnrepairableBlock(v, offset) + step
		}
		f.Advise(step, j.adm("scrub", v.resource))
	}
	j.add(f)
}

const riskOfLostBlock = "Reads of that block fail. All other blocks are served."

// explainOnlyCopy fills in the finding of a block that the only good disk in reach cannot read. As long as another disk
// may still have the block, giving it up is not the advice.
func (j *checker) explainOnlyCopy(v *volume, f *Finding, offset uint64, isCorrupt bool) {
	giveUp := j.stepsToGiveUp(v, offset, isCorrupt)
	f.Doing, f.Risk = "The daemon cannot repair the block, because no other good copy is in reach. It keeps the disk.", riskOfLostBlock
	mayHaveIt := v.names(func(p peer) bool { return !p.client() && !isSource(p.Info.ReplState) })
	runs := v.names(func(p peer) bool { return isSource(p.Info.ReplState) && !v.stallsAtBadSector(p) })
	if stands := v.names(v.stallsAtBadSector); len(stands) > 0 {
		f.Reason += fmt.Sprintf(" The resync to %s cannot end without that block.", prose.List(stands, "and"))
		f.Risk += " " + v.risk()
	}
	switch {
	case len(mayHaveIt) > 0:
		f.Advise(fmt.Sprintf("Bring the disk of %s back: it may have the block. Only if that disk is lost for good: %s", prose.List(mayHaveIt, "or"), giveUp))
	case len(runs) > 0:
		f.Advise(fmt.Sprintf("Wait for the resync to %s. If that disk has the block, the daemon repairs it afterwards.", prose.List(runs, "and")))
	default:
		f.Advise(giveUp)
	}
}

// stallsAtBadSector reports whether a resync from this node has nothing left to copy except blocks that this disk
// cannot read.
func (v *volume) stallsAtBadSector(p peer) bool {
	var bytes uint64
	for _, r := range v.Unreadable() {
		bytes += (r.Offset%blockBytes + r.Bytes + blockBytes - 1) / blockBytes * blockBytes
	}
	bytes += blockBytes * uint64(max(int(v.Facts.UnreadableCount)-len(v.Unreadable()), 0))
	return bytes > 0 && isSource(p.Info.ReplState) && p.Info.ReplState.Syncing() && p.left() > 0 && p.left()<<9 <= bytes
}

// stepsToGiveUp returns advice that names every remaining copy of a block, and last the command that zeroes the block.
// Only an administrator can decide to run that.
func (j *checker) stepsToGiveUp(v *volume, offset uint64, isCorrupt bool) string {
	var asItIs string
	if isCorrupt {
		asItIs = j.stepsForUnrepairableBlock(v, offset)
	}
	for _, name := range v.names(func(p peer) bool {
		return !p.client() && p.conn.Info.State == genl.Connected && !p.good() && p.Info.DiskState >= genl.Inconsistent && p.Info.DiskState != genl.DUnknown
	}) {
		asItIs += fmt.Sprintf("The disk of %s has a copy of the block, which may be older, or empty if that disk is new. 'urbdadm scrub %s --keep %[1]s --offset %[3]d' takes it. ",
			name, v.target(), offset)
	}
	return fmt.Sprintf("Write the block again, such as by restoring its file from a backup. %s%sOnly if no copy is of use, give the block up, which fills it with zeroes. "+
		"Run on %s: urbdadm scrub --give-up %d %s", asItIs, j.repairPreconditions(), j.Node, offset, v.target())
}

func contains(b control.ScrubBlocks, offset uint64) bool {
	return offset >= b.Offset && offset < b.Offset+b.Bytes
}

// unreadableInScrub reports the blocks that the last scrub has left unreadable. Unlike a disk's own list, the scrub's
// survives a reboot.
func (j *checker) unreadableInScrub(v *volume) {
	blocks := j.leftByScrub(v, func(b control.ScrubBlocks) bool { return b.Unreadable != 0 && !b.Differs })
	if len(blocks) == 0 {
		return
	}
	b := blocks[max(slices.IndexFunc(blocks, func(b control.ScrubBlocks) bool { return b.IsLost }), 0)]
	f := v.finding(BadSector, Warning, "")
	f.OfScrub = true
	f.Reason = fmt.Sprintf("The scrub that ended at %s could not read %s of %s at offset %d on %s.",
		prose.Date(uint64(j.decisiveScrub().Ended)), prose.Size(b.Bytes), v.target(), b.Offset, prose.List(j.namesOf(b.Unreadable), "and"))
	if b.Corrupt != 0 {
		f.Reason += fmt.Sprintf(" It fails its checksum on %s.", prose.List(j.namesOf(b.Corrupt), "and"))
	}
	f.Doing, f.Risk = "This finding stays until the next scrub, even if the block has been written since.", "That block has fewer copies than the others."
	if b.IsLost {
		f.Risk = riskOfLostBlock
		f.Advise(fmt.Sprintf("If the block has been written since, 'urbdadm scrub %s' ends this finding. Otherwise: %s", v.resource, j.stepsToGiveUp(v, b.Offset, b.Corrupt != 0)))
	} else {
		j.adviseScrubThatWrites(&f, "A scrub repairs the block.", j.adm("scrub", v.resource))
	}
	j.add(f)
}
