package e2e

import (
	"flag"
	"strings"
	"testing"
	"time"

	"github.com/urbd/urbd/internal/service/servicefile"
	"github.com/urbd/urbd/scripts/lab/servicelab"
)

// An NBD socket can always grow. This ssh has the other nodes tell of a kernel that cannot, and holds the request to
// grow back for as long as /run/held exists.
const sshToOldKernels = `#!/bin/sh
while IFS= read -r line; do
	case $line in *'"resize"'*) while [ -e /run/held ]; do touch /run/waits; sleep 0.1; done;; esac
	printf '%s\n' "$line"
done | /usr/bin/ssh "$@" | sed -u 's/"CannotGrowInUse":false/"CannotGrowInUse":true/'
`

const apply = "urbdadm apply db alpha:/dev/sdb beta:/dev/sdb gamma:none"

var interrupt = flag.Bool("interrupt", false, "run TestInterruptedGrowth")

// prepareGrowth returns the machine on which apply sees old kernels and larger disks.
func prepareGrowth(t *testing.T, all servicelab.Machines) (gamma *servicelab.Machine) {
	gamma = all[2]
	gamma.Put("/etc/bin/ssh", sshToOldKernels)
	gamma.Sh("chmod +x /etc/bin/ssh")
	all[0].Disk(0).Grow(24, 0)
	all[1].Disk(0).Grow(24, 0)
	if plan := gamma.Sh(apply + " --dry-run"); strings.Contains(plan, "stays in use") || !strings.Contains(plan, "the service is stopped for the moment") {
		t.Fatalf("the plan is:\n%s", plan)
	}
	return gamma
}

func TestInterruptedGrowth(t *testing.T) {
	if !*interrupt {
		t.Skip("it waits for the end of a move, so it is the job interrupted-growth of make long")
	}
	all := withApp(t)
	all[0].Sh("urbdadm service db --mount /srv/db --unit app")
	gamma := prepareGrowth(t, all)
	gamma.Sh(`touch /run/held; setsid ` + apply + ` --yes >/dev/null 2>&1 &
		until [ -e /run/waits ]; do kill -0 $!; sleep 0.1; done; ! /usr/bin/ssh alpha systemctl is-active app || exit 1; kill -KILL -$!; rm /run/held`)
	all.AwaitService(db)
	expect(t, gamma.Sh(apply), "The volume has grown")
}

// growBelowTheService shows that the service on holder does not wait for the resync of new space.
func growBelowTheService(t *testing.T, all servicelab.Machines, holder *servicelab.Machine) {
	gamma := prepareGrowth(t, all)
	all.Each(func(m *servicelab.Machine) { m.Sh("urbdadm pause-sync db") })
	growth := gamma.Start("apply", gamma.Enter("sh", "-c", "exec "+apply+" --keep-data --yes 2>&1")...)
	growth.AwaitLog("The service runs on " + holder.Name + " again")
	holder.AwaitPhase(db, servicefile.Running)
	expect(t, holder.Sh("urbdadm status db"), "Inconsistent")
	all.Each(func(m *servicelab.Machine) { m.Sh("urbdadm resume-sync db") })
	growth.Done(time.Minute) // It holds the lock of the service until its end.
	expect(t, growth.Log(), "The volume has grown")
	gamma.Sh("rm /etc/bin/ssh")
}
