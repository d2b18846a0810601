package sim

import (
	"context"
	"errors"
	"slices"

	"github.com/urbd/urbd/internal/scrub/repair"
	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/compare"
	"github.com/urbd/urbd/replication/internal/badblocks"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/unit"
)

// This file gives runs with Options.Corruption bad sectors, silent corruption, and scrubs that meet all other troubles.
//
// Only comparisons see the corruption. Without checksums nothing can keep an application from reading it, or a resync
// from spreading it, so the checks would have to tolerate both. This way they still demand the true data of every disk.
// A repair that lets a corrupt or an older copy win writes that value for good, and is found like any lost write.

// In runs with Options.Checksums every read of a disk with checksums meets the corruption: see checksumcheck.go.

// corruptionMark is in the highest bits of each corrupt value.
const corruptionMark = 0xb0b0 << 48

func isCorrupt(value uint64) bool { return value>>48 == corruptionMark>>48 }

// corruptSector has a sector read as a value of its own, until it is written.
func (d *Disk) corruptSector(s unit.Sector) {
	if d.corrupt == nil {
		d.corrupt = map[unit.Sector]uint64{}
	}
	d.corrupt[s] = corruptionMark | d.w.rng.Uint64()>>16
}

// showCorruption changes the data of a read if it is for a comparison.
func (v *Volume) showCorruption(io *replication.DiskIO, data []uint64) {
	if len(v.disk.corrupt) > 0 && v.n.Core.ReadsForComparison(io.ID) {
		v.disk.addCorruption(io.Sector, data)
	}
}

// addCorruption changes data that were read from a sector on.
func (d *Disk) addCorruption(from unit.Sector, data []uint64) {
	for s, value := range d.corrupt {
		if s >= from && s < from+unit.Sector(len(data)) {
			data[s-from] = value
		}
	}
}

// wouldSpreadCorruption reports whether a repair is about to copy corruption because no other copy can be read. It
// cannot know better.
func (w *World) wouldSpreadCorruption(copies []compare.Copy, winner []uint64) bool {
	isTolerated := slices.ContainsFunc(winner, isCorrupt) && !repair.Block{Copies: copies}.Differs()
	if isTolerated {
		w.Cover["the only readable copy is corrupt"]++
	}
	return isTolerated
}

// decay corrupts some sectors of the disks or lets them fail, and scrubs around them from some node.
func (s *clusterRun) decay() {
	vol, at := s.dice.Intn(len(s.Nodes[0].vols)), unit.Sector(s.dice.Intn(int(s.Conf.Sectors)))
	for range s.dice.Intn(3) {
		d, near := s.anyNode().vols[vol].disk, min(at+unit.Sector(s.dice.Intn(16)), s.Conf.Sectors-1)
		if s.dice.Chance(0.7) {
			d.corruptSector(near)
		} else if s.promised { // Elsewhere the operators rely on each UpToDate disk being whole.
			d.unreadable = append(d.unreadable, sectorRange{near, near + 1})
		}
	}
	n := s.anyNode()
	if all := s.inUse(); len(all) > 0 && s.dice.Chance(0.9) {
		n = all[s.dice.Intn(len(all))]
	}
	const around = 256
	from := at / around * around
	n.vols[vol].scrub(repair.Range{Offset: from.Bytes(), Bytes: uint32(min(around, s.Conf.Sectors-from).Bytes())}, s.repairing(vol))
	if n.Core != nil && n.open() && !s.isUnwanted(n) && s.upper == nil && s.dice.Chance(0.5) {
		incarnation := n.incarnation
		s.after(s.dice.Between(0, 1e6<<s.dice.Intn(6)), func() { // This write meets the repair.
			if n.incarnation == incarnation && n.open() && !s.isUnwanted(n) && s.upper == nil && !s.isRepairing {
				n.vols[vol].Submit(replication.OpWrite, at, 1, false, nil)
			}
		})
	}
	s.Run(s.dice.Between(0, 1e6<<s.dice.Intn(6)))
}

// repairing returns the policy of an operator who lets the majority win, and otherwise knows which copy is right.
func (w *World) repairing(vol int) func(repair.Block) repair.Policy {
	return func(b repair.Block) repair.Policy {
		p := repair.Policy{Repair: true, Save: func(repair.Change) error { return nil }}
		for _, c := range b.Copies {
			d := w.Nodes[c.Node].vols[vol].disk
			hasTrueData := compare.Digest(digestOfComparison(d.now.data[unit.SectorsOf(b.Offset):][:b.Bytes/unit.SectorSize])) == c.Digest
			if b.Outvoted() == nil && hasTrueData {
				p.Keep = &c.Node
			}
		}
		return p
	}
}

// scrubWholeCluster damages each disk of a whole cluster. One scrub under load has to find exactly that damage, and to repair
// it without the loss of a disk.
func (s *clusterRun) scrubWholeCluster() {
	var disks []*Volume
	for _, n := range s.Nodes {
		for _, v := range n.vols {
			clear(v.disk.corrupt)
		}
		if !s.client(n) {
			disks = append(disks, n.vols[0])
		}
	}
	if len(s.inUse()) == 0 {
		s.promote(s.anyNode())
		s.within(10*Second, func() bool { return !slices.ContainsFunc(s.Nodes, (*Node).rising) && s.rolesAgree() && s.idle() })
	}
	if all := s.inUse(); len(all) != 1 || !all[0].open() || len(disks) < 2 || !s.InSync() {
		return
	}
	if s.inUse()[0].Core.Status().FailIO {
		return // A forced demotion was refused, and the writes of repairs fail like all others.
	}
	if s.Conf.Net.OnCongestion == replication.OCPullAhead {
		return // The load would make the other disks Outdated.
	}
	if slices.ContainsFunc(disks, (*Volume).isWornOut) {
		return
	}
	const blocks = 128
	damaged := map[uint64]bool{}
	for i, v := range disks {
		for block, was := range v.disk.expectedChecksums.refusals { // Earlier corruption may have left its block tainted.
			if was != neverRefused {
				damaged[unit.Bit(block).Sector().Bytes()] = true
			}
		}
		for k := range 2 {
			block := unit.Bit(s.dice.Intn(blocks/16)*16 + 2*i + k)
			at := block.Sector() + unit.Sector(s.dice.Intn(unit.SectorsPerBit))
			damaged[block.Sector().Bytes()] = true
			if k == 0 {
				v.disk.corruptSector(at)
			} else {
				v.disk.unreadable = append(v.disk.unreadable, sectorRange{at, at + 1})
			}
		}
	}
	j := s.inUse()[0].vols[0].withCopies(func(ctx context.Context, copies repair.Volume) {
		for s.scrubOnce(ctx, copies, blocks, damaged) {
		}
	})
	for end := s.now + 120*Second; !j.isDone; s.Run(s.dice.Between(1e6, 2e7) + (s.now-end+120*Second)/20) {
		s.applications()
		if s.now > end {
			s.failf("a scrub of a whole cluster does not end\n%s", s.Dump())
		}
	}
	for _, v := range disks {
		if len(v.disk.corrupt) > 0 || len(v.disk.unreadable) > 0 || v.Disk() != state.UpToDate {
			s.failf("after a scrub the disk of node %d is %v, with corruption %x and bad sectors %v\n%s", v.n.ID, v.Disk(), v.disk.corrupt, v.disk.unreadable, s.Dump())
		}
	}
	s.Cover["a whole cluster is scrubbed"]++
	s.repair()
}

// isWornOut reports whether earlier troubles have failed so many reads that a few more may cost the disk.
func (v *Volume) isWornOut() bool {
	d, _ := v.status()
	return d.BadRanges > badblocks.Budget/2
}

// scrubOnce repairs the first blocks of volume 0, and reports whether some have to be compared again.
func (s *clusterRun) scrubOnce(ctx context.Context, copies repair.Volume, blocks uint32, damaged map[uint64]bool) (again bool) {
	report, err := copies.Compare(ctx, repair.Range{Bytes: blocks * unit.BlockSize})
	for _, b := range report.Blocks {
		if !damaged[b.Offset] {
			s.failf("a scrub finds a false difference at offset %d: %+v\n%s", b.Offset, b.Copies, s.Dump())
		}
		if err == nil {
			var outcome repair.Outcome
			outcome, err = copies.Repair(ctx, b, s.repairing(0)(b))
			again = again || outcome != repair.Repaired
		}
	}
	return (again || err != nil) && !errors.Is(err, errJobEnded)
}
