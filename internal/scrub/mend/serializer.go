package mend

import (
	"context"
	"math"

	"golang.org/x/sync/semaphore"

	"github.com/urbd/urbd/replication/look"
)

// Turns keeps a good sector from passing for lost. Linux merges adjacent reads, and many drivers fail the merged read as a
// whole. Every disk gets the same looks at the same time, so a look beside that of a lost sector can fail on all of them.
//
// All who look at the volumes of a resource share one Turns.
type Turns struct{ places *semaphore.Weighted }

// A look takes one place, and a look that has to be alone takes them all.
const allPlaces = math.MaxInt32

// NewTurns returns the Turns of a resource.
func NewTurns() Turns { return Turns{semaphore.NewWeighted(allPlaces)} }

// Of returns v, but a look at a sector that no disk could read is repeated while no other look is under way, and
// without regard to what the disks remember of that sector.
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
