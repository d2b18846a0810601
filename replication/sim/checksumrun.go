package sim

import (
	"context"
	"maps"
	"slices"

	"github.com/urbd/urbd/internal/scrub/repair"
	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/checksum"
	"github.com/urbd/urbd/replication/compare"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/unit"
)

// This file has the troubles and the final proof of runs with Options.Checksums.

// corruptionLasts is for how long a block stays corrupt after it has failed its checksum. No repair can help if the
// only good copy has been corrupted, and the repairs of a run rely on that copy.
const corruptionLasts = 15 * Second

// endCorruptionLater follows a mismatch. Many reads may meet one block, so it sets the timers at most once a second.
func (s *storedSums) endCorruptionLater(block unit.Bit) {
	now := s.v.n.w.now
	if at, isSet := s.refusedAt[block]; isSet && now-at < Second {
		return
	}
	s.refusedAt[block] = now
	s.v.disk.healLater(block)
	s.acceptLater(block)
}

func (d *Disk) healLater(block unit.Bit) {
	was := maps.Clone(d.corrupt)
	d.w.after(corruptionLasts, func() {
		maps.DeleteFunc(d.corrupt, func(at unit.Sector, value uint64) bool {
			isOverdue := unit.BitOf(at) == block && was[at] == value
			if isOverdue {
				d.w.Cover["checksums: refused corruption is not repaired in time"]++
			}
			return isOverdue
		})
	})
}

// acceptLater plays an operator who accepts a tainted block that no repair has helped. Its corruption has ended by then.
func (s *storedSums) acceptLater(block unit.Bit) {
	s.v.n.w.after(corruptionLasts+1, func() {
		if s.v.sums == s && s.v.disk.expectedChecksums.refusals[block] == mayBeTainted {
			s.forget(block)
		}
	})
}

// forget has a block lack its checksum.
func (s *storedSums) forget(block unit.Bit) {
	s.lastID++
	r := &guardedIO{ID: s.lastID, Kind: checksum.Forget, Off: block.Sector().Bytes(), Bytes: unit.BlockSize}
	s.noteStart(r)
	s.requests = append(s.requests, r)
	s.guard.Start(&r.Request)
	s.planTick()
}

// someSummedBlock returns a block that must have a checksum.
func (d *Disk) someSummedBlock(dice *Rand) (unit.Bit, bool) {
	hasSum := d.expectedChecksums.hasSum
	if !slices.Contains(hasSum, true) {
		return 0, false
	}
	b := dice.Intn(len(hasSum))
	if dice.Chance(0.5) {
		b %= 32 // Many requests of a pair go there.
	}
	for !hasSum[b] {
		b = (b + 1) % len(hasSum)
	}
	return unit.Bit(b), true
}

// corruptChecksummedBlocks corrupts a block on some disk with checksums, attached or not. Often an application then reads it.
func (w *World) corruptChecksummedBlocks() {
	dice := w.sumDice
	if dice == nil || !dice.Chance(0.4) {
		return
	}
	n := w.Nodes[dice.Intn(len(w.Nodes))]
	v := n.vols[dice.Intn(len(n.vols))]
	block, ok := v.disk.someSummedBlock(dice)
	if v.disk.now.sums == nil {
		return
	} else if !ok || dice.Chance(0.5) { // Many requests go to the first blocks.
		block = unit.Bit(dice.Intn(min(32<<dice.Intn(4), int(unit.BitOf(v.disk.sectors())))))
	}
	at := block.Sector() + unit.Sector(dice.Intn(unit.SectorsPerBit))
	n.tracef("sector %d of volume %d is corrupted", at, v.num)
	v.disk.corruptSector(at)
	if n.Core == nil || !n.open() || w.migrating || dice.Chance(0.3) {
		return
	}
	if d, _ := v.status(); (block + 1).Sector() <= d.Size {
		v.Submit(replication.OpRead, at, 1+dice.Intn(int((block+1).Sector()-at)), false, nil)
	}
}

// proveSums follows a repair, after which p is the only Primary. A scrub has to repair all corruption and leave each
// block with a checksum. Then blocks are corrupted again, and each has to be repaired from another disk without an
// application noticing it.
func (w *World) proveSums(p *Node, repair func()) {
	isRival := func(n *Node) bool { return n != p && (n.Core.Primary() || n.rising()) }
	if p == nil || !p.open() || p.exposed != nil || p.Core.Status().FailIO || slices.ContainsFunc(w.Nodes, isRival) {
		return
	}
	for _, v := range p.vols {
		var disks []*Volume
		for _, n := range w.Nodes {
			if o := n.volume(v.num); o.Disk() == state.UpToDate {
				disks = append(disks, o)
			}
		}
		if len(disks) >= leastCopies {
			v.backfillAllSums(disks)
			v.readFreshCorruption(disks)
		}
	}
	repair()
}

// await runs a job to its end.
func (j *job) await(w *World, what string) {
	if !w.Until(600*Second, func() bool { return j.isDone }) {
		w.failf("%s does not end\n%s", what, w.Dump())
	}
}

// backfillAllSums scrubs a volume until nothing is left to do.
func (v *Volume) backfillAllSums(disks []*Volume) {
	w := v.n.w
	d, _ := v.status()
	size := unit.BitOf(d.Size).Sector()
	const step = unit.Sector(2048)
	scrub := func() {
		for from := unit.Sector(0); from < size; from += step {
			end := min(from+step, size)
			if !areZero(disks[0].disk.now.data[from:end]) || from == 0 {
				v.withCopies(func(ctx context.Context, copies repair.Volume) {
					w.scrubUntilSound(ctx, copies, v.num, repair.Range{Offset: from.Bytes(), Bytes: uint32((end - from).Bytes())})
				}).await(w, "the learning of checksums")
			}
		}
	}
	for _, o := range disks { // No scrub reaches the corruption behind the volume.
		maps.DeleteFunc(o.disk.corrupt, func(at unit.Sector, _ uint64) bool { return at >= size })
		if o.sums != nil {
			maps.DeleteFunc(o.sums.wasCorrupt, func(b unit.Bit, _ bool) bool { return b.Sector() >= size })
		}
	}
	scrub()
	needsBackfill := func(o *Volume) bool { return o.sums != nil && o.sums.isBackfilling }
	if !w.Until(120*Second, func() bool { return !slices.ContainsFunc(disks, needsBackfill) }) {
		w.failf("the disks of volume %d have not learnt their checksums within two minutes\n%s", v.num, w.Dump())
	}
	scrub() // This shows the checker which blocks have a sure checksum.
	for _, o := range disks {
		for b := range unit.BitOf(size) {
			if o.sums != nil && !o.disk.expectedChecksums.hasSum[b] && !areZero(o.disk.now.data[b.Sector():][:unit.SectorsPerBit]) {
				w.failf("node %d: block %d of volume %d has no checksum after a scrub\n%s", o.n.ID, b, v.num, w.Dump())
			}
		}
	}
	w.Cover["checksums: all are learnt"]++
}

func (w *World) scrubUntilSound(ctx context.Context, copies repair.Volume, vol uint16, r repair.Range) {
	for range 10 {
		report, err := copies.Backfill(ctx, r, leastCopies)
		if err == nil && len(report.Blocks) == 0 && report.Backfilled == 0 && report.Missing == 0 {
			return
		}
		for _, b := range report.Blocks {
			w.keepOneTrueCopy(vol, b)
			if err == nil {
				_, err = copies.Repair(ctx, b, w.repairing(int(vol))(b))
			}
		}
	}
}

// keepOneTrueCopy ends the corruption of one copy if all are corrupt.
func (w *World) keepOneTrueCopy(vol uint16, b repair.Block) {
	isInBlock := func(at unit.Sector) bool { return unit.BitOf(at) == unit.BitOf(unit.SectorsOf(b.Offset)) }
	diskOf := func(c compare.Copy) *Disk { return w.Nodes[c.Node].volume(vol).disk }
	isWhole := func(c compare.Copy) bool {
		return !slices.ContainsFunc(slices.Collect(maps.Keys(diskOf(c).corrupt)), isInBlock)
	}
	if !slices.ContainsFunc(b.Copies, isWhole) {
		maps.DeleteFunc(diskOf(b.Copies[0]).corrupt, func(at unit.Sector, _ uint64) bool { return isInBlock(at) })
	}
}

// readFreshCorruption corrupts a block on all disks but one, and has an application read it.
func (v *Volume) readFreshCorruption(disks []*Volume) {
	w, dice := v.n.w, v.n.w.sumDice
	spared := disks[dice.Intn(len(disks))]
	corrupting := slices.DeleteFunc(slices.Clone(disks), func(o *Volume) bool { return o == spared || o.sums == nil })
	if len(corrupting) == 0 || slices.ContainsFunc(corrupting, (*Volume).isWornOut) {
		return
	}
	block, ok := corrupting[0].disk.someSummedBlock(dice)
	if d, _ := v.status(); !ok || (block+1).Sector() > d.Size || areZero(spared.disk.now.data[block.Sector():][:unit.SectorsPerBit]) {
		return
	}
	for _, o := range corrupting {
		o.n.tracef("block %d of volume %d is corrupted", block, v.num)
		o.disk.corruptSector(block.Sector() + unit.Sector(dice.Intn(unit.SectorsPerBit)))
	}
	isCorrupt := func(o *Volume) bool {
		return slices.ContainsFunc(slices.Collect(maps.Keys(o.disk.corrupt)), func(at unit.Sector) bool { return unit.BitOf(at) == block })
	}
	mismatches := func() (n uint64) {
		for _, o := range corrupting {
			if o.sums != nil {
				n += o.sums.guard.Stats().Mismatches
			}
		}
		return n
	}
	before := mismatches()
	read := v.Submit(replication.OpRead, block.Sector(), unit.SectorsPerBit, false, nil)
	if read == nil || !w.Until(10*Second, func() bool { return read.Done }) || read.Errno != 0 {
		w.failf("node %d cannot read block %d of volume %d, of which node %d has a good copy\n%s", v.n.ID, block, v.num, spared.n.ID, w.Dump())
	}
	if mismatches() == before { // The read has gone to the good copy.
		v.scrub(repair.Range{Offset: block.Sector().Bytes(), Bytes: unit.BlockSize}, onlyUnreadable)
	}
	if !w.Until(corruptionLasts-Second, func() bool { return !slices.ContainsFunc(corrupting, isCorrupt) }) {
		w.failf("block %d of volume %d is not repaired from node %d\n%s", block, v.num, spared.n.ID, w.Dump())
	}
	if slices.ContainsFunc(disks, func(o *Volume) bool { return o.Disk() != state.UpToDate }) {
		w.failf("the corruption of block %d of volume %d has cost a disk\n%s", block, v.num, w.Dump())
	}
	w.Cover["checksums: fresh corruption is repaired"]++
}
