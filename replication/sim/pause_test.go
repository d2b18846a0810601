package sim

import (
	"testing"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/state"
)

// Resyncs are paused and resumed by either side, by administrators and by
// resync-after, at any moment, under load and over cuts; they end when nobody
// wants a pause any more.
func TestPauseStory(t *testing.T) {
	for seed := uint64(1); seed <= 20; seed++ {
		p := featurePair(seed, func(c *PairConfig) {
			c.PeerDev.ResyncRate, c.PeerDev.CPlanAhead = 8<<10, 0
			c.Net.CsumsAlg = []string{"", "sha1"}[seed%2]
		})
		run(t, p.World, func() {
			p.bringUp()
			stop := p.load(p.A.vols[0], 0, 8000)
			p.Do(p.B, replication.CmdInvalidate, false)
			for i := range 8 {
				n := p.Nodes[p.rng.Intn(2)]
				kind := []replication.CmdKind{replication.CmdPauseSync, replication.CmdResumeSync, replication.CmdResyncAfter}[p.rng.Intn(3)]
				n.Command(replication.Command{Kind: kind, Peer: p.Other(n).ID, Force: p.rng.Chance(0.5)})
				p.Run(p.rng.Between(0, 200e6))
				if i == 5 {
					p.interrupt(seed % 3)
					p.Run(p.rng.Between(0, 1e9))
					p.revive()
				}
			}
			stop()
			p.rates(400 << 10)
			for _, n := range p.Nodes {
				n.Command(replication.Command{Kind: replication.CmdResumeSync, Peer: p.Other(n).ID})
				n.Command(replication.Command{Kind: replication.CmdResyncAfter})
			}
			p.Wait(60*Second, "in sync", p.InSync)
			p.Wait(60*Second, "requests are answered", p.Quiet)
			p.Run(Second)
			p.CheckSettled()
		})
	}
}

// rates changes the options of the target while it synchronises; the source
// learns of it by P_SYNC_PARAM.
func (p *Pair) rates(kib uint32) {
	conf := p.Conf.PeerDev
	conf.ResyncRate, conf.CPlanAhead = kib, 0
	for _, n := range p.Nodes {
		n.Command(replication.Command{Kind: replication.CmdPeerDeviceOpts, Peer: p.Other(n).ID, PeerDev: &conf})
	}
}

// A paused resync stands still, on both sides, and says why.
func TestPause(t *testing.T) {
	p := featurePair(1, func(c *PairConfig) { c.PeerDev.ResyncRate, c.PeerDev.CPlanAhead = 1<<10, 0 })
	run(t, p.World, func() {
		p.bringUp()
		p.Do(p.B, replication.CmdInvalidate, false)
		p.Run(Second)
		p.Do(p.A, replication.CmdPauseSync, false)
		p.Wait(Second, "paused", func() bool {
			return p.A.vols[0].Repl() == state.PausedSyncS && p.B.vols[0].Repl() == state.PausedSyncT
		})
		_, a := p.A.vols[0].status()
		_, b := p.B.vols[0].status()
		if !a.UserISP || a.PeerISP || b.UserISP || !b.PeerISP {
			p.failf("%+v, %+v", a, b)
		}
		p.Run(Second / 2)
		left := p.B.vols[0].OutOfSync()
		p.Run(5 * Second)
		if now := p.B.vols[0].OutOfSync(); now != left {
			p.failf("it went on while paused: %d, %d", left, now)
		}
		p.Do(p.A, replication.CmdResumeSync, false)
		p.Wait(60*Second, "in sync", p.InSync)
		p.Run(Second)
		p.CheckSettled()
	})
}

// A node's pause ends just as the first packet of a connection arrives that has come up during the pause.
func TestFirstPacketDoesNotOvertakeItsConnection(t *testing.T) {
	if l := RunCluster(Options{Seed: 300004340}); l.Fail != nil {
		t.Error(l.Fail.What)
	}
}
