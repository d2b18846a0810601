package mend

import (
	"context"
	"math"

	"golang.org/x/sync/semaphore"

	"github.com/urbd/urbd/replication/look"
)

// Serializer keeps a good sector from being mistaken for a lost one. Linux merges adjacent reads, and many drivers fail
// the merged read as a whole. Every disk gets the same comparisons at the same time, so one that is adjacent to a lost
// sector can fail on all of them.
//
// All users of a resource's volumes share one Serializer.
type Turns struct{ places *semaphore.Weighted }

// A comparison takes one slot, and one that has to run alone takes them all.
const allPlaces = math.MaxInt32

// NewTurns returns the Turns of a resource.
func NewTurns() Turns { return Turns{semaphore.NewWeighted(allPlaces)} }

// Of wraps v. A comparison of a sector that no disk could read is then repeated while no other one is running, and with
// a real read even if the disks remember that sector as bad.
func (t Turns) Of(v Volume) Volume {
	return func(ctx context.Context, r look.Request, data []byte) (look.Result, error) {
		taking := func(places int64) (look.Result, error) {
			if err := t.places.Acquire(ctx, places); err != nil {
				return look.Result{}, err
			}
			defer t.places.Release(places)
			return v(ctx, r, data)
		}
		seen, err := taking(1)
		isSector := r.Kind == look.Sums && r.Expected == nil && r.Bytes <= seen.Block
		if err != nil || seen.Outcome != look.Seen || !isSector || !(Block{Copies: seen.Copies}).IsLost() {
			return seen, err
		}
		r.MustRead = true
		return taking(allPlaces)
	}
}
