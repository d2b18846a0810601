package scrub

import (
	"context"
	"slices"

	"github.com/urbd/urbd/internal/scrub/mend"
	"github.com/urbd/urbd/replication/look"
)

// This file compares spans. A span is a range that is scrubbed for the sake of a disk that lacks checksums there. That leaves
// the record of the scrubs alone.

// spanBytes is the size of a span. It divides that of a region.
const spanBytes = 64 << 20

// A Span in a note asks a peer to compare its copies, or says how that has ended.
type Span struct {
	Volume uint32 `json:"volume"`
	Offset uint64 `json:"offset"`
	End    string `json:"end,omitempty"` // It is empty in the question.
}

const (
	spanIsCompared = "given"
	spanHasFailed  = "failed"
)

// Turn lets the resources of a daemon compare one span at a time. They may share their disks, and have all crashed together.
type Turn chan struct{}

// NewTurn returns the Turn of a daemon.
func NewTurn() Turn { return make(Turn, 1) }

// peerDisk is the disk of a peer.
type peerDisk struct {
	node   uint8
	volume uint32
}

// askedSpan is the span that a peer has asked for last for one disk.
type askedSpan struct {
	Span
	isBegun bool
}

// takeSpan takes a peer's question or answer. The caller holds k.mu. A peer asks for one span of a disk at a time, and repeats a
// question that is ignored.
func (k *Keeper) takeSpan(from uint8, span Span) {
	_, exists := k.view.volume(span.Volume)
	p, s := peerDisk{from, span.Volume}, k.learning.learners[span.Volume]
	switch {
	case span.End == "" && exists && span.Offset%spanBytes == 0 && k.learning.spans[p] == nil:
		k.learning.spans[p] = &askedSpan{Span: span}
	case span.End != "" && s != nil:
		select {
		case s.ends <- span:
		default:
		}
	}
}

// beginSpans begins to compare those that peers have asked for. The caller holds k.mu.
func (k *Keeper) beginSpans(ctx context.Context) {
	for p, span := range k.learning.spans {
		if span.isBegun {
			continue
		}
		span.isBegun = true
		k.learning.tasks.Go(func() {
			answer := span.Span
			if answer.End = spanIsCompared; k.compareSpan(ctx, span.Span, p.node) != nil {
				answer.End = spanHasFailed
			}
			k.mu.Lock()
			delete(k.learning.spans, p)
			k.mu.Unlock()
			_ = k.res.Send(ctx, p.node, Note{Span: &answer}) // Otherwise the peer asks again.
		})
	}
}

// compareSpan compares the copies of a span at a scrub's pace, so that all disks learn what they lack. The disk of the given
// node has to take part.
func (k *Keeper) compareSpan(ctx context.Context, span Span, node uint8) error {
	if err := take(ctx, k.learning.turn); err != nil {
		return err
	}
	defer func() { <-k.learning.turn }()
	view := k.lastView()
	v, _ := view.volume(span.Volume)
	if span.Offset >= v.Bytes {
		return mend.ErrOutOfRange
	}
	v.Bytes = min(v.Bytes, span.Offset+spanBytes)
	copies := withDiskOf(node, repeatingDropped(k.learning.pacer.pace(span.Volume, k.res.Copies(span.Volume))))
	r := reader{volume: v, copies: copies, leastCopies: 2}
	return r.each(ctx, span.Offset, func(s stretch) error {
		if n := countBlocks(s.Blocks, mend.Block.Differs); n > 0 {
			k.log.Warn().Uint32("volume", span.Volume).Uint64("offset", s.Blocks[slices.IndexFunc(s.Blocks, mend.Block.Differs)].Offset).
				Uint64("blocks", n).Msg("the copies differ, so no checksum is learnt there: run 'urbdadm scrub'")
		}
		for _, b := range s.Blocks {
			// The disk that has failed lists only so many blocks. What is left here stays in that list, or for a scrub.
			if !view.isOnlyPrimary() {
				break
			} else if _, err := k.MendAside(ctx, span.Volume, b); err != nil {
				break
			}
		}
		return nil
	})
}

// withDiskOf refuses a look in which the disk of a node has not been compared with another one.
func withDiskOf(node uint8, copies mend.Volume) mend.Volume {
	return func(ctx context.Context, r look.Request, data []byte) (look.Result, error) {
		seen, err := copies(ctx, r, data)
		isCompared := len(seen.Copies) > 1 && slices.ContainsFunc(seen.Copies, func(c look.Copy) bool { return c.Node == node })
		if err == nil && seen.Outcome == look.Seen && r.Kind != look.Forget && !isCompared {
			return seen, obstacle("no two disks can be compared")
		}
		return seen, err
	}
}
