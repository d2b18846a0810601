package cluster

import (
	"github.com/urbd/urbd/replication/internal/nodes"
	"github.com/urbd/urbd/replication/state"
)

// This file decides what follows when a disk may have lost its volatile write cache, or fails. A disk that was lost
// with unflushed writes may have had a power cut, and can come back UpToDate without writes that were already answered.
// Such a disk is called suspect. If applications go on with suspect disks only, their flushes have to fail (rule
// LostCache). The core fills in a Caches at each change of the disk states, and a DiskError at each I/O error.

// Caches describes one change of the disk states, as a node whose volume is in use sees it.
type Caches struct {
	Self          nodes.Set
	GoodBefore    nodes.Set // The disks that were UpToDate before the change.
	GoodNow       nodes.Set // The disks that are UpToDate after it.
	Trusted       nodes.Set // The disks that are known to have lost no cache. The others are suspect.
	LostUnflushed nodes.Set // The disks that we have lost while they had answered writes that were not stable.

	IsPrimary  bool // This is false while a new daemon has not resumed.
	IsPromoted bool // The change makes this node Primary.
}

// LosesWrites reports whether applications go on with data that may lack an answered write (rule LostCache).
//
// When disks arrive, a Primary decides which of them serves its applications. While its daemon is being replaced, the
// disks may become UpToDate and overwrite each other without it. So it evaluates all disks when it is Primary again.
func (c Caches) LosesWrites() bool {
	arrived := c.GoodNow &^ c.GoodBefore
	goesOnWithThem := c.GoodNow != 0 && (arrived == c.GoodNow || c.IsPromoted) // No disk has served applications meanwhile.
	servedAsTheyAre := arrived&c.Self | c.GoodNow.If(c.IsPromoted)
	allAreSuspect := c.GoodNow&c.Trusted == 0 && c.LostUnflushed != 0
	return goesOnWithThem && allAreSuspect || servedAsTheyAre&c.LostUnflushed&^c.Trusted != 0
}

// StillUnflushed returns the disks that remain in LostUnflushed (rule LostCache). A disk that arrives was flushed
// before the connect or the attach, or by a resync. A suspect disk nevertheless remains in the set until a Primary has
// evaluated it.
func (c Caches) StillUnflushed() nodes.Set {
	arrived := c.GoodNow &^ c.GoodBefore
	if !c.IsPrimary {
		arrived &= c.Trusted
	}
	return c.LostUnflushed &^ arrived
}

// TrustsOwnCache reports whether our own disk ceases to be suspect (rule LostCache).
func (c Caches) TrustsOwnCache() bool {
	return c.GoodNow&c.Self != 0 && (c.IsPrimary || c.StillUnflushed() == 0)
}

// DiskError describes an I/O error of a disk that is in use.
type DiskError struct {
	Disk        state.Disk
	PassOn      bool // The option on-io-error is pass_on.
	FlushFailed bool // A flush has failed since the attach.
	Lacks       bool // The disk now lacks data that another one may have.
	HasGoodPeer bool
	Recorded    bool // The volume has a record, so the nodes agree on its generation by Paxos.
}

// KeepsDisk reports whether the disk stays in use. A failed flush counts as a power cut of the disk (rule FailedFlush).
func (e DiskError) KeepsDisk() bool { return e.PassOn && !e.FlushFailed }

// MarksInconsistent reports whether the meta data have to say that the disk is Inconsistent. Under a record, a disk
// that is detached needs no such mark, because the write is answered only in a new generation that the disk lacks (rule
// ConfirmedWrites). The peer's disk may be failing too, and ours may then be the last good one.
func (e DiskError) MarksInconsistent() bool {
	return e.Disk > state.Inconsistent && e.Lacks && (e.KeepsDisk() || e.HasGoodPeer && !e.Recorded)
}
