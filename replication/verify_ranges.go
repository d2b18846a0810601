package replication

import (
	"github.com/urbd/urbd/replication/internal/transfer"
	"github.com/urbd/urbd/replication/unit"
	"github.com/urbd/urbd/transport/wire"
)

// This file makes a verify between two urbd nodes as fast as their disks. One request then covers a range of blocks. If
// the range is not shown to be equal, neither node counts it, and VerifyS, the node that drives the verify (verify.go),
// asks for its blocks one by one.

// idOfUsedNode is the block id of a P_OV_REPLY from a node whose applications are active. VerifyS could not know of
// their reads otherwise.
const idOfUsedNode = wire.IDSyncer - 5

// isRange reports whether a request of a verify covers several blocks, and so counts only if they are equal.
func (r *peerReq) isRange() bool { return r.bytes > unit.BlockSize && r.p.conn.verifiesRanges() }

// isRangeOfRunningVerify reports whether the blocks of a read will be read again one by one if it fails. A bad sector
// is then noted with its exact place.
func (r *peerReq) isRangeOfRunningVerify() bool {
	return (r.kind == prOVRead || r.kind == prOVCompare) && r.isRange() && !r.orphan && !r.isStale()
}

// longestRange returns the most sectors of a request. At least two such requests fit into max-buffers.
func (p *PeerDevice) longestRange() unit.Sector {
	if !p.conn.verifiesRanges() {
		return unit.SectorsPerBit
	}
	return min(transfer.LongestRange, unit.Sector(max(p.conn.net.MaxBuffers/2, 1))*unit.SectorsPerBit)
}

// verifiesAutomatically reports whether urbd chooses the speed of a verify, as it does that of a resync.
func (p *PeerDevice) verifiesAutomatically() bool {
	return p.conn.verifiesRanges() && p.conf.automatic()
}

// verifyGivesWay reports whether applications are at work on either node, and go before the verify.
func (p *PeerDevice) verifyGivesWay() bool {
	return p.conf.CMinRate != 0 && (p.ov.PeerIsUsed() || p.dev.usedBesides(nil))
}

// tickVerify begins a tick of VerifyS.
func (p *PeerDevice) tickVerify(now int64) {
	if !p.verifiesAutomatically() {
		control := p.control()
		p.ov.Tick(now, &control)
		return
	}
	limit := p.conf.rateLimit()
	if p.conf.namesMinRate() && p.verifyGivesWay() && (limit == 0 || p.conf.CMinRate < limit) {
		limit = p.conf.CMinRate
	}
	p.ov.TickAutomatic(now, int(unit.Sector(p.conn.net.MaxBuffers)*unit.SectorsPerBit/p.longestRange()), limit)
}

// verifyRoom returns how many sectors VerifyS may ask for now, if the tick has the credit.
func (p *PeerDevice) verifyRoom() unit.Sector {
	if !p.verifiesAutomatically() {
		return p.dev.size
	}
	return p.ov.Room(p.dev.c.now, p.longestRange(), p.verifyGivesWay() && !p.conf.namesMinRate())
}

// firstOpenVerified returns the lowest sector whose result VerifyS waits for, or the volume's size.
func (p *PeerDevice) firstOpenVerified() unit.Sector {
	first := p.dev.size
	for _, r := range p.dev.c.preqs.reqs {
		if r.used && r.p == p && r.lifetime == &p.ov.Lifetime {
			first = min(first, r.sector)
		}
	}
	return first
}
