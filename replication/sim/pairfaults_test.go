package sim

import (
	"fmt"
	"testing"

	"github.com/urbd/urbd/internal/release"
	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/transport/wire"
)

// inBothDialects plays a story on a small pair, in DRBD 8.4's dialect and in DRBD 9's. It plays the latter by urbd's
// rules, and by those that hold beside a kernel.
func inBothDialects(t *testing.T, set func(*PairConfig), story func(p *Pair)) {
	for _, d := range []dialect{{Version: 101, Release: release.Current}, {Version: 124, Release: release.Current}, {Version: 124}} {
		t.Run(fmt.Sprintf("level %d, release %d", d.Version, d.Release), func(t *testing.T) {
			for seed := uint64(1); seed <= 3; seed++ {
				p := featurePair(seed, func(c *PairConfig) {
					c.Level, c.Release = d.Version, d.Release
					if set != nil {
						set(c)
					}
				})
				run(t, p.World, func() { story(p) })
			}
		})
	}
}

// await runs until a command has succeeded.
func (p *Pair) await(r *Pending) { p.Wait(60*Second, cmdNames[r.kind], r.OK) }

// writeStable writes the first block with FUA, and waits for the answer.
func (p *Pair) writeStable(v *Volume) {
	w := v.Submit(replication.OpWrite, 0, 8, true, nil)
	p.Wait(10*Second, "a write", func() bool { return w.Done && w.Errno == 0 })
}

// endsEqual waits until the pair is in sync, and checks both disks.
func (p *Pair) endsEqual() {
	p.Wait(120*Second, "in sync", p.InSync)
	p.Run(3 * Second)
	p.CheckSettled()
}

// streamOf returns the stream on which a node sends.
func streamOf(n *Node, which wire.Stream) *stream { return &n.peers[0].end.out[streamIndex(which)] }

// Two disks that differ are attached at any moment of the handshake. They are compared all the same.
func TestAttachDuringHandshake(t *testing.T) {
	const latency = 10e6
	for delay := int64(0); delay <= 3*latency; delay += latency / 2 {
		t.Run(fmt.Sprintf("after %d ms", delay/1e6), func(t *testing.T) {
			inBothDialects(t, nil, func(p *Pair) {
				a, b := p.A.vols[0], p.B.vols[0]
				p.bringUp()
				p.Do(p.A, replication.CmdDisconnect, false)
				p.writeStable(a)
				p.Do(p.A, replication.CmdSecondary, false)
				p.await(a.Detach(false))
				p.await(b.Detach(false))
				p.Link.Min, p.Link.Max = latency, latency
				p.Connect(p.A)
				p.Connect(p.B)
				p.Wait(30*Second, "the streams", func() bool { return p.A.peers[0].end != nil && p.A.peers[0].end.up })
				p.Run(delay)
				p.AttachAll(p.A)
				p.AttachAll(p.B)
				p.endsEqual()
			})
		})
	}
}

// asynchronous is protocol A, with room to grow, and with meta data that don't record the peer's disk.
func asynchronous(c *PairConfig) {
	c.MD = md.V08
	c.Net.Protocol, c.Sectors, c.Disk.DiskSize = replication.ProtocolA, 8192, 4096
}

// crashWithUnsentWrite has the Primary A answer a write that B never gets, and lose power.
func (p *Pair) crashWithUnsentWrite() {
	p.Link.Cut()
	p.writeStable(p.A.vols[0])
	p.oracle.powerCut()
	p.A.Kill(true)
}

// rebootA ends the story of crashWithUnsentWrite: the write must survive.
func (p *Pair) rebootA() {
	p.Link.Heal()
	p.A.Start(p.Conf.Res)
	p.Up(p.A)
	p.endsEqual()
}

// A Secondary is resized while its Primary dies. It grows alone only by force, and its claim to the
// new space does not make it the source of the blocks that the Primary wrote last.
func TestResizeBesideCrashedPrimary(t *testing.T) {
	for _, force := range []bool{false, true} {
		t.Run(fmt.Sprint("force ", force), func(t *testing.T) {
			inBothDialects(t, asynchronous, func(p *Pair) {
				p.bringUp()
				p.Run(Second)
				p.crashWithUnsentWrite()
				resize := replication.Command{Kind: replication.CmdResize, Size: p.Conf.Sectors, Force: force}
				p.sizes[0] = p.Conf.Sectors
				r := p.B.Command(resize)
				p.Wait(120*Second, "the resize ends, and the peer is missed", func() bool { return r.Done && p.B.vols[0].Repl() == state.Off })
				if d, _ := p.B.vols[0].status(); !force && p.Conf.Level > 101 && d.Size == p.Conf.Sectors {
					p.failf("the volume grew without the peer")
				}
				p.await(p.B.Command(resize))
				p.rebootA()
			})
		})
	}
}

// A write has lost a conflict and waits to be tried again when its node hands over, or is demoted by
// force. The write is on both disks before the command ends.
func TestLostConflictEndsBeforeItsPrimary(t *testing.T) {
	for _, kind := range []replication.CmdKind{replication.CmdHandOver, replication.CmdSecondary} {
		t.Run(cmdNames[kind], func(t *testing.T) {
			inBothDialects(t, func(c *PairConfig) { c.Net.TwoPrimaries = true }, func(p *Pair) {
				p.bringUpBoth()
				loser, winner := p.A, p.B
				if loser.peers[0].resolve {
					loser, winner = winner, loser
				}
				p.Link.Cut()
				winner.vols[0].Submit(replication.OpWrite, 0, 16, false, nil)
				loser.vols[0].Submit(replication.OpWrite, 8, 16, false, nil)
				p.Run(50e6)
				r := loser.Command(replication.Command{Kind: kind, Force: true})
				loser.vols[0].Submit(replication.OpWrite, 64, 8, false, nil) // It comes too late, and blocks the door.
				p.Link.Heal()
				p.await(r)
				if p.Cover["sent P_RETRY_WRITE"] == 0 {
					p.failf("there was no conflict")
				}
				p.Run(Second)
				if at := differing(p.A.vols[0].disk.now.data, p.B.vols[0].disk.now.data).first(); at >= 0 {
					p.failf("the disks differ in block %d", at)
				}
			})
		})
	}
}

// A target detaches in a resync and attaches again. Its refusals of the first resync's blocks reach the
// source during the second resync. Afterwards both agree that the target is UpToDate.
func TestRefusalsOfAnEarlierResync(t *testing.T) {
	inBothDialects(t, func(c *PairConfig) { c.PeerDev.ResyncRate, c.PeerDev.CPlanAhead = 4<<10, 0 }, func(p *Pair) {
		a, b := p.A.vols[0], p.B.vols[0]
		p.bringUp()
		p.Link.Min, p.Link.Max = 5e6, 5e6
		p.B.Command(replication.Command{Kind: replication.CmdInvalidate})
		p.Wait(10*Second, "the resync", func() bool { return a.Repl() == state.SyncSource && b.Repl() == state.SyncTarget })
		p.Run(150e6)
		p.Wait(10*Second, "requests on their way", func() bool { return streamOf(p.B, wire.Data).wire.len() > 0 })
		streamOf(p.B, wire.Control).last = p.now + 300e6
		p.await(b.Detach(true))
		p.Run(20e6)
		p.AttachAll(p.B)
		p.Wait(10*Second, "the second resync", func() bool { return b.Disk() == state.UpToDate })
		if p.Cover["sent P_RS_NEG_ACK"]+p.Cover["sent P_NEG_ACK"] == 0 {
			p.failf("nothing was refused")
		}
		p.writeStable(a)
		p.endsEqual()
	})
}

// A disk has passed an error on, and has missed a write since. The resync of a resize must not make it
// UpToDate without that write.
func TestResizeBesideInconsistentDisk(t *testing.T) {
	passOn := func(c *PairConfig) { c.Sectors, c.Disk.DiskSize, c.Disk.OnIOError = 8192, 4096, replication.EPPassOn }
	for bad, name := range []string{"the Primary's", "the Secondary's"} {
		t.Run(name, func(t *testing.T) {
			inBothDialects(t, passOn, func(p *Pair) {
				p.bringUp()
				a, v := p.A.vols[0], p.Nodes[bad].vols[0]
				v.disk.full = true
				p.writeStable(a)
				v.disk.full = false
				p.Run(Second)
				w := a.Submit(replication.OpWrite, 64, 8, true, nil)
				p.Wait(10*Second, "a write", func() bool { return w.Done && w.Errno == 0 })
				resize := replication.Command{Kind: replication.CmdResize, Size: p.Conf.Sectors}
				p.sizes[0] = p.Conf.Sectors
				for _, n := range p.Nodes { // A node may refuse, so both try.
					n.Command(resize)
					p.Run(30 * Second)
				}
				if v.Disk() != state.UpToDate {
					p.Link.Reset() // Only a handshake begins the resync.
				}
				p.Wait(120*Second, "in sync", p.InSync)
				p.await(p.A.Command(resize))
				p.endsEqual()
			})
		})
	}
}

// The target's answer to invalidate-remote overtakes a P_STATE that it has sent before. The source must not take
// that state for the end of the resync, and its own disk for the one that lacks blocks.
func TestStateFromBeforeTheResync(t *testing.T) {
	inBothDialects(t, func(c *PairConfig) { c.PeerDev.ResyncRate, c.PeerDev.CPlanAhead = 4<<10, 0 }, func(p *Pair) {
		a := p.A.vols[0]
		p.bringUp()
		p.Run(Second)
		p.Link.Min, p.Link.Max = 5e6, 5e6
		streamOf(p.B, wire.Data).last = p.now + 100e6
		p.B.Command(replication.Command{Kind: replication.CmdPauseSync, Peer: p.A.ID})
		p.await(p.B.Command(replication.Command{Kind: replication.CmdResumeSync, Peer: p.A.ID}))
		p.A.Command(replication.Command{Kind: replication.CmdInvalidatePeer, Peer: p.B.ID})
		p.Wait(10*Second, "the resync", func() bool { return a.Repl().IsSource() })
		p.Run(20e6)
		streamOf(p.B, wire.Control).last = p.now + 400e6 // The first request arrives before the answer to any ping.
		p.Wait(60*Second, "its end", func() bool { return a.Repl() == state.Established })
		if a.Disk() != state.UpToDate {
			p.failf("the source's disk is %v", a.Disk())
		}
		p.endsEqual()
	})
}
