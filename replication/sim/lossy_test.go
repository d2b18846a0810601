package sim

import "testing"

// The peer's last state from before "new-current-uuid --clear-bitmap" arrives when the Primary already writes.
func TestOldStateAfterASkippedFirstResync(t *testing.T) {
	if l := RunPair(Options{Seed: 91038251, Chapters: 3, Lossy: true}); l.Fail != nil {
		t.Error(l.Fail.What)
	}
}

// A read of the Primary's disk is under way when a failed flush drops that disk's cache.
func TestReadThatEndsAfterAFailedFlush(t *testing.T) {
	if l := RunPair(Options{Seed: 91046094, Chapters: 3, Level: 124, Lossy: true}); l.Fail != nil {
		t.Error(l.Fail.What)
	}
}

func TestVolumeDoesNotOutgrowAPeerThatHasRemovedIt(t *testing.T) {
	if l := RunCluster(Options{Seed: 89307693, Skewed: true, Aimed: true, Lossy: true}); l.Fail != nil {
		t.Error(l.Fail.What)
	}
}

//urbd:long
func TestRunsOnALossyNetwork(t *testing.T) {
	for seed := uint64(1); seed <= 10; seed++ {
		if l := RunCluster(Options{Seed: seed, Skewed: true, Lossy: true}); l.Fail != nil {
			t.Errorf("go run ./scripts/sim -cluster -skewed -lossy -seed %d: %v", seed, l.Fail)
		}
	}
}

// The only good disk loses its cache, and gives its data to another before the Primary has checked either of them.
func TestTargetOfAResyncTakesOverTheDoubtOfItsSource(t *testing.T) {
	if l := RunCluster(Options{Seed: 72024887, Skewed: true, Lossy: true}); l.Fail != nil {
		t.Error(l.Fail.What)
	}
}

// A Primary is demoted before it has resumed. Nodes that still counted it as Primary would leave the record to it.
func TestRecordIsMadeAfterAResumingPrimaryHasGivenUp(t *testing.T) {
	if l := RunCluster(Options{Seed: 72028520, Skewed: true, Lossy: true}); l.Fail != nil {
		t.Error(l.Fail.What)
	}
}

// One of two Primaries drops the writes that it has held back when it loses the other, and is demoted at once.
func TestDemotedPrimaryDoesNotKeepTheCountOfDroppedWrites(t *testing.T) {
	if l := RunCluster(Options{Seed: 75026621, Skewed: true, Stalls: true, Lossy: true}); l.Fail != nil {
		t.Error(l.Fail.What)
	}
}

// The Primary has missed a growth, and makes up for it after it has told its old size to a disk that is connecting.
func TestDiskGrowsDuringAnotherHandshake(t *testing.T) {
	if l := RunCluster(Options{Seed: 75172536, Skewed: true, Stalls: true, Lossy: true}); l.Fail != nil {
		t.Error(l.Fail.What)
	}
}

// An Inconsistent disk votes for its connection to the Primary, and shrinks for a third node before the commit arrives.
func TestDiskShrinksDuringAnotherHandshake(t *testing.T) {
	if l := RunCluster(Options{Seed: 75021545, Skewed: true, Stalls: true, Lossy: true}); l.Fail != nil {
		t.Error(l.Fail.What)
	}
}

// A Primary is demoted between its vote on its only connection and the commit. No node makes a first record while the
// cluster seems to have a Primary.
func TestDemotionDuringAHandshake(t *testing.T) {
	if l := RunCluster(Options{Seed: 75111270, Skewed: true, Stalls: true, Lossy: true}); l.Fail != nil {
		t.Error(l.Fail.What)
	}
}

//urbd:long
func TestRunsOfRaces(t *testing.T) {
	for seed := uint64(3980); seed < 4020; seed++ {
		if l := RunCluster(Options{Seed: seed, Races: true}); l.Fail != nil {
			t.Errorf("seed %d: %s", seed, l.Fail.What)
		}
	}
}

// With reads that take up to a second, the resync of this run needs more time than a repair has.
func TestRaceWithALongResync(t *testing.T) {
	if l := RunCluster(Options{Seed: 98921940, Skewed: true, Races: true}); l.Fail != nil {
		t.Error(l.Fail.What)
	}
}

// Without quorum two Primaries fork and answer no write. The third disk is Outdated, in the generation before the fork.
func TestRunWithAForkWithoutWrites(t *testing.T) {
	if l := RunCluster(Options{Seed: 99005822, Skewed: true, Stalls: true, Lossy: true}); l.Fail != nil {
		t.Error(l.Fail.What)
	}
}
