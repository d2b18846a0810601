package replication

import (
	"fmt"

	"github.com/urbd/urbd/replication/internal/resource"
	"github.com/urbd/urbd/replication/internal/uuid9"
	"github.com/urbd/urbd/replication/md"
	"github.com/urbd/urbd/replication/state"
)

// This file removes a node that is gone for good from the meta data. Its bitmap slot becomes free for another node, and
// it no longer counts for quorum. Device.gens has a bitmap UUID for each peer, which names the generation from which
// the bits toward that peer count. The peer -1 stands for the entry that is used while no peer is configured.

// forgetPeer removes the node from every attached disk. Mirrors drbd_adm_forget_peer.
func (c *Core) forgetPeer(cmd *Command) {
	if cmd.Peer == c.cfg.NodeID || cmd.Peer > MaxPeers || c.connOf(cmd.Peer) != nil {
		c.reply(cmd.ID, state.SSUnknownError, c.nameOf(cmd.Peer)+" is no former peer")
		return
	}
	waits, code, text := 0, state.SSSuccess, ""
	for _, d := range c.vols {
		switch {
		case d.client && !d.store.IsOpen():
		case !d.store.IsOpen():
			code, text = state.SSIsDiskless, fmt.Sprintf("volume %d has no disk attached: attach it, or use urbdmeta forget-peer", d.vol)
		case d.store.Version() != md.V09:
			code, text = state.SSNotSupported, fmt.Sprintf("volume %d has v08 meta data, which name no peers", d.vol)
		default:
			waits++
			d.forgetPeer(cmd.Peer, func(ok bool) {
				waits--
				if !ok {
					code, text = state.SSUnknownError, fmt.Sprintf("volume %d: its disk has failed, or the peer was configured meanwhile", d.vol)
				}
			})
		}
	}
	c.when(func() bool { return waits == 0 }, func() {
		for _, d := range c.vols {
			if !cmd.KeepRecord {
				d.endRecordOfForgottenVoters()
			}
		}
		c.request("forget-peer", func(*resource.State) {}) // We may have quorum again without that node.
		c.afterVotesAreStored(func() { c.reply(cmd.ID, code, text) })
	})
}

// forgetPeer clears a node's entry in the superblock. It writes the node's bitmap slot first, because a free
// slot must mark everything that was ever written.
func (d *Device) forgetPeer(node uint8, then func(ok bool)) {
	hadMarks := d.c.inUse() // A Primary may set bits in the node's slot at any moment.
	if slot := d.store.Peer(int(node)).BitmapIndex; slot >= 0 {
		hadMarks = hadMarks || d.store.Marks(int(slot)).Weight() > 0
	}
	d.store.PrepareToForget(int(node))
	d.store.WriteBitmap(func(ok bool) {
		if !ok || d.c.connOf(node) != nil {
			then(false)
			return
		}
		d.keepAncestorOf(node)
		d.store.Forget(int(node))
		if d.genPeer == int(node) {
			d.genPeer = -1
			d.divergeFromForgottenPeer(hadMarks)
		}
		for _, p := range d.peerDevices() {
			if p != nil && p.slot < 0 { // A peer that replaces the node may be waiting for a slot.
				d.assignSlot(p)
			}
		}
		d.countAbsent()
		d.store.Sync(then)
	})
}

// divergeFromForgottenPeer drops the bitmap UUID toward the forgotten peer of a pair, and begins a new generation if
// that peer may lack writes. The peer may have our generation, from a resync whose end we have missed. Without the
// bitmap UUID, only a new generation can show that it is behind.
func (d *Device) divergeFromForgottenPeer(hadMarks bool) {
	if d.c.isCluster() || d.gens.Toward(-1).Bitmap == 0 {
		return
	}
	d.gens.DropBitmap(-1)
	if (hadMarks || d.c.inUse()) && d.disk >= state.Outdated {
		d.newCurrentUUID(nil)
	}
}

// keepAncestorOf moves the bitmap UUID toward a node into the history. It may be the only place that names
// this ancestor of our data, and a disk of that generation would look like a split brain without it.
func (d *Device) keepAncestorOf(node uint8) {
	t := d.generations()
	t.Equal(int(node))
	d.keepHistory(t)
}

// keepParentWithoutEntry puts the parent of a new generation into the history if no peer's entry stores it as a bitmap
// UUID. A node that was forgotten may come back with that generation.
func (d *Device) keepParentWithoutEntry() {
	if d.c.peersConfigured() == 0 && d.genPeer < 0 {
		t := d.generations()
		t.KeepAncestor(d.gens.Toward(-1).Bitmap)
		d.keepHistory(t)
	}
}

// keepHistory copies only the history UUIDs of t into the volume. The current UUID and the bitmap UUIDs stay.
func (d *Device) keepHistory(t *uuid9.Table) {
	d.store.KeepAncestors(t)
	d.gens.Take(d.gens.Current(), [2]uint64{t.History[0], t.History[1]}, func(peer int) uint64 { return d.gens.Toward(peer).Bitmap })
}
