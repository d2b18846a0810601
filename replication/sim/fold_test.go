package sim

import (
	"testing"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/unit"
)

// stream writes every other block round and round, and never flushes.
func (s *stage) stream(d int64) {
	for end, b := s.now+d, 0; s.now < end; s.Run(1e6) {
		for ; s.vol(nA).Busy() < 8; b = (b + 2) % allBlocks {
			s.submit(nA, replication.OpWrite, b).then = func(op *operation) { s.expect(op.Errno == 0, "errno %d", op.Errno) }
		}
	}
}

// streamed is a pair whose Secondary has done more writes than max-epoch-size, and no flush.
func streamed(t *testing.T, story func(*stage)) {
	t.Helper()
	play(t, 2, func(s *stage) {
		s.primary(nA)
		s.cues["P_BARRIER"] = func() { s.expect(false, "the epoch has ended") }
		s.stream(2 * Second)
		clear(s.cues)
		writes := s.peer(nA, nB).Sent / unit.SectorsPerBit
		s.expect(writes > 2*uint64(s.Conf.Net.MaxEpochSize), "only %d writes", writes)
		story(s)
	})
}

func TestFoldedWritesAreMarked(t *testing.T) {
	streamed(t, func(s *stage) {
		s.cut(nA, nB)
		marked := s.peer(nA, nB).OutOfSync / unit.SectorsPerBit
		s.expect(marked == allBlocks/2, "%d blocks are marked", marked)
	})
}

//urbd:long
func TestFoldedEpochEnds(t *testing.T) {
	for name, by := range map[string]func(*stage){
		"flush":  func(s *stage) { s.ends(s.vol(nA).Submit(replication.OpFlush, 0, 0, false, nil), 0) },
		"pause":  func(s *stage) { s.Run(Second / 4) },
		"age":    func(s *stage) { s.stream(3*Second + Second/4) },
		"detach": func(s *stage) { s.do(nA, detaching); s.stream(Second / 4) },
	} {
		streamed(t, func(s *stage) {
			s.cues["P_BARRIER_ACK"] = func() {}
			by(s)
			s.expect(len(s.cues) == 0, "%s: the epoch goes on", name)
		})
	}
}

// Writes that take longer than an epoch's run leave nothing to fold. The peer still need not flush between them.
func TestSlowStreamKeepsItsEpoch(t *testing.T) {
	play(t, 2, func(s *stage) {
		s.primary(nA)
		flushes := hardware{150 * millisecond, millisecond, millisecond}.use(s)
		a := s.runs(nA, 0, "w")
		s.Run(4 * Second)
		s.expect(a.commits > 20 && flushes[nB] == 0, "the peer has flushed %d times for %d writes", flushes[nB], a.commits)
		a.stops = true
		s.Run(Second)
		s.expect(flushes[nB] == 1, "the peer has flushed %d times after the last write", flushes[nB])
	})
}
