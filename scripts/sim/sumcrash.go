package main

import (
	"flag"
	"fmt"
	"time"

	"github.com/urbd/urbd/replication/sim"
	"github.com/urbd/urbd/replication/sim/sumcrash"
)

var checksumImages = flag.Uint64("checksum-images", 0, "crash one disk with checksums so many times, and audit what is left")

func init() {
	modes = append(modes, mode{func() bool { return *checksumImages > 0 }, crashChecksums})
}

// crashChecksums runs seeds until there were enough images.
func crashChecksums() int {
	if *first != 0 {
		return checksumsFailed(*first, sumcrash.Live(*first, func(line string) { fmt.Println(line) }))
	}
	start, total, failed := time.Now(), sim.Coverage{}, 0
	for seed := *from; (seed-*from)*sumcrash.ImagesPerLife < *checksumImages && (failed == 0 || *keep); seed++ {
		report := sumcrash.Live(seed, nil)
		for what, n := range report.Cover {
			total[what] += n
		}
		failed += checksumsFailed(seed, report)
	}
	if *cover {
		printCover(total)
	}
	fmt.Printf("%d images: %d failed, %v\n", total["images"], failed, time.Since(start).Round(time.Millisecond))
	return min(failed, 1)
}

func checksumsFailed(seed uint64, report sumcrash.Report) int {
	if report.Failure == "" {
		return 0
	}
	fmt.Printf("seed %d FAILED: %s\nagain: go run ./scripts/sim -checksum-images 1 -seed %d\n", seed, report.Failure, seed)
	return 1
}
