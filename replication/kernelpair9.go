package replication

import (
	"github.com/urbd/urbd/replication/internal/lostdisk"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/transport/wire"
)

// In a pair, the node whose disk is left begins a generation when the Primary has none. Kernel DRBD 9
// does not: it waits to be told one, and would take the Primary's old disk for equal.

// nameGeneration tells it the one that a node of ours would begin, ahead of any write that our disk
// does not get. Applications see that one when the peer says that it has it.
func (d *Device) nameGeneration() {
	if d.disk >= state.Inconsistent || d.c.role != state.Primary {
		d.usedDisk, d.named = d.c.role == state.Primary, nil
		return
	}
	p := d.upToDatePeer()
	if p == nil || d.c.cluster.is || !p.conn.nine() || p.conn.ours() || !p.conn.usable() {
		return
	}
	w := p.words()
	if w.said == nil || d.named == w {
		return
	}
	// What it said of its bitmap may be of before the last resync, unless we have just met.
	again := d.named != nil
	if d.named = w; again && w.said.Toward(int(d.c.cfg.NodeID)).Bitmap != 0 {
		return
	}
	k := &p.sendOn(wire.Data, wire.PCurrentUUID).Packet
	k.UUID, k.Nodes = lostdisk.Peers(d.ids.Exposed)|1, ^uint64(p.conn.node())
	if !d.usedDisk {
		k.UUID = d.c.random() | 1 // a disk that we attach is older
	}
}
