package sumcrash

import (
	"github.com/urbd/urbd/replication/checksum"
	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/md/mdfile"
)

// This file moves the sums when the disk gets another size.

func (l *life) drawGrowth() uint64 {
	return []uint64{1, indexSpacing, 2 * indexSpacing, 1000, regionBlocks}[l.dice.IntN(5)]
}

// planFor returns a plan with a new epoch for a disk of so many bytes.
func (l *life) planFor(capacity uint64) checksum.Plan {
	layout, err := md.DefaultShape(md.Internal, capacity, 1).Layout()
	check("lay the meta data out", err)
	area, _ := mdfile.ChecksumsArea(md.V09, layout, mdfile.Needs{})
	return *mdfile.NewChecksums(area, md.NewChecksumEpoch(l.dice.Uint64()))
}

func (l *life) storeEpoch(epoch md.ChecksumEpoch) {
	l.editMeta(func(f *mdfile.File) { f.Super.ChecksumEpoch = epoch })
	l.mayLoseEpoch = !epoch.IsActive()
}

// move has the disk grow below the running Guard. A crash may come before the end.
func (l *life) move() {
	if l.movingTo != nil || l.isHuge() {
		return
	}
	l.storeEpoch(md.ChecksumsWanted)
	l.growBy(l.drawGrowth() + 16)
	to := l.planFor(l.meta.Capacity)
	l.movingTo = &to
	l.doubtLeftovers(to)
	l.settling++
	l.guard.Move(to, func(errno int32) {
		l.tracef("end of the move: errno %d", errno)
		l.settling--
		if errno == checksum.ErrnoStopped {
			return
		}
		l.plan.Area, l.movingTo = to.Area, nil
		if errno == 0 {
			l.Cover["a move under load"]++
			l.storeEpoch(md.ChecksumEpoch(to.Epoch))
		}
	})
}

// doubtLeftovers lets a region without an index become hints, if older bytes lie where its index belongs in another area.
func (l *life) doubtLeftovers(to checksum.Plan) {
	isEmpty := func(start, region uint64) bool {
		b := l.disk.blocks[start/blockBytes+region*indexSpacing]
		return b == nil || b.isZero(true)
	}
	for _, n := range l.used {
		if region := n / regionBlocks; isEmpty(l.plan.Start, region) && !isEmpty(to.Start, region) {
			l.mayBeHinted[n/pageBlocks] = true
		}
	}
}

// moveStored has a disk without a Guard grow, or shrink to its first size.
func (l *life) moveStored() {
	if l.mayLoseEpoch || l.isHuge() {
		return
	}
	l.readPlan()
	if l.firstCapacity == l.meta.Capacity || l.chance(0.3) {
		l.growBy(l.drawGrowth() + 16)
	} else {
		l.Cover["a disk shrinks"]++
		l.resize(l.firstCapacity)
		l.doubt(l.usedBetween((l.planFor(l.firstCapacity).Start/blockBytes-1)/regionBlocks*regionBlocks, l.end))
	}
	l.mayLoseEpoch = false // The sums have moved with the meta data.
}
