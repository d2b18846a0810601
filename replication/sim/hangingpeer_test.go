package sim

import (
	"testing"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/unit"
)

// The disk of node b hangs while requests need it. Whatever they wait for, they wait for timeout times
// ko-count once. Nodes connect again at once here, as real ones do.
func TestHangingPeerIsDroppedInTime(t *testing.T) {
	write := func(s *stage) { s.write(nA, 1, 1) }
	resync := func(source, target int) func(*stage) {
		return func(s *stage) {
			s.do(target, command{Kind: replication.CmdInvalidate, Peer: uint8(source)})
			s.syncs(source, target)
		}
	}
	detach := func(s *stage) { s.do(nA, detaching); write(s) }
	for _, c := range []struct {
		name          string
		before, after func(*stage) // They run before the disk hangs, and afterwards.
		first         replication.Op
	}{
		{"a plain write", write, nil, replication.OpWrite},
		{"a flush", func(s *stage) { write(s); s.ends(s.submit(nA, replication.OpWrite, 0), 0) }, nil, replication.OpFlush},
		{"the first write after a promotion", nil, nil, replication.OpWrite},
		{"a promotion", func(s *stage) { s.secondary(nA) }, func(s *stage) { s.primary(nA) }, replication.OpWrite},
		{"a third node is lost", write, func(s *stage) { s.kill(nE) }, replication.OpWrite},
		{"a third node returns", func(s *stage) { s.kill(nE); write(s) }, func(s *stage) { s.start(nE); s.Run(Second) }, replication.OpWrite},
		{"the peer connects anew", write, func(s *stage) { s.link(nA, nB).Reset(); s.Run(Second) }, replication.OpWrite},
		{"the Primary has no disk, and writes", detach, nil, replication.OpWrite},
		{"the Primary has no disk, and reads", detach, nil, replication.OpRead},
		{"the Primary loses its disk", write, func(s *stage) { s.vol(nA).Detach(true) }, replication.OpWrite},
		{"the peer is the target of a resync", resync(nA, nB), nil, replication.OpWrite},
		{"the peer is the source of a resync", resync(nB, nA), nil, replication.OpWrite},
	} {
		t.Run(c.name, func(t *testing.T) {
			play(t, 5, func(s *stage) {
				s.primary(nA)
				if c.before != nil {
					c.before(s)
				}
				end := s.now + hangsFor
				s.vol(nB).disk.stick(hangsFor)
				s.probe = s.link(nA, nB).connectAtOnce
				s.delayVote = func(_ *Node, stored func()) { s.after(20e6, stored) }
				if c.after != nil {
					c.after(s)
				}
				var waited int64
				for _, op := range []replication.Op{c.first, replication.OpWrite, replication.OpRead, replication.OpFlush, replication.OpWrite} {
					waited += s.timeOf(nA, op)
					s.Run(3 * Second)
				}
				limit := int64(s.Conf.Net.Timeout*s.Conf.Net.KoCount)*Second/10 + 2*Second
				s.expect(waited < limit, "requests have waited for %d s", waited/Second)
				s.probe, s.delayVote = nil, nil
				s.Run(end - s.now)
			}, majority, slowly, clients(nD, nE), func(s *stage) { s.Conf.Volatile, s.Conf.Sectors = true, 128*unit.SectorsPerBit })
		})
	}
}

// A write waits for several records in a row, because the Primary drops voters. The tie-breaker is slow, but it
// stores each record within the timeout, so it stays.
func TestPeersHaveTheirTimeForEachRecord(t *testing.T) {
	play(t, 3, func(s *stage) {
		s.primary(nA)
		s.write(nA, 0, 1)
		s.delayVote = func(_ *Node, stored func()) { s.after(25*Second, stored) }
		s.cut(nB, nA, nC)
		w := s.submit(nA, replication.OpWrite, 1)
		s.Wait(200*Second, "an answer", func() bool { return w.Done })
		s.expect(w.Errno == 0, "the write fails")
		s.never("Connected -> Timeout")
		s.delayVote = nil
	}, majority, clients(nC))
}

// timeOf returns how long a request takes that is about the last block of the volume.
func (s *stage) timeOf(n int, op replication.Op) (took int64) {
	began, sector, sectors := s.now, s.Conf.Sectors-unit.SectorsPerBit, unit.SectorsPerBit
	if op == replication.OpFlush {
		sector, sectors = 0, 0
	}
	r := s.vol(n).Submit(op, sector, sectors, false, func(*operation) { took = s.now - began })
	s.Wait(300*Second, "an answer", func() bool { return r.Done })
	s.expect(r.Errno == 0, "%v: errno %d", op, r.Errno)
	return took
}
