package replication

import (
	"fmt"

	"github.com/urbd/urbd/replication/internal/twopc"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/unit"
	"github.com/urbd/urbd/transport/wire"
)

// This file carries out CmdResize, and moves the meta data when the backing device has changed its size. The shell,
// which is the code that does the core's I/O, measures the backing device and passes the result in Command.Capacity.
// size.go explains the different sizes.
//
// A resize starts on one node by an administrator's command. Each other node then asks its own shell to measure its
// disk (Effects.Resize), and gets a CmdResize with Asked as the answer. In DRBD 8.4's dialect the first node grows at
// once and tells its peer in a P_SIZES. In DRBD 9's dialect all nodes agree on the size in a transaction
// (size_resize9.go).

// pin carries out CmdPin. With cmd.Force it freezes the volume at its present size, and without it lets the volume grow
// again. The shell pins a volume whose block device is in use and cannot change its size. To the peers it then looks as
// if our disk had no more room.
func (d *Device) pin(cmd *Command) {
	d.pinned, d.block = 0, cmd.Block
	if cmd.Force {
		d.pinned = d.size
	}
	d.c.reply(cmd.ID, state.SSSuccess, "")
}

// resize adopts a new size of the backing device or a new value of the option size. Mirrors drbd_adm_resize. The first
// of these cases that applies decides what the command does:
//
//   - With IsTrial it only makes the checks.
//   - With KeepsSize it only adopts the capacity, and moves the meta data if necessary.
//   - With Asked in DRBD 9's dialect, it brings the measurement for our vote on another node's resize.
//   - Without Asked in that dialect, it is an administrator's resize that we propose to all nodes.
//   - With IsZeroing and without Asked, it has to be repeated when the shell has zeroed the new space.
//   - Otherwise the volume takes its new size at once, and the peer is told or answered by a P_SIZES.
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

// resizeCluster carries out an administrator's resize in DRBD 9's dialect. Internal meta data lie at the end of the
// backing device, and must never overlap the volume. On a device that has grown they move first, and then the volume
// grows. On one that is to shrink the volume shrinks first, and then they move into the freed space.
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

// makeRoom adopts the capacity that the shell has measured for another node's resize, moves the meta data to the new
// end of the device if necessary, and then lets us vote. The reply to the command waits until the transaction has
// ended, because the shell then gives the block device the volume's new size.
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

// answerSizes answers the peers of DRBD 8.4's dialect whose resize has waited for us to measure our disk. Mirrors the
// second half of receive_sizes.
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
