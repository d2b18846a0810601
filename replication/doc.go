// Package replication is the core of urbd: the state machine of one DRBD resource. It takes events, and returns the
// I/O that has to be done.
//
//	Step(event) ... Step(event) ──► Ready() ──► effects, each answered by an event
//
//	ublk ──EvRequest──► request_admission.go  which requests may start
//	                    request_write.go, request_lifecycle.go, request_log.go, actlog, bitmap
//	                    sender.go             what goes to a peer's data stream
//	peer ──EvPacket───► receiver.go           what came on its data stream
//	                    ackreceiver.go        what came on its control stream
//	time ──EvTick─────► step.go               pings, resync ticks, timeouts
//	admin ─EvCommand──► command_dispatch.go, state_change.go
//	disk ──EvDiskDone, EvMetaDone──► disk_loss.go, receiver_io.go, meta_queue.go
//
// The core has no I/O, clock, goroutine, lock, source of randomness, log or payload byte. The code that delivers the
// events and carries out the effects is called the shell: package engine in the daemon, and package sim in tests.
// The core decides in which order things must become durable, and lists an effect only when everything that the
// effect depends on is stable. Where a rule depends on the data, a DiskIO asks for their digest or whether they are
// all zero, and EvDiskDone brings the answer.
//
// # Pairs and clusters
//
// The data model is that of DRBD 9: a resource (Core) has connections and volumes (Device), and a PeerDevice for each
// combination of the two. Which rules apply depends on the peers:
//
//   - A pair below protocol level 110 follows the rules of DRBD 8.4.
//   - A pair from level 118 on uses the packets and the two-phase commit of DRBD 9. It still decides on a resync in
//     the handshake, when the two nodes connect. Names that end in 84 or 9 belong to one of these two dialects.
//   - A cluster is a resource with more than two nodes, quorum, or disks of day 0. Each node sends its peers a status
//     report, and the cluster's rules run after every change (cluster_step.go).
//   - A cluster of urbd nodes with quorum majority also keeps a record: it agrees by Paxos on its Primary and its
//     generation (record_step.go).
//
// Only cluster_mode.go knows whether a resource is a pair or a cluster, and only connection_abilities.go what a peer
// can do.
//
// # Terms
//
// Comments say "we" and "our" for this node. They cite the rules, invariants and guarantees of
// docs/internals/protocol.md by name, as in "rule CurrentData". That page defines the terms of the protocol. These
// occur most often:
//
//	generation      a version of a volume's data, named by DRBD's current UUID
//	exposed, shown  the generation that a Primary's applications see; it may be on a peer's disk
//	stamp           the version of a disk's data within their generation: equal stamps mean equal data
//	to mark         to set the dirty bits of some blocks toward a peer, so that a resync copies them
//	answered write  a write whose success the application has been told
//	stable          on stable storage, and not only in a volatile cache
//	good disk       a disk that is UpToDate
//	leader          a Primary that has announced its data; its followers have those data, and get its writes
//	member          a peer with which a volume of a cluster replicates now
//	third node      a node other than this one and the peer in question
//	client, server  a node that is meant to have no disk, and a node whose disk it uses
//	kernel          a peer that runs DRBD in the Linux kernel
//	day 0           the generation of new disks that read as zeroes, and so need no first resync
//	room            the size that a disk can give its volume
//
// # Files
//
// A file's name begins with its subject, and its first comment says what it does.
//
//	step.go, event.go, effects.go  the interface to the shell: Step, Ready, and their types
//	options.go, status.go          the options that the core acts on, and the snapshots of its state
//	core*.go, device*.go           the resource and its volumes, and how they are added and removed
//	peerdevice.go, peerrequest.go  a volume toward one peer, and a request that is done for a peer
//	names.go                       the names of nodes in messages
//	command*.go                    the commands of an administrator or the shell, and how they wait
//	request*.go                    the requests of applications: admission, epochs, the transfer log, conflicts
//	sender.go                      the packets that we send
//	receiver*.go, ackreceiver.go   the packets that we get, and the I/O that they cause
//	connection*.go                 the handshake, keepalive, congestion and the end of a connection
//	state*.go                      state changes, their two-phase commit, and the handlers that they run
//	role*.go                       promotion, demotion, and applications that open a Secondary
//	generation*.go                 when a generation begins, and how it is stored and announced
//	disk*.go                       attach, detach, I/O errors, hung disks, lost caches and rollbacks
//	meta*.go                       the superblock, the bitmap slots and their I/O
//	size*.go                       the size of a volume, and resizes
//	resync*.go                     how a resync begins, runs, is throttled and ends
//	verify*.go                     online verify, and the differences that it finds
//	compare*.go                    the comparison of replicas for scrubs and repairs
//	cluster*.go                    the rules of a cluster: status reports, disk states and dirty bits
//	kernel*.go                     a kernel peer in a cluster
//	quorum*.go                     the count of votes, and the rule that takes its place in a pair
//	record*.go                     the record: how it is agreed on, enforced and ended
//
// Overlapping writes are serialised at admission, and against a resync in both directions, so the replicas are equal
// whatever the file system does. All states of a resource are one value (internal/resource). A change edits a copy,
// corrects it to a legal combination, and installs it (state_change.go).
//
// These files keep the invariants of a cluster:
//
//   - Each difference between two disks has a bit (DirtyBits): cluster_marks.go and cluster_peer_ack.go.
//   - A disk has all writes that were answered in its generation (CompleteGeneration): generation_begin.go.
//   - Within a generation a stamp names the data (StampOrder): resync_cluster.go and resync_unstable_source.go.
//   - No node replicates with two Primaries unless the options allow it (OnePrimary): state_transaction.go.
//
// The folder internal has the parts that can be tested without a core. The decisions of a cluster are
// internal/cluster, the rules of the record internal/record, the two-phase commit internal/twopc, and the meta data of
// an attached disk internal/store.
//
// # DRBD's functions and ours
//
//	register_blkdev, minors                                ublk.Registry
//	drbd_genl_register                                     control/genl table, control.handlers, control/netlink.Server
//	drbd_create_mempools, mempool_alloc                    requestPool, peerReqPool, ublk/queue pool, engine's payload pool
//	create_singlethread_workqueue, do_retry                Core.retry, Device.admission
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
