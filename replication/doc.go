// Package replication is the core of urbd: a DRBD resource as a function of events.
//
//	Step(event) ... Step(event) ──► Ready() ──► effects, each answered by an event
//
//	ublk ──EvRequest──► request_admission.go   which requests may start
//	                    request_write.go, request_lifecycle.go, request_log.go, actlog, bitmap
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
// cluster_mode.go alone knows whether a resource is a pair or a cluster, and connection_abilities.go what a peer can do.
// docs/internals/protocol.md has a glossary, and the rules and invariants of a cluster.
//
// # Where to look
//
// Events enter at step.go and commands at command_dispatch.go. A request waits at request_admission.go, starts in
// request_write.go, request_read.go or request_flush.go, and ends in request_lifecycle.go. Large discards take turns
// (request_range.go). Overlapping writes are serialised at that door, and against a resync in both directions, so the
// replicas are equal whatever the file system does. Where a rule depends on the data, a DiskIO asks for their digest or
// whether they are all zero, and EvDiskDone brings the answer.
//
// All states of a resource are one value (internal/resource). A change edits a copy, brings it into a form that can be,
// and installs it (state_change.go). DRBD 9's two-phase commit is internal/twopc, which state_transaction.go runs.
// Effects.States lists every state that the core passes through, so that events are complete and in order.
//
// These files keep the invariants of a cluster:
//
//   - Each difference between two disks has a bit: cluster_marks.go and cluster_peer_ack.go.
//   - The disks of a generation have all writes that were answered in it: generation_begin.go.
//   - Within a generation a stamp names the data: resync_cluster.go and resync_unstable_source.go.
//   - A vote counts only for what its node has stored or heard: quorum_voters.go and quorum_current_voter.go.
//
// The rules of the record are the package internal/record. record_step.go runs them, and record_gate.go has the core
// obey them. Where no option names a quorum, a resource counts a majority for as long as it has a record
// (quorum_default.go). Otherwise the rule of a pair decides on promotions (quorum_pair_rule.go).
//
// # DRBD's functions and ours
//
//	register_blkdev, minors                                ublk.Registry
//	drbd_genl_register                                     control/genl table, control.handlers, control/netlink.Server
//	drbd_create_mempools, mempool_alloc                    requestPool, peerReqPool, ublk/queue pool, engine's payload pool
//	create_singlethread_workqueue, do_retry                Core.retry, Device.door
//	drbd_adm_new_resource, drbd_create_resource            control/node.NewResource -> engine.Start
//	drbd_thread_init/_start/_setup                         engine.launch, engine.setup
//	__drbd_make_request, inc_ap_bio                        Core.onRequest, Device.admit
//	drbd_request_prepare, drbd_req_new, drbd_queue_write   requestPool.take, Device.beginAL, Device.alWait
//	req_make_private_bio, drbd_request_endio               Device.localIO, Core.requestDiskDone
//	drbd_send_and_submit, complete_master_bio              Core.submitWrite, Core.answer
//	__req_mod                                              reqRules, Core.mod
//	tl_release, tl_clear                                   Core.releaseEpoch, Core.connectionLost
//	tl_mark_for_resend_by_connection, process_one_request  Core.connectionLost/keep, Core.resend
//	receive_Data, e_end_block                              Core.onData, Core.peerWriteDone
//	drbd_may_finish_epoch                                  recvEpochs.finish
//	drbd_al_begin_io_nonblock, al_write_transaction        actlog.Begin, Store.StartTransaction
//	drbd_sync_handshake, drbd_uuid_compare                 uuid.Handshake, uuid.Compare
//	drbd_uuid_new_current                                  Device.newCurrentUUID
//	drbd_rs_controller, make_resync_request                Resync.TickControlled, PeerDevice.makeRequests
//	drbd_resync_finished                                   PeerDevice.finishResync
//	sanitize_state, after_state_ch                         resource.State.Sanitize84, Core.after
//	drbd_try_outdate_peer                                  Connection.fence
//	drbd_determine_dev_size                                Device.determineSize; with meta data that move, Device.moveMeta
//	drbd_adm_suspend_io, resource->fail_io                 Core.suspendIO, Core.failFrozen
package replication
