package replication

import (
	"errors"
	"fmt"

	"github.com/urbd/urbd/replication/look"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/transport/wire"
)

// This file has the packets of a comparison: it answers a peer's P_COMPARE, and handles the replies to ours.

// compareFlags are the flags of a P_COMPARE. Their lowest byte is the comparison's Kind. A release that stores no
// checksums ignores compareAsIs and compareBackfills. It never gets the kind Forget, because it never reports a missing
// checksum.
type lookFlags uint32

const (
	lookKindMask  = 0xff
	lookIsTest    = 1 << 8 // The disk is given up if it cannot read the range.
	lookMustRead  = 1 << 9 // See compare.Request.MustRead.
	lookAsIs      = 1 << 10
	lookLearns    = 1 << 11
	lookByParting = 1 << 12 // Our resync source asks about blocks that are unchanged since the disks diverged.
)

func (f lookFlags) kind() look.Kind { return look.Kind(f & lookKindMask) }

func (f lookFlags) reading() look.Reading {
	switch {
	case f.kind() == look.Forget:
		return look.Forgetting
	case f.kind() == look.AskOpinion:
		return look.Vouching
	case f&lookAsIs != 0, f.kind() == look.AskData:
		return look.AsIs
	case f.kind() == look.Holes:
		return look.Checked
	case f&lookLearns != 0:
		return look.Learning
	}
	return look.Examining
}

// These are the flags of a P_COMPARE_REPLY. The data that a comparison asks for come as a P_DATA_REPLY instead.
const (
	lookUnreadable = 1 << iota
	lookHole
	lookRefused // The disk is not good any more.

	lookCheckShift = 3 // The next two bits are the compare.Check of the copy.
)

// onLook begins the read for a peer's comparison.
func (c *Core) onLook(_ *Connection, p *PeerDevice, ev *Event) error {
	k := ev.Packet
	kind := lookFlags(k.Flags).kind()
	if kind > look.AskData {
		return fmt.Errorf("a comparison of kind %d", kind)
	}
	r := c.takePeerReq(p, prLook)
	r.op, r.sector, r.bytes, r.id, r.flags = OpRead, k.Sector, k.Size, k.BlockID, k.Flags
	p.unacked++
	if p.dev.inDevice(k.Sector, k.Size, kind.MostBytes()) != nil || !r.mayAnswerLook() { // It may have crossed a resize.
		c.answerLook(r, lookRefused, look.Sum{})
		return nil
	}
	c.startPeerReq(r)
	return nil
}

func (r *peerReq) lookKind() look.Kind { return lookFlags(r.flags).kind() }

// mayAnswerLook reports whether our copy counts for a peer's comparison or question.
func (r *peerReq) mayAnswerLook() bool {
	if r.lookKind() >= look.AskOpinion {
		return r.mayAnswerQuestion()
	}
	return r.p.dev.disk == state.UpToDate
}

// lookRead answers a peer's comparison with what our disk has read.
func (c *Core) lookRead(r *peerReq, ev *Event) {
	d := r.p.dev
	ours := d.copyOf(lookFlags(r.flags), look.Span(r.span()), ev)
	d.localDone()
	r.buf, ev.Buf = ev.Buf, 0
	check := uint32(ours.Check) << lookCheckShift
	switch {
	case !r.mayAnswerLook():
		c.answerLook(r, lookRefused, look.Sum{})
	case ours.IsUnreadable:
		c.answerLook(r, lookUnreadable|check, look.Sum{})
	case ours.IsHole:
		c.answerLook(r, lookHole, look.Sum{})
	case r.lookKind() == look.Data, r.lookKind() == look.AskData:
		c.replyData(r)
	default:
		c.answerLook(r, check, ours.Sum)
	}
}

func (c *Core) answerLook(r *peerReq, flags uint32, sum look.Sum) {
	if !r.orphan {
		r.p.unacked--
		k := &r.p.sendOn(wire.Data, wire.PLookReply).Packet
		k.Sector, k.Size, k.BlockID, k.Flags, k.Digest = r.sector, r.bytes, r.id, flags, sum[:]
	}
	c.putPeerReq(r)
}

// onLookReply takes a peer's answer to our comparison, which is a P_COMPARE_REPLY or a P_DATA_REPLY.
func (c *Core) onLookReply(n *Connection, p *PeerDevice, ev *Event) error {
	k := ev.Packet
	if k.BlockID&idOfQuestions != 0 {
		return c.onAnswer(p, ev)
	}
	l := c.findLook(uint32(k.BlockID), n.node())
	if l == nil || l.isAnswered {
		return nil // The comparison was dropped.
	}
	hasData, flags := k.Code == wire.PDataReply, k.Flags
	if hasData {
		flags = 0
	}
	wantsData := l.Kind == look.Data && flags&(lookUnreadable|lookRefused) == 0
	if l.d != p.dev || k.Sector != l.Sector || hasData != wantsData || hasData && k.DataLen != l.Bytes {
		return errors.New("it does not fit the comparison that it answers")
	}
	if flags&lookRefused != 0 {
		l.end(look.Dropped)
		return nil
	}
	theirs := look.Copy{Node: n.peer, IsUnreadable: flags&lookUnreadable != 0, IsHole: flags&lookHole != 0,
		Check: look.Check(flags >> lookCheckShift & 3)}
	if !hasData {
		copy(theirs.Sum[:], k.Digest)
	}
	l.take(theirs, ev)
	return nil
}
