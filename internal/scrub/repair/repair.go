package repair

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"

	"github.com/urbd/urbd/replication/compare"
	"github.com/urbd/urbd/replication/unit"
)

// This file repairs one block. It chooses the winner, the copy that all disks are to get, and saves the losers, the
// readable copies that differ from it. It then writes the winner and reads it back. A good disk is one in the state
// UpToDate.

// Policy says which readable copies may be overwritten. Unreadable and corrupt ones always are, and with Save also
// those that lose against a checksum.
type Policy struct {
	Repair bool   // A majority of all configured disks wins.
	Keep   *uint8 // The copy of this node wins, if it can be read. This comes before Repair.
	GiveUp bool   // A block that no good disk can read is written with zeroes.
	// StandIn is written instead of those zeroes. It has the whole 4 KiB in which the block lies.
	StandIn []byte

	// Save puts a change on stable storage before it is made. It is needed with Repair and Keep. Without it a corrupt
	// copy is overwritten unsaved, and a copy that has no checksum stays. A saved change may end up not being made.
	Save func(Change) error
}

// Change is a repair that overwrites readable or corrupt copies.
type Change struct {
	Offset uint64
	Winner []byte
	Losers map[uint8][]byte // By node-id.
}

// Outcome says what has become of a block.
type Outcome uint8

const (
	Left     Outcome = iota // The policy names no winner, so nothing has changed.
	Repaired                // The winner was written. Each disk has read it back, or is being given up.
	Changed                 // The block has changed since it was compared, so it has to be compared again.
)

// Repair repairs a block that Compare has found. It works only on the only Primary.
func (v Volume) Repair(ctx context.Context, b Block, p Policy) (Outcome, error) {
	data := make([]byte, b.Bytes)
	winner, hasWinner := b.winner(p)
	var err error
	switch {
	case hasWinner:
		err = v.fetch(ctx, b.Range, winner, data)
	case !b.IsLost() || !p.GiveUp:
		return Left, nil
	default:
		if p.StandIn != nil {
			copy(data, p.StandIn[b.Offset%unit.BlockSize:])
		}
		if len(b.Corrupt()) > 0 {
			err = v.salvage(ctx, b, data)
		}
	}
	if err == nil {
		err = v.saveLosers(ctx, b, winner, data, p)
	}
	if err == nil {
		err = v.replace(ctx, b, data)
	}
	return outcomeOf(err)
}

func outcomeOf(err error) (Outcome, error) {
	switch {
	case errors.Is(err, errChanged):
		return Changed, nil
	case err != nil:
		return Left, err
	}
	return Repaired, nil
}

// winner returns the copy that the policy chooses.
func (b Block) winner(p Policy) (compare.Copy, bool) {
	differs := b.Differs()
	for _, c := range b.Copies {
		if !c.IsUnreadable && (!differs || p.Keep != nil && c.Node == *p.Keep) {
			return c, true
		}
	}
	switch {
	case p.Keep != nil || p.Save == nil && !p.Repair:
		return compare.Copy{}, false
	case p.Repair:
		return b.elected()
	}
	return b.decidedByChecksum()
}

// saveLosers saves the copies that data is going to overwrite, as far as the disks give them.
func (v Volume) saveLosers(ctx context.Context, b Block, winner compare.Copy, data []byte, p Policy) error {
	change := Change{Offset: b.Offset, Winner: data, Losers: map[uint8][]byte{}}
	for _, c := range b.Copies {
		var err error
		switch {
		case c.Check == compare.Fails && p.Save != nil:
			if change.Losers[c.Node], err = v.ReadAsIs(ctx, b.Range, c.Node); errors.Is(err, ErrUnreadable) {
				err = errChanged
			} else if bytes.Equal(change.Losers[c.Node], data) { // Its checksum is wrong, or another repair was quicker.
				delete(change.Losers, c.Node)
			}
		case !c.IsUnreadable && c.Digest != winner.Digest:
			change.Losers[c.Node] = make([]byte, b.Bytes)
			err = v.fetch(ctx, b.Range, c, change.Losers[c.Node])
		}
		if err != nil {
			return err
		}
	}
	if len(change.Losers) == 0 {
		return nil
	}
	if err := p.Save(change); err != nil {
		return fmt.Errorf("save the block at offset %d before it is overwritten: %w", b.Offset, err)
	}
	return nil
}

// fetch reads a copy, and verifies it against its digest. So a winner is never damaged on its way.
func (v Volume) fetch(ctx context.Context, r Range, c compare.Copy, data []byte) error {
	request := r.request(compare.Data)
	request.From = c.Node
	seen, err := v.do(ctx, request, data)
	if err == nil && (seen.Copies[0].IsUnreadable || sha256.Sum256(data) != c.Digest) {
		return errChanged
	}
	return err
}

// ErrNotTaken says that a block still is unreadable or differs after it was written, on a disk that has to stay.
var ErrNotTaken = errors.New("the block was written, but not every disk reads it back: replace the disk")

// replace writes a block if its copies have not changed, and reads it back.
func (v Volume) replace(ctx context.Context, b Block, data []byte) error {
	request := b.request(compare.Digests)
	request.Expected, request.MustRead = b.Copies, b.IsLost() // Zeroes replace only what no disk can read now.
	if _, err := v.do(ctx, request, data); err != nil {
		return err
	}
	request = b.request(compare.Digests)
	request.MustRead = true
	seen, err := v.do(ctx, request, nil)
	after := Block{b.Range, seen.Copies, seen.Disks}
	switch {
	case err != nil || after.isSound():
		return err
	case after.IsLost() || after.Differs():
		return fmt.Errorf("repair the block at offset %d: %w", b.Offset, ErrNotTaken)
	}
	// Another disk can read the block, so a disk that cannot is given up. Only one goes at a time, so that two disks
	// never give up in favour of each other.
	request = b.request(compare.Digests)
	request.Tested = 1 << after.Unreadable()[0]
	if _, err := v.do(ctx, request, nil); !errors.Is(err, ErrInterrupted) { // The loss of the disk drops the comparison.
		return err
	}
	return nil
}

// Undo writes back the copy that a node had before a change, to all disks. The outcome is Changed, and nothing is
// written, unless every good disk still has the winner.
func (v Volume) Undo(ctx context.Context, c Change, node uint8) (Outcome, error) {
	loser := c.Losers[node]
	if len(loser) == 0 || len(loser) != len(c.Winner) {
		return Left, nil
	}
	r := Range{c.Offset, uint32(len(loser))}
	seen, err := v.do(ctx, r.request(compare.Digests), nil)
	if err != nil {
		return Left, err
	}
	b := Block{r, seen.Copies, seen.Disks}
	if !b.isSound() || b.Copies[0].Digest != sha256.Sum256(c.Winner) {
		return Changed, nil
	}
	return outcomeOf(v.replace(ctx, b, loser))
}
