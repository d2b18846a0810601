package sim

import (
	"testing"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/state"
)

// resumed is a pair whose Primary A was killed and is back, short of Connect.
func resumed(p *Pair, meanwhile func()) {
	p.Up(p.A)
	p.Up(p.B)
	p.Wait(10*Second, "connected", func() bool { return p.B.vols[0].Repl() == state.Established })
	p.Do(p.A, replication.CmdPrimary, true)
	p.Wait(60*Second, "initial sync", p.InSync)
	p.io(p.A.vols[0], 100)
	p.CheckSettled()
	p.A.Kill(false)
	p.Wait(10*Second, "loss of the peer", func() bool { return p.B.vols[0].Repl() == state.Off })
	meanwhile()
	p.A.Start(p.Conf.Res)
	p.Configure(p.A)
	p.AttachAll(p.A)
	p.Do(p.A, replication.CmdResumePrimary, false)
	p.Connect(p.A)
}

// A Primary's engine comes back and its peer did nothing meanwhile.
func TestResume(t *testing.T) {
	p := NewPair(3, DefaultPair())
	run(t, p.World, func() {
		resumed(p, func() {})
		p.Wait(10*Second, "connected", func() bool { return p.A.vols[0].Repl() >= state.Established })
		r := p.B.Command(replication.Command{Kind: replication.CmdPrimary})
		p.Until(10*Second, func() bool { return r.Done })
		if !r.Done || r.OK() {
			p.failf("the peer was promoted: %+v", r)
		}
		p.Do(p.A, replication.CmdPrimary, false)
		p.Wait(60*Second, "resync", p.InSync)
		p.io(p.A.vols[0], 100)
		p.CheckSettled()
	})
}

// Applications wait for a Primary whose engine is back, so it keeps its only good disk as any Primary does. Under
// protocol A that disk may have answered writes that the peer lacks.
func TestResumingPrimaryKeepsItsDisk(t *testing.T) {
	p := NewPair(3, DefaultPair())
	run(t, p.World, func() {
		resumed(p, p.Link.Cut)
		for _, kind := range []replication.CmdKind{replication.CmdDetach, replication.CmdInvalidate} {
			r := p.A.Command(replication.Command{Kind: kind})
			p.Wait(10*Second, cmdNames[kind], func() bool { return r.Done })
			if r.Code != state.SSNoUpToDateDisk {
				p.failf("%s: %v, want %v", cmdNames[kind], r.Code, state.SSNoUpToDateDisk)
			}
		}
		p.Do(p.A, replication.CmdSecondary, false)
		p.Do(p.A, replication.CmdDetach, false)
	})
}

// The peer took over meanwhile, wrote, and is Secondary again: its data don't
// come under an application that waits for its own.
func TestResumePeerWentOn(t *testing.T) {
	p := NewPair(4, DefaultPair())
	run(t, p.World, func() {
		resumed(p, func() {
			p.Do(p.B, replication.CmdPrimary, false)
			p.io(p.B.vols[0], 50)
			p.Do(p.B, replication.CmdSecondary, false)
		})
		before, _ := p.A.vols[0].status()
		p.Wait(10*Second, "StandAlone", func() bool { return p.A.Core.Status().Conns[0].State == state.StandAlone })
		if after, _ := p.A.vols[0].status(); after.CurrentUUID != before.CurrentUUID || after.Disk != state.UpToDate || after.Written != before.Written {
			p.failf("the peer's data came: before %+v, after %+v", before, after)
		}
	})
}

// The peer is Primary.
func TestResumePeerIsPrimary(t *testing.T) {
	p := NewPair(5, DefaultPair())
	run(t, p.World, func() {
		resumed(p, func() { p.Do(p.B, replication.CmdPrimary, false) })
		p.Wait(10*Second, "StandAlone", func() bool { return p.A.Core.Status().Conns[0].State == state.StandAlone })
		p.refuses(p.A, replication.Command{Kind: replication.CmdPrimary}, state.SSTwoPrimaries)
		p.io(p.B.vols[0], 20)
		p.Disconnect(p.A) // an administrator decides for our data
		p.Do(p.A, replication.CmdPrimary, false)
	})
}

// refuses runs a command that has to fail with a code.
func (p *Pair) refuses(n *Node, cmd replication.Command, code state.RV) {
	r := n.Command(cmd)
	p.Until(10*Second, func() bool { return r.Done })
	if !r.Done || r.Code != code {
		p.failf("node %d: %s: %+v, expected %d", n.ID, cmdNames[cmd.Kind], r, code)
	}
}

// The engine of a Primary dies that had lost its disk: the old disk does not
// come back before the peer that has the data.
func TestResumeWithoutDisk(t *testing.T) {
	p := NewPair(6, DefaultPair())
	run(t, p.World, func() {
		p.equal()
		v := p.A.vols[0]
		p.Wait(10*Second, "detach", v.Detach(false).OK)
		p.io(v, 50)
		p.A.KillEngine()
		p.Link.Cut()
		p.A.Start(p.Conf.Res)
		p.Configure(p.A)
		p.resumeExposed()
		p.Connect(p.A)
		attach := v.Attach(p.diskConf(v))
		p.Until(10*Second, func() bool { return attach.Done })
		if attach.OK() {
			p.failf("a disk without what applications wrote was attached: %+v", attach)
		}
		p.refuses(p.A, replication.Command{Kind: replication.CmdPrimary}, state.SSNoUpToDateDisk)
		p.Link.Heal()
		p.Wait(30*Second, "connected", func() bool { return v.Repl() == state.Established })
		p.Do(p.A, replication.CmdPrimary, false)
		p.A.Reissue()
		v.Attach(p.diskConf(v))
		p.Wait(60*Second, "resync", p.InSync)
		p.io(v, 50)
		p.CheckSettled()
	})
}

// equal is a pair that is in sync, A Primary.
func (p *Pair) equal() {
	p.Up(p.A)
	p.Up(p.B)
	p.Wait(10*Second, "connected", func() bool { return p.B.vols[0].Repl() == state.Established })
	p.Do(p.A, replication.CmdPrimary, true)
	p.Wait(60*Second, "initial sync", p.InSync)
	p.io(p.A.vols[0], 50)
}

func (p *Pair) resumeExposed() {
	r := p.A.Command(replication.Command{Kind: replication.CmdResumePrimary, Exposed: p.A.exposed})
	p.Wait(Second, "resume-primary", r.OK)
}

// The engine dies right after writes were completed that its failing disk did not
// take, before the peer told of a generation without it: the disk is of the
// exposed generation, and is refused all the same.
func TestResumeStrayed(t *testing.T) {
	p := NewPair(7, DefaultPair())
	run(t, p.World, func() {
		p.equal()
		a, b := p.A.vols[0], p.B.vols[0]
		a.disk.WriteErrors, a.disk.MetaErrors = 1, 1
		b.disk.Min, b.disk.Max = 50e3, 50e3
		w := a.Submit(replication.OpWrite, 8, 8, true, nil)
		p.Wait(10*Second, "a write", func() bool { return w.Done })
		if _, is, _ := p.A.Core.Shown(0); w.Errno != 0 || !is.DiskLacksWrites {
			p.failf("a write that only the peer has: errno %d, shown %+v", w.Errno, is)
		}
		p.A.KillEngine()
		p.Link.Cut()
		a.disk.WriteErrors, a.disk.MetaErrors = 0, 0
		p.A.Start(p.Conf.Res)
		p.Configure(p.A)
		p.AttachAll(p.A)
		p.Run(Second)
		p.resumeExposed()
		p.Connect(p.A)
		p.Wait(10*Second, "the disk is let go", func() bool { return a.Disk() == state.Diskless })
		attach := a.Attach(p.diskConf(a))
		p.Until(10*Second, func() bool { return attach.Done })
		if attach.OK() {
			p.failf("a disk without what applications wrote was attached: %+v", attach)
		}
		p.Link.Heal()
		p.Wait(30*Second, "connected", func() bool { return a.Repl() == state.Established })
		p.Do(p.A, replication.CmdPrimary, false)
		p.A.Reissue()
		a.Attach(p.diskConf(a))
		p.Wait(60*Second, "resync", p.InSync)
		p.io(a, 50)
		p.CheckSettled()
	})
}
