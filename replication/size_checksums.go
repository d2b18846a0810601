package replication

import (
	"fmt"

	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/unit"
	"github.com/urbd/urbd/transport/wire"
)

// This file has the core's small part in the checksums that a disk stores for its blocks. They belong to the shell, the
// code that does the core's I/O, and take room at the end of the backing device. The core stores the checksum epoch in
// the superblock: a number to which the checksums are tied, so that stale ones are not trusted. It also notices when a
// peer's volume needs the room that the checksums take. The volume never grows beyond what the shell lets the disk
// offer, so data and checksums cannot overlap.

// changeChecksumEpoch stores another checksum epoch, and adopts the capacity that the disk has with it.
func (d *Device) changeChecksumEpoch(cmd *Command) {
	k := cmd.Capacity
	offersLess := k != nil && k.MaxSize < d.maxSize
	switch {
	case !d.attached():
		d.c.reply(cmd.ID, state.SSNoLocalDisk, "")
		return
	case k != nil && k.MaxSize < d.size:
		d.c.reply(cmd.ID, errImplicitShrink, fmt.Sprintf("%d sectors are in use, and checksums would leave %d", d.size, k.MaxSize))
		return
	case d.store.IsMoving(), k != nil && k.Layout != d.store.Layout(),
		offersLess && (d.beingResized() || k.MaxSize < d.store.Size()): // We may have voted with the room that we had.
		d.c.reply(cmd.ID, state.SSInTransientState, "a resize is under way")
		return
	}
	if k != nil {
		d.maxSize = k.MaxSize
	}
	d.store.ChangeChecksumEpoch(cmd.ChecksumEpoch, d.c.replyWhenStored(cmd, state.SSSuccess))
	for _, p := range d.peerDevices() {
		switch {
		case !offersLess || p == nil || !p.introduced || !p.conn.usable():
		case p.established():
			p.sendSizes(false, 0)
		case p.conn.usesTransactions() && !p.conn.link.joined:
			p.conn.connectAnew("the disk has got checksums during the handshake: connecting anew")
		}
	}
}

// reservesChecksumRoom reports whether the volume could be larger if the shell gave up the checksums of our disk.
func (d *Device) reservesChecksumRoom() bool {
	return d.c.cfg.AskSize && d.attached() && d.pinned == 0 && d.store.ChecksumEpoch().WantsChecksums() && d.maxSize < d.store.Layout().MaxData
}

// offersChecksumRoom reports whether the size that we offer the peer includes the room of our checksums. A peer that
// does not know of checksums would refuse a smaller disk for good. Only a new disk makes that offer, because the volume
// may grow by it.
func (p *PeerDevice) offersChecksumRoom() bool {
	return !p.conn.knowsStoredChecksums() && p.dev.reservesChecksumRoom() && p.dev.hasNewDisk()
}

// offer returns the room that P_SIZES tells the peer.
func (p *PeerDevice) offer() unit.Sector {
	if p.offersChecksumRoom() {
		return p.dev.store.Layout().MaxData
	}
	return p.dev.offer()
}

// checksumFlags returns the flags of a P_SIZES by which the nodes find out which disk has to give up its checksums.
func (p *PeerDevice) checksumFlags() (dds uint16) {
	d := p.dev
	if !p.conn.knowsStoredChecksums() {
		return 0
	}
	if d.reservesChecksumRoom() || d.holdsRoomBack() {
		dds |= wire.DDSFHasSums
	}
	if d.disk >= state.Outdated || d.c.role == state.Primary {
		dds |= wire.DDSFKeepsSize
	}
	return dds
}

// reportsChecksums reports whether the peer's P_SIZES says that its disk could offer more room than it does.
func (p *PeerDevice) reportsChecksums(s *wire.Sizes) bool {
	return p.conn.knowsStoredChecksums() && s.DDSFlags&wire.DDSFHasSums != 0
}

// needsChecksumRoom reports whether the peer that has sent s needs a larger volume than our disk can hold beside its
// checksums.
//
// The checksums are given up even if their room is not enough. The peer retries for as long as we have them, and only
// then refuses us for good.
func (p *PeerDevice) needsChecksumRoom(s *wire.Sizes) bool {
	d := p.dev
	if !d.reservesChecksumRoom() {
		return false
	}
	var needed unit.Sector
	whole := d.store.Layout().MaxData
	switch {
	case p.conn.knowsStoredChecksums() && s.DDSFlags&wire.DDSFKeepsSize != 0:
		needed = s.CSize
	case p.offersChecksumRoom():
		needed = min(max(s.DSize, s.CSize), whole)
	case d.hasNewDisk() && d.sizeOfUsedDisks() == 0 && !p.reportsChecksums(s) && s.DSize != 0 && s.CSize <= whole:
		needed = s.CSize // The peer's new meta data may lie behind data that fill its disk, and that are to be adopted.
	}
	return needed > d.maxSize && minNonZero(needed, minNonZero(d.conf.DiskSize, s.USize)) > d.maxSize
}

// releaseChecksumRoom asks the shell to give up the checksums, and reconnects when it has had the time for that.
func (p *PeerDevice) releaseChecksumRoom(s *wire.Sizes) {
	c, needed := p.dev.c, s.CSize
	if p.offersChecksumRoom() {
		needed = max(needed, s.DSize)
	}
	c.out.Resize = append(c.out.Resize, Resize{Vol: int(p.dev.vol), Size: needed, TooSmall: true})
	p.conn.endForSizeMismatch(sizeMismatch{objection: objection{state.CauseReconnect, "The peer needs the room that our disk keeps for checksums"}, mayGrow: true})
}
