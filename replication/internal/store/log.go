package store

import (
	"github.com/urbd/urbd/replication/actlog"
	"github.com/urbd/urbd/replication/unit"
)

// This file has the activity log in memory: the extents that writes hold, and the replacement of the log.

// BeginWrite takes references on the extents of a write. If one of them is cold, a transaction becomes due, and the
// write may start when Logged has reached the ticket. If the log is full, nothing is taken.
func (s *Store) BeginWrite(first, last unit.Extent) (actlog.State, actlog.Ticket) {
	return s.log.Begin(first, last)
}

// FollowStream notes the sectors of a write whose extents BeginWrite has taken. Ahead of a sequential stream a
// transaction becomes due, for which no write waits. limit is the first extent beyond the volume.
func (s *Store) FollowStream(from, end unit.Sector, limit unit.Extent) {
	s.log.FollowStream(from, end, limit)
}

// ExpectWrite makes a transaction due for the cold extents of a write that is yet to come, if the log has room. It keeps
// no reference, so nothing depends on whether the write does come.
func (s *Store) ExpectWrite(first, last unit.Extent) { s.log.Expect(first, last) }

// EndWrite gives the references of BeginWrite back. They have ended already if the Store is closed.
func (s *Store) EndWrite(first, last unit.Extent) {
	if s.log != nil {
		s.log.End(first, last)
	}
}

// Logged returns the ticket of the last transaction that is stable. Tickets count the transactions of a log.
func (s *Store) Logged() actlog.Ticket { return s.log.Durable() }

// ExtentsHeld returns how many extents writes hold.
func (s *Store) ExtentsHeld() int { return s.log.Used() }

// LogSlots returns how many extents the log has room for.
func (s *Store) LogSlots() int { return s.log.Slots() }

// IsLogIdle reports whether no write holds an extent, and no transaction is due.
func (s *Store) IsLogIdle() bool { return s.log == nil || s.log.Idle() }

// minLogSlots is the smallest log. Only tests go below the range of al-extents.
const minLogSlots = 7

// newLog makes an activity log without extents.
func (s *Store) newLog(extents uint32) {
	if !s.IsLogIdle() {
		panic("store: the activity log is replaced while it is in use")
	}
	slots := max(min(int(extents), s.super.Ring.SlotLimit()), minLogSlots)
	s.log = actlog.New(slots, s.super.Ring)
	s.super.ALExtents, s.dirty = uint32(slots), true
}

// LogOptions are the disk options that can change only while nobody writes.
type LogOptions struct {
	Extents uint32 // al-extents
	GrowsTo uint32 // The log grows with the volume up to this many extents.
	Updates bool   // al-updates
}

// WantLog notes the options that an administrator has asked for. If the result is true, they differ from those in use
// and a change begins: the caller stops all writes, and calls SaveLog when the log is idle.
func (s *Store) WantLog(wanted, inUse LogOptions) (begins bool) {
	begins = s.nextLog == nil && wanted != inUse
	if begins || s.nextLog != nil {
		s.nextLog = &wanted
	}
	return begins
}

// SaveLog stores everything that the present log protects, so that the log can be replaced. It then ends the change,
// and calls the callback then with the options that were last asked for.
//
// After a crash, the log would have covered bits that are only in memory, and data in a volatile cache. Under
// al-updates no, a full resync would have covered them. SaveLog therefore writes the bitmap and flushes the data. The
// first transaction of the new log, or the superblock, makes the bitmap stable.
func (s *Store) SaveLog(then func(ok bool, wanted LogOptions)) {
	s.WriteBitmap(nil)
	s.FlushData(func(ok bool) {
		wanted := *s.nextLog
		s.nextLog = nil
		then(ok, wanted)
	})
}

// ReplaceLog replaces the log after SaveLog. The new log continues the transaction numbers of the old one, which a
// replay would otherwise take for the newer log. Mirrors drbd_check_al_size.
func (s *Store) ReplaceLog(extents uint32) {
	s.mustBeOpen()
	number := s.log.Number()
	s.newLog(extents)
	s.log.ContinueAt(number)
}

// IsLogChanging reports whether the log is about to be replaced, because its options change or the meta data move.
func (s *Store) IsLogChanging() bool { return s.nextLog != nil || s.move.isWanted }
