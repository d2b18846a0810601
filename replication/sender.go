package replication

import (
	"github.com/urbd/urbd/replication/internal/resource"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/unit"
	"github.com/urbd/urbd/replication/uuid"
	"github.com/urbd/urbd/transport/wire"
)

// This file is what DRBD's sender thread does: everything that goes to a peer's
// data stream, in the order of the transfer log.

// nextSeq is the packet_seq of writes and block acks of this volume.
func (p *PeerDevice) nextSeq() uint32 {
	p.seq++
	return p.seq
}

// sendReadRequest asks the peer for data. Mirrors w_send_read_req.
func (p *PeerDevice) sendReadRequest(r *Request) {
	p.conn.enter(r.epoch, false)
	o := p.sendOn(wire.Data, wire.PDataRequest)
	o.ID = makeID(idSent, p.conn.idx, r.gen, r.idx)
	o.Packet.Sector, o.Packet.BlockID, o.Packet.Size = r.sector, r.blockID(), r.bytes
}

// sendOutOfSync tells the peer what it does not get. Mirrors w_send_out_of_sync.
func (p *PeerDevice) sendOutOfSync(r *Request) {
	shared := !p.dev.c.cluster.is || p.repl == state.WFBitMapS // in a cluster a bit may be of a resync with a third
	if p.setOutOfSync(r.sector, r.sectors()) == 0 && shared {
		return // the bitmap that is exchanged, or was, has it
	}
	if !p.dev.c.cluster.is { // there the epoch goes on for others, and this peer may get more of it
		p.conn.enter(r.epoch, false)
	}
	o := p.sendOn(wire.Data, wire.POutOfSync)
	o.Packet.Sector, o.Packet.Size = r.sector, r.bytes
}

// sendProtocol is the first packet after features and authentication.
func (n *Connection) sendProtocol(code wire.Code) {
	flags := uint32(0)
	if n.discardOnce {
		flags |= wire.CFDiscardMyData
	}
	if n.net.Tentative {
		flags |= wire.CFDryRun
	}
	two := uint32(0)
	if n.net.TwoPrimaries {
		two = 1
	}
	n.send(wire.Data).Packet = wire.Packet{Code: code, Protocol: &wire.Protocol{
		Protocol: uint32(n.net.Protocol), AfterSB0P: n.net.AfterSB0P, AfterSB1P: n.net.AfterSB1P,
		AfterSB2P: n.net.AfterSB2P, ConnFlags: flags, TwoPrimaries: two, IntegrityAlg: n.net.IntegrityAlg}}
}

// sendSyncParam is P_SYNC_PARAM89; a diskless node sends the defaults.
func (p *PeerDevice) sendSyncParam() {
	conf := p.conf
	if p.dev.disk < state.Negotiating {
		conf = DefaultPeerDeviceConf()
	}
	p.sendOn(wire.Data, wire.PSyncParam89).Packet.SyncParam = &wire.SyncParam{
		ResyncRate: conf.ResyncRate, VerifyAlg: p.conn.net.VerifyAlg, CSumsAlg: p.conn.net.CsumsAlg,
		CPlanAhead: conf.CPlanAhead, CDelayTarget: conf.CDelayTarget, CFillTarget: conf.CFillTarget, CMaxRate: conf.CMaxRate}
}

// sendSizes is P_SIZES. ask sends c_size 0, on which the peer answers with its
// own sizes. Mirrors drbd_send_sizes.
func (p *PeerDevice) sendSizes(ask bool, dds uint16) {
	d := p.dev
	s := &wire.Sizes{USize: d.conf.DiskSize, CSize: d.size, DDSFlags: dds, MaxBioSize: p.conn.level().MaxRequest()}
	lim := d.limits
	if d.disk >= state.Negotiating {
		s.DSize = d.offer()
		if lim.MaxBIO > 0 {
			s.MaxBioSize = min(s.MaxBioSize, lim.MaxBIO)
		}
	} else if d.c.cluster.is {
		s.USize = 0 // it is an option of a disk, and the volume may have grown since ours went
	}
	if ask {
		s.CSize = 0
	}
	s.Limits = wire.QueueLimits{PhysicalBlockSize: max(lim.PhysicalBlock, 512), LogicalBlockSize: max(lim.LogicalBlock, 512),
		IOMin: max(lim.IOMin, 512), IOOpt: lim.IOOpt}
	if lim.Discard {
		s.Limits.DiscardEnabled = 1
	}
	p.sendOn(wire.Data, wire.PSizes).Packet.Sizes = s
}

// announced is what our next P_UUIDS says.
func (p *PeerDevice) announced(extra uuid.Flags) uuid.Announced {
	d := p.dev
	a := uuid.Announced{Gen: p.gen(), DirtyBits: p.weight(), Flags: extra}
	if p.onlyNewSpace() && (p.conn.version < 124 || p.conn.ourPair()) || p.served && (!p.conn.nine() || p.conn.ourPair()) {
		a.DirtyBits = 0 // no changes of ours
	}
	if p.conn.discardOnce {
		a.Flags |= uuid.FlagDiscardMyData
	}
	// Below level 110 the flag says what a Negotiating disk is going to be.
	disk := d.disk
	if disk == state.Negotiating {
		disk = d.negotiated
	}
	if disk == state.Inconsistent {
		a.Flags |= uuid.FlagInconsistent
	}
	if d.crashed && !p.lacksAll(disk) { // else its data would win if both crashed
		a.Flags |= uuid.FlagCrashedPrimary
	}
	return a
}

// sendUUIDs is P_UUIDS; a node without a disk has none to send. Mirrors
// _drbd_send_uuids.
func (p *PeerDevice) sendUUIDs(extra uuid.Flags) {
	if p.conn.nine() {
		p.sendUUIDs110(extra)
		return
	}
	d := p.dev
	if d.bm == nil || d.disk < state.Negotiating || !p.conn.usable() {
		return
	}
	a := p.announced(extra)
	p.sent = a
	p.sendOn(wire.Data, wire.PUUIDs).Packet.UUIDs = &wire.UUIDs{Current: a.Current, Bitmap: a.Bitmap,
		History: a.History, DirtyBits: a.DirtyBits, Flags: uint64(a.Flags)}
}

// sendSyncUUID starts the peer as target. Mirrors drbd_gen_and_send_sync_uuid.
func (p *PeerDevice) sendSyncUUID(u uint64) {
	p.sendOn(wire.Data, wire.PSyncUUID).Packet.UUID = u
}

// stateWord is our state of the volume toward the peer, in wire numbers. In the
// report phase the connection is shown as it was before: 8.
func (p *PeerDevice) stateWord(conn uint8) wire.StateWord {
	d, c := p.dev, p.dev.c
	w := wire.StateWord(0).WithRole(uint8(p.shownRole())).WithPeer(uint8(p.conn.role)).WithConn(conn).
		WithDisk(d.disk.To84()).WithPDsk(p.disk.To84())
	w = w.WithFlag(wire.StateSusp, c.susp&SuspUser != 0).WithFlag(wire.StateSuspNod, c.susp&SuspNoData != 0).
		WithFlag(wire.StateSuspFen, c.susp&SuspFencing != 0)
	return w.WithFlag(wire.StateAftrISP, p.pause&(resource.PauseAfter|resource.PauseLimit) != 0).WithFlag(wire.StatePeerISP, p.pause&resource.PausePeer != 0).
		WithFlag(wire.StateUserISP, p.pause&resource.PauseUser != 0)
}

// sendState is P_STATE: what is, as of this point of the stream.
func (p *PeerDevice) sendState() {
	if p.conn.usable() {
		p.sendStateAs(uint8(p.repl))
	}
}

func (p *PeerDevice) sendStateAs(conn uint8) {
	w := p.word(conn)
	if p.dev.c.cluster.is {
		if p.words().word = w; p.conn.ours() {
			p.sendStanding()
		} else if state.Repl(conn) == state.WFBitMapT && p.words().told.Flags&wire.UUIDFlagCrashedPrimary != 0 {
			w = w.WithConn(uint8(state.Established)) // or a kernel compares anew, and gives up if its resync has begun
		}
	}
	p.sendOn(wire.Data, wire.PState).Packet.State = w
}

// word is stateWord in the connection's dialect.
func (p *PeerDevice) word(conn uint8) wire.StateWord {
	w := p.conn.word(p.stateWord(conn))
	if p.dev.c.noQuorum {
		w &^= wire.StateQuorum
	}
	return w
}

// sendAck answers a block on the control stream. Mirrors drbd_send_ack.
func (p *PeerDevice) sendAck(code wire.Code, sector unit.Sector, size uint32, id uint64) {
	if !p.conn.usable() {
		return
	}
	k := &p.sendOn(wire.Control, code).Packet
	k.Sector, k.Size, k.BlockID, k.Seq = sector, size, id, p.nextSeq()
}

// mergesPings tells whether the peer may answer several pings at once, as kernel DRBD 9 does.
// It gets one at a time, or answers could not be counted.
func (n *Connection) mergesPings() bool { return n.nine() && !n.ours() }

func (n *Connection) sendPing() {
	if n.pingOwed = n.mergesPings() && n.pingAcks < n.pings; !n.pingOwed {
		n.sendPingAt(n.c.now)
	} else if n.pingSent == 0 {
		n.pingSent = n.c.now
	}
}

// sendPingAt sends a ping at a time, on the clock of Event.Now, or before
// whatever else goes to the control stream until then.
func (n *Connection) sendPingAt(at int64) {
	n.pings++
	n.pingSent, n.pingDue, n.heard = at, at, 0
	o := n.send(wire.Control)
	o.Packet.Code = wire.PPing
	if at > n.c.now {
		o.At = at
	}
}

// afterPing calls f after a round trip on the control stream that begins now.
// It is dropped if the connection goes.
func (n *Connection) afterPing(f func()) {
	n.sendPing()
	ping := n.pings
	if n.pingOwed {
		ping++
	}
	n.pingWait = append(n.pingWait, pingWaiter{ping, f})
}

// sendStates tells every connected peer the state of this volume.
func (d *Device) sendStates() {
	for _, p := range d.pds() {
		if p != nil && p.established() && p.conn.usable() {
			p.sendState()
		}
	}
}

// introduce tells the peer all that it compares, conn being where we are with it.
func (p *PeerDevice) introduce(conn state.Repl) {
	p.introduced = true
	p.sendSyncParam()
	p.sendSizes(false, 0)
	p.sendUUIDs(0)
	p.sendStateAs(uint8(conn))
}

// tellUUIDs announces our generations to every connected peer: a diskless
// Primary exposes them.
func (d *Device) tellUUIDs() {
	for _, p := range d.pds() {
		if p != nil && p.established() {
			p.sendUUIDs(0)
		}
	}
}
