package replication

import (
	"errors"

	"github.com/urbd/urbd/replication/internal/lostdisk"
	"github.com/urbd/urbd/replication/internal/nodes"
	"github.com/urbd/urbd/replication/internal/uuid9"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/uuid"
	"github.com/urbd/urbd/transport/wire"
)

// This file sends and receives the generations in DRBD 9's dialect, and converts ours to and from the table that DRBD
// 9's rules work on. A generation is a version of the volume's data, named by a UUID. A node announces its current
// UUID, its history, and for each other node a bitmap UUID: the generation from which its dirty bits toward that node
// count.

// The generations of a volume are stored in the same way for both dialects. Device.gens has our own and those toward
// the configured peers, and the superblock has the rest. DRBD 9's rules need all of them together, as a uuid9.Table.

// generations returns a copy of all generations of the volume as one table.
func (d *Device) generations() *uuid9.Table {
	t := d.store.Table()
	t.Self, t.Current, t.Exposed, t.Primary = int(d.c.cfg.NodeID), d.gens.Current(), d.gens.Exposed(), d.c.role == state.Primary
	t.History[0], t.History[1] = d.gens.History()[0], d.gens.History()[1]
	for _, p := range d.peerDevices() {
		if p != nil {
			t.Peers[p.conn.peer].Bitmap = p.gen().Bitmap
		}
	}
	return t
}

// setGenerations stores a changed table back into Device.gens and the superblock in memory. The caller must have the
// superblock written.
func (d *Device) setGenerations(t *uuid9.Table) {
	d.store.KeepTable(t)
	if d.gens.Current() != t.Current {
		d.gens.Expose(t.Exposed)
	}
	d.gens.Take(t.Current, [2]uint64{t.History[0], t.History[1]}, func(peer int) uint64 {
		if peer < 0 {
			return d.bitmapUUID(peer)
		}
		return t.Peers[peer].Bitmap
	})
}

// uuidCluster returns what the rules of uuid9 need to know about the other nodes.
func (d *Device) uuidCluster() *uuid9.Cluster {
	c := &uuid9.Cluster{Dagtag: d.c.drbd9.dagtag}
	for _, p := range d.peerDevices() {
		if p == nil {
			continue
		}
		peer := nodes.Of(int(p.conn.peer))
		c.Configured |= peer
		if p.disk < state.Inconsistent || p.disk == state.DUnknown || p.disk == state.Outdated {
			c.Lacking |= peer
		}
	}
	return c
}

// sendUUIDs110 sends our generations to the peer. A node without a disk sends the generation that its
// applications see instead.
func (p *PeerDevice) sendUUIDs110(extra uuid.Flags) {
	d, n := p.dev, p.conn
	if !n.usable() {
		return
	}
	if !d.store.IsOpen() || d.disk < state.Negotiating {
		p.sendExposed()
		return
	}
	u := p.buildUUIDs110(extra)
	if extra&uuid.FlagSkipInitialSync != 0 {
		// The peer adopts this generation without saying so.
		p.exchange().peerUUIDs = &uuid9.Ancestry{Current: u.Current, History: u.History}
	}
	p.sendOn(wire.Data, wire.PUUIDs110).Packet.UUIDs110 = u
}

// sendExposed sends the generation that applications see.
func (p *PeerDevice) sendExposed() {
	k := &p.sendOn(wire.Data, wire.PCurrentUUID).Packet
	k.UUID, k.Nodes = p.dev.gens.Exposed(), ^uint64(0)
	if p.dev.c.isCluster() {
		k.Nodes = uint64(p.dev.weak())
	}
}

// buildUUIDs110 builds the P_UUIDS110 for the peer, and remembers its contents as what the peer was told.
func (p *PeerDevice) buildUUIDs110(extra uuid.Flags) *wire.UUIDs110 {
	d, n := p.dev, p.conn
	p.sent = p.announced(extra)
	t := d.generations()
	u := &wire.UUIDs110{Current: t.Current, DirtyBits: p.sent.DirtyBits, Flags: uint64(p.sent.Flags), History: t.History, HistoryLen: len(t.History)}
	for i := range t.Peers {
		if r := t.Peers[i]; i == t.Self || r.Slot >= 0 {
			u.BitmapMask |= 1 << i
			u.Bitmap[i] = r.Bitmap
		}
	}
	if first, i := d.store.DayZero(); first != 0 {
		u.BitmapMask, u.Bitmap[i] = u.BitmapMask|1<<i, first
		u.Flags |= wire.UUIDFlagHasUnalloc | uint64(i)<<wire.UUIDUnallocShift
	}
	u.Bitmap[t.Self] = 0
	if extra&uuid.FlagSkipInitialSync != 0 {
		u.Bitmap[n.peer] = 0
	}
	if n.tellsOfUncountedBits() && u.DirtyBits == 0 && p.weight() > 0 {
		u.Flags |= uint64(uuid9.BitsUnreported)
	}
	if d.c.resuming && d.crashed && !d.c.isCluster() { // The peer has yet to hear that we are Primary.
		u.Flags |= wire.UUIDFlagPrimaryLostQuorum
	}
	if p.equalAtDisconnect {
		u.Flags |= wire.UUIDFlagReconnect
	}
	if stable := t.Primary || n.role != state.Primary; stable {
		u.Flags |= wire.UUIDFlagStable
	} else {
		u.NodeMask = 1 << n.peer
	}
	if d.c.isCluster() {
		p.clusterFlags(u)
	}
	if t.Primary && !p.established() {
		u.NodeMask = uint64(^(n.c.connectedNodes() | nodes.Of(t.Self)))
	}
	p.exchange().sentUUIDs = uuid9.Ancestry{Current: u.Current, Bitmaps: u.Bitmap, History: u.History, Flags: uuid9.Flags(u.Flags)}
	return u
}

// hearOfOthers updates our bitmap UUIDs from the peer's. If the peer has our data and keeps no bitmap UUID
// toward a node, we need none toward that node either.
func (d *Device) hearOfOthers(p *PeerDevice) {
	was := d.gens.Save()
	t := d.generations()
	t.Hear(int(p.conn.peer), p.exchange().peerUUIDs)
	d.setGenerations(t)
	if d.gens.Save() != was {
		d.store.Sync(nil)
	}
}

// rememberAncestors adds to our history the generations of absent disks that a peer of our generation knows. The next
// superblock write stores them.
func (d *Device) rememberAncestors(said *uuid9.Ancestry) {
	if !d.attached() {
		return
	}
	if t := d.generations(); t.Remember(said) {
		d.store.KeepAncestors(t)
	}
}

// onUUIDs110 stores what the peer says of its generations.
func (c *Core) onUUIDs110(n *Connection, p *PeerDevice, ev *Event) error {
	if p == nil {
		return errors.New("it is of no volume")
	}
	u := ev.Packet.UUIDs110
	said := &uuid9.Ancestry{Current: u.Current, Bitmaps: u.Bitmap, History: u.History, Flags: uuid9.Flags(u.Flags)}
	as84 := uuid.Announced{Gen: said.Toward(int(c.cfg.NodeID)), DirtyBits: u.DirtyBits, Flags: uuid.Flags(u.Flags) & uuid.FlagsWire84}
	p.generationsArrived(u, said, as84)
	return nil
}

// hearGenerationsInPair follows the generations that the other node of a pair announces.
func (p *PeerDevice) hearGenerationsInPair(u *wire.UUIDs110, said *uuid9.Ancestry, as84 uuid.Announced) {
	d := p.dev
	p.exchange().peerUUIDs, p.exchange().heard.Shown = said, u.Current
	p.hear(as84)
	if !p.established() || min(d.disk, p.disk) < state.Inconsistent { // A disk that is being attached must be compared first.
		return
	}
	if u.Flags&wire.UUIDFlagNewDatagen != 0 {
		d.followGeneration(p, u.Current, u.NodeMask)
		return
	}
	if u.Flags&wire.UUIDFlagInconsistent == 0 && p.repl != state.SyncSource && p.repl != state.PausedSyncS {
		d.hearOfOthers(p)
	} // For the target of our resync the bitmap UUID stays until the end; see finishSource9.
}

// onCurrentUUID takes a P_CURRENT_UUID. A node without a disk has no generations of its own, and sends the
// one that its applications see instead.
func (c *Core) onCurrentUUID(_ *Connection, p *PeerDevice, ev *Event) error {
	if p != nil {
		p.exposedGenerationArrived(ev.Packet.UUID, nodes.Set(ev.Packet.Nodes))
	}
	return nil
}

// hearExposedInPair follows the generation that the other node of a pair shows without a disk. weak are the nodes that
// do not get its writes. We never go back to the generation that we have left, because the Primary's old disk would
// then look equal to ours.
func (p *PeerDevice) hearExposedInPair(gen uint64, weak nodes.Set) {
	d, n := p.dev, p.conn
	p.exchange().peerUUIDs, p.exchange().heard.Shown = nil, gen
	isNew := !uuid.Same(gen, d.gens.Current()) && !uuid.Same(gen, p.gen().Bitmap)
	if p.established() && n.role == state.Primary && d.disk == state.UpToDate && isNew {
		d.followGeneration(p, gen, uint64(weak|n.node()))
	}
}

// followGeneration adopts a generation that the Primary of a pair has begun. No write of that generation is
// acknowledged before the generation is on stable storage.
func (d *Device) followGeneration(p *PeerDevice, current uint64, weak uint64) {
	if p.repl.IsTarget() || p.repl == state.Behind {
		p.exchange().peerUUIDs.Current = current // This becomes our generation when the resync ends.
		return
	}
	t := d.generations()
	t.Receive(d.uuidCluster(), current, nodes.Set(weak), d.disk == state.UpToDate, d.c.random)
	d.setGenerations(t)
	d.syncHeld(func(ok bool) {
		if ok && p.conn.usable() {
			p.sendUUIDs(0)
		}
	})
}

// This part has a rule for a pair whose Primary has no disk and whose other node is kernel DRBD 9. An urbd
// node whose disk is the only one left begins a new generation by itself. The kernel does not: it waits to be
// told a generation, and would otherwise take the Primary's old disk for equal to its own.

// nameGeneration sends the kernel peer the generation that an urbd peer would begin, before any write that
// our disk does not get. Our applications see that generation once the peer reports that it has it.
func (d *Device) nameGeneration() {
	if d.disk >= state.Inconsistent || d.c.role != state.Primary {
		d.usedDisk, d.kernelToldOver = d.c.role == state.Primary, nil
		return
	}
	p := d.upToDatePeer()
	if p == nil || d.c.isCluster() || !p.conn.needsGenerationNamed() || !p.conn.usable() {
		return
	}
	w := p.exchange()
	if w.peerUUIDs == nil || d.kernelToldOver == w {
		return
	}
	// We name a generation once for each loss of our disk. Over a later connection we name one again, unless the peer's
	// bitmap UUID shows that it has begun it. That UUID can be trusted only just after a connect, because it may
	// otherwise date from before the last resync.
	again := d.kernelToldOver != nil
	d.kernelToldOver = w
	if again && w.peerUUIDs.Toward(int(d.c.cfg.NodeID)).Bitmap != 0 {
		return
	}
	k := &p.sendOn(wire.Data, wire.PCurrentUUID).Packet
	k.UUID, k.Nodes = lostdisk.Peers(d.gens.Exposed())|1, ^uint64(p.conn.node())
	if !d.usedDisk {
		k.UUID = d.c.random() | 1 // Any disk that we attach later must count as older.
	}
}
