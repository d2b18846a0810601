// Package storm injects faults into pairs and clusters of real daemons, under a load that checks itself.
//
//	make long JOB=storm SECONDS=600 SEED=7
//	make long JOB=storm ONLY=clusters
//
// In each round the load runs while the network, nodes or disks break. A strike is one such fault or command. Then
// everything is repaired, and the disks are compared with each other and with the writes that were answered. The seed
// chooses the faults, but the clock is real. So the same seed breaks the same things, though not at the same request.
//
// In a pair the storm decides which node is Primary (storm_test.go, break_test.go, planned_test.go and repair_test.go).
// In a cluster of three to five nodes a promoter on each node decides for itself:
//
//	cluster_test.go           the rounds, the comparison of the disks, and the verdict
//	linstor_test.go           layouts, configuration and meta data, as LINSTOR makes them
//	member_test.go            a node, and what its events have said
//	strike_test.go            faults, and the commands of operators
//	sequence_test.go          strikes of several steps
//	sick_test.go              faults that last, and the writes that are due meanwhile
//	work_test.go              the rounds of planned work, and their checks
//	jobs_test.go              the kinds of planned work
//	mistake_test.go           the mistakes of an administrator
//	wrongdisk_test.go         the mistakes with lower disks
//	advice_test.go            an operator who reads only health, and the test of its OK
//	corruption_test.go        blocks that are corrupted at any moment, in pairs too
//	corruptioncheck_test.go   what may become of those blocks
//	corruptionrounds_test.go  the rounds with corruption
//	image_test.go             copies of lower disks
//	promoter_test.go          the promoter, and the service that it starts
//	ledger_test.go            every write, and the check of every read
//	heal_test.go              the wait until the cluster has recovered
//
// A round of a cluster fails in these cases:
//
//   - An answered write is missing from a read or from a disk. After a loss of power that holds for flushed writes.
//   - A service has a new write answered after a later service has written.
//   - The disks differ at the end, or the cluster does not heal by itself. The storm only takes back its own commands.
//   - A daemon dies, reports a split brain, or goes on refusing opens after a forced demotion, or a command or request
//     hangs.
//   - A block fails its checksum although the storm has not corrupted it.
//   - Corruption is served or copied while a good copy is in reach, or is not repaired. Corruption that is exempt from this
//     ends neither as a finding nor as a saved block.
//   - A record ends, unless a new volume ends that of its predecessor, or a healthy cluster lacks "promise:urbd".
//   - A fault lasts, and 21 seconds pass without a write although most voters and a healthy current disk are left.
//   - During planned work the service sees an error, loses its Primary or waits for more than 4 seconds, a handler runs
//     that stands for a failure, or adjust fails.
//   - After a mistake a wrong disk is accepted, a command with a stray argument acts, or a version of a damaged block
//     is overwritten. A node that was down may attach a disk that is too small, but that disk must not become UpToDate.
//
// Apart from corruption the checks of a cluster have no exemptions, but the storm avoids some combinations. A round
// that rolls a disk back has no other fault. The two Primaries of a migration never write at once. While a node is
// away, adjust may refuse its whole plan, and then has to succeed when that node is back. What a storm finds belongs in
// the simulator as well.
//
// The storm needs root and FUSE, and neither a kernel driver nor netem. TestStorm explains ONLY. The other variables
// are:
//
//   - MISTAKE=kind tries that kind of mistake first.
//   - KEEP=1 keeps the logs of clusters that pass, too, in out/storm.
//   - KNOWN=1 lets the disk of a pair's Primary fail at any moment, and not only while the peer is in sync. Such a run can
//     fail by an outcome that replication/sim/check.go allows, so read its failures.
package storm
