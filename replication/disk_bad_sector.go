package replication

import (
	"fmt"
	"math/bits"

	"github.com/urbd/urbd/replication/compare"
	"github.com/urbd/urbd/replication/internal/badblocks"
	"github.com/urbd/urbd/replication/internal/nodes"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/unit"
	"github.com/urbd/urbd/transport/wire"
)

// This file handles the failed reads of our disk. A bad sector costs only that read, and the shell has it repaired from
// another copy (internal/scrub/repair). Errors of writes, flushes and meta data are in disk_loss.go.

// readFailed handles a read that our disk has failed. It returns true if the disk stays in use, and otherwise applies
// on-io-error. isTest says that the range has just been rewritten, so that another repair would not help.
func (d *Device) readFailed(s compare.Span, errno int32, isTest bool) (isBadSector bool) {
	if d.disk > state.Failed && !d.cache.failed {
		if errno == compare.ErrnoMismatch {
			d.noteMismatch(s)
		} else if d.bad.Fail(s, d.c.now) {
			d.traceBadSector(s)
		}
		if d.upToDatePeer() == nil || !isTest && d.peersAnswerComparisons() && d.bad.Count(d.c.now) < badblocks.Budget {
			return true
		}
	}
	d.ioError(false)
	return false
}

func (d *Device) traceBadSector(s compare.Span) {
	d.c.out.Trace = append(d.c.out.Trace, Transition{Kind: StBadSector, Vol: int(d.vol), Conn: -1,
		Why: fmt.Sprintf("the disk cannot read the %d bytes at offset %d", (s.End - s.From).Bytes(), s.From.Bytes())})
}

func (d *Device) noteMismatch(s compare.Span) {
	if d.bad.Mismatch(s, d.c.now) {
		d.c.out.Trace = append(d.c.out.Trace, Transition{Kind: StBadSector, Vol: int(d.vol), Conn: -1,
			Why: fmt.Sprintf("a block of the %d bytes at offset %d does not fit its checksum", (s.End - s.From).Bytes(), s.From.Bytes())})
	}
}

// onSlowReadError lists a range that the disk was slow to fail. A drive may serve nothing else while it retries, so
// each such read can get the disk dropped as hung. The repair still makes progress, because its comparisons do not
// repeat a read that is listed.
func (c *Core) onSlowReadError(ev *Event) {
	d, s := c.device(ev.Vol), compare.Span{From: ev.Sector, End: ev.Sector + unit.SectorsOf(uint64(ev.Bytes))}
	if d != nil && d.disk > state.Failed && s.End <= d.size && d.bad.FailSlowly(s, c.now) {
		d.traceBadSector(s)
	}
}

// knowsUnreadable reports whether we answer a comparison with "unreadable" without a read, because the read would only
// fail slowly again.
func (d *Device) knowsUnreadable(kind compare.Kind, s compare.Span, mustRead bool) bool {
	return kind == compare.Digests && !mustRead && d.disk == state.UpToDate && d.bad.WouldFailSlowly(s)
}

// peersAnswerComparisons reports whether every node in reach could take part in a repair. A witness has no part in one.
func (d *Device) peersAnswerComparisons() bool {
	for _, p := range d.peerDevices() {
		if p != nil && p.established() && !p.conn.answersComparisons() && !p.conn.net.Witness {
			return false
		}
	}
	return true
}

// A read waits for a repair up to maxRepairWaits times. The first wait is firstRepairWait, and each is twice the last.
const (
	maxRepairWaits  = 6
	firstRepairWait = int64(50e6)
)

// awaitRepair retries a read after a delay if several disks have failed it, and reports whether it does. Each disk may
// have lost a different sector of the range, and the repair that those failures trigger then restores all of them.
func (c *Core) awaitRepair(r *Request) bool {
	failedOn := nodes.Set(r.refusedBy) | c.self().If(r.failed)
	if bits.OnesCount64(uint64(failedOn&r.dev.replicas().good)) < 2 || !r.dev.peersAnswerComparisons() || c.role != state.Primary ||
		r.repairWaits == maxRepairWaits {
		return false
	}
	c.soon(c.now+firstRepairWait<<r.repairWaits, func() bool { return c.failIO || c.demoting }, func() {
		r.failed, r.refusedBy = false, 0
		c.requeue(r)
	})
	r.repairWaits++
	return true
}

// readSucceeded removes a range from the list of bad sectors after a comparison or a resync has read it. The reads of
// applications skip this, to stay cheap.
func (d *Device) readSucceeded(s compare.Span) {
	if d.bad.Read(s) {
		d.c.out.Trace = append(d.c.out.Trace, Transition{Kind: StBadSector, Vol: int(d.vol), Conn: -1, From: 1,
			Why: fmt.Sprintf("the disk reads the %d bytes at offset %d again", (s.End - s.From).Bytes(), s.From.Bytes())})
	}
}

// peerReadFailed answers a peer's request whose read has met a bad sector.
func (c *Core) peerReadFailed(r *peerReq) {
	switch p := r.p; {
	case r.kind == prRSRead && r.goesPastBadSectors():
		c.goPastBadSector(r)
	case r.kind == prOVRead && !r.orphan && !r.isStale():
		p.unacked--
		p.sendAck(wire.PNegRSDReply, r.sector, r.bytes, r.id)
		p.unverified(r)
	default:
		c.peerReqFailed(r)
	}
}

// goesPastBadSectors reports whether the target of a resync request asks again for what we could not read.
func (r *peerReq) goesPastBadSectors() bool {
	return !r.orphan && r.p.conn.usable() && r.p.conn.answersComparisons() && r.p.conn.splitsRequests()
}

// everyOtherPiece makes the target of a P_RS_SPLIT ask for each piece by itself.
const everyOtherPiece = 0x5555555555555555

// goPastBadSector answers a resync request that has a bad sector. The target asks for the range in parts, and for a
// single block again in its next pass. So the resync ends by itself once that block has been repaired or written.
func (c *Core) goPastBadSector(r *peerReq) { c.split(r, everyOtherPiece) }
