package sim

import (
	"strings"
	"testing"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/unit"
	"github.com/urbd/urbd/replication/uuid"
)

// These tests check that each exception of the checks reaches no further than its reason. The cores make no such mistakes,
// so the tests invent their reports or damage their disks.

// objection returns what the checks say about f, or "" if they let it pass.
func objection(f func()) (what string) {
	defer func() {
		switch r := recover().(type) {
		case nil:
		case *Failure:
			what = r.What
		default:
			panic(r)
		}
	}()
	f()
	return ""
}

// wantObjection fails the story unless the checks object to f with some text.
func (w *World) wantObjection(text string, f func()) {
	if got := objection(f); !strings.Contains(got, text) {
		w.failf("the judges say %q, want %q", got, text)
	}
}

func (n *Node) claimLostWrites(vol int) {
	n.transition(&replication.Transition{Kind: replication.StWritesLost, Vol: vol, Conn: -1})
}

// withUsedPair plays a story on a pair with two volumes and an oracle for each node. A is Primary, and has written to both.
func withUsedPair(t *testing.T, story func(*Pair)) {
	p := featurePair(1, func(c *PairConfig) {
		c.Volumes, c.Volatile = 2, true
		c.PeerDev.ResyncRate, c.PeerDev.CPlanAhead = 1024, 0
	})
	p.truths = newTruths(p)
	run(t, p.World, func() {
		p.bringUp()
		for _, v := range p.A.vols {
			p.writeStable(v)
		}
		story(p)
	})
}

func TestPowerCutExcusesFailedFlushesOnlyUntilTheNextWrite(t *testing.T) {
	withUsedPair(t, func(p *Pair) {
		p.B.Kill(true)
		p.B.Start(p.Conf.Res)
		p.Up(p.B)
		p.Wait(60*Second, "the return", func() bool { return p.B.vols[0].Repl() == state.Established && p.InSync() })
		p.A.claimLostWrites(0)
		p.writeStable(p.A.vols[0])
		p.wantObjection("fails the flushes of volume 0", func() { p.A.claimLostWrites(0) })
		p.A.claimLostWrites(1)
	})
}

func TestFailedFlushExcusesNoOtherVolume(t *testing.T) {
	withUsedPair(t, func(p *Pair) {
		p.B.vols[0].disk.failFlush(0)
		p.A.claimLostWrites(0)
		p.wantObjection("fails the flushes of volume 1", func() { p.A.claimLostWrites(1) })
	})
}

// restartApart kills A, and brings it up again out of B's reach. A then has to have a bitmap UUID in volume 0.
func (p *Pair) restartApart() {
	p.Link.Cut()
	p.A.Kill(false)
	p.A.Start(p.Conf.Res)
	p.Up(p.A)
	p.Run(Second)
	if _, peer := p.A.vols[0].status(); peer.BitmapUUID == 0 {
		p.failf("A has no bitmap UUID\n%s", p.Dump())
	}
}

func (n *Node) claimSplitBrain(vol int) {
	n.transition(&replication.Transition{Kind: replication.StConn, Vol: -1, Why: uuid.ReasonSplitBrain.String()})
	n.handler(replication.Handler{Name: "split-brain", Vol: vol})
}

func TestDeathAfterWritingAloneExcusesNoSplitBrain(t *testing.T) {
	withUsedPair(t, func(p *Pair) {
		p.Link.Cut()
		p.Link.Reset()
		p.Run(Second)
		p.writeStable(p.A.vols[0])
		p.restartApart()
		p.wantObjection("only one node was Primary", func() { p.A.claimSplitBrain(0) })
	})
}

func TestDeadSourceExcusesSplitBrainOnlyInItsVolume(t *testing.T) {
	withUsedPair(t, func(p *Pair) {
		p.B.Command(command{Kind: replication.CmdInvalidate, Vol: 0})
		p.Wait(10*Second, "a resync", func() bool { return p.A.vols[0].Repl() == state.SyncSource })
		p.Run(Second / 2)
		p.restartApart()
		p.A.claimSplitBrain(0)
		p.wantObjection("split brain in volume 1", func() { p.A.claimSplitBrain(1) })
	})
}

// B loses its power with one write in its cache. Two other writes are not flushed either, but B's disks have them stable.
func TestPowerCutExcusesOnlyTheWritesInItsCache(t *testing.T) {
	playWithoutRecovery(t, 3, func(s *stage) {
		a, b := s.Nodes[nA], s.Nodes[nB]
		s.primary(nA)
		write := func(vol, block int) *operation {
			op := a.vols[vol].Submit(replication.OpWrite, unit.Bit(block).Sector(), 1, false, nil)
			s.ends(op, 0)
			return op
		}
		otherVolume, otherBlock := write(1, 1), write(0, 2)
		for _, v := range b.vols {
			v.disk.flush(len(v.disk.cache))
		}
		cached := write(0, 1)
		(&clusterRun{Cluster: s.Cluster}).kill(b, true)

		checkWithout := func(op *operation) {
			data := a.vols[op.vol].disk.now.clone().data
			data[op.sector] = 0
			s.oracle.check(s.World, op.vol, data, "a disk")
		}
		checkWithout(cached)
		s.wantObjection("write was lost", func() { checkWithout(otherVolume) })
		s.wantObjection("write was lost", func() { checkWithout(otherBlock) })

		// The Primary has its own disk, so even the write in B's cache has to stay readable there.
		a.vols[0].disk.now.data[cached.sector] = 0
		s.wantObjection("not what was written last", func() { s.ends(s.submit(nA, replication.OpRead, 1), 0) })
	}, twoVolumes, func(s *stage) { withVolatileCaches(&s.Conf) })
}
