package sim

import (
	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/checksum"
	"github.com/urbd/urbd/replication/look"
	"github.com/urbd/urbd/replication/unit"
)

// This file carries a Guard's questions to the core, and has the Guard learn what it lacks, as the daemon does.

// Prospect implements checksum.Peers.
func (s *storedSums) Prospect(d look.Doubt) look.Prospect { return s.v.n.Core.Prospect(s.v.num, d) }

// Ask implements checksum.Peers.
func (s *storedSums) Ask(q look.Question) {
	s.v.n.tracef("volume %d asks %+v", s.v.num, q)
	s.v.n.step(&replication.Event{Kind: replication.EvQuestion, Vol: s.v.num, Question: &q})
}

// ServedInDoubt implements checksum.Peers.
func (s *storedSums) ServedInDoubt(off uint64, bytes uint32) {
	s.v.n.step(&replication.Event{Kind: replication.EvServedInDoubt, Vol: s.v.num, Sector: unit.SectorsOf(off), Bytes: bytes})
}

// Unlearnt implements checksum.Host.
func (s *storedSums) Unlearnt() {}

// hear takes the end of a question. s may be nil.
func (s *storedSums) hear(a look.Answer) {
	if s == nil {
		return
	}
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

// replace writes the copy of a peer.
func (s *storedSums) replace(x *checksum.IO) {
	n := s.v.n
	n.w.Cover["checksums: a block is taken from the target of a resync"]++
	n.tracef("block %d of volume %d is taken from a peer", x.Off/unit.BlockSize, s.v.num)
	buf := n.takeBuf(valuesOf(x.Mem))
	io := &replication.DiskIO{Vol: s.v.num, Op: replication.OpWrite, FUA: true, Sector: unit.SectorsOf(x.Off), Bytes: x.Bytes,
		Buf: replication.BufRef{Kind: replication.BufPeer, Index: uint32(buf)}, ID: replication.IOID(buf)}
	s.v.perform(io, func(o outcome) {
		n.freeBuf(buf)
		s.done(x, o.errno)
	})
}
