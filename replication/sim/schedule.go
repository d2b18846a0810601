package sim

import (
	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/unit"
)

// begin brings both nodes up and promotes node A. It either starts the first resync, or skips that resync with
// new-current-uuid --clear-bitmap.
func (s *Story) begin() {
	s.Up(s.A)
	s.Up(s.B)
	s.Wait(30*Second, "first connect", func() bool { return s.allRepl(state.Established) })
	if s.dice.Chance(0.3) {
		for _, v := range s.A.vols {
			r := s.A.Command(replication.Command{Kind: replication.CmdNewCurrentUUID, Vol: int(v.num), ClearBitmap: true})
			s.Wait(30*Second, "new-current-uuid", func() bool { return r.Done })
		}
		s.Wait(30*Second, "skipped sync", s.InSync)
		s.Do(s.A, replication.CmdPrimary, false)
	} else {
		s.B.leaveOldData()
		s.Do(s.A, replication.CmdPrimary, true)
	}
	s.solo = [2]bool{true, false}
}

func (s *Story) allRepl(r state.Repl) bool {
	for _, n := range s.Nodes {
		for _, v := range n.vols {
			if v.Repl() != r {
				return false
			}
		}
	}
	return true
}

// trouble plays one chapter of a run, which is a few dozen steps. At each step the applications make
// requests, and a fault or a command may happen.
func (s *Story) trouble() {
	for range 20 + s.dice.Intn(60) {
		s.know()
		s.applications()
		s.corruptChecksummedBlocks()
		if s.dice.Chance(0.25) {
			s.something()
		}
		s.Run([]int64{1e5, 1e6, 20e6, 300e6, 2e9}[s.dice.Intn(5)])
	}
}

// know updates s.solo, which says which nodes have every acknowledged write. It does nothing without a Primary.
func (s *Story) know() {
	if p := s.Primary(); p != nil {
		s.ask(p)
	}
}

// ask sets s.solo from the states that the Primary p sees. p may also have just been demoted, because no node knows
// better until there is another Primary.
func (s *Story) ask(p *Node) {
	mine, peers := s.view(p)
	i := int(p.ID)
	s.solo[i] = mine
	s.solo[1-i] = peers && s.Conf.Net.Protocol == replication.ProtocolC
}

// view reports whether n sees all its own disks as UpToDate, and whether it sees all its peer's disks as UpToDate and
// Established. A peer that has refused a write does not count as UpToDate, so the operator does not fail over to it.
func (s *Story) view(n *Node) (mine, peers bool) {
	mine, peers = true, true
	for _, v := range n.vols {
		d, p := v.status()
		mine = mine && d.Disk == state.UpToDate
		// After a refused write, the peer's new disk state may still be on its way.
		hasRefusedWrite := p.OutOfSync > p.OnlyFound && p.BitmapUUID != 0
		peers = peers && p.Disk == state.UpToDate && p.Repl == state.Established && !hasRefusedWrite
	}
	return mine, peers
}

// Primary returns the node that is Primary, nil if there is none.
func (s *Story) Primary() *Node {
	for _, n := range s.Nodes {
		if n.Core != nil && n.Core.Primary() {
			return n
		}
	}
	return nil
}

// applications submits a few random requests to the block devices of the Primary, or of both Primaries.
func (s *Story) applications() {
	p := s.Primary()
	if p == nil {
		return
	}
	for range 1 + s.dice.Intn(12) {
		p = s.eitherPrimary(p)
		if s.dice.Chance(s.load) && p.open() {
			s.randomRequest(p.vols[s.dice.Intn(len(p.vols))], s.dice)
		}
	}
}

// randomRequest submits a random request, and reports whether the volume took it. Many requests go to the first
// sectors, so that they overlap.
func (p *Pair) randomRequest(v *Volume, rng *Rand) bool {
	d, _ := v.status()
	size := int(d.Size)
	if size < 4096 {
		return false // The size is not known yet.
	}
	n := int(rng.Between(1, 64))
	if rng.Chance(0.05) {
		n = int(rng.Between(1, 2048))
	}
	s := unit.Sector(rng.Intn(size - n))
	if rng.Chance(0.5) {
		n = 8 * (1 + n/16)
		s &^= 7
	}
	if rng.Chance(0.4) {
		s %= 256
	}
	s = min(s, unit.Sector(size-n))
	op := replication.OpWrite
	switch rng.Intn(12) {
	case 0, 1, 2:
		op = replication.OpRead
	case 3:
		op = replication.OpFlush
	case 4:
		op = replication.OpDiscard
	case 5:
		op = replication.OpWriteZeroes
	}
	if op = v.logged(op, rng); op == replication.OpFlush {
		n, s = 0, 0
	}
	if p.largeRanges && n > 48 && (op == replication.OpDiscard || op == replication.OpWriteZeroes) {
		n = min(n*160, size-int(s), 3*int(unit.SectorsPerExtent))
	}
	return v.Submit(op, s, n, wantsFUA(op, s, rng), nil) != nil
}

// something causes one random fault, repair or command of an operator.
func (s *Story) something() {
	n := s.Nodes[s.dice.Intn(2)]
	v := n.vols[s.dice.Intn(len(n.vols))]
	peer := s.Other(n).ID
	what := s.dice.Intn(22)
	if what <= 4 {
		s.endDiskErrors() // A disk error together with a second fault may lose data.
	}
	switch what {
	case 0, 1:
		s.Link.Cut()
		if s.dice.Chance(0.5) {
			s.after(s.dice.Between(1e6, 20e9), s.Link.Heal)
		}
	case 2:
		s.Link.Heal()
	case 3:
		s.Link.Reset()
	case 4:
		s.kill(n)
	case 5, 6:
		s.restart(n)
	case 7:
		// A node whose I/O waits for a new engine stays connected, because disconnecting it would be a decision for its
		// data.
		if n.exposed == nil {
			s.Disconnect(n)
		}
	case 8, 9:
		if n.Core != nil {
			s.Connect(n)
		}
	case 10:
		if n.Core != nil && v.attached {
			v.Detach(false)
		}
	case 11, 12:
		if n.Core != nil && !v.attached {
			v.Attach(s.diskConf(v))
		}
	case 13:
		if o := s.Other(n); n.Core != nil && o.Core != nil && o.Core.Primary() && s.solo[o.ID] && !s.rivals(n) {
			n.Command(replication.Command{Kind: replication.CmdInvalidate, Vol: int(v.num)})
		}
	case 14:
		kind := []replication.CmdKind{replication.CmdPauseSync, replication.CmdResumeSync}[s.dice.Intn(2)]
		n.Command(replication.Command{Kind: kind, Vol: int(v.num), Peer: peer})
	case 15:
		kind := []replication.CmdKind{replication.CmdSuspendIO, replication.CmdResumeIO, replication.CmdResumeIO}[s.dice.Intn(3)]
		n.Command(replication.Command{Kind: kind})
	case 16:
		s.swap()
	case 17:
		s.failOver()
	case 18:
		if s.errors {
			s.breakDisk(v)
		}
	case 20:
		s.resize(n, v)
	case 21:
		s.netOptions(n)
	case 19:
		if n.Core != nil && n.Core.Primary() {
			n.Command(replication.Command{Kind: replication.CmdInvalidatePeer, Vol: int(v.num), Peer: peer})
		}
	}
}

func (s *Story) kill(n *Node) {
	if n.Core == nil {
		return
	}
	power := s.dice.Chance(0.5)
	if !power && n.Core.Primary() && n.exposed == nil && s.dice.Chance(0.6) {
		s.know()
		n.KillEngine()
		s.after(s.dice.Between(1e6, 3e9), func() { s.restart(n) })
		return
	}
	if !power && s.Conf.Level > 101 && s.dice.Chance(0.5) {
		s.endAsPlanned(n)
		return
	}
	s.killWith(n, power)
}

// endAsPlanned has a node tell its peer that it will be back, and kills it soon after.
func (s *Story) endAsPlanned(n *Node) {
	incarnation := n.incarnation
	n.Command(replication.Command{Kind: replication.CmdHandOver})
	s.after(s.dice.Between(1e5, 1e8), func() {
		if n.incarnation == incarnation && n.Core != nil {
			s.killWith(n, false)
		}
	})
}

func (s *Story) killWith(n *Node, power bool) {
	s.know()
	if power && s.Conf.Volatile {
		s.noteLostCache(n)
	}
	n.Kill(power)
}

// noteLostCache tells the oracle that a node's disk is losing its cache. The oracle accepts no loss of writes for that
// reason while the other node is Primary and has good disks.
func (s *Story) noteLostCache(n *Node) {
	o := s.Other(n)
	if s.truths != nil {
		s.lostCache(n)
	} else if p := s.Primary(); p != o || p == nil {
		s.cacheLost()
	} else if mine, _ := s.view(o); !mine {
		s.cacheLost()
	} else {
		o.peerLostCache = true
	}
}

// restart boots a dead node as its init system would.
func (s *Story) restart(n *Node) {
	if n.Core != nil {
		return
	}
	n.Start(s.Conf.Res)
	if n.exposed == nil {
		s.boot(n)
		return
	}
	s.Configure(n)
	for _, v := range n.vols {
		if v.had {
			v.Attach(s.diskConf(v))
		}
	}
	n.Command(replication.Command{Kind: replication.CmdResumePrimary, Exposed: n.exposed})
	s.Connect(n)
	s.resume(n, n.incarnation, 0)
}

// resume promotes a node again whose engine has died, after a delay in which the node may connect to its peer. After
// four failed attempts it kills the node, which gives up the block devices.
func (s *Story) resume(n *Node, incarnation, tries int) {
	s.after(1200e6, func() {
		if n.incarnation != incarnation || n.exposed == nil {
			return
		}
		r := n.Command(replication.Command{Kind: replication.CmdPrimary})
		r.then = append(r.then, func(r *Pending) {
			switch {
			case n.incarnation != incarnation:
			case r.OK():
				n.Reissue()
			case tries < 3:
				s.resume(n, incarnation, tries+1)
			default:
				s.Cover["devices given up"]++
				n.Kill(false)
			}
		})
	})
}

// swap demotes the Primary, and promotes the other node if the two are in sync. Without a Primary it picks a random
// node to promote.
func (s *Story) swap() {
	p := s.Primary()
	if p == nil {
		n := s.Nodes[s.dice.Intn(2)]
		if n.Core != nil && s.InSync() && s.sane(n, replication.CmdPrimary) {
			n.Command(replication.Command{Kind: replication.CmdPrimary})
		}
		return
	}
	r := p.Command(replication.Command{Kind: replication.CmdSecondary})
	r.then = append(r.then, func(r *Pending) {
		// The demoted node will be Primary again if its applications wait for a new engine (see resume), or if it has
		// been given a promotion meanwhile. Only runs with an oracle for each node can check a second Primary beside
		// that node.
		if r.OK() && s.InSync() && (p.exposed == nil && !p.rising() || s.truths != nil) {
			s.Other(p).Command(replication.Command{Kind: replication.CmdPrimary})
		}
	})
}

// failOver promotes a node that has every answered write, while the other node is dead. The promoted node may be the
// former Primary.
func (s *Story) failOver() {
	n := s.Nodes[s.dice.Intn(2)]
	o := s.Other(n)
	if s.Primary() != nil || n.Core == nil || !s.solo[n.ID] || o.Core != nil {
		return
	}
	for _, v := range n.vols {
		if v.Disk() != state.UpToDate {
			return
		}
	}
	if o.peerLostCache {
		// The new Primary had a power cut, and the old one died before it noticed. So the disk that lost its
		// cache is the one that counts now.
		s.cacheLost()
	}
	if o.exposed != nil {
		if s.Conf.Volatile {
			s.lostCache(o) // The nodes may end up keeping the data of the fenced node.
		}
		o.reset() // The dead node's applications are still running, so it has to be fenced.
	}
	n.Command(replication.Command{Kind: replication.CmdPrimary})
	s.know()
}

// fence plays the fence-peer handler, and returns its exit code. Under resource-only the handler outdates the peer's
// disks over another network path. Under resource-and-stonith it cuts the peer's power.
func (s *Story) fence(peer *Node) int32 {
	const failed, inconsistent, outdated, down, primary, stonith = 1, 3, 4, 5, 6, 7
	switch {
	case s.fencingBroken:
		s.Cover["fence-peer failed"]++
		return failed
	case s.Conf.Net.Fencing == replication.FPStonith:
		if peer.Core != nil {
			s.killWith(peer, true)
		}
		return stonith
	case peer.Core == nil:
		return down
	case peer.Core.Primary():
		return primary
	}
	exit := int32(outdated)
	for _, v := range peer.vols {
		if v.Disk() == state.Inconsistent {
			exit = inconsistent
		}
		peer.Command(replication.Command{Kind: replication.CmdOutdate, Vol: int(v.num)})
	}
	return exit
}

// resize grows a volume to the size of its disks, if the nodes are in sync. The operator changes the configuration of
// both nodes first.
func (s *Story) resize(n *Node, v *Volume) {
	if n.Core != nil && s.diskConf(v).DiskSize != 0 && s.InSync() {
		s.grow(n, v)
	}
}

// grow raises the configured size of a volume and gives the resize command. If that succeeds, it adjusts both nodes.
func (s *Story) grow(n *Node, v *Volume) {
	s.sizes[v.num] = s.Conf.Sectors
	r := n.Command(replication.Command{Kind: replication.CmdResize, Vol: int(v.num), Size: s.Conf.Sectors})
	r.then = append(r.then, func(r *Pending) {
		if r.OK() {
			s.adjust(v.num)
		}
	})
}

// adjust tells the nodes what the configuration says of a volume that was resized.
func (s *Story) adjust(vol uint16) {
	for _, n := range s.Nodes {
		conf := s.diskConf(n.volume(vol))
		n.Command(replication.Command{Kind: replication.CmdDiskOpts, Vol: int(vol), Disk: &conf})
	}
}

// netOptions gives random values to some net options that may change while the nodes are connected.
func (s *Story) netOptions(n *Node) {
	if n.Core == nil {
		return
	}
	conf := s.Conf.Net
	conf.MaxEpochSize = []uint32{2048, 20, 3}[s.dice.Intn(3)]
	conf.UseRLE = s.dice.Chance(0.5)
	conf.KoCount = uint32(s.dice.Intn(8))
	n.Command(replication.Command{Kind: replication.CmdNetOpts, Peer: s.Other(n).ID, Net: &conf})
}

// endDiskErrors ends all errors.
func (s *Story) endDiskErrors() {
	for _, n := range s.Nodes {
		for _, v := range n.vols {
			v.disk.endFaults()
		}
	}
}

// breakDisk makes I/O of a disk fail for a while, provided that the peer has the same data.
func (s *Story) breakDisk(v *Volume) {
	if s.full() && !s.mayLoseDisk(v) {
		return
	}
	if !s.InSync() || s.Link.dead() || s.Conf.Net.Protocol != replication.ProtocolC && v.n.Core.Primary() {
		return
	}
	s.startErrors(v)
}

// noteFailedFlush tells the oracle that a failed flush has lost a disk's cache. Unlike a power cut, that need
// not part the nodes.
func (s *Story) noteFailedFlush(v *Volume) {
	if s.truths != nil {
		s.truths.vols[v.num].of[v.n.ID].powerCut()
	} else {
		s.noteLostCache(v.n)
	}
}

// startErrors makes one kind of I/O of a disk fail for up to a second.
func (s *Story) startErrors(v *Volume) {
	d := v.disk
	if !s.KeepsCaches {
		d.forgets = func() { s.noteFailedFlush(v) }
	}
	switch s.dice.Intn(4) {
	case 0:
		d.ReadErrors = 0.3
	case 1:
		d.WriteErrors = 0.3
	case 2:
		d.MetaErrors = 0.2
	case 3:
		d.FlushErrors = 0.5
	}
	s.tracef("n%d volume %d: errors", v.n.ID, v.num)
	s.after(s.dice.Between(1e6, 1e9), func() { d.ReadErrors, d.WriteErrors, d.MetaErrors, d.FlushErrors = 0, 0, 0, 0 })
}
