package replication

import "github.com/urbd/urbd/transport/wire"

// Below level 122 the block id of an answer tells whether it is about a resync, and what a verify
// found. From there on the packet tells, and the id is that of the request. Ours is ID_SYNCER at
// every level: we find a request by its sector.

// echoesIDs tells whether answers of a resync or a verify have the id of their request.
func (n *Connection) echoesIDs() bool { return n.version >= 122 }

// acksResync tells whether an ack is about a block of a resync, and not an application's write.
func (n *Connection) acksResync(k *wire.Packet) bool {
	if n.echoesIDs() {
		return k.Code == wire.PRSWriteAck || k.Code == wire.PRSNegAck
	}
	return k.BlockID == wire.IDSyncer
}

// ackInSync says that an application's write is done and its bits are cleared.
func (n *Connection) ackInSync() wire.Code {
	if n.echoesIDs() {
		return wire.PWriteAckInSync
	}
	return wire.PRSWriteAck
}

// negAckResync says that a block of a resync was not written.
func (n *Connection) negAckResync() wire.Code {
	if n.echoesIDs() {
		return wire.PRSNegAck
	}
	return wire.PNegAck
}

// sendDeallocated answers a resync request for a range of zeroes.
func (p *PeerDevice) sendDeallocated(r *peerReq) {
	k := &p.sendOn(wire.Data, wire.PRSDeallocated).Packet
	k.Sector, k.Size = r.sector, r.bytes
	if p.conn.echoesIDs() {
		k.Code, k.BlockID = wire.PRSDeallocatedID, r.id
	}
}

// sendVerified tells what a verify found for a block: wire.IDInSync and so on.
func (p *PeerDevice) sendVerified(r *peerReq, found uint64) {
	if !p.conn.echoesIDs() {
		p.sendAck(wire.POVResult, r.sector, r.bytes, found)
	} else if p.conn.usable() {
		k := &p.sendOn(wire.Control, wire.POVResultID).Packet
		k.Sector, k.Size, k.BlockID, k.Seq, k.Result = r.sector, r.bytes, r.id, p.nextSeq(), uint32(found-wire.IDSkipped)
	}
}

// verifyFound is the reverse. Results are in the order of the ids that stood for them.
func verifyFound(k *wire.Packet) uint64 {
	if k.Code == wire.POVResultID {
		return wire.IDSkipped + uint64(k.Result)
	}
	return k.BlockID
}
