package engine

import (
	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/compare"
	"github.com/urbd/urbd/replication/unit"
)

// This file connects a disk's checksum.Guard, which keeps the disk's stored checksums, with the core. A block is
// unverified if its stored checksum cannot be trusted, as after a crash. The Guard asks the other disks about such a
// block, and the core carries the question to the peers and the answer back.

// Prospect implements checksum.Peers.
func (s *storedChecksums) Prospect(d compare.Unverified) compare.Prospect {
	return s.v.e.core.Prospect(s.v.vol, d)
}

// Ask implements checksum.Peers.
func (s *storedChecksums) Ask(q compare.Question) {
	ev := s.v.e.event(replication.EvQuestion)
	ev.Vol, ev.Question = s.v.vol, &q
	s.v.e.step()
}

// ServedUnverified implements checksum.Peers.
func (s *storedChecksums) ServedUnverified(off uint64, bytes uint32) {
	ev := s.v.e.event(replication.EvServedUnverified)
	ev.Vol, ev.Sector, ev.Bytes = s.v.vol, unit.SectorsOf(off), bytes
	s.v.e.step()
}

// hear gives the end of a question to its Guard, if that is still there.
func (e *Engine) hear(a *replication.Answer) {
	s := e.volume(a.Vol).checksums
	if s == nil {
		return
	}
	var data []byte
	if a.Buf != 0 {
		data = e.pool.mem(a.Buf)
	}
	s.guard.Hear(a.ID, a.Opinion, data)
}
