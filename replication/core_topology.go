package replication

import (
	"fmt"
	"slices"

	"github.com/urbd/urbd/replication/internal/session"
	"github.com/urbd/urbd/replication/internal/store"
	"github.com/urbd/urbd/replication/internal/transfer"
	"github.com/urbd/urbd/replication/state"
)

// This file adds and removes the volumes and peers of a resource. Each combination of a volume and a peer has a
// PeerDevice, which is created and removed here too. device_new.go tells the connected peers of such a change.

func (c *Core) newVolume(cmd *Command) {
	if cmd.Vol < 0 || cmd.Vol > maxVolume || c.device(uint16(cmd.Vol)) != nil {
		c.reply(cmd.ID, state.SSUnknownError, fmt.Sprintf("volume %d exists or is out of range", cmd.Vol))
		return
	}
	d := newDevice(c, uint16(cmd.Vol))
	d.client, d.cacheTrusted = cmd.Client, cmd.CacheTrusted
	d.noteCache()
	d.cluster.aside = c.role == state.Primary && c.countsVotes()
	c.nextMark++
	d.mark = c.nextMark & 63
	d.startRecord(cmd.Vote)
	d.loadHighWaterMarks(cmd.HighWaterMarks)
	d.loadGeneration(cmd.Generation)
	i := 0
	for i < len(c.vols) && c.vols[i].vol < d.vol {
		i++
	}
	c.vols = append(c.vols[:i], append([]*Device{d}, c.vols[i:]...)...)
	c.reqs.grow(c.cfg.Depth + requestsKept/4)
	d.reportNew()
	c.reply(cmd.ID, state.SSSuccess, "")
}

func newDevice(c *Core, vol uint16) *Device {
	d := &Device{c: c, vol: vol, disk: state.Diskless, store: store.None(), genPeer: -1}
	d.conf = DefaultDiskConf()
	if c.cfg.OnlyVotes {
		d.active.Init(0)
	} else {
		d.active.Init(1024)
	}
	d.admission.init()
	d.alWait.init()
	for _, n := range c.connections() {
		if n != nil {
			d.addPeer(n)
		}
	}
	return d
}

// delVolume removes a volume that has no disk. On a Primary the block device is gone by now, and the command
// waits for the writes that are still in flight. It fails if I/O is suspended meanwhile.
func (c *Core) delVolume(cmd *Command) {
	d := c.device(uint16(cmd.Vol))
	inUse := func() { c.reply(cmd.ID, state.SSInTransientState, "the volume is in use") }
	if d == nil || d.removing || d.disk != state.Diskless || d.ublkRequests > 0 || c.role != state.Primary && d.busy() {
		inUse()
		return
	}
	d.removing = true
	if d.busy() {
		c.startEpoch()
	}
	d.whenPeersMayBeAsked(func() bool { return !d.busy() || c.suspended() }, func() {
		if d.busy() {
			d.removing = false
			inUse()
			return
		}
		idle := func() bool {
			return !d.busy() && d.sizing.own == nil && !d.record.rules.Storing() && !d.hasHighWaterMarksToStore() && !d.cluster.currentVoter.file.isStoring
		}
		d.leavePeers(func() {
			c.when(idle, func() {
				if w := d.wanted; w != nil { // A resize still waits for the peers' answers.
					w.peers = 0
					d.peerResized(nil)
				}
				d.removed = true
				c.reply(cmd.ID, state.SSSuccess, "")
			})
		}, func() {
			c.when(func() bool { return d.removed && idle() }, func() {
				c.vols = slices.Delete(c.vols, c.position(d), c.position(d)+1)
				c.followQuorum() // The removed volume may have been the only volume without quorum.
			})
		})
	})
}

// whenPeersMayBeAsked calls then when ready holds, and the peers can be asked about the removal of the volume. A peer
// that has just been told of the volume has to answer that first.
func (d *Device) whenPeersMayBeAsked(ready func() bool, then func()) {
	d.c.whenOrAt(d.answersDue, func() bool { return !d.awaitsFirstAnswer() }, func() { d.c.when(ready, then) })
}

// busy reports whether a request, a peer's request or a freeze still refers to the volume.
func (d *Device) busy() bool {
	if d.ublkRequests > 0 || d.inLog > 0 || d.frozen > 0 {
		return true
	}
	for i := range d.c.preqs.reqs {
		if r := d.c.preqs.reqs[i]; r.used && r.p.dev == d {
			return true
		}
	}
	return false
}

func (c *Core) newPeer(cmd *Command) {
	switch {
	case c.connOf(cmd.Peer) != nil:
		c.reply(cmd.ID, state.SSUnknownError, "there is a connection to "+c.nameOf(cmd.Peer))
		return
	case cmd.Peer == c.cfg.NodeID || cmd.Peer > MaxPeers:
		c.reply(cmd.ID, state.SSUnknownError, fmt.Sprintf("node-id %d", cmd.Peer))
		return
	}
	i := 0
	for i < MaxPeers && c.conns[i] != nil {
		i++
	}
	if i == MaxPeers {
		c.reply(cmd.ID, state.SSUnknownError, "too many connections")
		return
	}
	n := newConnection(c, ConnIndex(i), cmd.Peer, *cmd.Net)
	c.conns[i] = n
	c.nconn = max(c.nconn, i+1)
	for _, d := range c.vols {
		for _, p := range d.peerDevices() {
			if p != nil {
				p.reviewSlot()
			}
		}
		d.addPeer(n)
	}
	c.considerCluster()
	c.followQuorum()
	c.reply(cmd.ID, state.SSSuccess, "")
}

func newConnection(c *Core, idx ConnIndex, peer uint8, net NetConf) *Connection {
	n := &Connection{c: c, idx: idx, peer: peer, net: net, state: state.StandAlone, role: state.RoleUnknown, session: session.None()}
	n.in.init(n)
	return n
}

// addPeer creates the volume's PeerDevice for a connection. If a disk is attached, the peer also gets its bitmap slot
// and the bitmap UUID that the superblock has for it.
func (d *Device) addPeer(n *Connection) {
	p := &PeerDevice{dev: d, conn: n, conf: DefaultPeerDeviceConf(), slot: -1, repl: state.Off, disk: state.DUnknown}
	p.rs, p.ov = transfer.NoResync(), transfer.NoVerify()
	if d.store.IsOpen() {
		d.fillSuper()
	}
	d.peers[n.idx], d.genPeer = p, -1
	p.coverByFlag()
	d.gens.Add(int(n.peer), d.bitmapUUID(int(n.peer)))
	if d.store.IsOpen() && d.c.isCluster() {
		d.gens.Take(d.gens.Current(), d.gens.History(), func(peer int) uint64 {
			if peer == int(n.peer) {
				return d.bitmapUUID(peer)
			}
			return d.gens.Toward(peer).Bitmap
		})
	}
	if d.store.IsOpen() {
		d.assignSlot(p)
		d.countAbsent()
	}
}

// delPeer removes a StandAlone connection. The writes in the transfer log that still wait for that peer are given up
// for it, which marks them out of sync.
func (c *Core) delPeer(cmd *Command) {
	n := c.connOf(cmd.Peer)
	if n == nil || n.state != state.StandAlone || n.running || n.orphans > 0 {
		c.reply(cmd.ID, state.SSInTransientState, "the connection is in use")
		return
	}
	c.tl.walk(func(r *Request) bool {
		if s := r.net[n.idx]; s&netMask != 0 && s&netDone == 0 {
			r.lacked = true
			c.mod(r, r.dev.peers[n.idx], connectionLostWhilePending)
		} else {
			r.lacked = r.lacked || s&netMask != 0 && s&netOK == 0
			r.net[n.idx] = 0
		}
		return true
	})
	for _, d := range c.vols {
		d.secureMarksOfRemovedPeer(n)
	}
	c.forget(n)
	for _, d := range c.vols {
		d.passOnOnlyEntry()
	}
	c.reply(cmd.ID, state.SSSuccess, "")
}

// forget removes a connection from the resource and from all volumes.
func (c *Core) forget(n *Connection) {
	for _, d := range c.vols {
		if d.store.IsOpen() {
			d.fillSuper() // The peer's entry in the superblock stays.
		}
		d.formerClients &^= n.node()
		if p := d.peers[n.idx]; p != nil && p.client() {
			d.formerClients |= n.node()
		}
		d.peers[n.idx] = nil
		d.gens.Remove(int(n.peer))
		if d.store.IsOpen() && c.peersConfigured() == 1 && d.store.Peer(int(n.peer)).BitmapIndex >= 0 {
			// Generations that begin while no peer is configured are stored in the entry of this last peer.
			d.genPeer = int(n.peer)
		}
		d.countAbsent()
	}
	c.conns[n.idx], c.unusedEpoch[n.idx] = nil, n.in.open()
	for c.nconn > 0 && c.conns[c.nconn-1] == nil {
		c.nconn--
	}
}
