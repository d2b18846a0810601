package repair

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/urbd/urbd/replication/compare"
)

// A scrub and the repair of a bad sector narrow the same block down, the one a sector ahead of the other.
func TestNeighbourOfLostSectorIsNotLost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const lost = 1024
		var readsOfLost atomic.Int32 // While there is one, it is merged with every other read.
		disks := NewSerializer().Of(func(_ context.Context, r compare.Request, _ []byte) (compare.Result, error) {
			if from := r.Sector.Bytes(); from <= lost && lost < from+uint64(r.Bytes) {
				readsOfLost.Add(1)
				defer readsOfLost.Add(-1)
			}
			time.Sleep(time.Second) // The disk's time, on the bubble's clock.
			fails := readsOfLost.Load() > 0
			time.Sleep(time.Second)
			return compare.Result{Outcome: compare.Seen, Disks: 2, Block: 512,
				Copies: []compare.Copy{{Node: 0, IsUnreadable: fails}, {Node: 1, IsUnreadable: fails}}}, nil
		})
		isLost := make([]bool, 2)
		var both sync.WaitGroup
		for i, sector := range []Range{{lost - 512, 512}, {lost, 512}} {
			both.Go(func() {
				report, err := disks.Compare(t.Context(), sector)
				if err != nil {
					t.Error(err)
				}
				isLost[i] = slices.ContainsFunc(report.Blocks, Block.IsLost)
			})
		}
		both.Wait()
		if !slices.Equal(isLost, []bool{false, true}) {
			t.Errorf("the good sector and the bad one count as lost: %v", isLost)
		}
	})
}
