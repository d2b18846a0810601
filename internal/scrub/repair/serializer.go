package repair

import (
	"context"
	"math"

	"golang.org/x/sync/semaphore"

	"github.com/urbd/urbd/replication/compare"
)

// Serializer keeps a good sector from being mistaken for a lost one. Linux merges adjacent reads, and many drivers fail
// the merged read as a whole. Every disk gets the same comparisons at the same time, so one that is adjacent to a lost
// sector can fail on all of them.
//
// All users of a resource's volumes share one Serializer.
type Serializer struct{ slots *semaphore.Weighted }

// A comparison takes one slot, and one that has to run alone takes them all.
const allSlots = math.MaxInt32

// NewSerializer returns the Serializer of a resource.
func NewSerializer() Serializer { return Serializer{semaphore.NewWeighted(allSlots)} }

// Of wraps v. A comparison of a sector that no disk could read is then repeated while no other one is running, and with
// a real read even if the disks remember that sector as bad.
func (t Serializer) Of(v Volume) Volume {
	return func(ctx context.Context, r compare.Request, data []byte) (compare.Result, error) {
		taking := func(slots int64) (compare.Result, error) {
			if err := t.slots.Acquire(ctx, slots); err != nil {
				return compare.Result{}, err
			}
			defer t.slots.Release(slots)
			return v(ctx, r, data)
		}
		seen, err := taking(1)
		isSector := r.Kind == compare.Digests && r.Expected == nil && r.Bytes <= seen.Block
		if err != nil || seen.Outcome != compare.Seen || !isSector || !(Block{Copies: seen.Copies}).IsLost() {
			return seen, err
		}
		r.MustRead = true
		return taking(allSlots)
	}
}
