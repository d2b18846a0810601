// Package promoter is the failover manager of one resource: it promotes its node when no other is Primary, and runs the
// resource's service there. Each node has a promoter, which systemd starts as urbd-promoter@RESOURCE.service.
//
//	daemon --client.ConfirmPrimary--+                     +--> urbdsetup primary, secondary
//	the service file, a move -------+--> rules.Machine ---+--> systemd: start, stop
//	watch: does the service work? --+                     +--> the addresses, by package floating
//
// The main loop never waits for a command of the daemon or for systemd, because it has to renew the addresses. Such
// work runs as jobs on other goroutines. While nothing happens, the loop and the background checks sleep until package
// changes wakes them.
//
// systemd starts, orders and supervises the mounts and units. Each unit has a fence: a drop-in that lets it start only
// while the permit exists, which is a file in /run that the promoter creates. So neither a boot nor a package upgrade
// starts the unit on a Secondary. The permit also tells a restarted promoter that the service is on this node.
//
// A floating address depends on the Primary's lease. The promoter makes an idle Primary renew its read lease, and gives
// the address a lifetime in the kernel that expires before a successor may take it.
//
// Promoters run no consensus among themselves. The record decides which node becomes Primary, and exclusive.go covers
// resources without one. Promoters only exchange notes with their readiness and the service's history.
//
//	promoter.go     the main loop; idle.go lets it sleep
//	resource.go     queries the daemon, and converts the answer for package rules
//	exclusive.go    keeps the service on one node where there is no record
//	jobs.go         promote, mount, unmount, demote; luks.go opens and closes LUKS
//	units.go        starts, stops and kills the units; paused.go restarts those of a paused service
//	systemd.go      starts and stops single units, and explains their failures
//	addresses.go    renews and announces the addresses
//	unitfiles.go    generates the mount units and drop-ins; fence.go keeps them up to date
//	findmembers.go  reads systemd's units for package members
//	watch.go        monitors a running service, with filesystem.go and check.go
//	eviction.go     kills the users of the volumes when the role is lost, by package evict
//	fitness.go      checks whether this node could run the service
//	readiness.go    repeats that check, and sends the notes; history.go tracks the history
package promoter
