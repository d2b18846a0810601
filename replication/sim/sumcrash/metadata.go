package sumcrash

import (
	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/md/mdfile"
	"github.com/urbd/urbd/replication/unit"
)

// This file has the disk's real superblock and label, and what changes them: attaches, resizes and other programs.

// ReadAt implements mdfile.Device.
func (d *disk) ReadAt(p []byte, off int64) (int, error) {
	d.read(uint64(off), p, true)
	return len(p), nil
}

// WriteAt implements mdfile.Device. Most of what it gets is an empty bitmap.
func (d *disk) WriteAt(p []byte, off int64) (int, error) {
	d.writes++
	for done := 0; done < len(p); done += sectorBytes {
		at, content := uint64(off)+uint64(done), p[done:done+sectorBytes]
		if d.blocks[at/blockBytes] != nil || [sectorBytes]byte(content) != [sectorBytes]byte{} {
			d.put(at, content, false)
		}
	}
	return len(p), nil
}

// Sync implements mdfile.Device.
func (d *disk) Sync() error {
	d.flushAll()
	return nil
}

func check(what string, err error) {
	if err != nil {
		failf("%s: %v", what, err)
	}
}

// create makes a blank disk with checksums, and a volume that takes all the room that they leave.
func (l *life) create() {
	regions := []uint64{1, 2, 5, 60}[l.dice.IntN(4)]
	if l.chance(0.03) {
		regions = zoneCount + 5
	}
	l.meta = mdfile.Location{Device: &l.disk, Placement: md.Internal, Capacity: (regions*regionBlocks - l.dice.Uint64N(regionBlocks/2)) * blockBytes}
	super, err := md.New(md.V09, md.DefaultShape(md.Internal, l.meta.Capacity, 1))
	check("make a superblock", err)
	_, err = mdfile.CreateWithChecksums(l.meta, super, 0, true, l.dice.Uint64())
	check("create the meta data", err)
	l.readPlan()
	l.editMeta(func(f *mdfile.File) { f.Super.EffectiveSize = unit.SectorsOf(l.plan.Start) })
	l.firstCapacity = l.meta.Capacity
	l.drawPlaces()
	l.faults.corruption = []float64{0, 0.05}[l.dice.IntN(2)]
}

// zoneCount is how many bits the label has for open regions. On a larger disk some regions share a bit.
const zoneCount = 3584

// isHuge reports whether the disk has more regions than that. It would take too long to move its meta data.
func (l *life) isHuge() bool { return l.end > zoneCount*regionBlocks }

func (l *life) openMeta() *mdfile.File {
	f, err := mdfile.Open(l.meta)
	check("open the meta data", err)
	return f
}

func (l *life) editMeta(edit func(*mdfile.File)) {
	f := l.openMeta()
	edit(f)
	check("store the superblock", f.Store())
}

// readPlan makes the plan as an attach does. Only a life that has given a cause may get a new epoch.
func (l *life) readPlan() {
	plan, err := l.openMeta().PlanChecksums(l.dice.Uint64())
	check("plan the checksums", err)
	switch {
	case plan == nil:
		failf("the disk has the room for checksums, and goes without")
	case plan.IsNew && !l.mayLoseEpoch:
		failf("the disk gets a new epoch without a cause")
	case plan.IsNew:
		l.Cover["a new epoch"]++
		l.doubt(l.used)
	}
	l.plan, l.mayLoseEpoch = *plan, plan.IsNew // The Guard has yet to write the label.
}

// letOthersWrite plays kernel DRBD, which erases the epoch and knows nothing of checksums. It may let
// the volume grow over the area, which then has to get room elsewhere.
func (l *life) letOthersWrite() {
	l.tracef("another program writes")
	hasLabel, takesArea := !l.mayLoseEpoch, l.chance(0.3) && !l.isHuge()
	l.editMeta(func(f *mdfile.File) {
		f.Super.ChecksumEpoch = md.NoChecksumEpoch
		if takesArea {
			f.Super.EffectiveSize = f.Layout.MaxData
		}
	})
	for _, n := range l.used {
		if l.chance(0.5) {
			l.forget(n)
			l.overwrite(n*blockBytes, l.newValue())
		}
	}
	l.mayLoseEpoch = true
	if takesArea {
		if plan, err := l.openMeta().PlanChecksums(l.dice.Uint64()); plan != nil || err != nil {
			failf("the volume has grown over the checksums, and the disk keeps them: %+v, %v", plan, err)
		}
		l.growBy(regionBlocks)
		l.lose(l.used)
		l.firstCapacity = l.meta.Capacity
	}
	if takesArea || !hasLabel { // Nothing says any more that the disk wants checksums, so an administrator adds them.
		l.editMeta(func(f *mdfile.File) { f.Super.ChecksumEpoch = md.ChecksumsWanted })
	}
}

// growBy moves the meta data. The new area may lie across the old one, with its indexes at other places or at the same.
func (l *life) growBy(blocks uint64) {
	l.tracef("the disk grows by %d blocks", blocks)
	l.resize(l.meta.Capacity + blocks*blockBytes)
}

func (l *life) resize(capacity uint64) {
	f, err := l.openMeta().Move(capacity)
	check("move the meta data", err)
	l.meta, l.mayLoseEpoch = f.Location, true
}
