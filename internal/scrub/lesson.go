package scrub

import (
	"context"
	"slices"

	"github.com/urbd/urbd/internal/scrub/mend"
	"github.com/urbd/urbd/replication/look"
)

// This file gives lessons. A lesson is a scrub of one range, for the sake of a disk that lacks checksums there. It leaves
// the record of the scrubs alone.

// lessonBytes is the size of a lesson. It divides that of a region.
const lessonBytes = 64 << 20

// Lesson asks a peer to compare the copies of a range, or says how that has ended.
type Lesson struct {
	Volume uint32 `json:"volume"`
	Offset uint64 `json:"offset"`
	End    string `json:"end,omitempty"` // It is empty in the question.
}

const (
	lessonIsGiven   = "given"
	lessonHasFailed = "failed"
)

// Turn lets the resources of a daemon give one lesson at a time. They may share their disks, and have all crashed together.
type Turn chan struct{}

// NewTurn returns the Turn of a daemon.
func NewTurn() Turn { return make(Turn, 1) }

// pupil is the disk of a peer.
type pupil struct {
	node   uint8
	volume uint32
}

// lesson is the one that a pupil has asked for last.
type lesson struct {
	Lesson
	isBegun bool
}

// takeLesson takes a peer's question or answer. The caller holds k.mu. A pupil has one lesson at a time, and repeats a
// question that is ignored.
func (k *Keeper) takeLesson(from uint8, l Lesson) {
	_, exists := k.view.volume(l.Volume)
	p, s := pupil{from, l.Volume}, k.learning.students[l.Volume]
	switch {
	case l.End == "" && exists && l.Offset%lessonBytes == 0 && k.learning.lessons[p] == nil:
		k.learning.lessons[p] = &lesson{Lesson: l}
	case l.End != "" && s != nil:
		select {
		case s.ends <- l:
		default:
		}
	}
}

// beginLessons begins those that peers have asked for. The caller holds k.mu.
func (k *Keeper) beginLessons(ctx context.Context) {
	for p, l := range k.learning.lessons {
		if l.isBegun {
			continue
		}
		l.isBegun = true
		k.learning.tasks.Go(func() {
			answer := l.Lesson
			if answer.End = lessonIsGiven; k.teach(ctx, l.Lesson, p.node) != nil {
				answer.End = lessonHasFailed
			}
			k.mu.Lock()
			delete(k.learning.lessons, p)
			k.mu.Unlock()
			_ = k.res.Send(ctx, p.node, Note{Lesson: &answer}) // Otherwise the peer asks again.
		})
	}
}

// teach compares the copies of a lesson at a scrub's pace, so that all disks learn what they lack. The disk of the given
// node has to take part.
func (k *Keeper) teach(ctx context.Context, l Lesson, node uint8) error {
	if err := take(ctx, k.learning.turn); err != nil {
		return err
	}
	defer func() { <-k.learning.turn }()
	view := k.lastView()
	v, _ := view.volume(l.Volume)
	if l.Offset >= v.Bytes {
		return mend.ErrOutOfRange
	}
	v.Bytes = min(v.Bytes, l.Offset+lessonBytes)
	copies := withDiskOf(node, repeatingDropped(k.learning.pacer.pace(l.Volume, k.res.Copies(l.Volume))))
	r := reader{volume: v, copies: copies, leastCopies: 2}
	return r.each(ctx, l.Offset, func(s stretch) error {
		if n := countBlocks(s.Blocks, mend.Block.Differs); n > 0 {
			k.log.Warn().Uint32("volume", l.Volume).Uint64("offset", s.Blocks[slices.IndexFunc(s.Blocks, mend.Block.Differs)].Offset).
				Uint64("blocks", n).Msg("the copies differ, so no checksum is learnt there: run 'urbdadm scrub'")
		}
		for _, b := range s.Blocks {
			// The disk that has failed lists only so many blocks. What is left here stays in that list, or for a scrub.
			if !view.isOnlyPrimary() {
				break
			} else if _, err := k.MendAside(ctx, l.Volume, b); err != nil {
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
