// Package node holds the resources of one daemon. It connects each resource's engine with its backing
// devices, its block devices and its peers, and it carries out the commands of package control.
//
//	control ──command──► Node ──► resource ──► engine.Engine (one thread each) ──► core
//	                       │          ├─ backing devices, which are opened and checked here
//	                       │          ├─ block devices or NBD sockets, from up to down
//	                       │          └─ peers, which transport/tcp dials
//	                       └─ the journal, from which the next daemon rebuilds all of this
//
// No request of an application passes through this package. Everything here runs in ordinary goroutines,
// and reaches an engine only through the engine's mailbox.
//
// # Terms
//
//   - A device, or block device, is what applications use. An NBD socket can stand in for it. A disk, or
//     backing device, is where the data are stored.
//   - A reader is a Secondary on which applications read. It keeps its peers from being promoted.
//   - A device is claimed while a helper process holds it exclusively.
//   - A client is a volume that is meant to have no disk, or a program that is connected to a socket.
//   - The journal has a resource's configuration and role, for the next daemon. The request journal is another file,
//     in which an engine records its requests in flight.
//   - The record is the agreement of a cluster on its Primary and its generation. A node's part of it is its vote.
//   - Facts are what a daemon reports beyond DRBD's status, so that "urbdadm health" can explain a state.
//
// # Locks
//
// A goroutine that changes a resource holds its admin lock (resource.lockAdmin), so the commands on one resource run
// one after the other. That lock may be held for minutes, while a command waits for a page cache to be written.
// Whatever such a write can wait for must therefore do without it. That is why the role has a lock of its own,
// resource.roleMu. The short mutexes are taken in the order publisher.mu, Node.mu, resource.mu.
//
// # Files
//
// Begin with node.go, resource.go and engine.go. The other files are grouped by subject:
//
//	volumes and disks   volume.go, backing.go, disksize.go, knowndisks.go, lastknown.go, reattach.go, logsize.go
//	resizing            resize.go, room.go
//	devices             device.go, geometry.go, reconcile.go, udev.go, driver.go, sockets.go
//	users of devices    users.go, staleusers.go, claim.go, readonly.go, consent.go, suspend.go
//	roles               role.go, rolejournal.go, autopromote.go, autodemote.go, forceddemotion.go, refusedio.go,
//	                    formatguard.go
//	peers               connection.go, dial.go, dialpause.go, peerretry.go, peerlog.go, namespaces.go, removal.go,
//	                    witness.go, notes.go
//	encryption          encryption.go, knownpeers.go, tls.go, tlskeys.go
//	votes               votes.go, votefolder.go, voteprobe.go, votenotes.go
//	restart and rename  journal.go, recover.go, resume.go, readiness.go, rename.go, formername.go
//	upgrade             handover.go, batches.go, slowwrites.go
//	status and events   snapshot.go, find.go, facts.go, latency.go, connfailure.go, transitions.go, events.go,
//	                    heldevents.go, publisher.go
//	checksums           checksums.go, checksumcommands.go, backfill.go
//	scrub and repair    scrubs.go, badsectors.go, corruptblock.go, verifies.go
//	views and backups   views.go, viewchecks.go, restores.go
//	services            confirm.go, servicenotes.go
//	options, handlers   options.go, cpumask.go, handlers.go, handlerretry.go
//
// The packages below this one know nothing of the type resource:
//
//	bind                adapts queues, disks and links to the interfaces of an engine
//	openers             finds out whether anybody has a block device open
//	internal/frontend   makes block devices and NBD sockets
//	internal/journal    defines the records in the run directory, and reads and writes them
//	internal/syncorder  applies resync-after and the limit on parallel resyncs
//	internal/certs      caches TLS credentials, and makes the warnings about their expiry
//	internal/linkwatch  tells when a local address becomes usable
//	internal/netns      finds network namespaces again
package node
