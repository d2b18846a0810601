package scrub

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/internal/scrub/repair"
	"github.com/urbd/urbd/internal/scrub/rescued"
	"github.com/urbd/urbd/replication/unit"
)

// This file implements "urbdadm scrub --bring-back". The resync after a crash saves the blocks that it overwrites
// (package rescued), and this job writes one of them back. The resync's target has the file, but only the Primary can
// write. So the Primary may have to fetch the source's copy and the saved copy in notes, the messages between the
// nodes' scrub managers.

const (
	pieceBytes   = 2048 // So many fit into a note.
	mostPieces   = 2 * unit.BlockSize / pieceBytes
	pieceTimeout = 30 * time.Second
)

// SavedBlock names a block that a resync has saved.
type SavedBlock struct {
	control.ScrubPosition
	Resync uint64 `json:"resync"`
	// IsOnDisk asks instead for the one copy that the node's disk has now.
	IsOnDisk bool `json:"is-on-disk,omitempty"`
}

// Piece is a part of the answer to Note.Wanted. All pieces together are the source's copy, followed by the saved one.
type Piece struct {
	Of     SavedBlock `json:"of"`
	At     int        `json:"at"`
	Total  int        `json:"total"`
	Data   []byte     `json:"data,omitempty"`
	WhyNot string     `json:"why-not,omitempty"`
}

// bringBack writes one of the two copies, provided that all disks still have the other. It sets Repaired to 1 if it has
// written, and otherwise Left.
func (j *job) bringBack(ctx context.Context) error {
	j.s.Repaired, j.s.Left = 0, 0
	o := j.s.Options.BringBack
	wanted := SavedBlock{ScrubPosition: o.ScrubPosition, Resync: j.s.Options.Undo}
	both, err := j.copiesFrom(ctx, o.Node, wanted)
	if err != nil {
		return fmt.Errorf("%s cannot give the saved block: %w", j.view.name(o.Node), err)
	}
	present, next := both[:len(both)/2], both[len(both)/2:]
	if o.IsReversed {
		present, next = next, present
	}
	return retryInterrupted(ctx, func() error {
		outcome, err := j.copies(o.Volume).Undo(ctx, repair.Change{Offset: o.Offset, Winner: present, Losers: map[uint8][]byte{o.Node: next}}, o.Node)
		if outcome == repair.Repaired {
			j.s.Repaired++
		} else if err == nil {
			j.s.Left++
		}
		return err
	})
}

// copiesFrom returns what readCopies returns on some node.
func (j *job) copiesFrom(ctx context.Context, node uint8, wanted SavedBlock) ([]byte, error) {
	if node == j.view.Self {
		return withFileTimeout(ctx, func() ([]byte, error) { return j.k.readCopies(wanted) })
	}
	return j.fetchCopies(ctx, node, wanted)
}

// readCopies returns the source's copy of a block, followed by the saved one, or else the block on our disk.
func (k *Manager) readCopies(wanted SavedBlock) ([]byte, error) {
	if wanted.IsOnDisk {
		return k.res.BlockOnDisk(wanted.Volume, wanted.Offset)
	}
	b, _, err := rescued.Find(rescued.Dir(k.res.View().dir()), wanted.Resync, wanted.ScrubPosition)
	for _, loser := range b.Losers {
		return slices.Concat(b.Winner, loser), nil
	}
	return nil, cmp.Or(err, rescued.ErrNotSaved)
}

func (j *job) fetchCopies(ctx context.Context, node uint8, wanted SavedBlock) (both []byte, _ error) {
	for len(j.k.pieces) > 0 {
		<-j.k.pieces // An earlier job has abandoned this piece.
	}
	if err := j.k.res.Send(ctx, node, Note{Wanted: &wanted}); err != nil {
		return nil, err
	}
	for limit := time.After(pieceTimeout); ; {
		select {
		case p := <-j.k.pieces:
			switch {
			case p.Of != wanted || p.At != len(both):
			case p.WhyNot != "":
				return nil, errors.New(p.WhyNot)
			default:
				if both = append(both, p.Data...); len(both) == p.Total && p.Total <= 2*unit.BlockSize {
					return both, nil
				}
			}
		case <-limit:
			return nil, errors.New("it does not answer. Check it with 'urbdadm health'")
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// takeBlockNote takes a note that asks for a saved block, or has a piece of one. It does not block.
func (k *Manager) takeBlockNote(from uint8, n Note) {
	if n.Piece != nil {
		select {
		case k.pieces <- *n.Piece:
		default:
		}
	}
	if n.Wanted != nil && k.isGiving.CompareAndSwap(false, true) { // A file system that hangs gets only one goroutine.
		go k.giveCopies(from, *n.Wanted)
	}
}

func (k *Manager) giveCopies(to uint8, wanted SavedBlock) {
	both, err := k.readCopies(wanted)
	k.isGiving.Store(false)
	ctx, cancel := context.WithTimeout(context.Background(), pieceTimeout)
	defer cancel()
	pieces := []Piece{}
	if err != nil {
		why := err.Error()
		pieces = append(pieces, Piece{Of: wanted, WhyNot: why[:min(len(why), longestWhy)]})
	}
	for data := range slices.Chunk(both, pieceBytes) {
		pieces = append(pieces, Piece{Of: wanted, At: len(pieces) * pieceBytes, Total: len(both), Data: data})
	}
	for _, p := range pieces {
		if err := k.res.Send(ctx, to, Note{Piece: &p}); err != nil {
			k.log.Debug().Err(err).Msg("a peer did not get the saved block that it has asked for")
			return
		}
	}
}
