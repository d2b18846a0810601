package sim

import "testing"

// These skewed runs have found something.
//
//urbd:long
func TestSkewedRegressions(t *testing.T) {
	for seed, what := range map[uint64]string{
		3185:     "the simulator's: a verify marked blocks that it could not read, and no operator looked at them",
		4290:     "two disks left a Primary with a tie-breaker, and records dropped and added one of them without end",
		88160701: "an image from between two Primaries was not found out",
		88198499: "a promotion waited for a slow disk, and took place in a cluster that had got a Primary meanwhile",
		88213738: "a node made its connection anew, and met its Primary before its slow disk had stored what it owed",
		88234120: "the simulator's: all disks went on failing after the record had ended",
		88364319: "a write was answered after a failed flush had dropped it from the cache of the disk that was attached again",
		88368782: "a candidate joined a cluster with a Primary while it waited for its term, and was promoted without asking",
		88372502: "a lone node with a new disk ended the record when the only other disk left its configuration",
		88239746: "an Inconsistent disk refused a Primary that was attaching an older disk",
		88245439: "the simulator's: a connection that was stopped on a cut link waited for its queue without a limit",
		88251068: "a disk declined its Primary for a failed resync that a third node had made good long before",
		88256797: "the refusal of a verify's request came when its node was a resync source, and broke the connection",
		88263653: "a Primary that was Ahead began resyncs from its Inconsistent disk, and no good disk was left",
		88267859: "the simulator's: flushes failed for a disk that had had no write since its first boot",
		88271076: "a disk that was ahead of a silent Primary refused offers without saying so, and got them over and over",
		88292414: "a verify took a write for a difference, because its Primary had been demoted before the comparison",
		88326153: "the count of two disks went back after a migration to a client, and one dropped its bits toward the other",
		88347401: "a verify reported writes that a disk was known to lack, and its marks outlasted the resync from a third node",
		88349765: "a Primary whose resync source was detaching suspended and resumed a read without end",
		88391735: "a replaced Primary disconnected before the connect was committed, and excluded a peer that was never asked",
		88392419: "a node heard of an abort from one neighbour, and never answered the prepare of another",
		88446187: "the simulator's: its operator replaced the only disk that had stored the record's generation",
		88453251: "a new daemon served a disk that had failed a flush, and the flush that it was given again succeeded",
		88456711: "the simulator's: flushes failed for a disk that had got the doubt of a first boot with a resync",
		88458385: "a Primary went back from Next after its disk had become Inconsistent, and that disk outdated the good one",
		88477172: "a disk that had lost its cache overwrote a good one while the Primary's new daemon waited, and a flush succeeded",
		88590797: "the simulator's: it did not recognise the known stale read of a Primary that an earlier one had overtaken",
		88596033: "a peer's read waited for a write that failed under pass_on, and then got the old data",
		88724444: "a node was promoted on a peer's older data, and made its own disk Inconsistent, which was the newest",
		88739292: "the simulator's: its operator attached a disk with the old size after a resize that had been put off",
		88810911: "a resync target that was detaching stored its cleared bits before its data, and the flush then failed",
		88414301: "the simulator's: it took a generation for the first one that never reached a disk",
	} {
		if l := RunCluster(Options{Seed: seed, Skewed: true}); l.Fail != nil {
			t.Errorf("seed %d (%s): %s", seed, what, l.Fail.What)
		}
	}
}

// A skewed run lacks many of the troubles that the even run of its seed has, and passes like any other.
func TestSkewedRuns(t *testing.T) {
	kinds := func(l Result) (n int) {
		for _, trouble := range troubles {
			if l.Cover["fault "+trouble.name] > 0 {
				n++
			}
		}
		return n
	}
	for seed := uint64(1); seed <= 5; seed++ {
		even, skewed := RunCluster(Options{Seed: seed}), RunCluster(Options{Seed: seed, Skewed: true})
		if skewed.Fail != nil {
			t.Errorf("seed %d: %s", seed, skewed.Fail.What)
		}
		if kinds(skewed) == 0 || kinds(skewed) >= kinds(even) {
			t.Errorf("seed %d: the skewed run has %d kinds of trouble, and the even one has %d", seed, kinds(skewed), kinds(even))
		}
	}
}

// A replaced Primary answers a flush while its successor has writes in a cache. The flush does not cover those.
func TestRunWithAFlushOnAReplacedPrimary(t *testing.T) {
	if l := RunCluster(Options{Seed: 93002186, Skewed: true}); l.Fail != nil {
		t.Fatal(l.Fail)
	}
}

// A disk fails a flush and loses its cache. The record leaves it behind before that flush is answered.
func TestRunWithADiskLeftBehindForAFlush(t *testing.T) {
	if l := RunCluster(Options{Seed: 93005840, Skewed: true}); l.Fail != nil {
		t.Fatal(l.Fail)
	}
}

// A disk gets the Primary's generation from a third node while it is connecting to that Primary.
func TestRunWithAResyncDuringAHandshake(t *testing.T) {
	if l := RunCluster(Options{Seed: 75143789, Skewed: true, Stalls: true, Lossy: true}); l.Fail != nil {
		t.Error(l.Fail.What)
	}
}

func TestRunsWithRareOrders(t *testing.T) {
	for name, seed := range map[string]uint64{
		"a client needs an attached disk that is a generation ahead": 93073300,
		"a client needs a returning disk that is a generation ahead": 93113573,
		"a promotion follows the demotion of a second Primary":       93086490,
		"a write starts again while a connection is ending":          93103071,
	} {
		if l := RunCluster(Options{Seed: seed, Skewed: true}); l.Fail != nil {
			t.Errorf("%s: %s", name, l.Fail.What)
		}
	}
}
