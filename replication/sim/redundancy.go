package sim

import (
	"github.com/urbd/urbd/replication"
	"github.com/urbd/urbd/replication/state"
)

// checkRedundancy checks a node that has just gained quorum under "quorum-minimum-redundancy majority". Most of the disks
// that it reaches have to be UpToDate. Tie-breakers, far sites, growth and a change of the options each have rules of
// their own, and are left out.
func (s *clusterRun) checkRedundancy(n *Node, t *replication.Transition) {
	hasOwnRules := s.clients != 0 || s.far != 0 || s.Conf.Disk.DiskSize != 0 || s.awaitsRecord
	if t.Kind != replication.StQuorum || t.To == 0 || s.Conf.Res.Quorum.Redundancy != replication.QuorumMajority || hasOwnRules {
		return
	}
	own, _ := n.volume(uint16(t.Vol)).status()
	disks := []state.Disk{own.Disk}
	n.eachPeer(func(d replication.DeviceStatus, p replication.PeerDeviceStatus, _ *Node) bool {
		if d.Vol == t.Vol && p.Repl >= state.Established {
			disks = append(disks, p.Disk)
		}
		return true
	})
	surplus := 0
	for _, disk := range disks {
		switch disk {
		case state.UpToDate:
			surplus++
		case state.Inconsistent:
			surplus--
		}
	}
	if !own.NoQuorum && surplus < 0 {
		s.failf("node %d gains quorum, although most of its disks %v are Inconsistent\n%s", n.ID, disks, s.Dump())
	}
}
