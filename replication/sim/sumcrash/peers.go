package sumcrash

import (
	"bytes"
	"encoding/binary"
	"math/bits"
	"math/rand/v2"
	"slices"

	"github.com/urbd/urbd/replication/checksum"
	"github.com/urbd/urbd/replication/compare"
)

// This file plays the core and the other disks. What was written to our disk is the truth, and a peer's copy follows from that.

// holding says what a peer has of a block.
type holding uint8

const (
	hasNoCopy            holding = iota // Its copy does not count.
	hasVouched                          // It has the truth, and a sum.
	hasUnvouched                        // It has the truth without a sum.
	hasUnknownCorruption                // Its copy is corrupt, and has no sum.
	hasKnownCorruption                  // Its copy fails its sum.
	hasLaterWrite                       // It is a target, and has a write that was never answered, with a sum.
)

// peer is a disk in reach. One that is away is not listed.
type peer struct {
	isTarget, isSilent bool
	isFaultless        bool // It vouches for the truth of every block.
	salt               uint64
}

// question is one that has not ended. The peer reads its disk some time before the Guard hears of that.
type question struct {
	compare.Question
	isAnswered    bool
	opinion, data []byte
}

// drawPeers chooses the peers of a Guard. Those in sync come first, as in the core.
func (l *life) drawPeers() {
	l.peers, l.isFinal = nil, l.chance(0.2)
	for _, isTarget := range []bool{false, false, true} {
		if l.chance(0.4) {
			l.peers = append(l.peers, peer{isTarget, l.chance(0.15), l.chance(0.2), l.dice.Uint64()})
		}
	}
}

func (l *life) holdingOf(p peer, n uint64) holding {
	k := l.known[n]
	switch {
	case p.isTarget && (k == nil || k.hasParted):
		return hasNoCopy
	case p.isFaultless || k == nil:
		return hasVouched
	}
	h := holding(rand.NewPCG(p.salt, n).Uint64() % 7)
	if h >= hasLaterWrite && !p.isTarget {
		return hasVouched
	}
	return min(h, hasLaterWrite)
}

// isHelped reports whether a peer answers with a copy that must win against a wrong one of ours.
func (l *life) isHelped(n uint64, hasHint bool) bool {
	return slices.ContainsFunc(l.peers, func(p peer) bool {
		h := l.holdingOf(p, n)
		return !p.isSilent && (h == hasVouched || h == hasLaterWrite || h == hasUnvouched && hasHint)
	})
}

// Prospect implements checksum.Peers.
func (l *life) Prospect(d compare.Unverified) (next compare.Prospect) {
	where := func(meets func(n uint64) bool) (those uint64) {
		for mask := d.Blocks; mask != 0; mask &= mask - 1 {
			if meets(d.First + uint64(bits.TrailingZeros64(mask))) {
				those |= mask & -mask
			}
		}
		return those
	}
	// A disk learns corruption as well on its own word. The life keeps corruption away from a Relearn that may do so, but not from a read.
	next.Final = where(func(n uint64) bool { return l.isFinal && !l.isWantedBy(checksum.Read, n) })
	for node, p := range l.peers {
		if d.Asked&(1<<node) == 0 && next.Counts == 0 {
			next.Node, next.IsTarget, next.OutlastsCrash = uint8(node), p.isTarget, !p.isTarget
			next.Counts = where(func(n uint64) bool { return l.holdingOf(p, n) != hasNoCopy })
		}
	}
	return next
}

// Ask implements checksum.Peers.
func (l *life) Ask(q compare.Question) {
	l.tracef("  ask %+v", q)
	l.questions = append(l.questions, &question{Question: q})
	if l.chance(l.faults.atOnce) {
		l.answer(l.questions[len(l.questions)-1])
		l.answer(l.questions[len(l.questions)-1])
	}
}

// answer takes a question a step further.
func (l *life) answer(q *question) {
	if !q.isAnswered {
		q.isAnswered = true
		if !l.peers[q.Node].isSilent {
			l.readPeer(q)
		}
		return
	}
	l.questions = slices.DeleteFunc(l.questions, func(other *question) bool { return other == q })
	for mask := q.Counts; mask != 0; mask &= mask - 1 {
		n := q.First + uint64(bits.TrailingZeros64(mask))
		switch k := l.known[n]; {
		case k != nil && q.IsTarget && k.isTold:
			q.opinion, q.data = nil, nil
		case k != nil && q.WantsData && !q.IsTarget && l.holdingOf(l.peers[q.Node], n) == hasUnknownCorruption:
			k.mayBeDisputed = true
			l.forget(n)
		}
	}
	l.tracef("  hear %x: %x and %d bytes", q.ID, q.opinion, len(q.data))
	l.guard.Hear(q.ID, q.opinion, q.data)
}

func (l *life) readPeer(q *question) {
	p, first := l.peers[q.Node], q.First+uint64(bits.TrailingZeros64(q.Counts))
	data := make([]byte, (q.First+uint64(bits.Len64(q.Counts))-first)*blockBytes)
	l.disk.read(first*blockBytes, data, false)
	var opinion checksum.Opinion
	for i := range uint64(len(data) / blockBytes) {
		h := l.holdingOf(p, first+i)
		if h >= hasUnknownCorruption {
			binary.LittleEndian.PutUint64(data[i*blockBytes:], p.salt^(first+i))
		}
		if h == hasVouched || h == hasLaterWrite {
			opinion.Vouched |= 1 << i
		} else if h == hasKnownCorruption {
			opinion.Corrupt |= 1 << i
		}
	}
	if q.WantsData {
		q.data = data
	} else {
		q.opinion = opinion.Append(nil, data)
	}
}

// judgeReplacement judges a write of the Guard to the data.
func (l *life) judgeReplacement(x *checksum.IO) {
	n := x.Off / blockBytes
	k, target := l.known[n], slices.IndexFunc(l.peers, func(p peer) bool { return p.isTarget })
	if k == nil || target < 0 || !x.FUA || x.Bytes != blockBytes {
		failf("the Guard writes block %d, and no target has a copy", n)
	}
	p := l.peers[target]
	l.disk.read(x.Off, l.buffer[:], false)
	if binary.LittleEndian.Uint64(x.Mem) == p.salt^n && l.holdingOf(peer{isTarget: true, salt: p.salt}, n) != hasUnknownCorruption {
		copy(l.buffer[:valueBytes], x.Mem)
	}
	switch {
	case !bytes.Equal(x.Mem, l.buffer[:]) && !l.hadErrors && !l.isWantedByChange(n):
		failf("block %d gets data that are neither the truth nor a later write", n)
	case k.isTold && !l.hadErrors:
		failf("block %d was served, and changes under its reader", n)
	}
	l.Cover["a target's copy is taken"]++
	l.forget(n)
	for _, r := range l.requests {
		r.isOverlaid = r.isOverlaid || r.Kind != checksum.Read && r.Kind != checksum.BackfillPage && !isChange(r.Kind) && overlap(&r.Request, &x.Request)
	}
}

// ServedUnverified implements checksum.Peers. The end of that read follows at once.
func (l *life) ServedUnverified(off uint64, bytes uint32) {
	l.tracef("  served unverified: block %d+%d", off/blockBytes, bytes/blockBytes)
	l.Cover["a block is served unverified"]++
	l.told = checksum.Request{Off: off, Bytes: bytes}
}

// NeedsBackfill implements checksum.Host.
func (l *life) NeedsBackfill() { l.wasToldOfBackfill = true }
