// Package replication is the core of urbd: a DRBD resource as a function of events.
//
//	Step(event) ... Step(event) ──► Ready() ──► effects, each answered by an event
//
//	ublk ──EvRequest──► request_door.go   which requests may start
//	                    request_write.go, request_life.go, request_log.go, actlog, bitmap
//	                    sender.go         what goes to a peer's data stream
//	peer ──EvPacket───► receiver.go       what came on its data stream
//	                    ackreceiver.go    what came on its control stream
//	time ──EvTick─────► step.go           pings, resync ticks, deadlines
//	admin ─EvCommand──► command_dispatch.go, state_change.go
//	disk ──EvDiskDone, EvMetaDone──► disk_loss.go, receiver_io.go, meta_queue.go
//
// A file's name begins with its subject, so a listing of this folder is a table of contents.
//
// The core has no I/O, clock, goroutine, lock, source of randomness, log or payload byte. The code around it,
// which delivers the events and carries out the effects, is called the shell: package engine in the daemon,
// and package sim in tests. The core decides in which order things must become durable, and lists an effect
// only when everything that the effect depends on is stable.
//
// The data model is that of DRBD 9: a resource has connections and volumes, and a peer device for each
// combination of the two. Which rules apply depends on the peers:
//
//   - A pair below protocol level 110 follows the rules of DRBD 8.4. connection_dialect84.go has the packets that are
//     special to that dialect.
//   - A pair from level 118 on uses the packets and transactions of DRBD 9. It still decides on a resync at
//     the moment when the two nodes connect. The files whose names end in 9 have the packets of this dialect.
//   - A cluster is a resource with more than two nodes, quorum, or disks of day 0. Each node tells its peers
//     where it stands, and the cluster's rules run after every change (cluster_step.go). Their decisions are
//     the package internal/cluster. Those of a kernel peer are mirrored (internal/kernelpeer, kernel.go).
//   - A cluster of urbd nodes with quorum majority also agrees on a record of its Primary and its generation
//     (record_step.go).
//
// cluster_regime.go alone knows whether a resource is a pair or a cluster, and connection_abilities.go what a peer can do.
// docs/internals/protocol.md has a glossary, and the rules and invariants of a cluster.
package replication
