package repair

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/urbd/urbd/replication/compare"
	"github.com/urbd/urbd/replication/unit"
)

// This file reads single copies of a block from the good disks, for views and for "urbdadm checksums". A good disk is
// one in the state UpToDate. Its copy of a particular block may still be corrupt or unreadable.

// ErrLost says that no good disk can read a block.
var ErrLost = errors.New("no good disk can read the block")

// Find returns a copy of a block for which the function fits returns true, or nil if no readable copy passes. It works
// on any node, and changes no data.
func (v Volume) Find(ctx context.Context, r Range, fits func([]byte) bool) ([]byte, error) {
	seen, err := v.do(ctx, r.request(compare.Digests), nil)
	if err != nil {
		return nil, err
	}
	if (Block{Copies: seen.Copies}).IsLost() {
		return nil, ErrLost
	}
	data := make([]byte, r.Bytes)
	for _, c := range seen.Copies {
		if c.IsUnreadable {
			continue
		}
		switch err := v.fetch(ctx, r, c, data); {
		case errors.Is(err, errChanged):
			return nil, ErrInterrupted
		case err != nil || fits(data):
			return data, err
		}
	}
	return nil, nil
}

// RawCopy is a block as one disk has it.
type RawCopy struct {
	Node      uint8
	Data      []byte
	IsCorrupt bool
	HasGaps   bool // Data has zeroes for the sectors that the disk cannot read.
}

// CopiesAsTheyAre returns what each good disk has of a block, whether or not that matches its checksum.
func (v Volume) CopiesAsTheyAre(ctx context.Context, r Range) (copies []RawCopy, _ error) {
	seen, err := v.do(ctx, r.request(compare.Digests), nil)
	if err != nil {
		return nil, err
	}
	for _, c := range seen.Copies {
		raw, step := RawCopy{Node: c.Node, IsCorrupt: c.Check == compare.Fails}, uint32(unit.BlockSize)
		if c.IsUnreadable && !raw.IsCorrupt {
			step = seen.Block
		}
		for _, part := range r.parts(step) {
			data, err := v.ReadAsIs(ctx, part, c.Node)
			if errors.Is(err, ErrUnreadable) {
				data, raw.HasGaps = make([]byte, part.Bytes), true
			} else if err != nil {
				return nil, err
			}
			raw.Data = append(raw.Data, data...)
		}
		copies = append(copies, raw)
	}
	return copies, nil
}

// Forget makes one node's disk drop its checksums of a range, so that whatever the disk has there no longer counts as
// corrupt. The request names that node in Backfillers.
func (v Volume) Forget(ctx context.Context, r Range, node uint8) error {
	request := r.request(compare.Forget)
	request.Backfillers = 1 << node
	if _, err := v.do(ctx, request, nil); err != nil {
		return err
	}
	seen, err := v.do(ctx, r.request(compare.Digests), nil)
	if err == nil && slices.Contains(Block{Copies: seen.Copies}.Corrupt(), node) {
		return fmt.Errorf("the disk has not forgotten the checksum of the block at offset %d", r.Offset)
	}
	return err
}
