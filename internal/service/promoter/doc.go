// Package promoter runs the service of one resource on the node that is Primary. Each node has a promoter, which
// systemd starts as urbd-promoter@RESOURCE.service.
//
//	daemon --tree.ConfirmPrimary--+                     +--> urbdsetup primary, secondary
//	the service's file, a move ---+--> rules.Machine ---+--> systemd: start, stop
//	watch: does the service work? +                     +--> the addresses, by package floating
//
// The loop in promoter.go never waits for the daemon's commands or for systemd, because it has to renew the addresses.
// Jobs run beside it. While nothing happens the loop rests (idle.go), and the checks beside it wait for package changes.
//
// systemd starts, orders and watches the mounts and units, by the files of unitfiles.go. Those let a unit start only
// while the promoter's permit exists, so neither a boot nor the upgrade of a package starts it on a Secondary. The permit
// also tells the next promoter that the service is here. Package members finds the units that need such a file, and fence.go
// keeps the files up to date. Package evict frees the volumes at a stop.
//
// An address lives on the Primary's lease. The promoter has an idle Primary ask for the lease of a read, and gives the
// address a lifetime in the kernel that ends before a successor takes it. Promoters agree on nothing with each other,
// because the record decides who wins, and exclusive.go where there is none. They only tell whether they are ready, and the history (readiness.go).
package promoter
