package replication

import (
	"errors"
	"math/bits"
	"slices"

	"github.com/urbd/urbd/replication/compare"
	"github.com/urbd/urbd/replication/internal/interval"
	"github.com/urbd/urbd/replication/internal/nodes"
	"github.com/urbd/urbd/replication/internal/session"
	"github.com/urbd/urbd/replication/internal/store"
	"github.com/urbd/urbd/replication/state"
	"github.com/urbd/urbd/replication/unit"
	"github.com/urbd/urbd/transport/wire"
)

// This file lets the checksums of our disk ask a peer about unverified blocks. The shell compares the copies, and draws
// the conclusions (package checksum). The core says whose copies count, and carries the question as a P_COMPARE.
//
// A question locks no range. So each node checks for a write in flight when it sends or takes the answer, and the copy
// counts only if neither finds one.
//
// A copy counts only if it has every answered write of its block. That is known in one of two ways, and both nodes have
// to know it in the same way: the block is clean between the disks (cleanCopies), or it is unchanged since they
// diverged (copiesOfTarget).

const (
	// questionTimeout is for how long a read waits for one answer. A peer is not asked again until its late answer has
	// come.
	questionTimeout = 2e9
	// idOfQuestions is set in the block id of a question, beside idOfComparisons.
	idOfQuestions = 1 << 61
)

// question is one that the peer has not answered.
type question struct {
	compare.Question
	p       *PeerDevice
	session *session.Session
	store   *store.Store
	serial  uint32
	until   int64
	isEnded bool // The shell has its Answer.

	isByDivergence bool // Some of its blocks are not clean, or there is a third disk. So all have to be unchanged since the divergence.
}

// Prospect says who can be asked next about unverified blocks. Disks in sync come first.
func (c *Core) Prospect(vol uint16, unverified compare.Unverified) (next compare.Prospect) {
	d := c.device(vol)
	if d == nil || d.disk != state.UpToDate && d.disk != state.Inconsistent {
		return next
	}
	var outside uint64
	if d.disk == state.UpToDate { // An Inconsistent disk does not backfill checksums from its own data.
		next.Final = unverified.Blocks
		outside = unverified.Blocks &^ d.blocksWhere(unverified.First, unverified.Blocks, func(unit.Bit) bool { return true })
	}
	for _, p := range d.peerDevices() {
		if p == nil || p.client() {
			continue
		}
		// A running resync may have sent a block before it was corrupted, and still have its bit.
		willGetOurs := func(bit unit.Bit) bool { return p.isOwed(bit) && !p.mayBeAlike(bit) && !p.repl.IsSource() }
		next.Final = d.blocksWhere(unverified.First, next.Final, willGetOurs)
		next.OutlastsCrash = next.OutlastsCrash || p.isInSync() && p.takesQuestions() && p.answersAfterAllDisks()
		if nodes.Set(unverified.Asked)&p.conn.node() != 0 || !p.takesQuestions() {
			continue
		}
		// Beside a third disk a clean block is repaired like a corrupt one, by a write that reaches all disks.
		clean, diverged := p.cleanCopies(unverified), p.copiesOfTarget(unverified, true)
		isAsInSync := !p.repl.IsSource() || diverged == 0 && p.hasThirdDisk(anyPeer)
		if clean != 0 && isAsInSync && (next.Counts == 0 || next.IsTarget) {
			next.Node, next.Counts, next.IsTarget = p.conn.peer, clean, false
		} else if clean|diverged != 0 && next.Counts == 0 {
			next.Node, next.Counts, next.IsTarget = p.conn.peer, clean|diverged, true
		}
	}
	next.Final |= outside
	return next
}

// blocksWhere returns those blocks of a mask that lie wholly within the volume, and meet a condition.
func (d *Device) blocksWhere(first, mask uint64, meets func(unit.Bit) bool) (those uint64) {
	for ; mask != 0; mask &= mask - 1 {
		if bit := unit.Bit(first) + unit.Bit(bits.TrailingZeros64(mask)); (bit+1).Sector() <= d.size && meets(bit) {
			those |= mask & -mask
		}
	}
	return those
}

func (p *PeerDevice) isOwed(bit unit.Bit) bool { return p.slot >= 0 && p.marks().Has(bit) }

// isSureToGet reports whether a block will be copied to the peer. A bit is dropped without a copy if the stamps of the
// two disks turn out equal, which they cannot after an attach.
func (p *PeerDevice) isSureToGet(bit unit.Bit) bool {
	return p.isOwed(bit) && (p.repl.IsSource() || p.dev.divergence.IsOfAttach)
}

// canBeOwedMore reports whether the peer is away, and a resync with it is due that would also bring a block which is
// marked now.
func (p *PeerDevice) canBeOwedMore() bool {
	return p.dev.divergence.IsOfAttach && p.repl == state.Off && p.slot >= 0 && p.weight() > 0
}

func (p *PeerDevice) takesQuestions() bool {
	isLate := func(q *question) bool { return q.p == p && q.isEnded }
	return p.conn.usable() && p.conn.answersQuestions() && !p.knowsRemoval && !slices.ContainsFunc(p.dev.c.questions, isLate)
}

// cleanCopies returns the unverified blocks that the peer's disk has to have just as ours does. The target of a resync
// asks only about blocks that it would serve.
func (p *PeerDevice) cleanCopies(unverified compare.Unverified) uint64 {
	isInSync := p.isInSync() && p.isGoodCopy()
	if !isInSync && !p.resyncKnowsAllDifferences() {
		return 0
	}
	return p.dev.blocksWhere(unverified.First, unverified.Blocks, func(bit unit.Bit) bool {
		return !p.isOwed(bit) && p.dev.mayReadLocal(bit.Sector(), (bit+1).Sector())
	})
}

// resyncKnowsAllDifferences reports whether a resync with the peer runs, and the disks are equal wherever neither node
// has a bit. The resync itself relies on that, because the target becomes UpToDate with those blocks as they are. A
// write of a third node is marked only some time after it has missed a disk, but until then it counts as under way
// (isBeingWritten).
func (p *PeerDevice) resyncKnowsAllDifferences() bool {
	if !p.repl.Syncing() || p.slot < 0 {
		return false
	}
	d := p.dev
	source, target := d.disk, p.disk
	if p.repl.IsTarget() {
		source, target = target, source
	}
	return source == state.UpToDate && target == state.Inconsistent
}

// copiesOfTarget returns the unverified blocks of which the target of our resync has a copy that may take the place of
// ours. Every third disk has to be sure to get that copy too. There are two exceptions for a block that the resync is
// going to overwrite:
//
//   - We have diverged from the target as the Primary. Each write that was under way then counts as a change, so the
//     two copies can differ only by damage.
//   - mayMark is true, and the block can still be marked toward the third disk. If that disk takes its resync from the
//     target instead, it gets the block from there.
func (p *PeerDevice) copiesOfTarget(unverified compare.Unverified, mayMark bool) uint64 {
	d := p.dev
	isSource := p.repl.IsSource() || p.repl == state.Established && d.c.inUse() // The offer of a Primary may be yet to come.
	if p.likeness != wasAlike || !isSource || d.disk != state.UpToDate {
		return 0
	}
	wereEqual := d.divergence.LostAsPrimary&p.conn.node() != 0 && !d.divergence.IsOfAttach
	return d.blocksWhere(unverified.First, unverified.Blocks, func(bit unit.Bit) bool {
		keepsItsCopy := func(q *PeerDevice) bool {
			isExcepted := p.isOwed(bit) && (wereEqual || mayMark && q.canBeOwedMore())
			return !isExcepted && !q.isSureToGet(bit)
		}
		return p.mayBeAlike(bit) && !p.hasThirdDisk(keepsItsCopy)
	})
}

// hasThirdDisk reports whether another peer is meant to have a disk, and meets a condition.
func (p *PeerDevice) hasThirdDisk(meets func(*PeerDevice) bool) bool {
	return slices.ContainsFunc(p.dev.peerDevices(), func(q *PeerDevice) bool { return q != nil && q != p && !q.client() && meets(q) })
}

func anyPeer(*PeerDevice) bool { return true }

// isBeingWritten reports whether a write to the range may be on its way to one of the disks.
func (d *Device) isBeingWritten(s compare.Span) bool {
	return d.active.Overlaps(s.From, s.End, interval.Write|interval.PeerWrite) || d.hasPendingWrite(s.From, s.End, nil)
}

func (q *question) span() compare.Span {
	first := unit.Bit(q.First)
	return compare.Span{From: (first + unit.Bit(bits.TrailingZeros64(q.Counts))).Sector(), End: (first + unit.Bit(bits.Len64(q.Counts))).Sector()}
}

// stillCounts reports whether the peer's copies count as they did for the Prospect.
func (q *question) stillCounts() bool {
	p, unverified := q.p, compare.Unverified{First: q.First, Blocks: q.Counts}
	switch {
	case q.session.HasEnded() || !p.conn.usable() || p.dev.store != q.store:
		return false
	case q.WantsData && bits.OnesCount64(uint64(p.dev.replicas().primaries)) > 1:
		return false // A write that has lost a conflict is on one disk until it is repeated, so a difference proves nothing.
	case q.isByDivergence:
		return p.copiesOfTarget(unverified, !q.WantsData) == q.Counts
	}
	return p.cleanCopies(unverified) == q.Counts
}

// onQuestion sends a question. If its blocks count for different reasons it gets an empty answer, and the shell then asks
// about each block alone.
func (c *Core) onQuestion(ev *Event) {
	d, n := c.device(ev.Vol), c.connOf(ev.Question.Node)
	q := &question{Question: *ev.Question}
	if d != nil && n != nil && n.usable() {
		q.p, q.session, q.store = d.peers[n.idx], n.session, d.store
		q.isByDivergence = q.IsTarget && q.p != nil && (q.p.hasThirdDisk(anyPeer) || q.p.cleanCopies(compare.Unverified{First: q.First, Blocks: q.Counts}) != q.Counts)
	}
	vol := ev.Vol
	if q.isByDivergence && q.WantsData && q.oweToThirdDisks() {
		c.when(func() bool { return d.cluster.marksBeingSaved == 0 }, func() { c.ask(vol, q) })
		return
	}
	c.ask(vol, q)
}

// oweToThirdDisks marks the blocks that the target's data may replace toward each third disk. It reports whether bits
// are being stored, which has to end before a block is replaced.
func (q *question) oweToThirdDisks() bool {
	d := q.p.dev
	if q.p.copiesOfTarget(compare.Unverified{First: q.First, Blocks: q.Counts}, true) != q.Counts {
		return false
	}
	for _, third := range d.peerDevices() {
		if third == nil || third == q.p || third.client() || !third.canBeOwedMore() {
			continue
		}
		d.blocksWhere(q.First, q.Counts, func(bit unit.Bit) bool {
			return !third.isOwed(bit) && third.setOutOfSync(bit.Sector(), unit.SectorsPerBit) > 0
		})
		d.saveMarks() // Even a bit that was there may be only in memory.
	}
	return d.cluster.marksBeingSaved > 0
}

// ask sends a question, or gives the shell an empty answer if the peer's copies do not count.
func (c *Core) ask(vol uint16, q *question) {
	if q.p == nil || !q.stillCounts() {
		c.out.Answers = append(c.out.Answers, Answer{vol, compare.Answer{ID: q.ID}})
		return
	}
	c.comparisons.serial = (c.comparisons.serial + 1) & genMask
	q.serial, q.until, c.questions = c.comparisons.serial, c.now+questionTimeout, append(c.questions, q)
	flags, s := compareFlags(compare.AskOpinion), q.span()
	if q.WantsData {
		flags = compareFlags(compare.AskData)
	}
	if q.isByDivergence {
		flags |= compareByDivergence
	}
	k := &q.p.sendOn(wire.Data, wire.PCompare).Packet
	k.Sector, k.Size, k.BlockID, k.Flags = s.From, uint32((s.End - s.From).Bytes()), idOfComparisons|idOfQuestions|uint64(q.serial), uint32(flags)
}

// mayAnswerQuestion reports whether our copy counts for a peer's question, as far as we can tell.
func (r *peerReq) mayAnswerQuestion() bool {
	p, d := r.p, r.p.dev
	switch {
	case d.disk < state.Inconsistent || d.isBeingWritten(compare.Span(r.span())):
		return false
	case r.flags&compareByDivergence != 0:
		return r.isUnchangedSinceDivergence()
	}
	hasCleanBlocks := d.disk == state.UpToDate || p.resyncKnowsAllDifferences()
	return hasCleanBlocks && (p.slot < 0 || p.marks().Count(unit.Outward(r.sector, r.sectors())) == 0)
}

// onAnswer takes the P_COMPARE_REPLY or the P_DATA_REPLY to a question.
func (c *Core) onAnswer(p *PeerDevice, ev *Event) error {
	k := ev.Packet
	at := slices.IndexFunc(c.questions, func(q *question) bool { return q.p == p && q.serial == uint32(k.BlockID) })
	if at < 0 {
		return nil
	}
	q, hasData := c.questions[at], k.Code == wire.PDataReply
	if s := q.span(); k.Sector != s.From || hasData && (!q.WantsData || uint64(k.DataLen) != (s.End-s.From).Bytes()) {
		return errors.New("it does not fit the question that it answers")
	}
	c.questions = slices.Delete(c.questions, at, at+1)
	answer := compare.Answer{ID: q.ID}
	switch {
	case q.isEnded:
		return nil
	case !q.stillCounts() || p.dev.isBeingWritten(q.span()):
	case hasData:
		answer.Buf = uint32(ev.Buf)
		c.out.Free, ev.Buf = append(c.out.Free, ev.Buf), 0
	case k.Flags&(compareUnreadable|compareRefused) == 0:
		answer.Opinion = slices.Clone(k.Digest)
	}
	q.end(answer)
	return nil
}

// end gives the shell the answer. The wait for it says nothing against our disk.
func (q *question) end(answer compare.Answer) {
	d := q.p.dev
	q.isEnded = true
	d.c.out.Answers = append(d.c.out.Answers, Answer{d.vol, answer})
	d.c.onDiskProgress(&Event{Vol: d.vol})
}

// expireQuestions runs in Ready.
func (c *Core) expireQuestions() {
	c.questions = slices.DeleteFunc(c.questions, func(q *question) bool {
		isGone := q.session.HasEnded() || q.p.dev.removing || q.p.knowsRemoval
		switch {
		case q.isEnded:
		case isGone || c.now >= q.until || !q.stillCounts():
			q.end(compare.Answer{ID: q.ID})
		default:
			c.wake(q.until)
		}
		return isGone
	})
}
