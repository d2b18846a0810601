package sim

import (
	"cmp"

	"github.com/urbd/urbd/replication"
)

// This file has some runs resynchronise as the daemon does by default: they look for holes, and choose their
// own speed. The other runs stand for tuned clusters, and for disks that have no holes.

// oldData is what a used disk holds before its first resync. No application writes this value.
const oldData = 0x01d0da7a01d0da7a

// thinOut draws whether a run uses the daemon's default, thin resyncs, and if so prepares conf and the world. It has
// its own random generator, so it does not alter the other runs.
func (w *World) thinOut(seed uint64, conf *PairConfig) {
	dice := &Rand{seed ^ 0x7419}
	if !dice.Chance(0.4) {
		return
	}
	if dice.Chance(0.7) {
		k, d := &conf.PeerDev, replication.DefaultPeerDeviceConf()
		k.ResyncRate, k.CPlanAhead = d.ResyncRate, d.CPlanAhead
		k.CMaxRate = []uint32{d.CMaxRate, d.CMaxRate, 8 << 10}[dice.Intn(3)]
	}
	for _, n := range w.Nodes {
		n.used = cmp.Or(conf.Disk.DiskSize, conf.Sectors)
		for _, v := range n.vols {
			v.Limits.Thin = dice.Chance(0.9)
		}
	}
}

// leaveOldData fills the disks of a node that is about to get a full resync, if the run is a thin one.
func (n *Node) leaveOldData() {
	for _, v := range n.vols {
		v.leaveOldData()
	}
}

func (v *Volume) leaveOldData() {
	if v.n.used == 0 {
		return
	}
	v.n.w.Cover["a target with old data"]++
	v.disk.flush(len(v.disk.cache))
	v.disk.setEpoch(0)
	if v.sums != nil {
		v.letSumsGo()
		v.startSums()
	}
	for i := range min(v.n.used, v.disk.sectors()) {
		v.disk.now.data[i], v.disk.stable.data[i] = oldData, oldData
	}
}

// findHole answers a DiskIO with MapOnly, which asks whether a range is a hole. Like a real allocation map, it misses
// some ranges of zeroes. The answer describes the disk at the start of the lookup, so a write that the core allowed
// during the lookup would be lost.
func (n *Node) findHole(v *Volume, io *replication.DiskIO) (hole bool) {
	for _, value := range v.disk.now.data[io.Sector:][:io.Bytes/512] {
		if value != 0 {
			return false
		}
	}
	if hole = n.w.rng.Chance(0.7); hole {
		n.w.Cover["a hole found in the map"]++
	}
	return hole
}
