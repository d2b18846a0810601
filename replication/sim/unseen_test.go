package sim

import (
	"testing"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/state"
)

// A Primary loses its peer. The superblock with its next generation reaches the disk, but the write reports an
// error. The daemon is then replaced, and applications go on with the peer's data. No application has seen that
// generation, so the disk is no split brain when it is attached again.
func TestGenerationOfAFailedSuperblockWrite(t *testing.T) {
	inBothDialects(t, nil, func(p *Pair) {
		p.equal()
		a := p.A.vols[0]
		p.writeStable(a)
		p.Run(Second)
		old := a.gen()
		var next uint64
		p.moved = func(n *Node, t *replication.Transition) {
			if n == p.A && t.Kind == replication.StCurrentUUID {
				next = a.gen()
			}
		}
		a.meta.MetaErrors = 1
		p.Link.Cut()
		p.Link.Reset()
		p.Wait(10*Second, "the disk fails", func() bool { return a.Disk() == state.Diskless })
		p.moved, a.meta.MetaErrors = nil, 0
		a.editMD(func(s *md.Superblock) { s.CurrentUUID, s.Peers[p.B.ID].BitmapUUID = next|1, old|1 })

		for range 2 {
			p.A.KillEngine()
			p.A.Start(p.Conf.Res)
			p.Configure(p.A)
			p.resumeExposed()
		}
		p.Connect(p.A)
		p.Link.Heal()
		p.Wait(30*Second, "connected", func() bool { return a.Repl() == state.Established })
		p.Do(p.A, replication.CmdPrimary, false)
		p.A.Reissue()
		p.writeStable(a)
		p.await(a.Attach(p.diskConf(a)))
		p.endsEqual()
	})
}
