package replication

import (
	"github.com/urbd/urbd/replication/internal/twopc"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/unit"
	"github.com/urbd/urbd/transport/wire"
)

// This file has the core's part in making new space read as zeroes, so that a grown volume shows no old contents of the
// disk. A disk's room is the largest size that the volume could have on it. The superblock has a limit beyond which the
// disk offers no room. The shell, the code that does the core's I/O, raises that limit when it has zeroed more. The
// volume never grows beyond an offer. So zeroing cannot overwrite a write, and after a crash some room is merely zeroed
// again.

// ResizeLater answers a resize with Command.Zeroes that has to be repeated, mostly because a disk is still being zeroed.
const ResizeLater = state.SSConcurrentStChg

// readyRoom is the part of a disk that the volume may grow into.
type readyRoom struct {
	limit unit.Sector // md.Superblock.RoomLimit, as it is stable. It is 0 if there is no limit.
	// zeroedFrom is the sector from which the disk is known to be zero up to the limit. It is not stored, because
	// losing it only costs a resync of the new space.
	zeroedFrom unit.Sector
	isZeroing  bool // The shell has answered the resize under vote with IsZeroing.
}

// room returns how large the volume can be on our disk now.
func (d *Device) room() unit.Sector {
	if d.ready.limit == 0 {
		return d.maxSize
	}
	return min(d.maxSize, d.ready.limit)
}

// unzeroedEnd returns the sector up to which a growth would expose the old contents of our disk. Beyond it the disk is
// or will be zeroed.
func (d *Device) unzeroedEnd() unit.Sector {
	if d.ready.limit == 0 {
		return d.maxSize
	}
	return min(d.room(), d.ready.zeroedFrom)
}

// limitRoom stores another limit for the room that the disk offers. Room is offered only when the limit is stable,
// because an attach after a crash would otherwise zero what has been written there.
func (d *Device) limitRoom(cmd *Command) {
	if !d.attached() {
		d.c.reply(cmd.ID, state.SSNoLocalDisk, "")
		return
	}
	limit, s, answer := max(cmd.Size, d.size), d.store, d.c.replyWhenStored(cmd, state.SSSuccess)
	s.ChangeRoomLimit(limit, cmd.KeepsData, func(ok bool) {
		if ok && d.store == s {
			if limit > d.ready.limit && !cmd.Zeroes {
				d.ready.zeroedFrom = limit
			}
			d.ready.limit = limit
		}
		answer(ok)
	})
}

// holdsRoomBack reports whether the volume could be larger if more of our disk were zeroed.
func (d *Device) holdsRoomBack() bool {
	return d.attached() && d.room() < minNonZero(d.maxSize, d.conf.DiskSize)
}

// needsHeldRoom reports whether the peer that has sent s has grown its volume without us, into room that our disk does
// not offer yet.
func (p *PeerDevice) needsHeldRoom(s *wire.Sizes) bool {
	d := p.dev
	keepsSize := s.DDSFlags&wire.DDSFKeepsSize != 0 || !p.conn.knowsStoredChecksums()
	return keepsSize && d.holdsRoomBack() && s.CSize > d.room() && s.CSize <= d.maxSize
}

// releaseRoomForPeer asks the shell to offer the room as it is, and reconnects when it has had the time for that.
func (p *PeerDevice) releaseRoomForPeer(s *wire.Sizes) {
	c := p.dev.c
	c.out.Resize = append(c.out.Resize, Resize{Vol: int(p.dev.vol), Size: s.CSize, HasGrown: true})
	p.conn.endForSizeMismatch(sizeMismatch{objection: objection{state.CauseReconnect, "The peer needs room that our disk has not offered yet"}, mayGrow: true})
}

// askedOfShell returns the request to measure our disk for another node's resize, which has the flags dds.
func (d *Device) askedOfShell(size unit.Sector, dds uint16) Resize {
	return Resize{Vol: int(d.vol), Size: size, Zeroes: dds&wire.DDSFZeroes != 0, KeepsData: dds&wire.DDSFKeepsData != 0,
		AssumesClean: dds&(wire.DDSFNoResync|wire.DDSFIfZeroed) == wire.DDSFNoResync}
}

// flagsOfProposal returns the flags for the prepare of our own resize.
func (d *Device) flagsOfProposal(w *proposal) uint16 {
	return w.cmd.dds() | flagIf[uint16](w.cmd.KeepsData, wire.DDSFKeepsData) |
		flagIf[uint16](w.cmd.Zeroes && d.growsByTransaction(), wire.DDSFZeroes) |
		flagIf[uint16](w.skipsResync, wire.DDSFNoResync|wire.DDSFIfZeroed)
}

// This part skips the resync of new space that all disks have zeroed. The initiator first proposes a resize without a
// resync, to which only a disk with zeroed room agrees. If that fails, it proposes an ordinary resize.

// hasZeroedRoom reports whether all that our disk offers beyond the volume is zero.
func (d *Device) hasZeroedRoom() bool {
	return d.disk == state.UpToDate && d.ready.limit != 0 && d.ready.zeroedFrom <= d.size
}

// maySkipResync reports whether we propose a resize without a resync. Each other disk has to know that it must check its
// room first, and has to have our size, so that its new space begins where ours does.
func (d *Device) maySkipResync(w *proposal) bool {
	cmd := w.cmd
	if !cmd.Zeroes || cmd.IsZeroing || cmd.Force || w.needsResync || !d.hasZeroedRoom() || minNonZero(d.offer(), cmd.Size) <= d.size {
		return false
	}
	for _, p := range d.peerDevices() {
		if p != nil && !p.client() && (!p.established() || !p.conn.zeroesRoom() || p.disk != state.UpToDate || p.peerHad != d.size) {
			return false
		}
	}
	return d.growsByTransaction()
}

// allVouchForZeroes reports whether the votes allow a resize without a resync. The yes of a node that we have no
// connection to proves nothing, because that node may not know wire.DDSFIfZeroed.
func (d *Device) allVouchForZeroes(votes *twopc.Message) bool {
	known := d.c.self()
	for _, n := range d.c.connections() {
		if n != nil {
			known |= n.node()
		}
	}
	return votes.Kind == twopc.Yes && votes.Reachable&^known == 0
}
