package main

import (
	"flag"
	"fmt"
	"sync"
	"time"

	"github.com/urbd/urbd/replication/sim"
)

var (
	crashImages = flag.Int("crash-images", 0, "attach so many images of what power cuts leave of meta data")
	perRun      = flag.Int("images-per-run", 1000, "of them from each seed")
)

func init() {
	modes = append(modes, mode{func() bool { return *crashImages > 0 }, crashes})
}

// crashes runs seeds until there were enough images.
func crashes() int {
	start := time.Now()
	if *first != 0 {
		report, fail := sim.CrashImages(*first, *perRun, func(line string) { fmt.Println(line) })
		fmt.Println(report)
		return crashFailed(*first, fail)
	}
	var total sim.CrashReport
	var mu sync.Mutex
	var wg sync.WaitGroup
	next, failed := *from, 0
	for range *jobs {
		wg.Go(func() {
			for {
				mu.Lock()
				seed := next
				next++
				stop := total.Images >= *crashImages || failed > 0 && !*keep
				mu.Unlock()
				if stop {
					return
				}
				report, fail := sim.CrashImages(seed, *perRun, nil)
				mu.Lock()
				total.Add(report)
				failed += crashFailed(seed, fail)
				mu.Unlock()
			}
		})
	}
	wg.Wait()
	fmt.Printf("%v: %d failed, %v\n", total, failed, time.Since(start).Round(time.Millisecond))
	return min(failed, 1)
}

func crashFailed(seed uint64, fail *sim.Failure) int {
	if fail == nil {
		return 0
	}
	fmt.Printf("seed %d FAILED: %s\nagain: go run ./scripts/sim -crash-images 1 -images-per-run %d -seed %d\n", seed, fail.What, *perRun, seed)
	return 1
}
