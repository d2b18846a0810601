package sim

import "github.com/urbd/urbd/replication/unit"

// growLog lets the volume's size decide the size of the activity log in half of the runs, as happens if al-extents is
// not set. In a run that widen has changed, the log then activates extents ahead of the writes, and may still be too
// small for the volume.
func growLog(seed uint64, conf *PairConfig) {
	if r := (Rand{seed ^ 0xa4ead}); r.Chance(0.5) {
		conf.Disk.ALGrowsTo = uint32(r.Between(8, 12))
	}
}

// widen gives two in seven runs a volume with more extents than the activity log has slots. Only in those runs are
// extents evicted from the log. Some of those runs have external meta data.
func widen(seed uint64, conf *PairConfig) {
	if seed%7 != 3 && seed%7 != 6 {
		return
	}
	r := Rand{seed ^ 0xa11}
	conf.Volumes = 1
	conf.Sectors = unit.Sector(r.Between(9, 16) * 8192)
	conf.Disk.ALExtents = 7
	if conf.Disk.DiskSize != 0 {
		conf.Disk.DiskSize = conf.Sectors * 3 / 4
	}
	conf.Meta.External = r.Chance(0.3)
}
