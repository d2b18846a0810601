package replication

import (
	"fmt"
	"slices"

	"github.com/urbd/urbd/replication/state"
)

// This file handles a disk whose AL sequence number is below the high-water mark that its own node has stored for it
// (rule DiskRollback). That disk was restored without its machine, and is called suspect. It may be the only disk that
// was restored, and then lacks writes that the others have. Or an administrator has rolled back all disks, and wants
// the old data. Only the other disks show which is the case, so the disk is not used before it has met them.
// disk_rollback.go explains the AL sequence number, which counts the transactions of the activity log, and its
// high-water marks.

// ownDiskVerdict is the result of checking our own disk against its stored high-water mark at the attach.
type ownDiskVerdict uint8

const (
	ownDiskIntact     ownDiskVerdict = iota // The disk was not found behind, or has been written since.
	ownDiskSuspect                          // It is behind, and has met neither an intact disk nor all other disks.
	ownDiskRolledBack                       // It was behind, and is no longer suspect.
)

func (d *Device) ownStoredHighWaterMark() highWaterMark { return d.highWater.disks[d.c.cfg.NodeID] }

// noteOwnALSeq has the AL sequence number of our disk stored as its high-water mark. A suspect disk keeps the higher
// mark, so that it is still suspect after a restart.
func (d *Device) noteOwnALSeq() {
	if alSeq, ok := d.store.ALSeq(); ok && d.highWater.ownDisk != ownDiskSuspect {
		d.noteHighWaterMark(d.c.cfg.NodeID, highWaterMark{alSeq, d.gens.Current()})
	}
}

// compareOwnDisk checks the disk that is being attached against its stored high-water mark. If the disk is behind, we
// forget the marks of the other disks, because they may have been rolled back together with ours.
func (d *Device) compareOwnDisk() {
	k, own := &d.highWater, d.ownStoredHighWaterMark()
	k.ownDisk = ownDiskIntact
	if !d.store.HasLost(own.Seq) {
		return
	}
	k.ownDisk, k.disks = ownDiskSuspect, diskHighWaterMarks{}
	k.disks[d.c.cfg.NodeID] = own
}

// highWaterMarkOfUs returns the AL sequence number that our disk must have reached, given the mark that the peer has
// sent. If the peer's disk is intact, our own stored mark counts instead, which may be higher.
func (p *PeerDevice) highWaterMarkOfUs(told highWaterMark) highWaterMark {
	if p.dev.suspectsOwnDisk() && p.highWaterMarks.isIntact {
		return p.dev.ownStoredHighWaterMark()
	}
	return told
}

// suspectsOwnDisk reports whether our disk was rolled back, and may lack writes that an absent disk has.
func (d *Device) suspectsOwnDisk() bool { return d.highWater.ownDisk == ownDiskSuspect }

// reviewOwnDisk ends the suspicion when the rollback has been repaired, the disk is used by force, or it has met all
// other disks.
func (d *Device) reviewOwnDisk() {
	switch {
	case !d.store.HasLost(d.ownStoredHighWaterMark().Seq):
	case d.c.inUse():
		d.c.out.Trace = append(d.c.out.Trace, Transition{Kind: StSetBack, Vol: int(d.vol), Conn: -1,
			Why: "this node has seen later writes on the disk, so it was restored from an image. The next resync copies all blocks"})
		d.markAllBlocks(func(p *PeerDevice) bool { return !p.established() }, func(bool) {})
	case d.disksOutOfReach() != 0:
		return
	}
	d.highWater.ownDisk = ownDiskRolledBack
	d.noteOwnALSeq()
	d.c.markRulesDue()
}

// explainSuspectDisk explains the refusal of a promotion on a suspect disk. It returns "" if there is no such disk.
func (c *Core) explainSuspectDisk(rv state.RV) string {
	at := slices.IndexFunc(c.vols, (*Device).suspectsOwnDisk)
	if at < 0 || rv != state.SSNoQuorum && rv != state.SSNoUpToDateDisk {
		return ""
	}
	return fmt.Sprintf("The disk of volume %d was set back to an older image. Connect the disks of %s, which may have later writes. "+
		"'primary --force' would go on without those writes.", c.vols[at].vol, c.namesOf(c.vols[at].disksOutOfReach()))
}
