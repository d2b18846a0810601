package checksum

import (
	"iter"
	"math/bits"
	"slices"

	"github.com/zeebo/xxh3"

	"github.com/urbd/urbd/replication/compare"
)

// This file asks the other disks about the unverified blocks that a read has brought (rule 8).
//
//	the other copy                 its disk is in sync               its disk is the target of our resync
//	is equal                       the sum is learnt                 the sum is learnt
//	fits its sum, or our hint      we take its sum; ours is corrupt  we take its data
//	is any other                   the block is disputed             ours stays
//
// The source of our own resync counts as in sync for the blocks about which it is asked.
//
// Taking the sum leaves the repair to those who save the loser and tell the administrator. That would be a false alarm beside
// a target, whose copy may differ by a write that was never answered.
//
// No write waits for a peer. A block that is written meanwhile is left out, so the request is watched from before its read.

// mostReads is how often a read is done until no write has come between.
const mostReads = 3

// inquiry is how far a request has got with its doubts. It takes up to 64 blocks at a time, and its masks are for those.
type inquiry struct {
	isBegun bool
	left    blocks // These have not had their turn.
	singles blocks // These have a turn each, because a question about all of them has brought nothing.
	compare.Unverified
	question compare.Question
	theirs   Opinion // What the node of the question has said. The bits are those of the Doubt.
	hash     uint64

	agreed, outvoted, taken uint64 // These are settled, and their pages do not say so yet.
	sums                    *[compare.QuestionBlocks]Sum
	differing               uint64 // A disk in sync has another copy of these.
	isReplacing             bool   // The first of taken is being written.

	toReread                 blocks // Some of these have a peer's sum, which they do not fit, or were written after they had been taken.
	hasUnsettled, hasDispute bool
}

// each returns the blocks of a mask, with their bits.
func (q *inquiry) each(mask uint64) iter.Seq2[uint64, uint64] {
	return func(yield func(block, bit uint64) bool) {
		for ; mask != 0 && yield(q.First+uint64(bits.TrailingZeros64(mask)), mask&-mask); mask &= mask - 1 {
		}
	}
}

// maskOf returns the bits of a range, if bit 0 stands for the block first.
func maskOf(b blocks, first uint64) uint64 {
	if b = b.within(blocks{first, first + compare.QuestionBlocks}); b.isEmpty() {
		return 0
	}
	return firstBits(b.end-b.first) << (b.first - first)
}

// hullOf returns the blocks from the first to the last one of a mask.
func hullOf(mask, first uint64) blocks {
	return blocks{first + uint64(bits.TrailingZeros64(mask)), first + uint64(bits.Len64(mask))}
}

// doubtIn returns those of the first 64 blocks of a range that are unverified.
func (o *op) doubtIn(b blocks) compare.Unverified {
	d := compare.Unverified{First: b.first}
	for block := b.first; block < min(b.end, b.first+compare.QuestionBlocks); block++ {
		if o.judge(block, o.brought(block)) == isUnverified {
			d.Blocks |= 1 << (block - b.first)
		}
	}
	return d
}

// isWorthAnotherRead reports whether a Read with doubts has to begin again, and be watched.
func (g *Guard) isWorthAnotherRead(o *op) bool {
	if o.isWatched {
		return o.doubts.overlaps(o.spoiled) && o.reads+1 < mostReads && !o.cannotBackfill
	}
	for b := o.doubts; !b.isEmpty(); b.first += compare.QuestionBlocks {
		if d := o.doubtIn(b); d.Blocks != 0 && g.host.Prospect(d).Counts != 0 {
			return true
		}
	}
	// Another request may be about to replace these blocks, or may just have done so.
	return o.replaced != g.replaced ||
		slices.ContainsFunc(g.changing, func(c change) bool { return c.op.isWatched && c.overlaps(o.doubts) })
}

func (o *op) beginInquiry(doubts blocks) { o.inquiry = inquiry{isBegun: true, left: doubts} }

// inquire takes an inquiry as far as it can go. isWaiting is as from advance.
func (g *Guard) inquire(o *op) (isWaiting, hasEnded bool) {
	q := &o.inquiry
	for o.errno == 0 {
		g.noteSettled(o)
		if q.taken != 0 {
			return !g.replace(o), false
		}
		if q.Blocks != 0 && g.askNext(o) {
			return false, false
		}
		if q.left.isEmpty() {
			break
		}
		turn := blocks{q.left.first, q.left.first + compare.QuestionBlocks}
		if q.singles.has(turn.first) {
			turn = oneBlock(turn.first)
		}
		q.Unverified, q.question, q.differing = o.doubtIn(turn.within(q.left)), compare.Question{}, 0
		q.left.first = turn.end
	}
	return false, true
}

// noteSettled gives the pages what the last answer has shown.
func (g *Guard) noteSettled(o *op) {
	q, spoiled := &o.inquiry, maskOf(o.spoiled, o.inquiry.First)
	if q.isReplacing {
		q.agreed |= q.taken & -q.taken
		q.taken &= q.taken - 1
		q.isReplacing, o.suspects = false, blocks{}
		g.endRecheck(o)
	}
	for block := range q.each(q.agreed &^ spoiled) {
		p, data := o.pageOf(block), o.brought(block)
		if g.plan.IsBlank && !p.isSure(block) && !isZero(data) {
			g.noteLostIndex(p.region)
		}
		g.backfill(p, block, data)
	}
	for block := range q.each(q.outvoted &^ spoiled) {
		g.setSum(o.pageOf(block), block, q.sums[block-q.First])
		q.toReread = q.toReread.hull(oneBlock(block))
	}
	if dropped := q.taken & spoiled; dropped != 0 && o.kind == Read { // Its memory has a copy that the disk will not get.
		q.toReread = q.toReread.hull(hullOf(dropped, q.First))
	}
	q.agreed, q.outvoted = 0, 0
	q.taken &^= spoiled
	q.Blocks &^= spoiled
}

// askNext asks the next disk, and reports whether there is one. Otherwise it ends the turn of the present blocks.
func (g *Guard) askNext(o *op) bool {
	q := &o.inquiry
	if q.question.WantsData {
		g.ask(o)
		return true
	}
	next := g.host.Prospect(q.Unverified)
	if next.Counts != 0 {
		q.question = compare.Question{Prospect: next, First: q.First}
		q.Asked |= 1 << next.Node
		g.ask(o)
		return true
	}
	for block, bit := range q.each(q.Blocks) {
		p := o.pageOf(block)
		switch isDisputed := q.differing&bit != 0; {
		case next.Final&bit != 0 && !isDisputed:
			g.backfill(p, block, o.brought(block))
			continue
		case isDisputed || p.sumOf(block).isMark() && p.sumOf(block).judge(o.brought(block), true) != isEmpty: // A hint stays as evidence for a disk that is away.
			g.setSum(p, block, lacking)
			q.hasDispute = q.hasDispute || isDisputed
		}
		q.hasUnsettled = true
	}
	q.Blocks = 0
	return false
}

func (g *Guard) ask(o *op) {
	g.lastQuestion++
	o.inquiry.question.ID = g.plan.Epoch ^ g.lastQuestion
	o.pending++
	g.asking = append(g.asking, o)
	g.host.Ask(o.inquiry.question)
}

// dropQuestions has some requests wait for their answers no longer.
func (g *Guard) dropQuestions(isDropped func(*op) bool) {
	g.asking = slices.DeleteFunc(g.asking, func(o *op) bool {
		if !isDropped(o) {
			return false
		}
		o.pending--
		o.inquiry.question.WantsData = false
		g.resume(o)
		return true
	})
}

// resume has a request that has waited for a peer looked at soon.
func (g *Guard) resume(o *op) { g.backlog = append(g.backlog, deferred{op: o}) }

// Hear takes the end of a question. It has the peer's opinion or its data, as was asked, or neither. Both are used only until
// Hear returns.
func (g *Guard) Hear(id uint64, opinion, data []byte) {
	at := slices.IndexFunc(g.asking, func(o *op) bool { return o.inquiry.question.ID == id })
	if at < 0 {
		return
	}
	o := g.asking[at]
	g.asking = slices.Delete(g.asking, at, at+1)
	o.pending--
	q := &o.inquiry
	asked, wantedData := hullOf(q.question.Counts, q.First), q.question.WantsData
	q.question.WantsData = false
	if size := (asked.end - asked.first) * BlockBytes; !wantedData && len(opinion) >= opinionBytes {
		o.hearOpinion(asked, opinion)
	} else if wantedData && uint64(len(data)) >= size && xxh3.Hash(data[:size]) == q.hash {
		o.compare(asked, data)
	} else if asked.end-asked.first > 1 { // A change of any block in that range spoils the answer for all.
		q.singles, q.left.first, q.Blocks = blocks{q.First, q.left.first}, q.First, 0
	}
	g.resume(o)
	g.wake()
}

func (o *op) hearOpinion(asked blocks, opinion []byte) {
	q := &o.inquiry
	q.hash, q.theirs = decodeOpinion(opinion)
	q.theirs.Vouched <<= asked.first - q.First
	q.theirs.Corrupt <<= asked.first - q.First
	var ours xxh3.Hasher
	for block := asked.first; block < asked.end; block++ {
		_, _ = ours.Write(o.brought(block)) // It cannot fail.
	}
	q.question.WantsData = ours.Sum64() != q.hash
	if !q.question.WantsData {
		q.agreed = q.question.Counts &^ q.theirs.Corrupt
		q.Blocks &^= q.agreed
	}
}

// compare goes by the table at the top of this file.
func (o *op) compare(asked blocks, data []byte) {
	q := &o.inquiry
	for block, bit := range q.each(q.question.Counts &^ q.theirs.Corrupt &^ maskOf(o.spoiled, q.First)) {
		theirs := data[(block-asked.first)*BlockBytes:][:BlockBytes]
		isBetter := q.theirs.Vouched&bit != 0 || o.judge(block, theirs) == isVouched
		switch {
		case [BlockBytes]byte(theirs) == [BlockBytes]byte(o.brought(block)):
			q.agreed |= bit
		case isBetter && q.question.IsTarget:
			q.taken |= bit
			o.bring(block, theirs)
		case isBetter:
			q.outvoted |= bit
			if q.sums == nil {
				q.sums = new([compare.QuestionBlocks]Sum)
			}
			q.sums[block-q.First] = Of(theirs).unlessMark()
		case !q.question.IsTarget:
			q.differing |= bit
		}
	}
	q.Blocks &^= q.agreed | q.taken | q.outvoted
}

// replace begins to write the next block that was taken from a peer. It returns false if it has to wait for the scratch
// memory. The write is durable, because the resync clears the block's bit when the peer has what we read.
func (g *Guard) replace(o *op) bool {
	if !g.beginRecheck(o) {
		return false
	}
	q := &o.inquiry
	block := hullOf(q.taken, q.First).first
	g.setSum(o.pageOf(block), block, lacking)
	q.isReplacing, o.suspects = true, oneBlock(block)
	copy(g.scratch, o.brought(block))
	o.again = IO{Kind: Write, Off: block * BlockBytes, Mem: g.scratch[:BlockBytes], FUA: true, job: replacing, op: o}
	o.pending++
	g.issueOwn(&o.again)
	return true
}
