package replication

import (
	"github.com/urbd/urbd/replication/actlog"
	"github.com/urbd/urbd/replication/internal/store"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/unit"
	"github.com/urbd/urbd/transport/wire"
)

// This file has the activity log's part in a write: which extents the write needs, when it waits for a transaction, and
// how the log is replaced while no write uses it. As in DRBD, the log (AL) lists on disk the 4 MiB extents that may
// have writes in flight, so that only those are resynced after a crash. A write to a hot extent, one that is in the
// log, starts at once. A write to a cold one waits for the transaction that adds it. The volume's store (package store)
// writes the transactions to the disk.

// hasLog reports whether writes go to a local disk. Its meta data must then account for them after a crash,
// by the activity log or, under al-updates no, by a full resync.
func (d *Device) hasLog() bool { return d.store.IsOpen() && d.disk >= state.Inconsistent }

// needsAL reports whether a write has to have its extents in the activity log before it starts.
func (d *Device) needsAL() bool { return d.hasLog() && d.conf.ALUpdates }

// awaitsLogFlags reports whether a write under al-updates no has to wait because the superblock on disk does
// not yet ask for a full resync after a crash. With the log in use, the transaction waits for the superblock
// instead.
func (d *Device) awaitsLogFlags() bool {
	return !d.conf.ALUpdates && d.hasLog() && !d.store.HasStoredLogFlags()
}

// beginAL takes references on the extents of a write, and submits the write or queues it for its transaction. It
// returns false if the log is full, in which case the write stays in the admission queue.
func (d *Device) beginAL(r *Request) bool {
	first, last := unit.ExtentOf(r.sector), unit.ExtentOf(r.end()-1)
	st, ticket := actlog.Full, actlog.Ticket(0)
	if d.cluster.writers == 0 || d.leavesRoomForOtherPrimary(int(last-first)+1) {
		st, ticket = d.takeExtents(r.sector, r.end())
	}
	switch st {
	case actlog.Hot:
		r.inAL = true
		d.c.submit(r)
	case actlog.Cold:
		r.inAL, r.ticket = true, ticket
		d.alWait.push(d.c, r)
		d.announceWrite(r)
	case actlog.Full:
		d.active.Remove(r.iv)
		r.active = false
		d.c.endEpochForRoom()
		return false
	}
	return true
}

// takeExtents takes references on the extents of a write of ours or of a peer, unless the log is full.
func (d *Device) takeExtents(from, end unit.Sector) (actlog.State, actlog.Ticket) {
	st, ticket := d.store.BeginWrite(unit.ExtentOf(from), unit.ExtentOf(end-1))
	if st != actlog.Full {
		d.store.FollowStream(from, end, extentsOf(d.size))
	}
	if st == actlog.Cold {
		d.c.out.Coming = append(d.c.out.Coming, ComingWrite{d.vol, from})
	}
	return st, ticket
}

// announceWrite tells the peers of a write that waits for our log. In a cluster they need its extents in their logs too,
// and would otherwise begin their transactions only when ours has ended.
func (d *Device) announceWrite(r *Request) {
	for _, p := range d.peerDevices() {
		if p != nil && p.conn.usable() && p.conn.takesWriteIntents() && p.wantsData() {
			k := &p.sendOn(wire.Data, wire.PWriteIntent).Packet
			k.Sector, k.Size = r.sector, r.bytes
		}
	}
}

// onWriteIntent begins the transaction for a write that the peer has announced. The packet is only a hint, and may have
// crossed any change of state. The write takes its extents by peerAL all the same.
func (c *Core) onWriteIntent(_ *Connection, p *PeerDevice, ev *Event) error {
	k, d := ev.Packet, p.dev
	logsPeersWrites := d.cluster.writers&p.conn.node() != 0 && d.needsAL() && !d.store.IsLogChanging()
	if logsPeersWrites && d.inDevice(k.Sector, k.Size, wire.MaxTrimSize) == nil {
		d.store.ExpectWrite(unit.ExtentOf(k.Sector), unit.ExtentOf(k.Sector+unit.SectorsOf(uint64(k.Size))-1))
	}
	return nil
}

// leavesRoomForOtherPrimary reports whether a write of ours may take the given number of further extents. Our writes
// hold their extents until the other Primary has done them. If both Primaries filled their activity logs with their own
// writes, each would wait for the other.
func (d *Device) leavesRoomForOtherPrimary(extents int) bool {
	return d.store.ExtentsHeld()+extents <= d.store.LogSlots()/2 || d.ownRequestsDone()
}

// alCommitted submits the requests whose extents have now reached the log on disk.
func (d *Device) alCommitted() {
	durable := d.store.Logged()
	d.alWait.filter(d.c, func(r *Request) bool {
		if r.ticket > durable {
			return true
		}
		d.submitAfterLog(r)
		return false
	})
	d.c.mayProceed = true
}

// peerAL takes the extents of a peer's write into our activity log, and reports whether the write may start.
// Below protocol level 110, a Secondary does this only for the writes of a diskless Primary.
func (d *Device) peerAL(r *peerReq) bool {
	if r.inAL {
		return r.ticket <= d.store.Logged()
	}
	if d.logClosedToPeers() {
		d.freeLog() // Earlier writes would otherwise keep their extents until the epoch of this write has ended.
		return false
	}
	if !d.store.HasStoredLogFlags() { // The superblock on disk does not yet make an attach after a crash read the log.
		return false
	}
	if !d.conf.ALUpdates {
		return true
	}
	st, ticket := d.takeExtents(r.sector, r.end())
	if st == actlog.Full {
		d.freeLog()
		return false
	}
	r.inAL, r.ticket = true, ticket
	return st != actlog.Cold
}

// logIdle reports whether no request holds an extent. Without a disk it is always true.
func (d *Device) logIdle() bool {
	return !d.store.IsOpen() || d.ownRequestsDone() && d.store.IsLogIdle()
}

// ownRequestsDone reports whether no request of this node's applications is past the admission queue.
func (d *Device) ownRequestsDone() bool { return d.inLog == 0 && d.alWait.empty() }

// logClosedToPeers reports whether the writes of peers have to wait because the activity log is being replaced. They go
// on until our own requests are done: another Primary may be replacing its log at the same time, and each node would
// wait for the other to take its writes.
func (d *Device) logClosedToPeers() bool {
	return d.store.IsLogChanging() && d.ownRequestsDone()
}

func (c *DiskConf) logOptions() store.LogOptions {
	return store.LogOptions{Extents: c.ALExtents, GrowsTo: c.ALGrowsTo, Updates: c.ALUpdates}
}

func (c *DiskConf) setLogOptions(o store.LogOptions) {
	c.ALExtents, c.ALGrowsTo, c.ALUpdates = o.Extents, o.GrowsTo, o.Updates
}

// changeLog replaces the activity log by an empty one with other options. No write of ours or of a peer's starts
// meanwhile.
func (d *Device) changeLog(to store.LogOptions) {
	s := d.store
	if !s.WantLog(to, d.conf.logOptions()) {
		return
	}
	d.freeze(d.logIdle, func(thaw func()) {
		if !d.conf.ALUpdates {
			d.markUnloggedWrites()
		}
		s.SaveLog(func(ok bool, wanted store.LogOptions) {
			thaw()
			if ok && d.disk > state.Failed {
				d.conf.setLogOptions(wanted)
				s.ReplaceLog(d.logExtents())
				d.updateFlags()
			}
		})
	})
}

// markUnloggedWrites sets bits toward third nodes for the writes that Primaries made here under al-updates
// no, unless the Primary has already said who else has them. No extent of the new log will cover those
// writes.
func (d *Device) markUnloggedWrites() {
	for _, writer := range d.peerDevices() {
		if writer == nil {
			continue
		}
		got := &writer.conn.got
		for _, w := range got.list[got.first:] {
			if w.dev != d {
				continue
			}
			writer.markThirdNodes(w.from, w.n)
			for _, p := range d.peerDevices() {
				if p != nil {
					p.lastMarkedAt = max(p.lastMarkedAt, w.at)
				}
			}
			d.c.markRulesDue()
		}
	}
}

// This part sizes the activity log where nobody has set al-extents. A write outside the log waits for
// a transaction, and all that is inside the log is copied after a crash. docs/internals/large-volumes.md weighs
// the two.

// AutomaticALExtents is the value of DiskConf.ALGrowsTo where al-extents is not set. It is the most extents that an
// on-disk activity log of the usual 32 KiB can hold. They cover 25.1 GiB, which a resync at 500 MiB/s copies in 51
// seconds.
const AutomaticALExtents = 7 * actlog.ContextEntries

// extentsOf returns how many extents a volume of that size has.
func extentsOf(size unit.Sector) unit.Extent {
	return unit.ExtentOf(size + unit.SectorsPerExtent - 1)
}

// logExtents returns how many extents a new activity log should have.
func (d *Device) logExtents() uint32 {
	return max(d.conf.ALExtents, min(uint32(extentsOf(d.maxSize)), d.conf.ALGrowsTo))
}

// logAheadTo returns the end of the extents that the next transaction may add before any write needs them, or 0. Only a
// log that was sized automatically gets such extents. Otherwise random writes would take one transaction for each slot
// until the log is full. That begins only after the log has had one transaction for each hundred slots, so
// that a volume which is written to in few places keeps its short resync after a crash.
func (d *Device) logAheadTo() unit.Extent {
	const slotsPerPlainTransaction = 100
	if slots := d.store.LogSlots(); slots > int(d.conf.ALExtents) && d.conf.ALGrowsTo != 0 && int(d.store.Logged()) >= slots/slotsPerPlainTransaction {
		return extentsOf(d.size)
	}
	return 0
}
