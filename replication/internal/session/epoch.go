package session

// This file follows the write epochs that a connection sends. An epoch is a group of writes that the peer may carry out
// in any order. A P_BARRIER closes it, and the peer acknowledges the barrier when the writes are stable. Epoch numbers
// wrap around. Mirrors drbd_connection.send.

type sending struct {
	hasWritten bool
	epoch      uint32
	writes     uint32 // How many writes of that epoch wait for their barrier.
	until      int64  // Until when that barrier is delayed. It is 0 if the barrier is not due yet, or was sent.

	owesFlush  bool   // We have answered a flush that the peer has not done yet.
	flushEpoch uint32 // The last epoch before that flush.

	hasCached   bool   // The peer has done a write that may still be in its disk's cache.
	cachedEpoch uint32 // The last epoch with such a write.
}

// Barrier says whether the caller has to send a P_BARRIER before anything else, and for which epoch.
type Barrier struct {
	IsDue bool
	Epoch uint32
}

// Enter notes that the next packet belongs to the given epoch. Only a write goes back to an earlier epoch, when it is sent
// again. Any other packet of an earlier epoch would cut the present one in two. Mirrors re_init_if_first_write and
// maybe_send_barrier.
func (s *Session) Enter(epoch uint32, isWrite bool) (b Barrier) {
	e := &s.sending
	if !e.hasWritten {
		if !isWrite {
			return b
		}
		*e = sending{hasWritten: true, epoch: epoch}
	} else if ahead := int32(epoch - e.epoch); ahead > 0 || ahead < 0 && isWrite {
		b = e.moveTo(epoch)
	}
	if isWrite {
		e.writes++
	}
	return b
}

func (e *sending) moveTo(epoch uint32) Barrier {
	b := Barrier{IsDue: e.writes > 0, Epoch: e.epoch}
	e.epoch, e.writes, e.until = epoch, 0, 0
	return b
}

// Lags reports whether the connection is still in another epoch than the current one, which has no writes left to send.
func (s *Session) Lags(current uint32) bool {
	return s.sending.hasWritten && s.sending.epoch != current
}

// OwesBarrier reports whether the connection lags, and has sent writes in the epoch that it is still in.
func (s *Session) OwesBarrier(current uint32) bool { return s.Lags(current) && s.sending.writes > 0 }

// CatchUp takes a connection that lags to the current epoch.
func (s *Session) CatchUp(current uint32) Barrier {
	if !s.Lags(current) {
		panic("session: an epoch is closed that may still get writes")
	}
	return s.sending.moveTo(current)
}

// DelayBarrier lets an owed barrier wait for the next write. It returns until when it may wait, which is the given time
// unless the barrier was delayed before.
func (s *Session) DelayBarrier(until int64) int64 {
	e := &s.sending
	if e.writes == 0 {
		panic("session: the barrier of an epoch without writes is delayed")
	}
	if e.until == 0 {
		e.until = until
	}
	return e.until
}

// HurryBarrier keeps an owed barrier from waiting beyond the given time.
func (s *Session) HurryBarrier(until int64) { s.sending.until = min(s.DelayBarrier(until), until) }

// FlushAnswered notes that an application's flush has been answered without waiting for the peer, which has yet to
// acknowledge its barriers.
func (s *Session) FlushAnswered() { s.sending.owesFlush, s.sending.flushEpoch = true, s.sending.epoch }

// OwesFlush reports whether the peer has yet to make the epochs before such a flush stable.
func (s *Session) OwesFlush() bool { return s.sending.owesFlush }

// WriteDone notes that the peer has done a write of the given epoch, but has not reported it as stable.
func (s *Session) WriteDone(epoch uint32) {
	if e := &s.sending; !e.hasCached || int32(epoch-e.cachedEpoch) > 0 {
		e.hasCached, e.cachedEpoch = true, epoch
	}
}

// MayCacheWrites reports whether such a write may still be in the cache of the peer's disk.
func (s *Session) MayCacheWrites() bool { return s.sending.hasCached }

// EpochStable takes the ack of an epoch's barrier.
func (s *Session) EpochStable(epoch uint32) {
	e := &s.sending
	e.owesFlush = e.owesFlush && int32(epoch-e.flushEpoch) < 0
	e.hasCached = e.hasCached && int32(epoch-e.cachedEpoch) < 0
	if epoch == s.watch.conflictEpoch {
		s.watch.conflictAt = 0
	}
}
