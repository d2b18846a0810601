package replication

import (
	"fmt"
	"slices"

	"github.com/urbd/urbd/replication/state"
)

// This file deals with a disk that is behind the tally which its own node has stored of it (rule 35 of
// docs/internals/protocol.md). That disk was restored without its machine. It may be the only one, and then lacks writes
// that the others have. Or an administrator has rolled back all disks, and wants the old data. The other disks show
// which it is, so the disk is not used before it has met them.

// ownDiskVerdict is what the stored sighting of our own disk has shown at the attach.
type ownDiskVerdict uint8

const (
	ownDiskIntact     ownDiskVerdict = iota // The disk was not found behind, or has been written since.
	ownDiskDoubted                          // It is behind, and has met neither an intact disk nor all others.
	ownDiskRolledBack                       // It was behind, and the doubt has ended.
)

func (d *Device) ownStoredSighting() sighting { return d.seen.disks[d.c.cfg.NodeID] }

// noteOwnTally has the tally of our disk stored. A doubt has to outlast a restart, so it keeps the higher tally.
func (d *Device) noteOwnTally() {
	if tally, ok := d.store.Tally(); ok && d.seen.ownDisk != ownDiskDoubted {
		d.noteSighting(d.c.cfg.NodeID, sighting{tally, d.lineage.Current()})
	}
}

// compareOwnDisk holds the disk that is being attached against its stored sighting. A disk that is behind makes us
// forget what we have stored of the other disks, because they may have been rolled back together with ours.
func (d *Device) compareOwnDisk() {
	k, own := &d.seen, d.ownStoredSighting()
	k.ownDisk = ownDiskIntact
	if !d.store.HasLost(own.Tally) {
		return
	}
	k.ownDisk, k.disks = ownDiskDoubted, diskSightings{}
	k.disks[d.c.cfg.NodeID] = own
}

// sightingOfUs returns the tally that our disk must have reached, given what the peer has told. Beside an intact disk
// our own sighting counts too, which may be later than the peer's.
func (p *PeerDevice) sightingOfUs(told sighting) sighting {
	if p.dev.doubtsDisk() && p.sightings.isIntact {
		return p.dev.ownStoredSighting()
	}
	return told
}

// doubtsDisk reports whether our disk may lack writes that an absent disk has.
func (d *Device) doubtsDisk() bool { return d.seen.ownDisk == ownDiskDoubted }

// reviewOwnDisk ends the doubt when the disk has been found out, is used by force, or has met all other disks.
func (d *Device) reviewOwnDisk() {
	switch {
	case !d.store.HasLost(d.ownStoredSighting().Tally):
	case d.c.inUse():
		d.c.out.Trace = append(d.c.out.Trace, Transition{Kind: StSetBack, Vol: int(d.vol), Conn: -1,
			Why: "this node has seen later writes on the disk, so it was restored from an image. The next resync copies all blocks"})
		d.markAllBlocks(func(p *PeerDevice) bool { return !p.established() }, func(bool) {})
	case d.disksOutOfReach() != 0:
		return
	}
	d.seen.ownDisk = ownDiskRolledBack
	d.noteOwnTally()
	d.c.markRulesDue()
}

// explainDoubtedDisk explains the refusal of a promotion on a disk that is in doubt. It returns "" if there is none.
func (c *Core) explainDoubtedDisk(rv state.RV) string {
	at := slices.IndexFunc(c.vols, (*Device).doubtsDisk)
	if at < 0 || rv != state.SSNoQuorum && rv != state.SSNoUpToDateDisk {
		return ""
	}
	return fmt.Sprintf("The disk of volume %d was set back to an older image. Connect the disks of %s, which may have later writes. "+
		"'primary --force' would go on without those writes.", c.vols[at].vol, c.namesOf(c.vols[at].disksOutOfReach()))
}
