package sim

import (
	"slices"

	"github.com/urbd/urbd/replication/unit"
	"github.com/urbd/urbd/transport/wire"
)

// This file follows the copies that the target of a resync offers for blocks which its source cannot read.
//
// A source without a sure checksum accepts a copy that may differ from its own by a write which was never answered. Its own
// block stays unreadable until it is repaired. The simulator also ends bad sectors without a repair, so it gives the source the
// accepted data at once. The oracle still checks those.

// idOfUnchangedOffer is the block id of an offer that needs no checksum of the source.
const idOfUnchangedOffer = wire.IDSyncer - 7

// followOffer sees each packet that the node sends to a peer.
func (n *Node) followOffer(k *wire.Packet, peer *Node) {
	switch {
	case k.Code == wire.PCSumRSRequest && k.BlockID == idOfUnchangedOffer:
		v := n.volume(k.Volume)
		v.offered = append(v.offered, k.Sector)
	case k.Code == wire.PRSKept:
		target, source := peer.volume(k.Volume), n.volume(k.Volume).disk
		if target == nil || !slices.Contains(target.offered, k.Sector) {
			return
		}
		target.offered = slices.DeleteFunc(target.offered, func(at unit.Sector) bool { return at == k.Sector })
		kept := target.disk.now.data[k.Sector:][:unit.SectorsPerBit]
		if hits(source.unreadable, k.Sector, len(kept)) && !slices.Equal(kept, source.now.data[k.Sector:][:len(kept)]) {
			n.w.Cover["a source accepts another copy of a block that it cannot read"]++
			source.complete(write{sector: k.Sector, data: slices.Clone(kept), durable: true})
		}
	}
}
