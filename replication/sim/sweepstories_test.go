package sim

import (
	"slices"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/internal/nodes"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/unit"
)

// sweepStory is something short that users do to a cluster. Any of its steps may be refused once a fault
// has happened.
type sweepStory struct {
	name    string
	primary bool         // It makes sense only if a node is Primary at the beginning.
	two     bool         // It needs allow-two-primaries.
	ownDisk bool         // It makes sense only if the user has a disk.
	second  bool         // The resource has a second volume.
	before  func(*scene) // It runs without faults, and may be nil.
	play    func(*scene)
}

func (st *sweepStory) fits(l *layout) bool {
	return (!st.primary || !l.idle) && (!st.ownDisk || l.user < l.disks)
}

func (st *sweepStory) volumes() int {
	if st.second {
		return 2
	}
	return 1
}

// thenWrite plays some steps and has the user write afterwards.
func thenWrite(steps func(*scene)) func(*scene) {
	return func(s *scene) {
		steps(s)
		s.write(s.user)
	}
}

var sweepStories = []sweepStory{
	{name: "write", play: thenWrite(func(s *scene) { s.write(s.user) })},
	{name: "switch over", primary: true, play: func(s *scene) {
		s.Try(s.user, demotion)
		s.write(s.peer)
	}},
	{name: "migrate", primary: true, two: true, play: (*scene).migrate},
	{name: "two Primaries part", primary: true, two: true, before: func(s *scene) { s.write(s.peer) }, play: (*scene).partPrimaries},
	{name: "two Primaries meet again", primary: true, two: true, before: func(s *scene) { s.write(s.peer) }, play: (*scene).interruptPrimaries},
	{name: "upgrade one of two Primaries", primary: true, two: true, before: func(s *scene) { s.write(s.peer) }, play: thenWrite(func(s *scene) {
		s.upgrade(s.user)
		s.write(s.peer)
	})},
	{name: "lose a peer", play: thenWrite(func(s *scene) { s.linkOf(s.user, s.peer).loseAt(s.user) })},
	{name: "disconnect", play: func(s *scene) {
		s.disconnectAll(s.user)
		s.write(s.user)
	}},
	{name: "last peer leaves", before: func(s *scene) { s.down(s.peer) }, play: thenWrite(func(s *scene) { s.disconnectAll(s.third) })},
	{name: "leave the last peer", primary: true, before: func(s *scene) { s.down(s.peer) }, play: thenWrite(func(s *scene) { s.disconnectAll(s.user) })},
	{name: "down", play: thenWrite(func(s *scene) { s.down(s.peer) })},
	{name: "down beside a cut", before: (*scene).cutOffPeer, play: thenWrite(func(s *scene) { s.down(s.third) })},
	{name: "peer returns", before: (*scene).leaveAlone, play: thenWrite(func(s *scene) { s.rejoin(s.peer) })},
	{name: "detach", play: thenWrite(func(s *scene) { s.Try(s.peer, detaching) })},
	{name: "attach", before: (*scene).detachAndWrite, play: thenWrite(func(s *scene) { s.attach(s.peer) })},
	{name: "attach the own disk", primary: true, ownDisk: true, play: thenWrite(func(s *scene) {
		s.Try(s.user, detaching)
		s.write(s.user)
		s.attach(s.user)
	})},
	{name: "attach the own disk in Next", primary: true, ownDisk: true, before: (*scene).loseOwnDiskInNext, play: thenWrite((*scene).returnWithOwnDisk)},
	{name: "attach the own disk in Next after a crash", primary: true, ownDisk: true, before: (*scene).loseOwnDiskInNext, play: thenWrite(func(s *scene) {
		s.crash(s.user)
		s.returnWithOwnDisk()
	})},
	{name: "attach the stale disk", primary: true, before: (*scene).detachAndWrite, play: thenWrite((*scene).swapDisks)},
	{name: "fail over after a vote without a disk", primary: true, before: (*scene).leaveOneCopy, play: (*scene).failOverFromOneCopy},
	{name: "resize", play: thenWrite((*scene).resize)},
	{name: "shrink", before: (*scene).growWhileIdle, play: thenWrite((*scene).shrink)},
	{name: "invalidate", play: thenWrite(func(s *scene) { s.Try(s.peer, command{Kind: replication.CmdInvalidate}) })},
	{name: "verify", play: thenWrite((*scene).verify)},
	{name: "add a volume", second: true, before: (*scene).dropSecondVolume, play: func(s *scene) { s.addSecondVolume(s.user, s.peer, s.third) }},
	{name: "add a volume to the user last", second: true, before: (*scene).dropSecondVolume, play: func(s *scene) { s.addSecondVolume(s.peer, s.third) }},
	{name: "promote a node that lacks a volume", primary: true, second: true, before: (*scene).takeVolumeFromPeer, play: (*scene).switchOverAndAddVolume},
	{name: "become a client", play: thenWrite(func(s *scene) { s.takeDisk(s.peer) })},
	{name: "get the old disk back", before: (*scene).makePeerAClient, play: thenWrite((*scene).givePeerItsDisk)},
	{name: "replace a node", before: (*scene).wipePeer, play: thenWrite(func(s *scene) { s.rejoin(s.peer) })},
	{name: "upgrade", play: thenWrite(func(s *scene) { s.upgrade(s.user) })},
	{name: "upgrade a peer", primary: true, play: thenWrite(func(s *scene) { s.upgrade(s.peer) })},
}

// migrate promotes the peer beside the user. Both write, and then the user is demoted.
func (s *scene) migrate() {
	s.write(s.peer)
	s.write(s.user)
	if s.user.Core != nil && s.Try(s.user, demotion).OK() {
		s.resuming[s.user] = false
	}
	s.write(s.peer)
}

// partPrimaries cuts the link between two Primaries, and has both write.
func (s *scene) partPrimaries() {
	s.cutOffPeer()
	s.write(s.user)
	s.write(s.peer)
}

// interruptPrimaries breaks the connection between two Primaries while a write of each is under way. They
// connect again before either has been replaced.
func (s *scene) interruptPrimaries() {
	l := s.linkOf(s.user, s.peer)
	l.Cut()
	for _, n := range []*Node{s.user, s.peer} {
		s.block++
		if n.open() {
			n.vols[0].Submit(replication.OpWrite, unit.Sector(s.block%sweepBlocks*unit.SectorsPerBit), unit.SectorsPerBit, true, nil)
		}
	}
	s.Run(2e6)
	l.Reset()
	l.Heal()
	s.within(2*Second, s.Quiet)
}

// cutOffPeer cuts the link between the user and its peer, and both notice.
func (s *scene) cutOffPeer() {
	l := s.linkOf(s.user, s.peer)
	l.Cut()
	l.Reset()
}

// leaveAlone has all other nodes leave in order, as far as the user can do without them.
func (s *scene) leaveAlone() {
	s.down(s.peer)
	s.disconnectAll(s.third)
}

// rejoin brings a node up, and waits until its disk is good.
func (s *scene) rejoin(n *Node) {
	if n.Core == nil {
		s.Restart(n)
	}
	s.connectAll(nil)
	s.within(Second, func() bool { return n.Core == nil || s.Joined(n) && n.vols[0].Disk() == state.UpToDate })
}

func (s *scene) attach(n *Node) {
	if n.Core != nil {
		n.vols[0].Attach(s.Conf.Disk)
	}
	s.within(20e6, func() bool { return n.vols[0].Disk() == state.UpToDate })
}

func (s *scene) detachAndWrite() {
	wasPrimary := s.user.Core.Primary()
	s.Do(s.peer, detaching)
	s.write(s.user)
	if !wasPrimary {
		s.Do(s.user, demotion)
	}
}

// loseOwnDiskInNext has the user store a new generation of which no other node hears. The user then loses its disk.
func (s *scene) loseOwnDiskInNext() {
	v := s.user.vols[0]
	old, moved := v.gen(), s.moved
	s.moved = func(n *Node, t *replication.Transition) {
		if n == s.user && t.Kind == replication.StCurrentUUID {
			s.isolate(n)
		}
		if moved != nil {
			moved(n, t)
		}
	}
	s.linkOf(s.user, s.peer).Reset() // A connection that comes back makes the Primary begin a generation.
	s.Wait(30*Second, "a new generation", func() bool { return v.gen() != old })
	s.moved = moved
	s.Run(Second / 10)
	s.Do(s.user, command{Kind: replication.CmdDetach, Force: true})
	s.eachLink(s.user, (*link).Reset)
}

// returnWithOwnDisk connects the user again, and then attaches its disk.
func (s *scene) returnWithOwnDisk() {
	s.eachLink(s.user, (*link).Heal)
	s.within(2*Second, func() bool { return s.user.Core == nil || s.Joined(s.user) })
	s.attach(s.user)
}

// swapDisks detaches the good disks and attaches the stale one.
func (s *scene) swapDisks() {
	s.Try(s.user, demotion)
	for _, n := range s.Nodes {
		if n != s.peer && !s.client(n) {
			s.Try(n, detaching)
		}
	}
	s.attach(s.peer)
}

// leaveOneCopy detaches the disk of the peer, and cuts the third node off.
func (s *scene) leaveOneCopy() {
	s.Do(s.peer, detaching)
	s.isolate(s.third)
	s.eachLink(s.third, (*link).Reset)
}

// failOverFromOneCopy has the user write and lose power. The nodes that lack the write then meet.
func (s *scene) failOverFromOneCopy() {
	s.write(s.user)
	s.kill(s.user, true)
	s.linkOf(s.peer, s.third).Heal()
	s.attach(s.peer)
	s.write(s.third)
}

// resize grows the volume to all that the disks have.
func (s *scene) resize() {
	s.Conf.Disk.DiskSize = s.peer.vols[0].disk.sectors()
	s.Try(s.peer, resizeTo(s.Conf.Disk.DiskSize))
	s.within(20e6, s.InSync)
}

// verify has the peer compare its disk with another one.
func (s *scene) verify() {
	other := s.user
	if s.client(other) {
		other = s.third
	}
	s.Try(s.peer, command{Kind: replication.CmdVerify, Peer: other.ID, Stop: ^unit.Sector(0)})
}

// growWhileIdle doubles the volume, and demotes the user, because a Primary's volume does not shrink.
func (s *scene) growWhileIdle() {
	s.resize()
	s.await("the new space is in sync", s.InSync)
	s.Try(s.user, demotion)
}

// shrink takes the volume back to its first size.
func (s *scene) shrink() {
	s.Conf.Disk.DiskSize, s.usesOwnSize = sweepBlocks*unit.SectorsPerBit, true
	s.Try(s.peer, resizeTo(s.Conf.Disk.DiskSize))
}

// giveSize tells each node the new size once more. A node that was lost during resize --size needs that.
func (s *scene) giveSize() {
	missedShrink := slices.ContainsFunc(s.Nodes, func(n *Node) bool {
		d, _ := n.vols[0].status()
		return d.Size > s.Conf.Disk.DiskSize
	})
	if missedShrink {
		s.demoteAll()
	}
	for _, n := range s.Nodes {
		if d, _ := n.vols[0].status(); !s.client(n) && d.Size != s.Conf.Disk.DiskSize {
			s.await("the transaction of the resize has ended", func() bool { return s.Try(n, resizeTo(s.Conf.Disk.DiskSize)).Code != state.SSInTransientState })
		}
	}
}

// demoteAll leaves the cluster without a Primary, and gives its resyncs the time to end.
func (s *scene) demoteAll() {
	for _, n := range s.Nodes {
		s.within(60*Second, func() bool { return !n.rising() })
		s.Try(n, deposing)
		s.resuming[n] = false
	}
	s.Run(Second)
}

// dropSecondVolume removes volume 1 from all nodes, and prepares disks of day 0 for a new one.
func (s *scene) dropSecondVolume() {
	wasPrimary := s.user.Core.Primary()
	s.Try(s.user, demotion)
	for _, n := range s.Nodes {
		s.Try(n, command{Kind: replication.CmdDetach, Vol: 1, Client: s.client(n)})
		s.Do(n, command{Kind: replication.CmdDelVolume, Vol: 1})
	}
	s.Run(5 * Second)
	for _, n := range s.Nodes {
		n.vols[1].vote.data = nil
		n.vols[1].recreate(secondFirstDay)
	}
	s.promised, s.firstVolumePromised = false, true // The new volume begins without a record.
	s.ancestry.parent[secondFirstDay], s.ancestry.truth[1] = 0, secondFirstDay
	if wasPrimary {
		s.write(s.user)
	}
}

// addSecondVolume adds volume 1 on the given nodes, and then on the others. The user writes to both volumes after each.
func (s *scene) addSecondVolume(first ...*Node) {
	for _, n := range slices.Concat(first, s.Nodes) {
		if n.Core == nil || n.hasAllVolumes() {
			continue
		}
		s.addVolume(n.vols[1])
		s.Run(5e6)
		s.write(s.user)
		s.useSecondVolume(s.user)
	}
}

func (n *Node) hasAllVolumes() bool { return len(n.Core.Status().Devices) == len(n.vols) }

// useSecondVolume has a Primary that has volume 1 read all of it and write one block. It waits for neither.
func (s *scene) useSecondVolume(n *Node) {
	if n.Core != nil && n.open() && n.hasAllVolumes() {
		n.vols[1].Submit(replication.OpRead, 0, sweepBlocks*unit.SectorsPerBit, false, nil)
		n.vols[1].Submit(replication.OpWrite, unit.Sector(s.block%sweepBlocks*unit.SectorsPerBit), unit.SectorsPerBit, true, nil)
	}
}

// takeVolumeFromPeer removes volume 1 from the peer, whose disk then misses a write.
func (s *scene) takeVolumeFromPeer() {
	s.Do(s.peer, command{Kind: replication.CmdDetach, Vol: 1})
	s.Do(s.peer, command{Kind: replication.CmdDelVolume, Vol: 1})
	s.useSecondVolume(s.user)
}

// switchOverAndAddVolume promotes the peer, and only then gives it volume 1 back with its stale disk.
func (s *scene) switchOverAndAddVolume() {
	s.Try(s.user, demotion)
	s.write(s.peer)
	if s.peer.Core != nil && !s.peer.hasAllVolumes() {
		s.addVolume(s.peer.vols[1])
	}
	for _, pause := range []int64{1e6, 10e6} {
		s.Run(pause)
		s.useSecondVolume(s.peer)
		s.useSecondVolume(s.user)
	}
}

// makePeerAClient has the peer give up its disk for good, which then misses a write.
func (s *scene) makePeerAClient() {
	wasPrimary := s.user.Core.Primary()
	s.takeDisk(s.peer)
	s.write(s.user)
	if !wasPrimary {
		s.Do(s.user, demotion)
	}
}

// givePeerItsDisk tells all nodes that the peer has a disk again, and attaches its old one.
func (s *scene) givePeerItsDisk() {
	s.clients &^= nodes.Of(int(s.peer.ID))
	s.tellWhetherClient(s.peer)
	s.attach(s.peer)
}

// wipePeer puts a new machine with an empty disk in the place of the peer.
func (s *scene) wipePeer() {
	s.kill(s.peer, false)
	s.peer.provision(0)
}

// upgrade replaces a daemon as planned.
func (s *scene) upgrade(n *Node) {
	if n.Core == nil {
		return
	}
	incarnation := n.incarnation
	s.handOver(n)
	if n.incarnation == incarnation {
		s.crash(n)
	}
	s.within(Second, func() bool { return n.Core == nil || s.Joined(n) })
}
