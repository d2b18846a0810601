package repair

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/urbd/urbd/replication/compare"
	"github.com/urbd/urbd/replication/unit"
)

// This file requests comparisons from a volume, and turns their outcomes into errors.

// Volume carries out one comparison request, and returns when it has ended. A request for Data fills data, and a
// request with a replacement writes data. If that write fails, the outcome is Dropped.
type Volume func(ctx context.Context, r compare.Request, data []byte) (compare.Result, error)

// These errors say why a range was not compared to its end.
var (
	ErrInterrupted = errors.New("a role, a connection or a disk has changed meanwhile, or applications needed the range")
	ErrNoGoodDisk  = errors.New("no UpToDate disk is in reach")
	ErrUnsupported = errors.New("a node with an UpToDate disk runs kernel DRBD")
	ErrNotPrimary  = errors.New("this node is not the only Primary")
	ErrOutOfRange  = errors.New("the range is not whole blocks within the volume")
)

// errChanged says that a block was written after it had been compared.
var errChanged = errors.New("the block has changed")

var outcomeErrors = [...]error{compare.Changed: errChanged, compare.Dropped: ErrInterrupted, compare.NoGoodDisk: ErrNoGoodDisk,
	compare.Unsupported: ErrUnsupported, compare.NotPrimary: ErrNotPrimary, compare.OutOfRange: ErrOutOfRange}

// Range is a part of a volume, in bytes.
type Range struct {
	Offset uint64
	Bytes  uint32
}

func (r Range) request(kind compare.Kind) compare.Request {
	return compare.Request{Kind: kind, Sector: unit.SectorsOf(r.Offset), Bytes: r.Bytes}
}

// parts cuts the range at each multiple of size.
func (r Range) parts(size uint32) (parts []Range) {
	for r.Bytes > 0 {
		n := min(r.Bytes, size-uint32(r.Offset%uint64(size)))
		parts = append(parts, Range{r.Offset, n})
		r = Range{r.Offset + uint64(n), r.Bytes - n}
	}
	return parts
}

func (v Volume) do(ctx context.Context, r compare.Request, data []byte) (compare.Result, error) {
	seen, err := v(ctx, r, data)
	if err == nil {
		err = outcomeErrors[seen.Outcome]
	}
	if err != nil {
		return seen, fmt.Errorf("compare %d bytes at offset %d: %w", r.Bytes, r.Sector.Bytes(), err)
	}
	return seen, nil
}

// IsHole reports whether a range of up to 1 GiB is a hole on every good disk. It reads no data, and no write waits for
// it. The Report has no blocks.
func (v Volume) IsHole(ctx context.Context, r Range) (bool, Report, error) {
	seen, err := v.do(ctx, r.request(compare.Holes), nil)
	hasData := func(c compare.Copy) bool { return !c.IsHole }
	return err == nil && !slices.ContainsFunc(seen.Copies, hasData), Report{Copies: len(seen.Copies), Disks: seen.Disks}, err
}
