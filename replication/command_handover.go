package replication

import (
	"errors"

	"github.com/urbd/urbd/replication/internal/resource"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/transport/wire"
)

// This file prepares a planned replacement of the engine, which is the part of the daemon that runs this core and does
// its I/O. That happens when the daemon is restarted or upgraded while applications keep their block devices open. The
// first part runs on the node that is restarted, and the second on its peers.

// handOver prepares the core to end while its block devices stay in use, because another core will take them over. New
// requests wait in the admission queue, and ublk delivers them again to the next core. Requests in flight are finished,
// here and on the peers. Then the meta data are written as those of a node without writes in flight, whatever our role.
// So the next core finds no crash, and need not resync the extents of the activity log.
//
// If I/O is suspended, the requests in flight cannot finish. The command then fails, and the next core finds
// the meta data as after a crash.
//
// A hand-over cannot be undone. After either answer, the core can only be stopped.
func (c *Core) handOver(cmd *Command) {
	if c.demoting {
		c.reply(cmd.ID, state.SSInTransientState, "")
		return
	}
	c.demoting = true
	c.startEpoch()
	heard := c.announceAbsence()
	c.when(func() bool { return c.suspended() || c.isQuiesced() }, func() {
		if !c.isQuiesced() {
			c.when(heard, func() {
				c.reply(cmd.ID, state.SSInTransientState, "I/O is suspended: what waits for it comes again to the next engine")
			})
			return
		}
		c.writeBitmaps(false, func() { c.handedOver(cmd, heard) })
	})
}

// isQuiesced reports whether every request that we hold is in an admission queue and has not touched our disk, and
// every completed write is stable on the peers or is known to be missing there.
func (c *Core) isQuiesced() bool {
	return c.quiet() && c.tl.n == 0 && c.logEmpty() && !c.repeatsWrite()
}

// handedOver clears PRIMARY_IND. It answers the command when that is stable and the peers have heard of our
// absence.
func (c *Core) handedOver(cmd *Command, heard func() bool) {
	c.hasHandedOver = true
	c.markRulesDue()
	c.claimMissed()
	for _, d := range c.vols {
		if d.owesGenerationForMarks() {
			d.countAsCrashed() // The next core would not know that a generation is due, and would drop the marks.
		}
		d.updateFlags()
	}
	c.when(func() bool { return c.metaIdle() && heard() }, func() { c.reply(cmd.ID, state.SSSuccess, "") })
}

// owesGenerationForMarks reports whether a suspended Primary of a pair has put off its new generation, although the
// peer may lack writes that were answered.
func (d *Device) owesGenerationForMarks() bool {
	p := d.onlyPeer()
	return d.gens.IsDue() && !d.c.isCluster() && p != nil && p.weight() > 0
}

// metaIdle reports whether the meta data on all disks match those in memory.
func (c *Core) metaIdle() bool {
	for _, d := range c.vols {
		if !d.store.IsSettled() {
			return false
		}
	}
	return true
}

// This part bridges the short absence of a peer whose engine is replaced as planned, and whose connections
// break for that moment. A Primary that has no data or no quorum without that peer would fail its
// applications' requests. It suspends them for a while instead, as if its options said so.

// absenceGracePeriod is how long requests are suspended, in ns from the peer's announcement. Guests give up on a disk
// after 30 s.
const absenceGracePeriod = 20e9

// announceAbsence sends P_ABSENCE to the peers that understand it. heard reports whether the Primaries among
// them have received it. The caller must wait for that, because a Primary could otherwise see the data stream
// end first.
func (c *Core) announceAbsence() (heard func() bool) {
	var trips []func() bool
	for _, n := range c.connections() {
		if n == nil || !n.usable() || !n.announcesAbsence() {
			continue
		}
		n.send(wire.Control).Packet.Code = wire.PAbsence
		if n.role == state.Primary {
			trips = append(trips, n.roundTrip())
		}
	}
	return allOf(trips)
}

// onAbsence handles a peer's announcement that its engine is about to be replaced.
func (c *Core) onAbsence(n *Connection, _ *PeerDevice, _ *Event) error {
	if !n.announcesAbsence() {
		return errors.New("it was not agreed on")
	}
	n.session.AbsenceAnnounced()
	if !c.failsWithoutQuorum() { // If requests already fail for lack of quorum, the peer's return would change nothing.
		c.peerAbsentUntil = c.now + absenceGracePeriod
	}
	return nil
}

// absenceTimer ends the wait for an absent peer when its time is up. It returns the next deadline, or 0.
func (c *Core) absenceTimer() int64 {
	if c.peerAbsentUntil == 0 || c.now < c.peerAbsentUntil {
		return c.peerAbsentUntil
	}
	c.peerAbsentUntil = 0
	// Every state change also recomputes the suspension for quorum.
	c.request("the peer is not back", func(s *resource.State) {
		if !c.waitsForData() {
			s.Susp &^= SuspNoData
		}
	})
	return 0
}
