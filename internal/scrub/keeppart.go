package scrub

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/urbd/urbd/control"
	"github.com/urbd/urbd/internal/scrub/repair"
	"github.com/urbd/urbd/replication/unit"
)

// This file implements "urbdadm scrub --keep NODE --offset", which lets one node's copy win in a range. Where no
// UpToDate disk can read a block, the named node may have an Inconsistent disk. No comparison reads such a disk, so
// that node sends the block in notes, the messages between the scrub managers.

// checkKeepPart refuses a range or a node that cannot be meant.
func checkKeepPart(view *View, part control.ScrubKeepPart, primary uint8) error {
	v, _ := view.volume(part.Volume)
	switch {
	case part.Bytes == 0 || part.Offset >= v.Bytes || part.Bytes > v.Bytes-part.Offset:
		return fmt.Errorf("volume %d has %d bytes, so it has no range of %d bytes at offset %d. Give both in bytes, as 'urbdadm health' prints them",
			part.Volume, v.Bytes, part.Bytes, part.Offset)
	case part.Node >= 32 || v.Disks&nodeSet(part.Node) == 0:
		return fmt.Errorf("%s has no disk. Name a node with a disk behind --keep", view.name(part.Node))
	case !view.reaches(part.Node):
		return fmt.Errorf("%s is not connected. 'urbdadm health' says what to do", view.name(part.Node))
	}
	if unable := view.Connected &^ view.Capable & nodeSet(primary, part.Node); unable != 0 {
		return fmt.Errorf("%s runs kernel DRBD, which cannot take part in a scrub", view.name(first(unable)))
	}
	return nil
}

// keepPart repairs all blocks of the range. It counts them as a repair does.
func (j *job) keepPart(ctx context.Context) error {
	part := *j.s.Options.KeepPart
	v, _ := j.view.volume(part.Volume)
	from, end := wholeBlocks(part.Offset, part.Bytes)
	if end = min(end, v.Bytes); from >= end {
		return repair.ErrOutOfRange
	}
	j.s.Left, j.s.Total = 0, end-from
	for at := from; at < end; {
		r := repair.Range{Offset: at, Bytes: uint32(min(repair.ExtentBytes-at%repair.ExtentBytes, end-at))}
		if err := retryInterrupted(ctx, func() error { return j.keepIn(ctx, part, r) }); err != nil {
			return err
		}
		at += uint64(r.Bytes)
		j.s.Done = at - from
		j.progress()
	}
	return j.k.awaitAutoRepair(ctx)
}

func (j *job) keepIn(ctx context.Context, part control.ScrubKeepPart, r repair.Range) error {
	copies := j.copies(part.Volume)
	report, err := copies.Compare(ctx, r)
	if err != nil {
		return err
	}
	var done, left []repair.Block
	defer func() { j.countRepaired(done) }()
	for _, b := range report.Blocks {
		policy := repair.Policy{Keep: &part.Node, Save: func(c repair.Change) error { return j.save(ctx, part.Volume, c) }}
		if b.IsLost() && nodeSet(b.Unreadable()...)&nodeSet(part.Node) == 0 {
			policy.GiveUp = true
			if policy.StandIn, err = j.copyOnDisk(ctx, part, b.Offset); err != nil {
				return err
			}
		}
		switch outcome, err := j.k.repair(ctx, part.Volume, copies, b, policy); {
		case errors.Is(err, repair.ErrNotTaken), err == nil && outcome == repair.Left:
			left = append(left, b)
		case outcome == repair.Repaired:
			done = append(done, b)
		default:
			return cmp.Or(err, repair.ErrInterrupted)
		}
	}
	j.s.Left += countBlocks(left, func(repair.Block) bool { return true })
	return nil
}

// copyOnDisk returns the block with an offset as the disk of the node has it, whatever the state of that disk is.
func (j *job) copyOnDisk(ctx context.Context, part control.ScrubKeepPart, offset uint64) ([]byte, error) {
	wanted := SavedBlock{Volume: part.Volume, Offset: offset - offset%unit.BlockSize, IsOnDisk: true}
	data, err := j.copiesFrom(ctx, part.Node, wanted)
	if err == nil && len(data) != unit.BlockSize {
		err = fmt.Errorf("it has sent %d bytes", len(data))
	}
	if err != nil {
		return nil, fmt.Errorf("%s cannot give its copy of the block at offset %d: %w", j.view.name(part.Node), wanted.Offset, err)
	}
	return data, nil
}
