package sim

import (
	mathbits "math/bits"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/checksum"
	"github.com/urbd/urbd/replication/compare"
	"github.com/urbd/urbd/replication/unit"
)

// This file carries a Guard's questions to the core, and has the Guard backfill missing checksums, as the daemon does.

// backfillID is the ID of the backfiller's request. No request of the core has it.
const backfillID = 1 << 63

// backfillState is what the simulator keeps for those two jobs.
type backfillState struct {
	wasCorrupt map[unit.Bit]bool // The Guard has read these blocks with corruption.
	askedAt    map[uint64]int64
	lateAt     int64 // When an answer has last taken a second or more.

	isBackfilling, isWoken bool
	pause                  int64
	pages                  uint64 // Those that the backfiller has yet to visit.
}

// Prospect implements checksum.Peers. A Guard that backfilled a corrupt block without asking a peer would make it the
// truth, and the other checks demand the true data. So it does not hear that it may.
func (s *storedSums) Prospect(d compare.Unverified) compare.Prospect {
	next := s.v.n.Core.Prospect(s.v.num, d)
	for i := range uint64(compare.QuestionBlocks) {
		if s.wasCorrupt[unit.Bit(d.First+i)] {
			next.Final &^= 1 << i
		}
	}
	return next
}

// Ask implements checksum.Peers.
func (s *storedSums) Ask(q compare.Question) {
	s.v.n.tracef("volume %d asks %+v", s.v.num, q)
	if s.askedAt == nil {
		s.askedAt = map[uint64]int64{}
	}
	s.askedAt[q.ID] = s.v.n.w.now
	s.v.n.w.Cover[map[bool]string{false: "checksums: a disk in sync is asked", true: "checksums: a target is asked"}[q.IsTarget]]++
	s.v.n.step(&replication.Event{Kind: replication.EvQuestion, Vol: s.v.num, Question: &q})
}

// ServedUnverified implements checksum.Peers.
func (s *storedSums) ServedUnverified(off uint64, bytes uint32) {
	s.v.n.step(&replication.Event{Kind: replication.EvServedUnverified, Vol: s.v.num, Sector: unit.SectorsOf(off), Bytes: bytes})
}

// NeedsBackfill implements checksum.Host.
func (s *storedSums) NeedsBackfill() {
	s.isWoken = true
	if !s.isBackfilling {
		s.pause = s.v.n.w.sumDice.Between(1e6, 1e6<<s.v.n.w.sumDice.Intn(14))
		s.backfillLater()
	}
}

func (s *storedSums) backfillLater() {
	s.isBackfilling = true
	s.v.n.w.after(s.pause, func() {
		s.isWoken = false
		s.backfill(checksum.Survey, 0)
	})
}

// backfill begins a request of the backfiller. The disks of a run are smaller than a region.
func (s *storedSums) backfill(kind checksum.Kind, off uint64) {
	if s.v.sums == s {
		r := &guardedIO{ID: backfillID, Kind: kind, Off: off}
		s.requests = append(s.requests, r)
		s.guard.Start(&r.Request)
		s.planTick()
	}
}

// backfilled follows the end of such a request.
func (s *storedSums) backfilled(r *guardedIO, result checksum.Result) {
	if r.Kind == checksum.Survey {
		s.pages = result.Pages
	} else {
		s.pages &= s.pages - 1
		s.isWoken = true // A change during the round may have gone untold, so only a survey ends the work.
	}
	switch {
	case s.pages != 0:
		s.backfill(checksum.BackfillPage, uint64(mathbits.TrailingZeros64(s.pages))*checksum.PageBytes)
	case s.isWoken:
		s.pause = min(max(2*s.pause, Second), 20*Second)
		s.backfillLater()
	default:
		s.isBackfilling = false
	}
}

// hear takes the end of a question. s may be nil.
func (s *storedSums) hear(a compare.Answer) {
	if s == nil {
		return
	}
	if now := s.v.n.w.now; now-s.askedAt[a.ID] >= Second {
		s.lateAt = now
	}
	delete(s.askedAt, a.ID)
	var data []byte
	if a.Buf != 0 {
		data = bytesOf(s.v.n.bufs[replication.BufID(a.Buf)])
	}
	s.guard.Hear(a.ID, a.Opinion, data)
	s.planTick()
}

// prepare takes the news of a coming write. s may be nil.
func (s *storedSums) prepare(at unit.Sector) {
	if s != nil {
		s.guard.Prepare(at.Bytes())
		s.planTick()
	}
}

// endOwnOnData ends a read for the backfiller, or the write of a peer's copy.
func (s *storedSums) endOwnOnData(x *ownIO) {
	v := s.v
	switch x.Kind {
	case checksum.FindHole:
		errno := checksum.ErrnoNoHole
		if v.n.findHole(v, s.onData(x.IO, replication.OpRead)) {
			errno = 0
		}
		s.done(x.IO, errno)
	case checksum.Read:
		s.endRead(x.IO, v.finish(s.onData(x.IO, replication.OpRead), nil))
	default:
		v.n.w.Cover["checksums: a block is taken from the target of a resync"]++
		v.n.tracef("block %d of volume %d is taken from a peer", x.Off/unit.BlockSize, v.num)
		s.done(x.IO, v.finish(s.onData(x.IO, replication.OpWrite), x.write).errno)
	}
}
