package sim

import (
	"testing"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/unit"
)

// fullSync makes B the target of a resync of everything.
func (p *Pair) fullSync() {
	p.Do(p.B, replication.CmdInvalidate, false)
	p.Wait(120*Second, "full resync", p.InSync)
}

// A resync by checksums sends what differs, and only that.
func TestCSumStory(t *testing.T) {
	for seed := uint64(1); seed <= 6; seed++ {
		p := featurePair(seed, func(c *PairConfig) { c.Net.CsumsAlg = "sha1"; c.Disk.RSDiscardGran = uint32(seed % 2 * 65536) })
		run(t, p.World, func() {
			p.bringUp()
			p.io(p.A.vols[0], 50)
			p.Cover = Coverage{}
			p.fullSync()
			if n := p.Cover["sent P_RS_DATA_REPLY"]; n != 0 || p.Cover["sent P_CSUM_RS_REQUEST"] == 0 {
				p.failf("%d blocks were sent, all are equal", n)
			}
			for _, at := range []unit.Sector{0, 2048, 8191} {
				p.B.vols[0].plant(at)
			}
			p.fullSync()
			if n := p.Cover["sent P_RS_DATA_REPLY"]; n != 3 {
				p.failf("%d blocks were sent, 3 differ", n)
			}
			stop := p.load(p.A.vols[0], 0, 8000)
			p.fullSync()
			stop()
			p.Wait(60*Second, "requests are answered", p.Quiet)
			p.Run(Second)
			p.CheckSettled()
		})
	}
}

// csums-after-crash-only.
func TestCSumAfterCrash(t *testing.T) {
	p := featurePair(3, func(c *PairConfig) { c.Net.CsumsAlg = "sha1"; c.Net.CsumsCrash = true })
	run(t, p.World, func() {
		p.bringUp()
		p.fullSync()
		if p.Cover["sent P_CSUM_RS_REQUEST"] != 0 {
			p.failf("checksums though nobody crashed")
		}
		p.io(p.A.vols[0], 20)
		p.A.Kill(false)
		p.Wait(20*Second, "loss of the peer", func() bool { return p.B.vols[0].Repl() == state.Off })
		p.Do(p.B, replication.CmdPrimary, false)
		p.io(p.B.vols[0], 20)
		p.A.Start(p.Conf.Res)
		p.Up(p.A)
		p.Wait(60*Second, "resync", p.InSync)
		if p.Cover["sent P_CSUM_RS_REQUEST"] == 0 {
			p.failf("no checksums after the crash of a Primary")
		}
		p.Run(Second)
		p.CheckSettled()
	})
}

// A thin resync does not send zeroes, and leaves none of the target's old data
// where there should be some.
func TestThinStory(t *testing.T) {
	for seed := uint64(1); seed <= 6; seed++ {
		p := featurePair(seed, func(c *PairConfig) { c.Disk.RSDiscardGran = []uint32{4096, 65536, 1 << 20}[seed%3]; c.Sectors = 10000 })
		run(t, p.World, func() {
			p.bringUp()
			for range 20 {
				p.B.vols[0].plant(unit.Sector(p.rng.Intn(10000)))
			}
			stop := p.load(p.A.vols[0], 0, 2000)
			p.Cover = Coverage{}
			p.fullSync()
			stop()
			if p.Cover["sent P_RS_THIN_REQ"] == 0 || p.Cover["sent P_RS_DEALLOCATED"] == 0 || p.Cover["sent P_RS_DATA_REPLY"] == 0 {
				p.failf("thin requests %d, deallocated %d, data %d", p.Cover["sent P_RS_THIN_REQ"], p.Cover["sent P_RS_DEALLOCATED"], p.Cover["sent P_RS_DATA_REPLY"])
			}
			p.Wait(60*Second, "requests are answered", p.Quiet)
			p.Run(Second)
			p.CheckSettled()
		})
	}
}

// A resync of any kind is interrupted at any moment, and goes on.
//
//urbd:long
func TestResyncInterrupted(t *testing.T) {
	for seed := uint64(1); seed <= 24; seed++ {
		p := featurePair(seed, func(c *PairConfig) {
			c.Net.CsumsAlg = []string{"", "sha1"}[seed/2%2]
			c.Disk.RSDiscardGran = uint32(seed % 2 * 16384)
			c.PeerDev.ResyncRate, c.PeerDev.CPlanAhead = 8<<10, 0
		})
		run(t, p.World, func() {
			p.bringUp()
			for range 20 {
				p.B.vols[0].plant(unit.Sector(p.rng.Intn(8192)))
			}
			stop := p.load(p.A.vols[0], 0, 8000)
			p.Do(p.B, replication.CmdInvalidate, false)
			for i := range uint64(3) {
				p.Run(p.rng.Between(0, 400e6))
				p.interrupt([]uint64{0, 1, 2, 4}[(seed+i)%4])
				p.Run(p.rng.Between(0, 3e9))
				p.revive()
			}
			stop()
			p.endFaults()
			p.Wait(60*Second, "requests are answered", p.Quiet)
			p.Run(Second)
			p.CheckSettled()
		})
	}
}

// revive starts what died and connects again, and waits for nothing.
func (p *Pair) revive() {
	p.Link.Heal()
	if p.B.Core == nil {
		p.B.Start(p.Conf.Res)
		p.Up(p.B)
	}
	for _, n := range p.Nodes {
		if n.Core.Status().Conns[0].State == state.StandAlone {
			p.Connect(n)
		}
	}
}
