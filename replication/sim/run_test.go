package sim

import "testing"

// How many runs can be lived decides how rare a defect can be found.
func BenchmarkRun(b *testing.B) {
	for name, run := range map[string]func(Options) Result{"pair": RunPair, "cluster": RunCluster} {
		b.Run(name, func(b *testing.B) {
			for seed := uint64(1); b.Loop(); seed++ {
				if l := run(Options{Seed: seed}); l.Fail != nil {
					b.Fatalf("seed %d: %s", seed, l.Fail.What)
				}
			}
		})
	}
}

//urbd:long
func TestClusterRegressions(t *testing.T) {
	for seed, what := range map[uint64]string{
		2495:    "writes that failed for want of quorum left their epoch open",
		5671:    "a Primary was invalidated while it alone had the new generation",
		7501551: "a transaction that one neighbour ended was never answered to the others",
		7602628: "a target waited for the offer of a Primary that had gone Ahead",
		7705232: "a write was answered by the ack of a lost peer, after the Primary had taken another's data",
		7706118: "a request that waited its turn was ended by one neighbour, and never answered to another",
		7707745: "split brain in one volume, beside a node without a disk",
		7800258: "a target told how far it had got in the count of its old data, and a third node dropped bits",
		7801362: "a transaction made another connection than the one that it had prepared",
		7802534: "split brain between a Primary's peers and its detached disk",
		7811051: "a new disk counted as having a write that the one before it had acknowledged",
		7823188: "three nodes that had a request by two ways waited for each other",
		7834749: "protocol A: a Primary that was demoted by force gave way to a peer that lacked its last writes",
		7843929: "a pause that got longer changed the order of events",
		7916747: "a node took back an offer that it had not sent yet, and left the peer's unanswered",
		7603477: "a write was not told since its bit was set, by a resync with a third node",
		7948569: "a write that came just after one of two Primaries had ended set the stamp back",
		7965242: "a Primary gave up servers that it had not asked yet",
		7994268: "a verify reported what its peer lacked, which had lost the Primary and not noticed yet",
		8019873: "a resize made the only server Inconsistent that had a client's new generation",
		8021835: "a resync began from a source whose generation was not on its disk yet, and that lost power",
		8032081: "a Primary left its last server, and was refused for the size of the disk that it had detached",
		8041739: "a resize took new space from a disk whose invalidation only waited",

		35002292: "a candidate died after its first record, and the Primary that it had replaced was never demoted",
		36000718: "a Primary that had been replaced ended the record, and went on",
		31000353: "two nodes that discarded newer data kept each other from the resync",
		31001752: "a promotion that failed raised an excluded disk",
		31002374: "a write was answered by the ack of a disk that the new generation had left behind",
		32002446: "an Outdated server was not raised for a client whose engine had been replaced",
	} {
		if l := RunCluster(Options{Seed: seed, Dense: true, OnlyFullDisks: true}); l.Fail != nil {
			t.Errorf("seed %d (%s): %s", seed, what, l.Fail.What)
		}
	}
}

// These runs have all kinds of disk errors.
func TestLatestClusterRegressions(t *testing.T) {
	for seed, what := range map[uint64]string{
		88116479: "the simulator's: one of two voters lost its vote, which the promise does not allow for",
		88135695: "a node was promoted while it connected to a replaced Primary, which then gave the connection up",
		88139556: "a Primary was demoted while it attached its disk, which then kept the stamp of a peer's data",
	} {
		if l := RunCluster(Options{Seed: seed}); l.Fail != nil {
			t.Errorf("seed %d (%s): %s", seed, what, l.Fail.What)
		}
	}
}

// These runs have found something too, and may have thin disks.
//
//urbd:long
func TestLaterClusterRegressions(t *testing.T) {
	for seed, what := range map[uint64]string{
		61000169: "the simulator's: a Primary that was overtaken while its daemon restarted was never demoted",
		64000583: "a vote report overtook a disk's status report, and the record was ended for want of a current disk",
		64001162: "suspended requests slowed down the resync that they waited for",
		71007886: "the simulator's: a candidate was cut off before it could withdraw, and the former Primary was never demoted",
		72001301: "one of two Primaries took term after term while it had reports of a majority, but no quorum",
		72003083: "a disk's status report was older than its vote report, and the record was ended for want of a current disk",
		72003565: "requests that waited for the next engine slowed down the resync that the engine waited for",
		72003850: "a new disk took a peer that was removed for a moment for forgotten, and ended the record",
		72005162: "the simulator's: the only voter lost its vote, which the promise does not allow for",
		72008098: "two Primaries met again, and one answered a write that had never reached the other",
		75008408: "two of four voters were leaving, and records dropped and added one of them without end",
	} {
		if l := RunCluster(Options{Seed: seed, OnlyFullDisks: true}); l.Fail != nil {
			t.Errorf("seed %d (%s): %s", seed, what, l.Fail.What)
		}
	}
}
