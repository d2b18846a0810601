// Package node holds the resources of one daemon. It connects each resource's engine with its backing
// devices, its block devices and its peers, and it carries out the commands of package control.
//
//	control ──command──► Node ──► resource ──► engine.Engine (one thread each) ──► core
//	                       │          ├─ backing devices, which are opened and checked here
//	                       │          ├─ block devices or NBD sockets, from up to down
//	                       │          └─ peers, which transport/tcp dials
//	                       └─ the journal, from which the next daemon rebuilds all of this
//
// No request of an application passes through this package. Everything here runs in ordinary
// goroutines, and reaches an engine only through the engine's mailbox.
//
// # Words
//
//   - A device, or block device, is what applications use. An NBD socket can stand in for it. A disk, or
//     backing device, is where the data are stored.
//   - The turn is the right to change a resource. A goroutine has it from resource.takeTurn to
//     resource.endTurn, so the commands on one resource run one after the other.
//   - A reader is a Secondary on which applications read. It keeps its peers from being promoted.
//   - A device is claimed while a helper process holds it exclusively.
//   - A client is a volume that is meant to have no disk, or a program that is connected to a socket.
//
// # Locks
//
// The turn may be held for minutes, while a command waits for a page cache to be written. Whatever such
// a write can wait for must therefore do without the turn. That is why the role has a lock of its own,
// resource.roleMu. The short mutexes are taken in the order publisher.mu, Node.mu, resource.mu.
//
// # Files
//
// Begin with node.go, resource.go and engine.go. The other files are grouped by subject:
//
//	volumes and disks   volume.go, backing.go, disksize.go, knowndisks.go, lastknown.go,
//	                    comeback.go, logsize.go, resize.go, votes.go, votefolder.go, voteprobe.go
//	devices             device.go, shape.go, reconcile.go, udev.go, driver.go, sockets.go
//	users of devices    users.go, staleusers.go, claim.go, readonly.go, consent.go, suspend.go
//	roles               role.go, autopromote.go, autodemote.go, forceddemotion.go, refusedio.go,
//	                    blindformat.go, rolenotes.go
//	peers               connection.go, dial.go, peerretry.go, namespaces.go, tls.go, tlskeys.go
//	restart, upgrade    journal.go, rename.go, formername.go, handover.go, recover.go, resume.go, readiness.go
//	status and events   snapshot.go, find.go, facts.go, latency.go, trouble.go, transitions.go,
//	                    events.go, heldevents.go, publisher.go
//	checks of the data  badsectors.go, scrubs.go, learning.go, restores.go, notes.go, verifies.go
//	views and backups   views.go
//	options, handlers   options.go, cpumask.go, handlers.go, handlerretry.go
//
// The packages below this one know nothing of the type resource:
//
//	bind                adapts queues, disks and links to the interfaces of an engine
//	internal/frontend   makes block devices and NBD sockets
//	internal/journal    defines the records in the run directory, and reads and writes them
//	internal/syncorder  applies resync-after and the limit on parallel resyncs
//	internal/scrub      runs scrubs, and keeps their record
//	internal/views      serves frozen views, and remembers what has changed since them
//	internal/certs      caches TLS credentials, and makes the warnings about their expiry
//	internal/linkwatch  tells when a local address becomes usable
//	internal/netns      finds network namespaces again
package node
