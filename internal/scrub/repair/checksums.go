package repair

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"

	"github.com/urbd/urbd/replication/compare"
	"github.com/urbd/urbd/replication/unit"
)

// This file has what the disks' stored checksums add to a comparison and to a repair. Each disk reports whether its
// copy of a block matches its checksum (Fits), fails it (Fails), or has none (Lacks). That can decide between differing
// copies without an administrator. To backfill is to compute a missing checksum.

// withCheck returns a bit for each node whose copy has the given result of the checksum test.
func (b Block) withCheck(check compare.Check) (nodes uint32) {
	for _, c := range b.Copies {
		if c.Check == check {
			nodes |= 1 << c.Node
		}
	}
	return nodes
}

// Corrupt returns the nodes whose copies fail their checksums.
func (b Block) Corrupt() []uint8 {
	return b.nodes(func(c compare.Copy) bool { return c.Check == compare.Fails })
}

// vouched returns a copy that matches its checksum, provided that no different copy does too. It ignores zeroes, which
// pass without a checksum, and parts of a block, which pass unchecked if another part is unreadable.
func (b Block) vouched() (compare.Copy, bool) {
	zeroes := sha256.Sum256(make([]byte, b.Bytes))
	fitting := slices.DeleteFunc(slices.Clone(b.Copies), func(c compare.Copy) bool { return c.Check != compare.Fits || c.Digest == zeroes })
	if b.Bytes < unit.BlockSize || len(fitting) == 0 || (Block{Copies: fitting}).Differs() {
		return compare.Copy{}, false
	}
	return fitting[0], true
}

// decidedByChecksum returns the copy that wins without an administrator: it matches its checksum, no differing copy has
// a checksum, and no majority is against it. A comparison does not say whether a block of zeroes has a checksum, so
// zeroes do not lose here.
func (b Block) decidedByChecksum() (compare.Copy, bool) {
	winner, isVouched := b.vouched()
	most, hasMajority := b.majority()
	contradicts := func(c compare.Copy) bool { return c.Check == compare.Fits && c.Digest != winner.Digest }
	return winner, isVouched && !slices.ContainsFunc(b.Copies, contradicts) && (!hasMajority || most.Digest == winner.Digest)
}

// IsDisputed reports whether the readable copies differ, and no checksum settles that.
func (b Block) IsDisputed() bool {
	_, isSettled := b.decidedByChecksum()
	return b.Differs() && !isSettled
}

// Wrong returns the nodes whose copies the checksums show to be wrong. Such a copy is corrupt, or loses against one that fits.
func (b Block) Wrong() []uint8 {
	winner, isSettled := b.decidedByChecksum()
	return b.nodes(func(c compare.Copy) bool {
		return c.Check == compare.Fails || isSettled && !c.IsUnreadable && c.Digest != winner.Digest
	})
}

// IsDecidedByChecksum reports whether Outvoted goes by a checksum, because there is no majority.
func (b Block) IsDecidedByChecksum() bool {
	_, hasMajority := b.majority()
	return !hasMajority && len(b.Outvoted()) > 0
}

// backfillTries is how often the disks are asked to backfill a range. A disk computes no checksums while another
// Primary writes there.
const backfillTries = 3

func (c *comparison) mayBackfillFrom(b Block) bool {
	return c.leastCopies > 0 && len(b.Copies) >= c.leastCopies && b.isSound() && b.withCheck(compare.Lacks) != 0
}

// backfill repeats a comparison in which all copies were equal, and has some disks compute checksums from what they
// read. Unless the copies are equal again, those disks drop the range's checksums. After a difference the caller
// narrows the range down, so that its sound parts are backfilled again.
func (c *comparison) backfill(ctx context.Context, request compare.Request, backfillers uint32) (compare.Result, error) {
	request.Backfillers = backfillers
	seen, err := c.do(ctx, request, nil)
	b := Block{Copies: seen.Copies}
	if err == nil && b.isSound() && len(b.Copies) >= c.leastCopies {
		if b.withCheck(compare.Lacks) == 0 {
			c.Backfilled += uint64(request.Bytes)
		}
		return seen, nil
	}
	for i, answer := range seen.Copies {
		if answer.IsUnreadable { // That disk has computed nothing, and a checksum that it has failed must stay.
			backfillers &^= 1 << answer.Node
		} else if backfillers&(1<<answer.Node) != 0 {
			seen.Copies[i].Check = compare.Lacks
		}
	}
	if backfillers == 0 {
		return seen, err
	}
	_, forgetErr := c.do(ctx, compare.Request{Kind: compare.Forget, Sector: request.Sector, Bytes: request.Bytes, Backfillers: backfillers}, nil)
	return seen, cmp.Or(err, forgetErr)
}

// ErrUnreadable says that a disk cannot read a range at all.
var ErrUnreadable = errors.New("the disk cannot read the range")

// ReadAsIs returns what the good disk of a node has in a range of up to 1 MiB, whether or not that matches its checksums.
func (v Volume) ReadAsIs(ctx context.Context, r Range, node uint8) ([]byte, error) {
	request, data := r.request(compare.Data), make([]byte, r.Bytes)
	request.From, request.AsIs = node, true
	seen, err := v.do(ctx, request, data)
	if err == nil && seen.Copies[0].IsUnreadable {
		err = fmt.Errorf("read %d bytes at offset %d: %w", r.Bytes, r.Offset, ErrUnreadable)
	}
	return data, err
}

// salvage fills data with the sectors of a lost block that can still be read from a copy which is not corrupt.
func (v Volume) salvage(ctx context.Context, b Block, data []byte) error {
	for _, c := range b.Copies {
		if c.Check == compare.Fails {
			continue
		}
		for _, part := range b.parts(unit.SectorSize) {
			switch sector, err := v.ReadAsIs(ctx, part, c.Node); {
			case err == nil:
				copy(data[part.Offset-b.Offset:], sector)
			case errors.Is(err, ErrOutOfRange): // The volume's sectors have the size of the block.
				return nil
			case !errors.Is(err, ErrUnreadable):
				return err
			}
		}
	}
	return nil
}
