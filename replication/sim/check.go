package sim

import (
	"fmt"
	"strings"

	"github.com/urbd/urbd/replication/state"
)

// CheckSettled checks a pair that is in sync and idle. The replicas must be equal and hold the acknowledged writes, no
// bit may be set, and no buffer or unfinished work may be left.
func (p *Pair) CheckSettled() {
	for i, va := range p.A.vols {
		vb := p.B.vols[i]
		if va.truth() != vb.truth() {
			p.failf("volume %d: the nodes are in sync, and nobody saw how\n%s", i, p.Dump())
		}
		a, b := va.disk.now.data, vb.disk.now.data
		for s := range a {
			if s < len(b) && a[s] != b[s] {
				p.failf("volume %d differs at sector %d: %x and %x\n%s", i, s, a[s], b[s], p.Dump())
			}
		}
		va.truth().check(p.World, va.num, a, "both nodes")
		for _, v := range []*Volume{va, vb} {
			if _, peer := v.status(); p.unexplained(peer) != 0 {
				p.failf("node %d: volume %d has %d sectors out of sync\n%s", v.n.ID, i, peer.OutOfSync, p.Dump())
			}
		}
	}
	for _, n := range p.Nodes {
		if len(n.bufs) > 0 {
			p.failf("node %d: %d buffers were never freed", n.ID, len(n.bufs))
		}
		if err := n.Core.CheckIdle(); err != nil {
			p.failf("node %d: %v\n%s", n.ID, err, p.Dump())
		}
	}
}

// Dump returns the state of all nodes as text.
func (w *World) Dump() string {
	var b strings.Builder
	for _, n := range w.Nodes {
		if n.Core == nil {
			fmt.Fprintf(&b, "node %d: dead\n", n.ID)
			continue
		}
		s := n.Core.Status()
		fmt.Fprintf(&b, "node %d: %v suspended user %v nodata %v fencing %v\n", n.ID, s.Role, s.SuspUser, s.SuspNoData, s.SuspFencing)
		for _, d := range s.Devices {
			fmt.Fprintf(&b, "  volume %d: %v size %d upper %d lower %d uuid %016X history %016X %016X flags %x\n", d.Vol, d.Disk, d.Size, d.UpperPend, d.LowerPend,
				d.CurrentUUID, d.History[0], d.History[1], d.Flags)
		}
		for _, c := range s.Conns {
			fmt.Fprintf(&b, "  connection to %d: %v %v\n", c.Peer, c.State, c.Role)
			for _, d := range c.Devices {
				fmt.Fprintf(&b, "    volume %d: %v peer disk %v oos %d bitmap uuid %016X pending %d unacked %d isp %v %v %v\n", d.Vol, d.Repl, d.Disk, d.OutOfSync,
					d.BitmapUUID, d.Pending, d.Unacked, d.AftrISP, d.PeerISP, d.UserISP)
			}
		}
		b.WriteString(n.Core.DumpState())
	}
	return b.String()
}

var _ = state.UpToDate
