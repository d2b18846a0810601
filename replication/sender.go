package replication

import (
	"github.com/urbd/urbd/replication/internal/kernelpeer"
	"github.com/urbd/urbd/replication/internal/resource"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/unit"
	"github.com/urbd/urbd/replication/uuid"
	"github.com/urbd/urbd/transport/wire"
)

// This file builds the packets that both dialects send, as DRBD's sender thread does. Packets on a peer's data stream
// go in the order of the transfer log. The dialects are those of DRBD 8.4 and DRBD 9. To send a packet is to append it
// to Effects.Send, so no function here waits.

// nextSeq returns the next sequence number for this volume's writes and block acks (packet_seq).
func (p *PeerDevice) nextSeq() uint32 {
	p.seq++
	return p.seq
}

// sendReadRequest asks the peer for data. Mirrors w_send_read_req.
func (p *PeerDevice) sendReadRequest(r *Request) {
	p.conn.enterEpoch(r.epoch, false)
	o := p.sendOn(wire.Data, wire.PDataRequest)
	o.ID = makeID(idSent, p.conn.idx, r.gen, r.idx)
	o.Packet.Sector, o.Packet.BlockID, o.Packet.Size = r.sector, r.blockID(), r.bytes
}

// sendOutOfSync marks a write that the peer does not get, and tells the peer so. Mirrors w_send_out_of_sync.
func (p *PeerDevice) sendOutOfSync(r *Request) {
	// In a cluster the peer may lack a bit that we have. Ours may stem from a resync with a third node, and the peer
	// clears its own when a third node writes that block. Nor does it have the bits that coarse marking has added.
	shared := !p.dev.c.isCluster() && !p.coarse()
	if p.setOutOfSync(r.sector, r.sectors()) == 0 && shared {
		return // The peer learns of these bits from the exchange of bitmaps.
	}
	if !p.dev.c.isCluster() { // In a cluster the epoch goes on for the other peers, and this peer may get more writes of it.
		p.conn.enterEpoch(r.epoch, false)
	}
	o := p.sendOn(wire.Data, wire.POutOfSync)
	o.Packet.Sector, o.Packet.Size = r.sector, r.bytes
}

// sendProtocol sends P_PROTOCOL, the first packet after features and authentication, or an update of it.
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

// sendSyncParam sends P_SYNC_PARAM89. A node without a disk sends the defaults. Once the volume is established, the
// peer adopts our algorithms.
func (p *PeerDevice) sendSyncParam() {
	if p.established() {
		p.conn.session.PeerVerifiesBy(p.conn.net.VerifyAlg)
	}
	conf := p.conf
	if p.dev.disk < state.Negotiating {
		conf = DefaultPeerDeviceConf()
	}
	p.sendOn(wire.Data, wire.PSyncParam89).Packet.SyncParam = &wire.SyncParam{
		ResyncRate: conf.ResyncRate, VerifyAlg: p.conn.net.VerifyAlg, CSumsAlg: p.conn.net.CsumsAlg,
		CPlanAhead: conf.CPlanAhead, CDelayTarget: conf.CDelayTarget, CFillTarget: conf.CFillTarget, CMaxRate: conf.CMaxRate}
}

// sendSizes sends P_SIZES. If ask is true it sends c_size 0, which makes the peer answer with its own sizes.
// Mirrors drbd_send_sizes.
func (p *PeerDevice) sendSizes(ask bool, dds uint16) {
	d := p.dev
	s := &wire.Sizes{USize: d.conf.DiskSize, CSize: d.size, DDSFlags: dds, MaxBioSize: p.conn.level().MaxRequest()}
	lim := d.limits
	if d.disk >= state.Negotiating {
		s.DSize = p.offer()
		if lim.MaxBIO > 0 {
			s.MaxBioSize = min(s.MaxBioSize, lim.MaxBIO)
		}
	} else if d.c.isCluster() {
		s.USize = 0 // The size is an option of the disk, and the volume may have grown since our disk went.
	}
	if d.hasNewDisk() && p.conn.tellsOfNewDisks() {
		s.DDSFlags |= wire.DDSFNewDisk
	}
	s.DDSFlags |= p.checksumFlags()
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

// announced returns what our next P_UUIDS will say.
func (p *PeerDevice) announced(extra uuid.Flags) uuid.Announced {
	d := p.dev
	a := uuid.Announced{Gen: p.gen(), DirtyBits: p.weight(), Flags: extra}
	if p.onlyNewSpace() && (!p.conn.comparesDirtyBits() || p.conn.isUrbdPair()) || p.untouchedSinceResync && (!p.conn.comparesAllGenerations() || p.conn.isUrbdPair()) {
		a.DirtyBits = 0 // The bits do not stand for changes of ours.
	}
	if p.conn.discardOnce {
		a.Flags |= uuid.FlagDiscardMyData
	}
	// Below level 110, FlagInconsistent says which state a Negotiating disk is going to have.
	disk := d.disk
	if disk == state.Negotiating {
		disk = d.negotiated
	}
	if disk == state.Inconsistent {
		a.Flags |= uuid.FlagInconsistent
	}
	if d.crashed && !p.lacksAll(disk) { // A disk that was about to be overwritten must not win if both nodes have crashed.
		a.Flags |= uuid.FlagCrashedPrimary
	}
	return a
}

// sendUUIDs sends our generations. In 8.4's dialect a node without a disk sends nothing. Mirrors
// _drbd_send_uuids.
func (p *PeerDevice) sendUUIDs(extra uuid.Flags) {
	if p.conn.comparesAllGenerations() {
		p.sendUUIDs110(extra)
		return
	}
	d := p.dev
	if !d.store.IsOpen() || d.disk < state.Negotiating || !p.conn.usable() {
		return
	}
	a := p.announced(extra)
	p.sent = a
	p.sendOn(wire.Data, wire.PUUIDs).Packet.UUIDs = &wire.UUIDs{Current: a.Current, Bitmap: a.Bitmap,
		History: a.History, DirtyBits: a.DirtyBits, Flags: uint64(a.Flags)}
}

// sendSyncUUID makes the peer start as the target of a resync. Mirrors drbd_gen_and_send_sync_uuid.
func (p *PeerDevice) sendSyncUUID(u uint64) {
	p.sendOn(wire.Data, wire.PSyncUUID).Packet.UUID = u
}

// stateWord returns our state of the volume toward the peer, in the numbers of the wire. conn is the replication
// state to show. During the handshake the caller passes state.Connecting, which is 8 on the wire.
func (p *PeerDevice) stateWord(conn uint8) wire.StateWord {
	d, c := p.dev, p.dev.c
	w := wire.StateWord(0).WithRole(uint8(p.shownRole())).WithPeer(uint8(p.conn.role)).WithConn(conn).
		WithDisk(d.disk.To84()).WithPDsk(p.disk.To84())
	w = w.WithFlag(wire.StateSusp, c.susp&SuspUser != 0).WithFlag(wire.StateSuspNod, c.susp&SuspNoData != 0).
		WithFlag(wire.StateSuspFen, c.susp&SuspFencing != 0)
	return w.WithFlag(wire.StateAftrISP, p.pause&(resource.PauseAfter|resource.PauseLimit) != 0).WithFlag(wire.StatePeerISP, p.pause&resource.PausePeer != 0).
		WithFlag(wire.StateUserISP, p.pause&resource.PauseUser != 0)
}

// sendState sends a P_STATE with the states as they are at this point of the data stream.
func (p *PeerDevice) sendState() {
	if p.conn.usable() {
		p.sendStateAs(uint8(p.repl))
	}
}

// sendStateAs sends a P_STATE that shows the replication state conn. In a cluster our status report goes before it.
func (p *PeerDevice) sendStateAs(conn uint8) {
	if p.knowsRemoval {
		return
	}
	p.sendALSeq()
	w := p.word(conn)
	if p.dev.c.isCluster() {
		p.exchange().word = w
		if p.conn.sendsReports() {
			p.sendStatusReport()
		} else {
			w = kernelpeer.StateToSend(w, p.exchange().sentUUIDs.Flags)
		}
	}
	p.sendOn(wire.Data, wire.PState).Packet.State = w | p.leftBehindFlag()
}

// word returns stateWord in the connection's dialect.
func (p *PeerDevice) word(conn uint8) wire.StateWord {
	w := p.conn.word(p.stateWord(conn)) | p.cacheFlag()
	if p.dev.c.noQuorum || p.dev.isAside() {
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

// sendStates tells every connected peer the state of this volume.
func (d *Device) sendStates() {
	for _, p := range d.peerDevices() {
		if p != nil && p.established() && p.conn.usable() {
			p.sendState()
		}
	}
}

// introduce sends the peer everything that it needs for the handshake. conn is the replication state to
// show.
func (p *PeerDevice) introduce(conn state.Repl) {
	p.introduced = true
	p.sendSyncParam()
	p.sendSizes(false, 0)
	p.sendUUIDs(0)
	p.sendStateAs(uint8(conn))
}

// tellUUIDs announces our generations to every connected peer. A Primary without a disk exposes the
// generation that it hears of. If we have given up the disk meanwhile, we say nothing: the peer may have begun a
// later generation because of that, and would take ours in its place.
func (d *Device) tellUUIDs() {
	if d.disk < state.Negotiating {
		return
	}
	for _, p := range d.peerDevices() {
		if p != nil && p.established() {
			p.sendUUIDs(0)
		}
	}
}
