package sim

import (
	"fmt"
	"strings"

	"github.com/urbd/urbd/replication/state"
)

// The checks of a pair, here and in oracle.go and repair.go, accept the following outcomes. tolerated_test.go tests that each
// exception reaches no further than its reason.
//
//   - A write that was not flushed is missing after a power cut of the disk that counts, also if that disk counts only
//     because the Primary's own disk fails or is detached by force just afterwards, or because the Primary dies before it
//     has noticed the power cut. A disk without replication does the same.
//   - A volume's flushes begin to fail although no write was lost, while its Primary counts on a suspect disk. A
//     node cannot know what a lost cache held, or tell its first boot from a power cut. So a disk is suspect at first,
//     after a power cut or a failed flush, and after a resync from such a disk. The suspicion ends when the disk is UpToDate
//     and gets an answered write (suspectcache.go). The oracle does not check that the Primary had unflushed writes.
//   - A write that failed, or was never answered, is there or not. The application was promised nothing. The write of a
//     Primary that has died may still reach the other Primary until that one notices the death.
//   - Writes are lost after split brain, by --discard-my-data or an after-split-brain policy. Somebody chose the loser.
//     Where each node has an oracle, split brain itself is a failure unless both nodes were Primary, a Primary removed the
//     volume and made it anew, or a resync source died or lost its disk before it had seen the resync succeed. The
//     promotion of a restarted node counts as if both had been Primary. The reason has to be in the volume for which split
//     brain is reported. In the other runs the winner must have every answered write.
//   - A read that is under way while its node changes to the other's data is not checked. Neither is one that begins during
//     that handshake. It began before the change, and may return the data of either node.
//   - A diskless Primary refuses a good peer, after it had begun a generation alone or, at level 101, lost its disk as a
//     resync target or missed the generation that the peer began at its promotion. It can't prove that the peer has what
//     applications saw. DRBD refuses too, and no data are lost.
//   - A disk of a pair is refused as split brain after a write of its meta data has failed and yet reached it, and its node
//     has forgotten that. The disk may then have a generation in which no write was answered. A daemon remembers that
//     generation, and a Primary's daemon leaves a note for the next one. After a reboot no node can know it. The repair
//     ends the Primary, and discards that disk's side.
//   - A disk of a pair is refused as split brain after it was lost as the source of a resync, and its daemon has been
//     replaced since. The disk's meta data call the resync unfinished, and only that daemon knew whether it had ended. The
//     repair is the same. If that node has the newer data of another volume, the repair runs invalidate on the refused disk
//     alone.
//   - Both disks are Inconsistent, after one of them failed a write while its node wrongly took the other for good, or
//     under pass_on while the other was not good. Two disks failed together, or one failed as a resize or a full sync
//     began. The repair runs "primary --force" on a node that has every answered write, and fails if there is none.
//   - The repair kills a Primary that has no data, attaches a disk apart from the peer, or connects anew after errors that
//     were passed on. These states need an operator in DRBD too. The repair does not check why the Primary has no data. The
//     data are checked afterwards as always.
//
// A finding of a verify is tolerated only after a wrong digest or a failed read. The check that each difference would be
// found after a crash is skipped if the next handshake would begin a full sync, or would find a split brain or unrelated
// data. That a flush after a power cut finds its Primary's earlier writes is not demanded under protocol A or B, with local
// flushes, of two Primaries, where the nodes take each other for kernels, or where each node has an oracle of its own. Each
// node has one in the runs with two Primaries or with disks that open late.
//
// Two losses are known, and the oracle does not accept them:
//
//   - At level 101 a Primary whose disk dies does not wait for its peer's new generation. docs/internals/protocol.md
//     describes the loss that can follow.
//   - Under protocol A or B, a Secondary that has missed the end of a resync as its source, or has grown by force, may
//     still have marked blocks. By DRBD's rules it then becomes the source for a crashed Primary, and undoes that node's
//     unsent writes. This happens only if the Secondary is a kernel node or has restarted since, because nothing then tells
//     those blocks from writes of its own.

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
