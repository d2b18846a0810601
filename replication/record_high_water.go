package replication

import (
	"encoding/binary"
	"fmt"

	"github.com/urbd/urbd/replication/actlog"
	"github.com/urbd/urbd/replication/internal/record"
	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/state"
)

// This file stores the high-water marks of all votes and disks, so that a restored snapshot is detected even after all
// nodes have lost power (rules DiskRollback and VoteCounter). It also advances the vote's counter and the disk's AL
// sequence number periodically while the volume is written, which is called a tick. No request and no record waits for
// any of this, and a store that fails costs no quorum.
//
// A node's vote is what it stores of the agreement on the record (record_step.go), and has a counter that only grows.
// The AL sequence number counts the transactions of a disk's activity log (disk_rollback.go). A high-water mark is the
// highest such number that has been seen, so a vote or a disk that shows a lower one has been rolled back.

// These times are in nanoseconds.
const (
	// tickInterval is the time between two ticks.
	tickInterval = 10e9

	// tickGrid aligns the ticks of a node's busy volumes, so that they wake their peers once, and share the flush of
	// the file system. A tick is early by less than this.
	tickGrid = 1e9

	// firstTickAfter is the minimum delay between a tick and its cause. That keeps the tick out of the way of a
	// failover, and lets one tick cover a burst of writes.
	firstTickAfter = 1e9

	// gatherTime is how long a peer's new mark waits before it is stored. The nodes tick together, so one store has the
	// marks of all.
	gatherTime = 500e6
)

// storedHighWaterMarks is the contents of a volume's file of high-water marks.
type storedHighWaterMarks struct {
	counters record.Counters
	disks    diskHighWaterMarks
}

// diskHighWaterMarks has the high-water mark of each node's disk, by node-id. Our own disk is among them.
type diskHighWaterMarks [md.MaxNodes]highWaterMark

// highWaterState schedules a volume's ticks, and the stores of its file of high-water marks.
type highWaterState struct {
	isActive bool               // The volume has such a file, or has met a peer that keeps one. Otherwise it neither ticks nor stores.
	disks    diskHighWaterMarks // The marks of the votes are in record.Node.

	written   uint64 // Device.written at the last tick.
	ticks     uint32 // How many ticks have followed writes. Vote reports carry it, so nodes without a disk tick too.
	tickAt    int64  // When the next tick is due, or 0.
	mayTickAt int64  // The earliest time of the next tick.
	hadWriter bool   // A Primary was there when the next tick became due, or since.

	storeAt    int64 // When the next store is due, or 0.
	mayStoreAt int64 // AL sequence numbers grow many times a second. They alone cause no store before this time.
	countsUp   bool  // The next store has a higher counter of our vote.
	isStoring  bool
	storing    record.OwnCounter // The counter of our vote that the running store writes.

	ownDisk ownDiskVerdict
}

// loadHighWaterMarks gives a new volume the contents of the file that the shell has read for it.
func (d *Device) loadHighWaterMarks(file []byte) {
	var s storedHighWaterMarks
	if err := s.decode(file); err != nil {
		d.traceRecord(state.CauseNone, "the stored high-water marks are ignored, because "+err.Error())
		return
	}
	d.highWater.disks, d.highWater.isActive = s.disks, len(file) > 0
	d.record.rules.LoadCounters(&s.counters)
}

// needsTimer is a quick test for the path of a write. written is Device.written.
func (k *highWaterState) needsTimer(written uint64) bool {
	return k.isActive && (written != k.written || k.tickAt != 0 || k.storeAt != 0 || k.ownDisk == ownDiskSuspect)
}

// highWaterTimer ticks and stores when that is due. It returns the next deadline, or 0.
func (d *Device) highWaterTimer() int64 {
	k, now := &d.highWater, d.c.now
	if k.ownDisk == ownDiskSuspect {
		d.reviewOwnDisk()
	}
	if d.written != k.written {
		d.tickSoon(firstTickAfter)
		if d.hasWriter() {
			k.hadWriter = true
		} else if k.hadWriter {
			k.tickAt = now // The last writes must be counted before the nodes are taken down.
		}
	}
	if k.tickAt != 0 && now >= k.tickAt {
		d.tick()
	}
	if k.storeAt != 0 && !k.isStoring && (now >= k.storeAt || d.removing) {
		d.storeHighWaterMarks()
	}
	if k.isStoring {
		return k.tickAt
	}
	return minNonZero(k.tickAt, k.storeAt)
}

// hasWriter reports whether this node or a connected one is Primary.
func (d *Device) hasWriter() bool {
	if d.c.role == state.Primary {
		return true
	}
	for _, n := range d.c.connections() {
		if n != nil && n.role == state.Primary {
			return true
		}
	}
	return false
}

// tickSoon schedules a tick after the given delay, or as soon as tickInterval allows it.
func (d *Device) tickSoon(after int64) {
	if k := &d.highWater; k.isActive && k.tickAt == 0 {
		k.tickAt = max(d.c.now+after, k.mayTickAt)
		d.c.wake(k.tickAt)
	}
}

// followTick schedules a tick because a peer has ticked. A node that only votes has no transaction to store, and first
// waits for the peers' counters, so that one store has them and its own.
func (d *Device) followTick() {
	if d.c.cfg.OnlyVotes {
		d.tickSoon(gatherTime / 2)
	} else {
		d.tickSoon(0)
	}
}

// tick increments the counter of our vote, and the AL sequence number of a disk that has been written. That number
// would otherwise stand still, because most writes need no transaction of the activity log, and those to the Secondary
// of a pair never do.
func (d *Device) tick() {
	k, now := &d.highWater, d.c.now
	k.tickAt, k.mayTickAt, k.mayStoreAt, k.hadWriter = 0, now-now%tickGrid+tickInterval, 0, false
	if d.written != k.written {
		k.written = d.written
		k.ticks++
		if d.disk >= state.Inconsistent {
			d.store.CountWrites()
		}
		if k.ownDisk == ownDiskRolledBack {
			k.ownDisk = ownDiskIntact
		}
	}
	if d.takesPart() && d.record.rules.InForce() {
		k.countsUp = true
		d.storeHighWaterMarksAt(now)
		d.c.markRulesDue()
	}
}

// noteHighWaterMark has the mark of a node's disk stored. A node that is meant to have no disk stores none, because it
// could not tell when an administrator has rolled back all disks.
func (d *Device) noteHighWaterMark(node uint8, s highWaterMark) {
	if k := &d.highWater; k.isActive && !d.client && s.Disk != 0 && s != k.disks[node] {
		k.disks[node] = s
		d.storeHighWaterMarksAt(max(d.c.now+gatherTime, k.mayStoreAt))
	}
}

// storeHighWaterMarksAt has the file stored at the given time, or earlier.
func (d *Device) storeHighWaterMarksAt(at int64) {
	if k := &d.highWater; d.c.cfg.KeepsVotes && !d.removed {
		if d.removing {
			at = d.c.now
		}
		k.storeAt = minNonZero(k.storeAt, at)
		d.c.wake(k.storeAt)
	}
}

func (d *Device) storeHighWaterMarks() {
	k := &d.highWater
	s := storedHighWaterMarks{d.record.rules.Counters(k.countsUp), k.disks}
	if !k.countsUp {
		k.mayStoreAt = d.c.now + tickInterval
	}
	k.storeAt, k.countsUp, k.isStoring, k.storing = 0, false, true, s.counters.Own
	d.c.out.Votes = append(d.c.out.Votes, StoreVote{Vol: int(d.vol), Of: OfHighWaterMarks, Data: s.encode()})
}

// highWaterMarksStored handles the shell's answer to a store. A store that has failed is not repeated, so that an idle
// volume stays idle. The next store has everything.
func (d *Device) highWaterMarksStored(ok bool) {
	if k := &d.highWater; k.isStoring {
		k.isStoring = false
		if ok {
			d.record.rules.CounterStored(k.storing)
		}
	}
}

// hasHighWaterMarksToStore reports whether a store of the file is due or under way.
func (d *Device) hasHighWaterMarksToStore() bool {
	return d.highWater.isStoring || d.highWater.storeAt != 0
}

// The file has the counter of our own vote, and then an entry for each node of which anything is known. An entry has
// the node-id, the counter of that node's vote, and the high-water mark of its disk. All numbers are big-endian.
const (
	ownCounterSize     = 48
	highWaterEntrySize = 1 + 12 + highWaterMarkSize
)

func (s *storedHighWaterMarks) encode() []byte {
	be, own := binary.BigEndian, &s.counters.Own
	b := appendCounter(make([]byte, 0, ownCounterSize+4*highWaterEntrySize), record.Counter{Identity: own.Identity, Count: own.Latest})
	b = be.AppendUint64(be.AppendUint64(b, own.LeapFrom), own.LeapTo)
	b = be.AppendUint32(be.AppendUint64(be.AppendUint64(b, uint64(own.StoredPromise)), uint64(own.StoredRecord.Term)), own.StoredRecord.Number)
	for node, disk := range s.disks {
		if vote := s.counters.Seen[node]; vote != (record.Counter{}) || disk.Seq != (actlog.Seq{}) {
			var body [highWaterMarkSize]byte
			disk.put(body[:])
			b = append(appendCounter(append(b, uint8(node)), vote), body[:]...)
		}
	}
	return b
}

func appendCounter(b []byte, c record.Counter) []byte {
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint32(b, uint32(c.Identity)), c.Count)
}

func decodeCounter(b []byte) record.Counter {
	return record.Counter{Identity: record.Identity(binary.BigEndian.Uint32(b)), Count: binary.BigEndian.Uint64(b[4:])}
}

// decode reads a file. No bytes stand for a node that has seen nothing.
func (s *storedHighWaterMarks) decode(b []byte) error {
	if len(b) == 0 {
		return nil
	}
	if len(b) < ownCounterSize || (len(b)-ownCounterSize)%highWaterEntrySize != 0 {
		return fmt.Errorf("they cannot have %d bytes", len(b))
	}
	be, own := binary.BigEndian, decodeCounter(b)
	s.counters.Own = record.OwnCounter{Identity: own.Identity,
		Latest: own.Count, LeapFrom: be.Uint64(b[12:]), LeapTo: be.Uint64(b[20:]),
		StoredPromise: record.Term(be.Uint64(b[28:])), StoredRecord: record.Position{Term: record.Term(be.Uint64(b[36:])), Number: be.Uint32(b[44:])}}
	for b = b[ownCounterSize:]; len(b) > 0; b = b[highWaterEntrySize:] {
		node := int(b[0])
		if node >= len(s.disks) {
			return fmt.Errorf("they name the node-id %d", node)
		}
		s.counters.Seen[node], s.disks[node] = decodeCounter(b[1:]), decodeHighWaterMark(b[13:])
	}
	return nil
}
