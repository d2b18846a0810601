package replication

import (
	"errors"
	"fmt"

	"github.com/urbd/urbd/replication/compare"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/transport/wire"
)

// This file has the packets of a comparison, which reads the same range on every UpToDate disk for a scrub or a repair
// (compare.go). It answers a peer's P_COMPARE, and handles the replies to ours.

// compareFlags are the flags of a P_COMPARE. Their lowest byte is the comparison's Kind. A release that stores no
// checksums ignores compareAsIs and compareBackfills. It never gets the kind Forget, because it never reports a missing
// checksum.
type compareFlags uint32

const (
	compareKindMask     = 0xff
	compareIsTest       = 1 << 8 // The disk is given up if it cannot read the range.
	compareMustRead     = 1 << 9 // See compare.Request.MustRead.
	compareAsIs         = 1 << 10
	compareBackfills    = 1 << 11
	compareByDivergence = 1 << 12 // Our resync source asks about blocks that are unchanged since the disks diverged.
)

func (f compareFlags) kind() compare.Kind { return compare.Kind(f & compareKindMask) }

func (f compareFlags) reading() compare.Reading {
	switch {
	case f.kind() == compare.Forget:
		return compare.Forgetting
	case f.kind() == compare.AskOpinion:
		return compare.Vouching
	case f&compareAsIs != 0, f.kind() == compare.AskData:
		return compare.AsIs
	case f.kind() == compare.Holes:
		return compare.Checked
	case f&compareBackfills != 0:
		return compare.Backfilling
	}
	return compare.Examining
}

// These are the flags of a P_COMPARE_REPLY. The data that a comparison asks for come as a P_DATA_REPLY instead.
const (
	compareUnreadable = 1 << iota
	compareHole
	compareRefused // The disk is not good any more.

	compareCheckShift = 3 // The next two bits are the compare.Check of the copy.
)

// onCompare begins the read for a peer's comparison.
func (c *Core) onCompare(_ *Connection, p *PeerDevice, ev *Event) error {
	k := ev.Packet
	kind := compareFlags(k.Flags).kind()
	if kind > compare.AskData {
		return fmt.Errorf("a comparison of kind %d", kind)
	}
	r := c.takePeerReq(p, prCompare)
	r.op, r.sector, r.bytes, r.id, r.flags = OpRead, k.Sector, k.Size, k.BlockID, k.Flags
	p.unacked++
	if p.dev.inDevice(k.Sector, k.Size, kind.MaxBytes()) != nil || !r.mayAnswerComparison() { // It may have crossed a resize.
		c.answerComparison(r, compareRefused, compare.Digest{})
		return nil
	}
	c.startPeerReq(r)
	return nil
}

func (r *peerReq) comparisonKind() compare.Kind { return compareFlags(r.flags).kind() }

// mayAnswerComparison reports whether our copy counts for a peer's comparison or question.
func (r *peerReq) mayAnswerComparison() bool {
	if r.comparisonKind() >= compare.AskOpinion {
		return r.mayAnswerQuestion()
	}
	return r.p.dev.disk == state.UpToDate
}

// comparisonRead answers a peer's comparison with what our disk has read.
func (c *Core) comparisonRead(r *peerReq, ev *Event) {
	d := r.p.dev
	ours := d.copyOf(compareFlags(r.flags), compare.Span(r.span()), ev)
	d.localDone()
	r.buf, ev.Buf = ev.Buf, 0
	check := uint32(ours.Check) << compareCheckShift
	switch {
	case !r.mayAnswerComparison():
		c.answerComparison(r, compareRefused, compare.Digest{})
	case ours.IsUnreadable:
		c.answerComparison(r, compareUnreadable|check, compare.Digest{})
	case ours.IsHole:
		c.answerComparison(r, compareHole, compare.Digest{})
	case r.comparisonKind() == compare.Data, r.comparisonKind() == compare.AskData:
		c.replyData(r)
	default:
		c.answerComparison(r, check, ours.Digest)
	}
}

func (c *Core) answerComparison(r *peerReq, flags uint32, sum compare.Digest) {
	if !r.orphan {
		r.p.unacked--
		k := &r.p.sendOn(wire.Data, wire.PCompareReply).Packet
		k.Sector, k.Size, k.BlockID, k.Flags, k.Digest = r.sector, r.bytes, r.id, flags, sum[:]
	}
	c.putPeerReq(r)
}

// onCompareReply takes a peer's answer to our comparison, which is a P_COMPARE_REPLY or a P_DATA_REPLY.
func (c *Core) onCompareReply(n *Connection, p *PeerDevice, ev *Event) error {
	k := ev.Packet
	if k.BlockID&idOfQuestions != 0 {
		return c.onAnswer(p, ev)
	}
	l := c.findComparison(uint32(k.BlockID), n.node())
	if l == nil || l.isAnswered {
		return nil // The comparison was dropped.
	}
	hasData, flags := k.Code == wire.PDataReply, k.Flags
	if hasData {
		flags = 0
	}
	wantsData := l.Kind == compare.Data && flags&(compareUnreadable|compareRefused) == 0
	if l.d != p.dev || k.Sector != l.Sector || hasData != wantsData || hasData && k.DataLen != l.Bytes {
		return errors.New("it does not fit the comparison that it answers")
	}
	if flags&compareRefused != 0 {
		l.end(compare.Dropped)
		return nil
	}
	theirs := compare.Copy{Node: n.peer, IsUnreadable: flags&compareUnreadable != 0, IsHole: flags&compareHole != 0,
		Check: compare.Check(flags >> compareCheckShift & 3)}
	if !hasData {
		copy(theirs.Digest[:], k.Digest)
	}
	l.take(theirs, ev)
	return nil
}
