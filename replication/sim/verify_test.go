package sim

import (
	"testing"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/unit"
)

// featurePair is a connected pair in sync, A Primary.
func featurePair(seed uint64, set func(*PairConfig)) *Pair {
	conf := DefaultPair()
	conf.Sectors = 8192
	conf.Net.VerifyAlg = "crc32c"
	if set != nil {
		set(&conf)
	}
	return NewPair(seed, conf)
}

func (p *Pair) bringUp() {
	p.Up(p.A)
	p.Up(p.B)
	p.Wait(10*Second, "connected", func() bool {
		return p.A.vols[0].Repl() == state.Established && p.B.vols[0].Repl() == state.Established
	})
	p.Do(p.A, replication.CmdPrimary, true)
	p.Wait(60*Second, "initial sync", p.InSync)
}

// load keeps requests coming in a range of sectors of v until stop is called.
func (p *Pair) load(v *Volume, from, end unit.Sector) (stop func()) {
	on := true
	var next func()
	next = func() {
		if !on {
			return
		}
		n := int(p.rng.Between(1, 64))
		at := from + unit.Sector(p.rng.Intn(int(end-from)-n))
		v.Submit(replication.OpWrite, at, n, p.rng.Chance(0.1), nil)
		p.after(p.rng.Between(20e3, 2e6), next)
	}
	next()
	return func() { on = false }
}

// plant makes a sector of a node's disk different behind the back of its core.
func (v *Volume) plant(at unit.Sector) {
	v.n.w.order.writes = nil // The disk is about to lose what was written there.
	for _, c := range []*content{&v.disk.now, &v.disk.stable} {
		c.data[at] ^= 0x5555
	}
}

// verify runs an online verify to its end.
func (p *Pair) verify(n *Node, start, stop unit.Sector) {
	r := n.Command(replication.Command{Kind: replication.CmdVerify, Peer: p.Other(n).ID, Start: start, Stop: stop})
	p.Wait(10*Second, "verify begins", func() bool { return r.Done })
	if !r.OK() {
		p.failf("verify: %v %s", r.Code, r.Text)
	}
	p.Wait(120*Second, "verify ends", func() bool {
		return p.A.vols[0].Repl() == state.Established && p.B.vols[0].Repl() == state.Established
	})
}

// overwriteFindings gives B the version of A in all blocks that differ.
func (p *Pair) overwriteFindings() {
	if p.A.vols[0].OutOfSync() == 0 {
		return
	}
	r := p.A.Command(command{Kind: replication.CmdInvalidatePeer, Peer: p.B.ID, KeepBitmap: true})
	p.Wait(10*Second, "invalidate-remote", func() bool { return r.Done })
	p.Wait(60*Second, "resync", p.InSync)
	p.Run(Second)
}

// Differences are found exactly, from either side, while the Primary writes, and
// invalidate-remote repairs them.
func TestVerifyStory(t *testing.T) {
	for seed := uint64(1); seed <= 6; seed++ {
		for _, proto := range []replication.Protocol{replication.ProtocolA, replication.ProtocolC} {
			p := featurePair(seed, func(c *PairConfig) { c.Net.Protocol = proto })
			run(t, p.World, func() { p.verifyStory([]*Node{p.A, p.B}[seed%2]) })
		}
	}
}

func (p *Pair) verifyStory(by *Node) {
	p.bringUp()
	va, vb := p.A.vols[0], p.B.vols[0]
	want := uint64(0)
	for _, block := range []unit.Sector{0, 1, 77, 300, 511} {
		vb.plant(block*8 + unit.Sector(p.rng.Intn(8)))
		want += 8
	}
	stop := p.load(va, 3000, 4000)
	p.verify(by, replication.VerifyFrom, replication.VerifyFrom)
	stop()
	p.Wait(60*Second, "requests are answered", p.Quiet)
	p.Run(2 * Second)
	for _, v := range []*Volume{va, vb} {
		if got := v.OutOfSync(); got != want {
			p.failf("node %d: %d sectors out of sync, %d planted\n%s", v.n.ID, got, want, p.Dump())
		}
	}
	for _, k := range []string{"handler out-of-sync"} {
		if p.Cover[k] != 2 {
			p.failf("%s ran %d times", k, p.Cover[k])
		}
	}
	p.overwriteFindings()
	p.CheckSettled()
}

// A range only; then the rest, from where it stopped.
func TestVerifyRange(t *testing.T) {
	p := featurePair(5, nil)
	run(t, p.World, func() {
		p.bringUp()
		for _, block := range []unit.Sector{10, 100, 400} {
			p.B.vols[0].plant(block * 8)
		}
		p.verify(p.A, 50*8, 200*8)
		p.wantOutOfSync(8)
		p.verify(p.A, replication.VerifyFrom, replication.VerifyFrom)
		p.wantOutOfSync(16)
		p.verify(p.A, 0, 50*8)
		p.wantOutOfSync(24)
		p.overwriteFindings()
		p.CheckSettled()
	})
}

func (p *Pair) wantOutOfSync(n uint64) {
	p.Run(Second)
	for _, nd := range p.Nodes {
		if got := nd.vols[0].OutOfSync(); got != n {
			p.failf("node %d: %d sectors out of sync, want %d", nd.ID, got, n)
		}
	}
}

// A verify is interrupted at any moment by what may happen to a pair, under
// load, and nothing is left behind.
func TestVerifyInterrupted(t *testing.T) {
	for seed := uint64(1); seed <= 18; seed++ {
		p := featurePair(seed, func(c *PairConfig) { c.PeerDev.CPlanAhead = uint32(seed % 2 * 20); c.PeerDev.ResyncRate = 20 << 10 })
		run(t, p.World, func() {
			p.bringUp()
			p.B.vols[0].plant(4095)
			stop := p.load(p.A.vols[0], 0, 4000)
			by := []*Node{p.A, p.B}[p.rng.Intn(2)]
			by.Command(replication.Command{Kind: replication.CmdVerify, Peer: p.Other(by).ID, Start: 0, Stop: replication.VerifyFrom})
			p.Run(p.rng.Between(0, 400e6))
			p.interrupt(seed)
			p.Run(p.rng.Between(0, 3e9))
			stop()
			p.endFaults()
			p.verify(by, 0, replication.VerifyFrom)
			p.Wait(60*Second, "requests are answered", p.Quiet)
			p.overwriteFindings()
			p.CheckSettled()
		})
	}
}

// interrupt does one of the things that end what runs between two nodes.
func (p *Pair) interrupt(kind uint64) {
	switch kind % 6 {
	case 0:
		p.Link.Reset()
	case 1:
		p.Link.Cut()
	case 2:
		p.B.Kill(false)
	case 3:
		p.B.vols[0].Detach(true)
	case 4:
		p.B.Command(replication.Command{Kind: replication.CmdDisconnect, Peer: p.A.ID})
	case 5:
		p.A.vols[0].Detach(false)
	}
}

// endFaults brings everything back.
func (p *Pair) endFaults() {
	p.Link.Heal()
	if p.B.Core == nil {
		p.B.Start(p.Conf.Res)
		p.Configure(p.B)
	}
	p.Wait(60*Second, "all is well again", func() bool {
		for _, n := range p.Nodes {
			if !n.vols[0].attached {
				p.AttachAll(n)
			}
			if s := n.Core.Status().Conns[0].State; s == state.StandAlone {
				p.Connect(n)
			}
		}
		p.Run(Second)
		return p.InSync()
	})
}

// Beside a peer that keeps no findings, what a verify of two Secondaries finds is synchronised after a disconnect and
// connect, from one of them.
func TestVerifySecondaries(t *testing.T) {
	for seed := uint64(1); seed <= 4; seed++ {
		p := featurePair(seed, func(c *PairConfig) { c.Release = 0 })
		run(t, p.World, func() {
			p.bringUp()
			p.Do(p.A, replication.CmdSecondary, false)
			p.B.vols[0].plant(77 * 8)
			p.verify([]*Node{p.A, p.B}[seed%2], replication.VerifyFrom, replication.VerifyFrom)
			p.wantOutOfSync(8)
			p.Do([]*Node{p.A, p.B}[seed/2%2], replication.CmdDisconnect, false)
			p.Run(Second)
			p.Connect(p.A)
			p.Connect(p.B)
			p.Wait(60*Second, "resync", func() bool { return p.InSync() && p.A.vols[0].OutOfSync() == 0 })
			p.wantOutOfSync(0)
			if a, b := p.A.vols[0].disk.now.data[77*8], p.B.vols[0].disk.now.data[77*8]; a != b {
				p.failf("the block has %x and %x", a, b)
			}
		})
	}
}

// An idle pair verifies as fast as its disks read. Applications go first, also those that only read on the other node.
func TestVerifyIsFastAndGivesWay(t *testing.T) {
	p := featurePair(1, func(c *PairConfig) { c.Sectors, c.PeerDev = 1<<17, replication.DefaultPeerDeviceConf() })
	run(t, p.World, func() {
		p.bringUp()
		timed := func(do func()) int64 {
			p.Run(Second)
			began := p.now
			do()
			return int64(p.now - began)
		}
		verify := func() { p.verify(p.B, 0, replication.VerifyFrom) }
		reads, goesOn := int64(0), true
		var read func()
		read = func() {
			if goesOn {
				reads++
				p.A.vols[0].Submit(replication.OpRead, 0, 8, false, nil)
				p.after(1e6, read)
			}
		}
		idle := timed(verify)
		read()
		beside := timed(verify)
		goesOn = false
		t.Logf("64 MiB take %d ms alone, and %d ms beside %d reads", idle/1e6, beside/1e6, reads)
		if idle > int64(Second)/4 || beside < 5*idle {
			p.failf("64 MiB take %d ms alone, and %d ms beside reads", idle/1e6, beside/1e6)
		}
	})
}
