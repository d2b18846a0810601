package e2e

import (
	"os"
	"testing"

	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/lab/servicelab"
)

// This file follows a schedule through the renewal of all its nodes.

func needLongRun(t *testing.T) {
	if os.Getenv("URBD_LIFE") == "" {
		t.Skip("run: make long JOB=backup-life")
	}
}

func TestScheduleOutlivesAllItsNodes(t *testing.T) {
	needLongRun(t)
	s := newSite(t, lab.Options{DiskMB: 16})
	alpha, beta, gamma, delta := s.alpha, s.beta, s.gamma, s.far
	fill(alpha, "2M")
	sum := alpha.Sh("nbdcopy " + volume + " /srv/now.img; head -c 2M /srv/now.img | cksum")
	expect(t, alpha.Sh("urbdadm backup demo /srv/backup --every 2s"), "a backup of its own")
	awaitHealth(t, gamma, "ok: backup:")

	t.Log("The node without a disk or a folder misses the backups when the units of the others are stopped.")
	servicelab.Machines{alpha, beta}.Each(func(m *servicelab.Machine) { m.Sh("systemctl stop urbd-backup@demo") })
	awaitHealth(t, gamma, "cannot ask its peers")
	alpha.Sh("urbdadm backup demo /srv/backup --every 2s")

	alpha.Sh("urbdadm apply demo alpha:/dev/sdb beta:/dev/sdb")
	gamma.Sh("rm /dev/drbd1") // It is the lab's stand-in.
	expect(t, alpha.Sh("urbdadm apply demo alpha:/dev/sdb gamma:/dev/sdb"), "gamma has got the repeated backup")
	alpha.Sh("urbdadm secondary demo")
	expect(t, gamma.Sh("urbdadm apply demo gamma:/dev/sdb far:/dev/sdb"), "far has got the repeated backup")
	for _, m := range []*servicelab.Machine{gamma, delta} {
		awaitState(t, m)
		awaitHealth(t, m, "ok: backup:")
		expect(t, m.Sh("urbdadm restore demo /srv/restored.img; head -c 2M /srv/restored.img | cksum"), sum)
	}
}
