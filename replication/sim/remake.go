package sim

import (
	"github.com/urbd/urbd/replication"
)

// remake sometimes has a Secondary remove a volume and create it again while the peer is connected and writes. adjust
// does the same when the minor has changed. remake has its own random generator, so it does not alter the runs in
// which it does nothing.
func (s *Story) remake() {
	own := Rand{s.Seed ^ 0x3e3a}
	if dice := s.diceOf(1<<42 + s.stepCount); own.Chance(0.1) && dice.Chance(0.15) {
		n := s.Nodes[dice.Intn(2)]
		if n.Core == nil || n.Core.Primary() || n.exposed != nil || n.rising() || !s.InSync() || s.Link.dead() {
			return
		}
		s.endDiskErrors()
		s.remakeVolume(n, n.vols[dice.Intn(len(n.vols))], dice.Between(0, 2e6))
	}
}

// remakeVolume detaches and removes a volume, creates the volume again, and attaches its disk after wait ns.
func (s *Story) remakeVolume(n *Node, v *Volume, wait int64) {
	incarnation, vol := n.incarnation, int(v.num)
	n.onSuccess(v.Detach(false), func() {
		n.onSuccess(n.Command(replication.Command{Kind: replication.CmdDelVolume, Vol: vol}), func() {
			s.Cover["a volume made anew"]++
			s.truths.removed(v)
			dev := s.Conf.PeerDev
			n.Command(replication.Command{Kind: replication.CmdNewVolume, Vol: vol})
			n.Command(replication.Command{Kind: replication.CmdPeerDeviceOpts, Peer: s.Other(n).ID, Vol: vol, PeerDev: &dev})
			s.after(wait, func() {
				if n.incarnation == incarnation && !v.attached {
					v.Attach(s.diskConf(v))
				}
			})
		})
	})
}
