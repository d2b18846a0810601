// Package sim is a deterministic simulator of whole clusters. It runs the shipped cores in one goroutine, from one
// seed. Disks, network, clock, applications and operators are simulated.
//
//	World ── clock, one queue of events, the seed
//	  Node ── replication.Core, restarted at will
//	    Volume ── Disk: data and meta data with a volatile cache, torn writes, errors
//	           └─ tags: what an application has in flight, and its memory
//	    link ── session: two streams, packets encoded and decoded by transport/wire
//	  Oracle ── per sector: which values a read may return
//
// A run is one simulation from one seed (RunPair, RunCluster). It consists of chapters. Each chapter injects troubles,
// which are faults and commands, and ends with a repair: the faults stop, and a simulated operator makes the cluster
// healthy again. A full run has at least 10 simulated minutes and 2,000 requests. The tests also script single
// scenarios on the same World.
//
// A sector of data is one number, so that a disk of 16 MiB is an array of 32768 words. Meta data are real bytes, which
// the core writes and replication/md/mdfile reads back, as in the daemon.
//
// The simulator reads the memory that an effect refers to only when a real disk or TCP would read it, and overwrites
// that memory as soon as the core has given it back. A buffer that is used too long therefore shows up as wrong data.
//
// # Faults
//
//   - Disks have volatile caches that lose or tear what was not flushed, by sectors. They have transient errors, bad
//     sectors and no space, are slow or stuck, and drop their cache when a flush or a write of meta data fails. In a
//     cluster they are also replaced, or rolled back to an image of the running or the stopped node.
//   - In runs with checksums, disks have the shipped Guard, and silent corruption that every read can meet.
//   - The network has cuts, one-way partitions, half-open connections, resets, delay and slow readers. It flips bits
//     where digests are on.
//   - Nodes are killed, paused and lose their power, also all at once. Engines die under open devices, and clocks jump
//     ahead. Votes are lost, fail to be stored, or are stored late.
//   - Operators give any command at any moment. In half of a pair's full runs they also force commands (venture.go).
//
// # What the checks demand
//
// In every run the oracle checks each read, and after each repair all replicas, the bitmaps and the pools. No queue may
// grow without bound. A write reaches a Secondary's disk only after the writes are stable there that the application
// knew to be stable when it made that write (order.go).
//
// The activity log on disk names the extents of a write from its start until it is stable (actlog.go).
//
// In a pair, each block in which the nodes differ must be found if both engines died now. At each flush under protocol
// C the other disk must have the writes stable. Each handshake that does not end in a refusal is also checked by a
// second implementation of DRBD's UUID rules, which sees only what went over the wire (uuidtable.go, uuidtable9.go).
// That implementation follows DRBD's protocol levels: disk states decide from level 119 on, "reconnected" comes before
// "lost-quorum" from 120 on, and from 121 on there are the rule "crashed-primary" and a resync that --discard-my-data
// reverses.
//
// In a cluster these hold too:
//
//   - Each node keeps its own invariants after each step, and each sector in which two consistent disks of a generation
//     differ has a bit or a write in flight (differences.go).
//   - Under protocol C, every sector of a write is on every UpToDate disk of its Primary when it is answered.
//   - With quorum a volume has one writer at a time, and no node replicates with two Primaries that have quorum. Of two
//     Primaries that have lost each other, at most one answers writes, and a third Primary is refused.
//   - A disk that was rolled back is detected, and no other disk is mistaken for one.
//   - While a record lasts, a replaced Primary answers no request, the generations never fork, and no read is stale. A
//     current disk has every answered write, and no flushed write only in its cache, which is not checked under
//     allow-two-primaries.
//   - No record ends without the operator's act, and no Primary steps down that nobody has replaced. After a repair
//     there is a record again, unless generations have forked or got lost meanwhile.
//   - After a repair all disks are equal, all nodes agree on the roles, and split brain was reported only if
//     generations did diverge. Where there are promoters, the cluster must recover while they still try.
//
// # What the checks tolerate
//
// check.go lists the outcomes that a pair's checks accept, and venture.go what no run of a pair does. For clusters
// those lists are in clustercheck.go and clusterrun.go. A special kind of run has its own list in its file: aim.go,
// kernels.go, corruption.go and checksumcheck.go.
//
// No run has an older release: two nodes either have all of urbd's abilities, or take each other for kernels.
package sim
