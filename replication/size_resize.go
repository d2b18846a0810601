package replication

import (
	"fmt"

	"github.com/urbd/urbd/replication/internal/twopc"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/unit"
	"github.com/urbd/urbd/transport/wire"
)

// This file carries out the command resize, and moves the meta data when the backing device has changed its
// size. The transaction of DRBD 9 is in size_resize9.go.

// pin fixes the size of a volume, or releases it. A size is fixed while the block device is in use and
// cannot change its size. To the peers it then looks as if our disk had no more room.
func (d *Device) pin(cmd *Command) {
	d.pinned, d.block = 0, cmd.Block
	if cmd.Force {
		d.pinned = d.size
	}
	d.c.reply(cmd.ID, state.SSSuccess, "")
}

// resize adopts a new size of the backing device or a new value of the option size. With Asked set, the
// command is the shell's answer to Effects.Resize. Mirrors drbd_adm_resize.
func (d *Device) resize(cmd *Command) {
	rv, text := d.mayResize(cmd)
	if cmd.IsTrial {
		d.c.reply(cmd.ID, rv, text)
		return
	}
	if rv != state.SSSuccess {
		d.c.reply(cmd.ID, rv, text)
		if cmd.Asked {
			d.measured()
			d.answerSizes(sizeUnchanged)
		}
		return
	}
	switch {
	case cmd.KeepsSize:
		d.takeCapacity(cmd, func() { d.c.reply(cmd.ID, state.SSSuccess, "") })
		return
	case cmd.Asked && (d.sizing.measuring || d.c.speaks9()):
		d.makeRoom(cmd)
		return
	case d.c.speaks9():
		d.resizeCluster(cmd)
		return
	case cmd.IsZeroing && !cmd.Asked:
		d.c.reply(cmd.ID, ResizeLater, "")
		return
	case !cmd.Asked:
		d.userSize, d.conf.DiskSize = cmd.Size, cmd.Size
	}
	dds := cmd.dds()
	for _, p := range d.peerDevices() {
		if cmd.Asked && p != nil && p.asked.is {
			dds |= p.asked.dds
		}
	}
	k := cmd.Capacity
	if k == nil || k.Layout == d.store.Layout() {
		if k != nil {
			d.maxSize = k.MaxSize
			d.store.DeviceMeasured(k.Spare)
		}
		d.resized(cmd, d.determineSize(dds&wire.DDSFForced != 0, dds&wire.DDSFNoResync != 0))
		return
	}
	size := func() unit.Sector { return d.newSize(d.userSize, dds&wire.DDSFForced != 0) }
	d.moveMeta(k, size, dds, func(ok bool, change sizeChange) {
		if !ok {
			d.c.reply(cmd.ID, state.SSUnknownError, "the meta data could not be written")
			return
		}
		d.resized(cmd, change)
	})
}

// resizeCluster carries out an administrator's resize in DRBD 9's dialect. The meta data move before the
// volume grows over their old place, or after the volume has shrunk away from their new place.
func (d *Device) resizeCluster(cmd *Command) {
	answer := func(rv state.RV, text string) { d.c.reply(cmd.ID, rv, text) }
	if k := cmd.Capacity; k == nil || k.MaxSize >= d.size {
		d.takeCapacity(cmd, func() { d.propose(cmd, answer) })
		return
	}
	d.propose(cmd, func(rv state.RV, text string) {
		if !rv.OK() {
			answer(rv, text)
			return
		}
		d.takeCapacity(cmd, func() { answer(rv, text) })
	})
}

// resizeOutcomeTimeout is how long the shell waits at most for the end of another node's resize, in ns.
const resizeOutcomeTimeout = 5e9

// makeRoom takes the capacity that the shell has measured for another node's resize. The shell gets its
// answer only when the new size is known, because it then makes a block device of that size.
func (d *Device) makeRoom(cmd *Command) {
	c := d.c
	d.stuck, d.ready.isZeroing = cmd.InUse, cmd.IsZeroing
	d.takeCapacity(cmd, func() {
		c.whenOrAt(c.now+resizeOutcomeTimeout, func() bool { return !d.beingResized() && len(c.drbd9.twoPC.Out) == 0 },
			func() { c.reply(cmd.ID, state.SSSuccess, "") })
	})
	d.measured()
}

// takeCapacity adopts the new capacity of the backing device without changing the volume's size, and calls
// then. On failure it answers the command instead.
func (d *Device) takeCapacity(cmd *Command, then func()) {
	switch k := cmd.Capacity; {
	case k == nil:
		then()
	case k.MaxSize < d.size:
		d.c.reply(cmd.ID, errImplicitShrink, fmt.Sprintf("%d sectors are in use, the backing device offers %d", d.size, k.MaxSize))
	case k.Layout == d.store.Layout():
		d.maxSize = k.MaxSize
		d.store.DeviceMeasured(k.Spare)
		then()
	default:
		d.moveMeta(k, func() unit.Sector { return d.size }, 0, func(ok bool, _ sizeChange) {
			if !ok {
				d.c.reply(cmd.ID, state.SSUnknownError, "the meta data could not be written")
				return
			}
			then()
		})
	}
}

// mayResize makes the checks that are possible before anything has changed.
func (d *Device) mayResize(cmd *Command) (state.RV, string) {
	k, p := cmd.Capacity, d.connectedPeer()
	switch {
	case !d.store.IsOpen() || d.disk < state.Inconsistent:
		return state.SSNoLocalDisk, ""
	case d.store.IsMoving():
		return state.SSInTransientState, "the meta data are being moved"
	case d.c.suspended() && d.inLog > 0:
		return state.SSInTransientState, "I/O is suspended, and there are requests under way"
	case d.beingResized() && !(cmd.Asked && d.sizing.measuring):
		return state.SSInTransientState, "a resize is under way"
	case cmd.Asked:
		return state.SSSuccess, ""
	case d.leaving:
		return state.SSInTransientState, "the disk is being detached"
	case d.wanted != nil || d.sizing.own != nil:
		return state.SSInTransientState, "a resize is under way"
	case p != nil && (p.conn.asksRole() || p.conn.granted): // The roles decide which node is the source of the new space.
		return state.SSInTransientState, "a promotion is under way"
	// The resync of new space can start only from Established.
	case p != nil && (p.repl != state.Established || p.asks(twopc.WantFullSyncSource, twopc.WantFullSyncTarget, twopc.WantVerify)):
		return errResizeResync, ""
	case p != nil && !d.c.speaks9() && p.disk.HasData() && p.isWorseDisk(p.givesNewSpace()):
		return state.SSNoUpToDateDisk, "the disk that would be the source of the new space lacks data: resynchronise it first"
	case k != nil && k.MaxSize < d.size && (cmd.Size == 0 || cmd.Size > k.MaxSize):
		return errImplicitShrink, fmt.Sprintf("%d sectors are in use, the backing device offers %d", d.size, k.MaxSize)
	case cmd.Size != 0 && cmd.Size < d.size && d.c.inUse():
		return state.SSDeviceInUse, fmt.Sprintf("%d sectors are in use: a Primary's volume does not shrink", d.size)
	}
	return state.SSSuccess, ""
}

// resized continues when this node's part of a resize is done. It tells the peers, and the command is
// answered when they have done their part.
func (d *Device) resized(cmd *Command, change sizeChange) {
	if cmd.Asked {
		d.answerSizes(change)
		d.c.reply(cmd.ID, state.SSSuccess, "")
		return
	}
	w := &resizing{cmd: cmd}
	for _, p := range d.peerDevices() {
		if p == nil || !p.established() || !p.conn.usable() {
			continue
		}
		if p.conn.usesTransactions() { // The peer has connected while the meta data were moved, and answers no P_SIZES.
			p.followedSizes9(change, cmd.dds())
			break
		}
		p.resizing = change == sizeGrew && !cmd.NoResync
		// The peer sees these roles when it hears of the resize. They may change before it answers.
		p.sourceOfGrowth = p.givesNewSpace()
		p.sourceOfGrowthIfSecondary = p.shownRole() == state.Primary || p.conn.granted || p.conn.resolve
		if p.resizing && p.sourceOfGrowth {
			p.claimBitmap()
		}
		if p.disk >= state.Inconsistent { // A peer without a disk sends no answer.
			w.peers++
			p.owesSizes = true
		}
		p.sendUUIDs(0)
		p.sendSizes(true, cmd.dds())
	}
	d.wanted = w
	d.peerResized(nil)
}

// answerSizes answers the peers whose resize has waited for us to measure our disk. Mirrors the second half
// of receive_sizes.
func (d *Device) answerSizes(change sizeChange) {
	for _, p := range d.peerDevices() {
		if p == nil || !p.asked.is {
			continue
		}
		dds := p.asked.dds
		p.asked = asked{}
		if p.established() && p.conn.usable() {
			p.sendSizes(false, dds)
			p.resizedByPeer(change, dds&wire.DDSFNoResync == 0)
		}
	}
}
