package e2e

import (
	"strings"
	"testing"

	"github.com/urbd/urbd/internal/service/servicefile"
	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/lab/servicelab"
)

// siteWithApp returns a site whose service runs on alpha, and has the snapshot "kept". The stop of its unit waits while
// /run/hangs exists.
func siteWithApp(t *testing.T) site {
	s := newSite(t, lab.Options{DiskMB: 16})
	s.cluster.Each(func(m *servicelab.Machine) {
		m.PutUnit("app.service", "[Service]\nExecStart=/bin/sleep infinity\nExecStop=/bin/sh -c 'while [ -e /run/hangs ]; do sleep 0.1; done'\n")
	})
	s.alpha.Sh(`truncate -s 12M /run/image; mkfs.ext4 -q /run/image
		systemctl start volume; dd if=/run/image of=/dev/drbd1 bs=1M conv=notrunc,fsync; systemctl stop volume
		urbdadm service demo --mount /srv/db --unit app
		echo old >/srv/db/file; urbdadm snapshot demo kept --to far:/srv/backup; echo new >/srv/db/file`)
	return s
}

func TestRollbackOfAPausedService(t *testing.T) {
	s := siteWithApp(t)
	alpha, beta := s.alpha, s.beta
	const look = "cat /srv/db/file; systemctl is-active app || :; urbdadm service demo"
	alpha.Sh("urbdadm service demo pause")
	expect(t, beta.Sh("urbdadm rollback demo kept"), "stays paused")
	expect(t, alpha.Sh(look), "old\nactive\n", "is paused")

	t.Log("A unit that the administrator has stopped stays stopped until the pause ends.")
	alpha.Sh("systemctl stop app; urbdadm rollback demo before-rollback-1")
	expect(t, alpha.Sh(look), "new\ninactive\n", "is paused")
	expect(t, beta.Sh("urbdadm service demo resume"), "runs on alpha")
	expect(t, alpha.Sh("systemctl is-active app; urbdadm service demo history"), "moved 0 times", "a rollback to kept")
}

func TestRollbackThatLosesItsPrimary(t *testing.T) {
	s := siteWithApp(t)
	alpha, beta := s.alpha, s.beta
	alpha.Sh("sync /srv/db/file; touch /run/hangs")
	beta.Sh(inBackground + "sh -c 'urbdadm rollback demo kept --yes >/run/said 2>&1'")
	alpha.AwaitPhase(demo, servicefile.Stopping)
	if text, status := alpha.TrySh("urbdadm rollback demo kept"); status == 0 || !strings.Contains(text, "another rollback") {
		t.Errorf("a second rollback says:\n%s", text)
	}
	s.far.Cut() // The present data cannot be stored, so the rollback waits.
	alpha.Sh("rm /run/hangs")
	alpha.AwaitPhase(demo, servicefile.Standby)
	alpha.Sh("until urbdadm role demo | grep -q ^Primary; do sleep 0.1; done")
	for _, m := range s.cluster {
		if text, _ := m.TrySh("urbdadm health demo"); strings.Contains(text, "CRITICAL") || !strings.Contains(text, "a rollback to kept") {
			t.Errorf("during the rollback %s says:\n%s", m.Name, text)
		}
	}
	alpha.CutPower()
	s.far.Reconnect()
	s.far.Sh("systemctl restart ssh")
	beta.AwaitPhase(demo, servicefile.Running)
	const invocation = "systemctl show -p InvocationID -p ActiveState app"
	before := beta.Sh(invocation)
	// This stands in for the 45 seconds after which ssh gives up.
	beta.Sh(`for pid in $(cat /sys/fs/cgroup/system.slice/command.service/cgroup.procs); do
			if grep -qzx alpha /proc/$pid/cmdline; then kill $pid; fi
		done; while systemctl -q is-active command; do sleep 0.1; done`)
	if now := beta.Sh(invocation); now != before {
		t.Errorf("the unit was %q, and is %q", before, now)
	}
	said := beta.Sh("cat /run/said")
	if strings.Contains(said, "same release") || !strings.Contains(said, "Nothing was changed") {
		t.Errorf("the command says:\n%s", said)
	}
	s.expectFile(t, "new")
}
