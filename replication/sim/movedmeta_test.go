package sim

import (
	"fmt"
	"testing"

	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/actlog"
	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/md/mdfile"
	"github.com/urbd/urbd/replication/state"
)

// A superblock may say that bits are missing from the bitmap on disk. The tests of this file check that this counts
// for each slot, and not only for those of the peers that are configured at the moment.

func externalMetaData(s *stage) { s.Conf.Meta.External = true }

// dieInMove has a node move its bitmap, as resize --al-stripes does. The node loses its power when the superblock
// names the new place, and no bit has been written there. It is then started again.
func (s *stage) dieInMove(n int) {
	v := s.vol(n)
	shape, k := v.shape, v.capacity()
	shape.Ring = actlog.Ring{Stripes: 4, StripeBlocks: 8}
	layout, err := shape.Layout()
	s.expect(err == nil, "the new layout: %v", err)
	k.Layout, k.Ring = layout, shape.Ring
	_, err = v.place.Device.WriteAt(make([]byte, md.BlockSize), int64(layout.Bitmap))
	s.expect(err == nil, "clearing the new place: %v", err)
	s.Nodes[n].Command(command{Kind: replication.CmdResize, Size: s.Conf.Disk.DiskSize, Capacity: k})
	s.Wait(Second, "the superblock names the new place", func() bool {
		f, err := mdfile.Open(v.place)
		return err == nil && f.Layout == layout
	})
	s.Nodes[n].Kill(true)
	s.start(n)
}

// The spare slot knows every block that was ever written. A disk of day 0 needs them, however long after the move it comes.
func TestInterruptedMoveKeepsTheSpareSlot(t *testing.T) {
	playPinned(t, 0x8d8a294a85a77c80, 3, func(s *stage) {
		s.use(nA, 0, 200)
		s.Run(30 * Second)
		s.kill(nB)
		s.kill(nC)
		s.Run(30 * Second)
		s.expect(s.delPeer(s.Nodes[nA], s.Nodes[nC]), "del-peer is refused")
		s.do(nA, command{Kind: replication.CmdForgetPeer, Peer: nC})
		s.dieInMove(nA)
		s.Nodes[nC].provision(firstDay)
		s.start(nC)
		s.heal(nC, nA)
		s.are(state.UpToDate, nC)
	}, provisioned(nA, nB, nC), externalMetaData)
}

// A peer has missed writes, and is not configured during the move.
func TestInterruptedMoveKeepsTheSlotOfAFormerPeer(t *testing.T) {
	for nodes, want := range map[int]digest{2: 0xa039f6a350441730, 3: 0x27da85106cbd0e16} {
		t.Run(fmt.Sprint(nodes, " nodes"), func(t *testing.T) {
			playPinned(t, want, nodes, func(s *stage) {
				for n := nB; n < nodes; n++ {
					s.kill(n)
				}
				s.Run(30 * Second)
				s.use(nA, 0, 200)
				s.Run(30 * Second)
				s.expect(s.delPeer(s.Nodes[nA], s.Nodes[nB]), "del-peer is refused")
				s.dieInMove(nA)
			}, externalMetaData)
		})
	}
}

// A node has died while it marked all blocks for a peer. Its disk is attached before that peer is configured.
func TestFullSyncFlagCountsForAPeerThatIsAddedLater(t *testing.T) {
	play(t, 3, func(s *stage) {
		a, b := s.Nodes[nA], s.Nodes[nB]
		s.expect(s.delPeer(a, b), "del-peer is refused")
		s.do(nA, detaching)
		s.vol(nA).editMD(func(sb *md.Superblock) { sb.Peers[nB].Flags |= md.PeerFullSync })
		s.attachAll()
		s.are(state.UpToDate, nA)
		s.addPeer(a, b)
		s.Run(Second)
		marked := s.peer(nA, nB).OutOfSync
		s.expect(uint64(marked) == uint64(s.Conf.Sectors), "%d sectors are marked, want all %d", marked, s.Conf.Sectors)
	})
}
