package replication

import (
	"errors"
	"hash/crc32"
	"strings"

	"github.com/urbd/urbd/transport/wire"
)

// This file keeps two blocks from counting as equal only because their CRCs are. Such collisions are systematic: a
// block that ends with its own CRC, as the superblock of ext4 does, has the same CRC whatever else it holds.
//
// If csums-alg or verify-alg names a CRC, the nodes still exchange that name, but compare by strongAlg:
//
//   - The target of a resync sends a digest by strongAlg to an urbd, and asks a kernel for the blocks themselves.
//     A source always computes strongAlg. Digests of two algorithms differ in length, so the block is sent if either
//     node has a CRC.
//   - VerifyS asks an urbd for strongAlg by the id of its request. A kernel answers with the CRC. If that equals ours,
//     VerifyS fetches the peer's block, and compares again by strongAlg.

// strongAlg is the algorithm that takes the place of a CRC.
const strongAlg = "sha256"

const (
	// idOfStrongVerify is idOfVerify for a request that asks for strongAlg.
	idOfStrongVerify = wire.IDSyncer - 3
	// idOfFetch is the block id of the read by which VerifyS fetches a block.
	idOfFetch = wire.IDSyncer - 4
)

// isCRC reports whether an algorithm, or the kernel's driver of that name, is a CRC.
func isCRC(alg string) bool { return strings.HasPrefix(alg, "crc") }

// strong returns the algorithm that is really used where alg is configured: strongAlg for a CRC, and otherwise alg.
func strong(alg string) string {
	if isCRC(alg) {
		return strongAlg
	}
	return alg
}

// proof says how far a verify has got in showing that a block is equal.
type proof uint8

const (
	byDigest proof = iota // Equal digests are enough.
	byCRC                 // The peer goes by a CRC.
	fetching              // The CRCs are equal, and we have asked for the peer's block.
	fetched               // The request has the digest of the peer's block by strongAlg.
)

// proofIn returns what the digest of a P_OV_REPLY can show.
func proofIn(k *wire.Packet) proof {
	if len(k.Digest) <= crc32.Size {
		return byCRC
	}
	return byDigest
}

// PayloadDigestAlg returns the algorithm by which the shell must hash the payload of an arriving packet into
// Event.Digest, or "" if no digest is needed.
func PayloadDigestAlg(k *wire.Packet) string {
	if k.BlockID == idOfFetch && k.Code == wire.PDataReply {
		return strongAlg
	}
	return ""
}

// fetchBlock asks the peer for a block whose CRC equals ours. Both nodes still hold their writes to it back.
func (c *Core) fetchBlock(r *peerReq) {
	if r.buf != 0 {
		c.out.Free = append(c.out.Free, r.buf)
		r.buf = 0
	}
	r.kind, r.proof = prOVRequest, fetching
	r.p.traffic.Ask(r.sectors())
	k := &r.p.sendOn(wire.Data, wire.PDataRequest).Packet
	k.Sector, k.Size, k.BlockID = r.sector, r.bytes, idOfFetch
}

// onFetched takes the peer's block, or its refusal to read it.
func (c *Core) onFetched(p *PeerDevice, ev *Event) error {
	k := ev.Packet
	r := p.verifyReq(k.Sector, 0, prOVRequest)
	switch {
	case r == nil || r.proof != fetching: // That verify has ended.
	case k.Code == wire.PNegDReply:
		p.traffic.Answered(r.sectors())
		c.verifySkipped(r)
	case k.DataLen != r.bytes:
		return errors.New("it does not have the size of the block that a verify has asked for")
	default:
		p.recvSect += uint64(r.sectors())
		r.proof = fetched
		c.compareWith(r, ev.Digest)
	}
	return nil
}

// mayHaveFetchedLaterWrite reports whether a third node may have written the peer's block after the peer had told
// its stamp, which it does only with a digest.
func (r *peerReq) mayHaveFetchedLaterWrite() bool {
	return r.proof == fetched && r.p.dev.cluster.writers&^r.p.conn.node() != 0
}
