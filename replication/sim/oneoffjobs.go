package sim

import (
	"slices"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/state"
)

// This file has the one-off jobs, which are operator actions that happen only in aimed runs, in addition to the usual troubles.

// oneOffJobs are commands and changes of options that must do no harm at any moment.
var oneOffJobs = []trouble{
	{"net options changed", (*clusterRun).changeNetOptions},
	{"resync options changed", (*clusterRun).changeResyncOptions},
	{"disk options changed", (*clusterRun).changeDiskOptions},
	{"resync waits for another", func(s *clusterRun, n *Node) {
		vol := s.dice.Intn(len(n.vols))
		s.forAWhile(n, replication.Command{Kind: replication.CmdResyncAfter, Vol: vol, Force: true}, replication.Command{Kind: replication.CmdResyncAfter, Vol: vol})
	}},
	{"whole verify", func(s *clusterRun, n *Node) {
		n.Command(replication.Command{Kind: replication.CmdVerify, Peer: s.other(n).ID, Vol: s.dice.Intn(len(n.vols)), Stop: replication.VerifyFrom})
	}},
	{"resize to the same size", func(s *clusterRun, n *Node) {
		s.Try(n, replication.Command{Kind: replication.CmdResize, Size: s.Conf.Disk.DiskSize})
	}},
	{"handler refuses a resync", func(s *clusterRun, n *Node) { n.refusesResyncsUntil = s.now + s.dice.Between(1e6, 5*Second) }},
	{"resource options changed", (*clusterRun).changeResourceOptions},
	{"reader on a Secondary", func(s *clusterRun, n *Node) {
		s.forAWhile(n, replication.Command{Kind: replication.CmdBeginReading}, replication.Command{Kind: replication.CmdEndReading})
	}},
	{"new generation by command", (*clusterRun).beginGeneration},
	{"disk given or taken", (*clusterRun).toggleDisk},
	{"node replaced", (*clusterRun).replaceNode},
	{"volume made anew", (*clusterRun).remakeVolume},
	{"volume grown at once", (*clusterRun).growNow},
	{"promotion undone", (*clusterRun).undoPromotion},
	{"activity log reshaped", (*clusterRun).reshapeLog},
	{"record renewed", (*clusterRun).renewRecord},
	{"many switch-overs", (*clusterRun).switchOverOften}, // A calm run leaves out this last one.
}

// chooseOneOffJobs gives an aimed run about a third of the one-off jobs.
func (s *clusterRun) chooseOneOffJobs() {
	choice := oneOffJobs
	if s.aim.calm {
		choice = oneOffJobs[:len(oneOffJobs)-1]
	}
	for i := range choice {
		if s.aim.dice.Chance(0.35) {
			s.aim.oneOffJobs = append(s.aim.oneOffJobs, &oneOffJobs[i])
		}
	}
}

// oneOffJob returns the one-off job that takes the place of the next trouble, or nil.
func (a *aim) oneOffJob() *trouble {
	if a == nil || len(a.oneOffJobs) == 0 || !a.dice.Chance(0.25) {
		return nil
	}
	return a.oneOffJobs[a.dice.Intn(len(a.oneOffJobs))]
}

func (s *clusterRun) changeNetOptions(n *Node) {
	epochSize, useRLE, peer := []uint32{2048, 20, 3}[s.dice.Intn(3)], s.dice.Chance(0.5), s.other(n)
	conf := s.netBetween(n, peer)
	conf.MaxEpochSize, conf.UseRLE = epochSize, useRLE
	n.Command(replication.Command{Kind: replication.CmdNetOpts, Peer: peer.ID, Net: &conf})
}

// undoPromotion takes a promotion back at once, as the daemon does if it cannot make the block devices.
func (s *clusterRun) undoPromotion(n *Node) {
	if !s.guarded || n.Core == nil || n.lacksVolume || slices.Contains(s.inUse(), n) {
		return
	}
	if s.Try(n, replication.Command{Kind: replication.CmdPrimary}).OK() {
		s.Try(n, replication.Command{Kind: replication.CmdSecondary, Undo: true})
		s.demoteUnwanted(n)
	}
}

// switchOverOften promotes and demotes nodes until more generations have been begun than the meta data remember.
// It does so once in a run.
func (s *clusterRun) switchOverOften(*Node) {
	if !s.promised || s.aim.hasFilledHistory || len(s.inUse()) > 1 {
		return
	}
	s.aim.hasFilledHistory = true
	for range 80 {
		s.switchOver(s.anyNode())
		s.Run(20e6)
		s.applications()
		s.Run(20e6)
	}
}

// setsDisksBack reports whether the run's mix includes the trouble "disk set back".
func (s *clusterRun) setsDisksBack() bool {
	return slices.ContainsFunc(s.mix.troubles, func(i int) bool { return troubles[i].name == "disk set back" })
}

// changeResourceOptions chooses anew whether requests wait or fail without quorum, and without data.
func (s *clusterRun) changeResourceOptions(n *Node) {
	conf := s.Conf.Res
	conf.OnNoData, conf.Quorum.Suspend = replication.OnNoData(s.dice.Intn(2)), s.dice.Chance(0.5)
	n.Command(replication.Command{Kind: replication.CmdResOpts, Res: &conf})
}

func (s *clusterRun) changeResyncOptions(n *Node) {
	conf, peer := s.Conf.PeerDev, s.other(n)
	conf.Client, conf.ResyncWithoutReplication = s.client(peer), s.dice.Chance(0.5)
	if s.Conf.Sectors <= 4096 && s.dice.Chance(0.5) { // A large volume would take too long at this rate.
		conf.ResyncRate, conf.CPlanAhead = 1024, 0
	}
	n.Command(replication.Command{Kind: replication.CmdPeerDeviceOpts, Peer: peer.ID, Vol: s.dice.Intn(len(n.vols)), PeerDev: &conf})
}

// changeDiskOptions changes the size of the activity log and the balancing of reads. It may also switch the log off,
// unless the run sets disks back to older images. Without a log, the nodes cannot always detect such a disk.
func (s *clusterRun) changeDiskOptions(n *Node) {
	conf := s.Conf.Disk
	conf.ALExtents, conf.ReadBalancing = []uint32{7, 67, 1237}[s.dice.Intn(3)], uint8(s.dice.Intn(6))
	conf.ALUpdates = s.setsDisksBack() || s.dice.Chance(0.5)
	n.Command(replication.Command{Kind: replication.CmdDiskOpts, Vol: s.dice.Intn(len(n.vols)), Disk: &conf})
}

// mayGiveUp reports whether the data of a node may be destroyed. In an aimed run with a record that may also be
// done while other nodes are away or behind, if the only Primary has all answered writes on its own disks.
func (s *clusterRun) mayGiveUp(n *Node) bool {
	if s.spare(n) {
		return true
	}
	all := s.inUse()
	if s.aim == nil || !s.promised || n.Core == nil || s.anyDiskFails() || len(all) != 1 || all[0] == n || !all[0].open() {
		return false
	}
	lacksData := func(v *Volume) bool { return v.Disk() != state.UpToDate || !s.ancestry.good(v) || s.ousted[v] != 0 }
	return !slices.ContainsFunc(all[0].vols, lacksData)
}

// mayMigrateTo reports whether the applications of the only Primary may move to a node. In an aimed run with a record
// other nodes may be away or behind.
func (s *clusterRun) mayMigrateTo(to, from *Node) bool {
	return s.spare(to) || s.mayGiveUp(to) && !to.lacksVolume && !s.resuming[to] && !s.linkOf(from, to).dead() && from.replicates(to) && to.replicates(from)
}

// invalidation returns a command that invalidates the disk of n, and the node on which it is to be given. An aimed run
// may name the source, give the command on the source, and keep the bitmap.
func (s *clusterRun) invalidation(n *Node) (*Node, replication.Command) {
	if s.aim != nil {
		source, keepsBitmap := s.other(n), s.aim.dice.Chance(0.3)
		switch s.aim.dice.Intn(3) {
		case 0:
			return n, replication.Command{Kind: replication.CmdInvalidate, FromPeer: true, Peer: source.ID, KeepBitmap: keepsBitmap}
		case 1:
			return source, replication.Command{Kind: replication.CmdInvalidatePeer, Peer: n.ID, KeepBitmap: keepsBitmap}
		}
	}
	return n, replication.Command{Kind: replication.CmdInvalidate}
}
