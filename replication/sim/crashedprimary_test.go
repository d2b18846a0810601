package sim

import (
	"fmt"
	"testing"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/state"
)

// The Primary of a pair answers a write that only its own disk has, and crashes. The write survives at every
// protocol level, however that disk meets the peer again.
func TestCrashedPrimaryKeepsItsWrites(t *testing.T) {
	crashes := []struct {
		name     string
		seed     uint64 // The seed decides whether flushes are local.
		protocol replication.Protocol
		play     func(*Pair)
	}{
		{"protocol A", 1, replication.ProtocolA, (*Pair).crashWithUnsentWrite},
		{"local flush", 3, replication.ProtocolC, (*Pair).crashWithLocalFlush},
	}
	returns := map[string]func(*Pair){"attached first": (*Pair).rebootA, "connected first": (*Pair).rebootAndAttachLate}
	for _, crash := range crashes {
		for name, comeBack := range returns {
			t.Run(crash.name+", "+name, func(t *testing.T) {
				withEachPeer(t, func(t *testing.T, set func(*PairConfig)) {
					p := featurePair(crash.seed, func(c *PairConfig) {
						set(c)
						c.Net.Protocol, c.Volatile = crash.protocol, true
					})
					run(t, p.World, func() {
						p.bringUp()
						p.Run(Second)
						crash.play(p)
						p.Run(60 * Second)
						comeBack(p)
					})
				})
			})
		}
	}
}

// A Primary ends a resync as its target, writes and crashes. The source has heard nothing of that, so DRBD's
// handshake would make it the source again.
func TestSourceMissesEndBesideCrashedPrimary(t *testing.T) {
	withEachPeer(t, func(t *testing.T, set func(*PairConfig)) {
		p := featurePair(1, func(c *PairConfig) {
			asynchronous(c)
			set(c)
		})
		run(t, p.World, func() {
			a := p.A.vols[0]
			p.bringUp()
			p.await(a.Detach(false))
			p.writeStable(a)
			p.Link.Min, p.Link.Max = 50e6, 50e6
			p.AttachAll(p.A)
			p.Wait(10*Second, "the resync", func() bool { return a.Repl() == state.SyncTarget })
			p.Wait(10*Second, "its end", func() bool { return a.Disk() == state.UpToDate })
			p.Link.Cut()
			p.Run(100e6)
			p.crashWithUnsentWrite()
			p.Run(60 * Second)
			p.rebootA()
		})
	})
}

// withEachPeer runs a test at each level whose handshake differs, with and without fencing. The nodes either know
// each other for urbd, or take each other for a kernel.
func withEachPeer(t *testing.T, test func(*testing.T, func(*PairConfig))) {
	for _, level := range []uint32{101, 118, 120, 121, 124} {
		for _, fencing := range []replication.Fencing{replication.FPDontCare, replication.FPResource} {
			for _, urbd := range []bool{false, true} {
				t.Run(fmt.Sprintf("level %d, fencing %d, urbd %v", level, fencing, urbd), func(t *testing.T) {
					test(t, func(c *PairConfig) {
						c.Level, c.Net.Fencing = level, fencing
						if urbd {
							c.speak(level)
						}
					})
				})
			}
		}
	}
}

// crashWithLocalFlush has the Primary A flush a write that stays in the cache of B's disk. Then both nodes lose
// power, and B is started again.
func (p *Pair) crashWithLocalFlush() {
	a, b := p.A.vols[0], p.B.vols[0]
	w := a.Submit(replication.OpWrite, 0, 64, false, nil)
	p.Wait(Second, "a write", func() bool { return w.Done && w.Errno == 0 })
	p.Link.Cut()
	f := a.Submit(replication.OpFlush, 0, 0, false, nil)
	p.Wait(Second, "a flush", func() bool { return f.Done && f.Errno == 0 })
	p.oracle.powerCut()
	p.A.Kill(true)
	b.disk.cache = nil // A power cut would keep a random part of it.
	p.B.Kill(true)
	if _, _, whole := p.oracle.lost(0, b.disk.now.data); whole {
		p.failf("the power cut has left the whole write on the peer's disk, so the story shows nothing")
	}
	p.B.Start(p.Conf.Res)
	p.Up(p.B)
}

// rebootAndAttachLate is rebootA, but the disk is attached only when the nodes are connected.
func (p *Pair) rebootAndAttachLate() {
	a := p.A.vols[0]
	p.A.Start(p.Conf.Res)
	p.Up(p.A)
	p.Wait(10*Second, "the attach", func() bool { return a.Disk() >= state.Consistent })
	p.await(a.Detach(false))
	p.Link.Heal()
	p.Wait(120*Second, "the connection", func() bool { return a.Repl() == state.Established })
	p.AttachAll(p.A)
	p.endsEqual()
}

// A suspended Primary loses its peer, which lacks an answered write, and is upgraded before it has begun a new
// generation. The next engine must still send that write.
func TestHandOverBeforeDueGeneration(t *testing.T) {
	withEachPeer(t, func(t *testing.T, set func(*PairConfig)) {
		p := featurePair(1, func(c *PairConfig) {
			set(c)
			c.Net.Protocol = replication.ProtocolA
		})
		run(t, p.World, func() {
			p.bringUp()
			p.Run(Second)
			p.Link.Cut()
			p.writeStable(p.A.vols[0])
			p.Do(p.A, replication.CmdSuspendIO, false)
			p.Do(p.A, replication.CmdDisconnect, true)
			p.Do(p.A, replication.CmdHandOver, false)
			p.A.KillEngine()
			p.Run(60 * Second)

			p.Link.Heal()
			p.A.Start(p.Conf.Res)
			p.Configure(p.A)
			p.AttachAll(p.A)
			p.A.Command(replication.Command{Kind: replication.CmdResumePrimary, Exposed: p.A.exposed})
			p.Connect(p.A)
			if p.Conf.Level == 120 && p.Conf.Net.Fencing == replication.FPResource && p.Link.Release == 0 {
				// DRBD's handshake at this level prefers the UpToDate disk to the Consistent one. A Primary refuses that.
				p.Run(10 * Second)
				if conn := p.A.Core.Status().Conns[0].State; conn != state.StandAlone {
					p.failf("the connection is %v", conn)
				}
				p.oracle.check(p.World, 0, p.A.vols[0].disk.now.data, "the Primary")
				return
			}
			p.Wait(60*Second, "in sync", p.InSync)
			p.Do(p.A, replication.CmdPrimary, false)
			p.A.Reissue()
			p.endsEqual()
		})
	})
}
