package sim

import (
	"slices"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/md/mdfile"
	"github.com/urbd/urbd/replication/unit"
)

// This file has planned maintenance on a cluster that is whole. The next trouble may happen while the cluster is still
// recovering from the maintenance.

// firstDay is the generation of disks that read as zeroes.
const firstDay = 0xda70da70da70da70

// editMD changes the superblock of a disk that is not attached.
func (v *Volume) editMD(edit func(*md.Superblock)) {
	f, err := mdfile.Open(v.place)
	if err == nil {
		edit(&f.Super)
		err = f.Store()
	}
	if err != nil {
		v.n.w.failf("node %d: set-gi: %v", v.n.ID, err)
	}
}

// storedGen returns the generation in the superblock of a disk, or 0 if that cannot be read.
func (v *Volume) storedGen() uint64 {
	f, err := mdfile.Open(v.place)
	if err != nil {
		return 0
	}
	return f.Super.CurrentUUID
}

// provision gives a node that is down new disks, which are UpToDate in generation gen unless that is 0.
func (n *Node) provision(gen uint64) {
	for _, v := range n.vols {
		v.disk.wipe()
		if gen == 0 {
			v.leaveOldData()
		}
		v.CreateMD(md.V09)
		if gen != 0 {
			v.editMD(func(s *md.Superblock) {
				s.CurrentUUID, s.Flags = gen+uint64(v.num)<<48, s.Flags|md.Consistent|md.WasUpToDate
			})
		}
	}
}

// beginAtFirstDay starts the cluster with disks of day 0, which need no first resync.
func (c *Cluster) beginAtFirstDay() {
	for _, n := range c.Nodes {
		n.provision(firstDay)
	}
	c.upAll()
	c.await("all disks are good", c.InSync)
}

func (s *clusterRun) replaceDisk(n *Node) {
	if !s.mayGiveUp(n) || slices.Contains(s.inUse(), n) || s.client(n) {
		return
	}
	s.noteGivenUp(n)
	s.kill(n, false)
	if s.usesOwnSize && s.dice.Chance(0.5) {
		s.enlargeLikeOthers(n)
	}
	n.provision(s.preset)
	s.Restart(n)
	// An operator who chooses the Primary by hand waits until the peers know of the new disk. The operator also waits
	// if the disk is of day 0 and there is no record. Such a disk calls itself UpToDate, and only a record shows that
	// it lacks data.
	if !s.guarded || s.preset != 0 && !s.promised {
		s.within(60*Second, func() bool { return s.Joined(n) })
	}
}

// growth is the number of sectors by which a volume grows in one step.
const growth unit.Sector = 256

func (s *clusterRun) grow(n *Node) {
	to := s.Conf.Sectors + growth
	if !s.spare(n) || s.Conf.Disk.DiskSize == 0 || s.usesOwnSize || to > n.vols[0].disk.sectors() {
		return
	}
	s.applications()
	// A node may miss the commit of the resize while a stream is stalled, or because an earlier disconnect takes
	// effect first. That node gets the size during the repair.
	isLeaving := func(o *Node) bool { return o.awaits(replication.CmdDisconnect) }
	mayBeMissed := s.now < s.stalledUntil || slices.ContainsFunc(s.Nodes, isLeaving)
	resize := s.Try(n, replication.Command{Kind: replication.CmdResize, Size: to})
	grown := func(o *Node) bool { d, _ := o.vols[0].status(); return d.Size == to }
	if grown(n) && !mayBeMissed {
		s.Conf.Disk.DiskSize = to
		s.await("all have grown", func() bool { return !slices.ContainsFunc(s.Nodes, func(o *Node) bool { return !grown(o) }) })
		s.Conf.Sectors = to
	} else if resize.OK() { // A node was lost meanwhile, and the volume grows when that node is back.
		s.Conf.Disk.DiskSize, s.usesOwnSize = to, true
	}
}

// migrate moves the applications to another node as a live migration does, so two nodes are Primary for a while.
// Meanwhile the old Primary may die, or a third node may die and return. Under a record, troublePartners adds more
// faults.
func (s *clusterRun) migrate(to *Node) {
	all := s.inUse()
	if !s.Conf.Net.TwoPrimaries || len(all) != 1 || all[0] == to || !s.mayMigrateTo(to, all[0]) || !all[0].open() {
		return
	}
	// After 11 seconds the nodes have noticed every lost connection.
	s.Run(11 * Second)
	if !s.mayMigrateTo(to, all[0]) {
		return
	}
	isDiskless := func(v *Volume) bool { return !v.attached }
	s.migrating = true
	if slices.ContainsFunc(slices.Concat(to.vols, all[0].vols), isDiskless) {
		// The Primaries write to separate halves of the volume, because a node without a disk cannot detect conflicting
		// writes.
		s.upper = to
	}
	s.applications()
	if s.Try(to, replication.Command{Kind: replication.CmdPrimary}).OK() {
		s.Cover["two Primaries"]++
		s.bothWork(all[0], to)
		if s.promised && all[0].Core != nil && s.dice.Chance(0.7) {
			s.troublePartners(all[0], to)
		}
		s.endMigration(all[0])
	}
	s.migrating, s.upper = false, nil
	if s.guarded {
		s.repair()
	}
}

func (s *clusterRun) bothWork(from, to *Node) {
	third, at := s.anyNode(), s.dice.Intn(8)
	for i := range 4 {
		s.applications()
		s.Run(s.dice.Between(0, 1e6))
		if i == at && third != to {
			s.kill(third, true)
		}
	}
	// If the old Primary has died, the applications go on until all nodes have noticed the death.
	for end := s.now + 12*Second; from.Core == nil && s.now < end; s.Run(s.dice.Between(0, 500e6)) {
		s.applications()
	}
	if from.Core != nil && third.Core == nil && s.dice.Chance(0.7) {
		s.Cover["a third node returns to two Primaries"]++
		s.Restart(third)
		for range s.dice.Intn(40) {
			s.applications()
			s.Run(s.dice.Between(0, 200e6))
		}
	}
	s.within(30*Second, s.Quiet)
}

// outdate plays a fence-peer handler of n. Over another network path it outdates each running Secondary that n has
// lost. It always reports success.
func (s *clusterRun) outdate(n *Node) int32 {
	const outdated = 4
	for _, o := range s.Nodes {
		if o != n && o.Core != nil && !n.replicates(o) && !slices.Contains(s.inUse(), o) {
			for _, v := range o.vols {
				o.Command(replication.Command{Kind: replication.CmdOutdate, Vol: int(v.num)})
			}
		}
	}
	return outdated
}
