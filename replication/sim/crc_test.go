package sim

import (
	"testing"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/unit"
)

// plantWithSameCRC changes a block behind the back of the core, and leaves its CRC as it is.
func (v *Volume) plantWithSameCRC(block unit.Sector) {
	v.n.w.order.writes = nil // The disk is about to lose what was written there.
	v.plant(block * unit.SectorsPerBit)
	v.plant(block*unit.SectorsPerBit + 1)
}

// eachCRCPair plays a story with each CRC, between two urbd and with the features of a kernel.
func eachCRCPair(t *testing.T, story func(p *Pair, isKernel bool)) {
	for i, alg := range []string{"crc32c", "crc32", "crct10dif-pclmul"} {
		for _, isKernel := range []bool{false, true} {
			p := featurePair(uint64(i+1), func(c *PairConfig) {
				c.Net.VerifyAlg, c.Net.CsumsAlg = alg, alg
				if isKernel {
					c.Release = 0
				}
			})
			run(t, p.World, func() {
				p.bringUp()
				p.io(p.A.vols[0], 50)
				story(p, isKernel)
			})
		}
	}
}

func TestResyncCopiesABlockWithAnEqualCRC(t *testing.T) {
	eachCRCPair(t, func(p *Pair, isKernel bool) {
		p.B.vols[0].plantWithSameCRC(7)
		p.Cover = Coverage{}
		p.fullSync()
		if n := p.Cover["sent P_RS_DATA_REPLY"]; !isKernel && n != 1 {
			p.failf("%d ranges were sent, and one differs", n)
		}
		p.CheckSettled()
	})
}

func TestVerifyFindsABlockWithAnEqualCRC(t *testing.T) {
	eachCRCPair(t, func(p *Pair, isKernel bool) {
		for _, by := range p.Nodes {
			p.B.vols[0].plantWithSameCRC(7)
			p.Cover = Coverage{}
			stop := p.load(p.A.vols[0], 3000, 4000)
			p.verify(by, 0, replication.VerifyFrom)
			stop()
			p.Wait(60*Second, "requests are answered", p.Quiet)
			p.wantOutOfSync(unit.SectorsPerBit)
			if n := p.Cover["sent P_DATA_REPLY"]; !isKernel && n != 0 {
				p.failf("%d blocks were fetched from a peer that can send a better digest", n)
			}
			p.overwriteFindings()
			p.CheckSettled()
		}
	})
}
