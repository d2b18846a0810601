// Package sim drives whole clusters of shipped cores in one goroutine, from one
// seed: disks, network, clock, applications and operators are fake.
//
//	World ── clock, one queue of events, the seed
//	  Node ── replication.Core, restarted at will
//	    Volume ── Disk: data and meta data with a volatile cache, torn writes, errors
//	           └─ tags: what an application has in flight, and its memory
//	    link ── session: two streams, packets encoded and decoded by transport/wire
//	  Oracle ── per sector: which values a read may return
//
// A sector of data is one number, so that a disk of 16 MiB is an array of 32768
// words. Meta data are real bytes, written by the core, read back by
// replication/md/mdfile as the daemon does.
//
// The simulator reads the memory that an effect refers to only when a real disk or TCP would read it, and overwrites
// that memory as soon as the core has given it back. A buffer that is used too long therefore shows up as wrong data.
//
// # Faults
//
//   - Disks have volatile caches that lose or tear what was not flushed, by sectors. They have errors that come and go,
//     bad sectors and no space, are slow or stuck, and drop their cache when a flush or a write of meta data fails. In
//     a cluster they are also replaced, or set back to an image of the running or the stopped node.
//   - In lives with checksums, disks have the shipped Guard, and rot that every read can meet (checksumcheck.go).
//   - The network has cuts, one-way partitions, half-open connections, resets, delay and slow readers. It flips bits
//     where digests are on.
//   - Nodes are killed, stand still and lose their power, also all at once. Engines die under open devices, and clocks
//     jump ahead. Votes are lost, fail to be stored, or are stored late.
//   - Operators give any command at any moment. In half of a pair's full lives they also force commands (venture.go). A
//     full life has at least 10 simulated minutes and 2,000 requests.
//
// # What the judges demand
//
// In every life the oracle checks each read, and after each repair all replicas, the bitmaps and the pools. No queue
// may pile up. A Secondary's disk gets no write before those are stable there that the application knew to be stable
// when it made the write (order.go).
//
// The activity log on disk names the extents of a write from its start until it is stable (actlog.go).
//
// In a pair, each block in which the nodes differ must be found if both engines died now. At each flush under protocol
// C the other disk must have the writes stable. Each handshake that does not end in a refusal is also judged by a
// second copy of DRBD's UUID rules, which sees only what went over the wire (uuidtable.go, uuidtable9.go). That copy
// has DRBD's gates: disk states decide from level 119 on, "reconnected" comes before "lost-quorum" from 120 on, and
// from 121 on there are the rule "crashed-primary" and a resync that --discard-my-data turns round.
//
// In a cluster these hold too:
//
//   - Each node keeps its own invariants after each step, and each sector in which two consistent disks of a generation
//     differ has a bit or a write under way (differences.go).
//   - Under protocol C, every sector of a write is on every UpToDate disk of its Primary when it is answered.
//   - With quorum a volume has one writer at a time, and no node replicates with two Primaries that have quorum. Of two
//     Primaries that have parted, at most one answers writes, and a third Primary is refused.
//   - A disk that was set back is found out, and no other disk is taken for one.
//   - While a record lasts, a replaced Primary answers no request, the generations never fork, and no read is stale. A
//     current disk has every answered write, and no flushed write only in its cache, which is not checked under
//     allow-two-primaries.
//   - No record ends without the operator's act, and no Primary gives way that nobody has replaced. After a repair
//     there is a record again, unless generations have forked or got lost meanwhile.
//   - After a repair all disks are equal, all nodes agree on the roles, and split brain was reported only if
//     generations did part. Where there are promoters, the cluster must become whole while they still try.
//
// # What the judges excuse
//
// check.go lists the outcomes that a pair's checks accept, and venture.go what no life of a pair does. For clusters those
// lists are in clustercheck.go and clusterrun.go. A special kind of life has its own in its file: aim.go, kernels.go,
// corruption.go and checksumcheck.go.
//
// No life has an older release: two nodes either have all of urbd's abilities, or take each other for kernels.
package sim
