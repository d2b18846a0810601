package replication

import (
	"slices"

	"github.com/urbd/urbd/replication/internal/nodes"
	"github.com/urbd/urbd/replication/internal/store"
	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/uuid"
)

// This file keeps the superblock in step with the states and the generations.

// updateFlags computes the flags of the superblock from the states, and has the superblock written if a flag
// has changed. Mirrors __drbd_set_state of 8.4. The flags "connected" and "peer outdated" belong to the
// device there, and to each peer in version 9 of the meta data.
func (d *Device) updateFlags() {
	if !d.store.IsOpen() || d.disk < state.Inconsistent {
		return
	}
	c := d.c
	isPrimary := c.role == state.Primary && !c.hasHandedOver
	st := store.State{Disk: d.disk, Crashed: d.crashed, Unlogged: !d.conf.ALUpdates, IsWritten: isPrimary}
	if d.disk > state.Outdated && c.hasPreparedOutdate() {
		st.Disk = state.Outdated
	}
	if c.isCluster() || d.store.Version() == md.V09 { // DRBD 9 knows a crashed Primary only by this flag.
		st.Crashed = st.Crashed || isPrimary
	}
	if c.isCluster() { // In a cluster, a Secondary that gets writes sets PRIMARY_IND too.
		st.IsWritten = st.IsWritten || d.cluster.writers != 0
	}
	for _, p := range d.peerDevices() {
		if p != nil {
			st.IsWritten = st.IsWritten || (p.disk < state.Inconsistent || c.isCluster()) && p.conn.role == state.Primary
			p.updateFlags()
		}
	}
	d.coverUnconfigured()
	if d.store.FollowState(st) {
		d.store.RetireLog(d.updateFlags)
	}
	d.store.SyncIfChanged()
}

func flagIf[F ~uint16 | ~uint32 | ~uint64](on bool, f F) F {
	if on {
		return f
	}
	return 0
}

func (p *PeerDevice) updateFlags() {
	st := store.PeerState{IsConnected: p.established(), IsOutdated: p.disk >= state.Inconsistent && p.disk <= state.Outdated,
		IsFenced: p.conn.net.Fencing != FPDontCare, HasDisk: p.disk >= state.Inconsistent && p.disk != state.DUnknown}
	if p.dev.c.isCluster() {
		st.IsOutdated = p.excluded && !p.conn.usable() // A peer that is connecting may be UpToDate soon.
	}
	if p.conn.obeysPairRule() {
		st.IsOutdated = p.covered && !p.conn.usable()
	}
	p.dev.store.FollowPeer(int(p.conn.peer), st)
}

// ancestors returns all earlier generations that our disk remembers, also those that are not stored yet.
func (d *Device) ancestors() []uint64 {
	now, stored := d.storedGenerations(), d.store.Table()
	return slices.Concat(now.History[:], now.Bitmaps[:], stored.History[:])
}

// storedGenerations returns the generations of the volume that go into the superblock.
func (d *Device) storedGenerations() store.Generations {
	g := store.Generations{Current: d.gens.Current(), History: d.gens.History()}
	for _, p := range d.peerDevices() {
		if p != nil {
			g.Nodes, g.Bitmaps[p.conn.peer] = g.Nodes|p.conn.node(), p.gen().Bitmap
		}
	}
	if d.genPeer >= 0 {
		g.Nodes, g.Bitmaps[d.genPeer] = g.Nodes|nodes.Of(d.genPeer), d.gens.Toward(-1).Bitmap
	}
	return g
}

// fillSuper copies those generations into the superblock in memory.
func (d *Device) fillSuper() {
	gens := d.storedGenerations()
	d.store.TakeGenerations(&gens)
}

// isDayZero reports whether gen is the generation of day 0.
func (d *Device) isDayZero(gen uint64) bool {
	first, _ := d.store.DayZero()
	return first != 0 && uuid.Same(first, gen)
}
