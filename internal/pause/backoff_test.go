package pause

import (
	"math"
	"testing"
	"testing/synctest"
	"time"
)

func TestBackoffDoublesUpToItsLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := Backoff{First: time.Second, Max: 5 * time.Second}
		for range 2 {
			for i, want := range []time.Duration{1, 2, 4, 5, 5} {
				began := time.Now()
				err := b.Wait(t.Context())
				if got := time.Since(began); err != nil || got != want*time.Second {
					t.Errorf("wait %d took %v, with error %v; want %d s", i, got, err, want)
				}
			}
			b.Reset()
		}
	})
}

func TestBackoffNeverOverflows(t *testing.T) {
	for _, n := range []int{34, 63, 64, math.MaxInt} {
		if got := (Backoff{First: time.Second, Max: time.Hour}).Delay(n); got != time.Hour {
			t.Errorf("with a limit, Delay(%d) = %v", n, got)
		}
		if got := (Backoff{First: time.Second}).Delay(n); got != math.MaxInt64 {
			t.Errorf("without a limit, Delay(%d) = %v", n, got)
		}
	}
}
