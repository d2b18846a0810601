package main

import (
	"slices"
	"strings"
)

// isThorough is set by "make long JOB=thorough", which is "make test" with nothing left out.
var isThorough bool

// These lists have the tests that "make test" leaves to the job thorough, because it has to end within 45 minutes on two
// cores. A test belongs here only if it is expensive, and "make test" has a cheaper one of the same kind. An entry is the
// name of a test. After a slash may follow a regular expression for some of its subtests.
var (
	thoroughUnits = []string{
		// The same runs with fewer nodes, or with other seeds.
		"TestQuorumAfterEachFailure/.*-5", "TestStatesAreWhatTheVolumesWere/[2-5]", "TestAimedLives",
		// The golden tests compare with these images.
		"TestImagesHaveTheirHashes",
		// It compiles the packager. What "make install" puts into the packages has tests of its own.
		"TestPackagesAreInstalledAndRemoved",
		// These are the first two rounds of storms that have jobs of their own.
		"TestApplyStorm", "TestWitnessStorm",
		// TestApply_ManyChanges, TestApply_FromTheLastDisk and TestManual_Tasks change and replace nodes too.
		"TestApply_Pair", "TestApply_LostNodes", "TestReplacedNodeComesBackAtItsAddress",
		// TestWitnessOfARunningPair, TestManual_FirstService and TestSplitBrain_Pair stay.
		"TestManual_TwoMachines", "TestManual_Service", "TestSplitBrain_ThreeDisksWithoutSSH", "TestSplitBrain_EachNodeKeepsOneVolume",
		// TestThreeDisks and TestNoFalseDifferenceUnderLoad scrub with less damage.
		"TestDamageOnAllDisksUnderLoad",
		// TestEvery restores what was written under load.
		"TestPostgresRecovers",
	}
	thoroughGuests = []string{
		// The same runs with ext4.
		"TestDeath_XfsTwoVolumes", "TestPower_Xfs",
		// Services move and fail on real daemons without a guest, and TestLimits_MemoryAndIdle holds the daemon to its memory.
		"TestService_Database", "TestMemory_OwnDevicesUnderPressure",
		// Other tests of the group Open have users that the kernel mounts, stacks or hides.
		"TestOpen_Btrfs", "TestOpen_LUKS", "TestOpen_NVMeTarget", "TestContainer_PodMoves", "TestWrite_VolumeGroup",
		// TestWrite_DiscardOnThinPool, TestWrite_Encrypted and TestKernel_Migration stay.
		"TestWrite_ThinPool", "TestWrite_TLSKeysAndExpiry", "TestKernel_MixedPair",
	}
	// These are left out only on the newer kernel.
	thoroughNewer = []string{"TestUpgrade_Diskless", "TestUpgrade_Opened"}
)

// leftOut returns the flag with which go test, or the guests' runner, leaves out the tests of a list, unless the run is
// thorough. Those in always are left out of each run.
func leftOut(list []string, always ...string) string {
	if isThorough {
		list = nil
	}
	var patterns []string
	for _, test := range slices.Concat(list, always) {
		patterns = append(patterns, "^"+strings.ReplaceAll(test, "/", "$/^")+"$")
	}
	return "-skip=" + strings.Join(patterns, "|")
}
