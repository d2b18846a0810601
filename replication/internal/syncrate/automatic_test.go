package syncrate

import (
	"math/rand/v2"
	"slices"
	"testing"
)

// A window fills a path of any length and speed, and keeps its queue short.
func TestWindowFillsThePath(t *testing.T) {
	for _, c := range []struct{ trip, each int64 }{ // In ns; each is what the slowest part takes for a request.
		{100e3, 50e3}, {200e3, 1e6}, {20e6, 1e6}, {20e6, 400e3}, {150e6, 10e6}, {1e6, 100e6},
	} {
		type request struct{ asked, ends int64 }
		var w Window
		var open []request
		var free, done, longest int64
		const warm, end = 3e9, 13e9
		for now := int64(1); now < end; now += 50e3 {
			for ; len(open) > 0 && open[0].ends <= now; open = open[1:] {
				w.Done(now - open[0].asked)
				if now > warm {
					done, longest = done+1, max(longest, now-open[0].asked)
				}
			}
			if now%Tick == 1 {
				w.Tick(now, 64)
			}
			for len(open) < w.Size() {
				free = max(free, now) + c.each
				open = append(open, request{now, free + c.trip})
			}
		}
		if possible := (end - warm) / c.each; done < possible*95/100 {
			t.Errorf("%+v: %d requests of %d possible", c, done, possible)
		}
		if most := 2*c.trip + 7*c.each + 6e6; longest > most {
			t.Errorf("%+v: a request took %d ns, more than %d", c, longest, most)
		}
	}
}

// Applications keep their 99th percentile and most of their speed, however dear a resync request is,
// and a resync that costs them little is let run.
func TestThrottle(t *testing.T) {
	for _, c := range []struct {
		delay int64   // What each resync request that is served adds to a request, in ns.
		least float64 // How many are to be served on average.
	}{{1e3, 30}, {20e3, 1}, {200e3, 0.2}, {5e6, 0.002}} {
		dice := rand.New(rand.NewPCG(1, 2))
		var throttle Throttle
		var alone, beside []int64
		var sumAlone, sumBeside, served int64
		const requests = 50000
		for range requests {
			usual, n := 200e3+int64(dice.ExpFloat64()*50e3), int64(throttle.Allowed())
			took := usual + n*c.delay
			throttle.Answered(took, 0, n > 0)
			alone, beside = append(alone, usual), append(beside, took)
			sumAlone, sumBeside, served = sumAlone+usual, sumBeside+took, served+n
		}
		slices.Sort(alone)
		slices.Sort(beside)
		if a, b := alone[requests*99/100], beside[requests*99/100]; b > 2*a || sumBeside > sumAlone*16/10 {
			t.Errorf("%+v: p99 %d beside %d ns, mean %d beside %d ns", c, b, a, sumBeside/requests, sumAlone/requests)
		}
		if got := float64(served) / requests; got < c.least {
			t.Errorf("%+v: %.3f resync requests were served on average", c, got)
		}
	}
}
