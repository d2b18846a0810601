package e2e

import (
	"os"
	"testing"

	"github.com/urbd/urbd/scripts/gotool"
	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/lab/servicelab"
	"github.com/urbd/urbd/scripts/test/native"
)

// This file follows a schedule through an upgrade, and through the renewal of all its nodes.

func needLongRun(t *testing.T) {
	if os.Getenv("URBD_LIFE") == "" {
		t.Skip("run: make long JOB=backup-life")
	}
}

func TestScheduleOf04IsUpgraded(t *testing.T) {
	needLongRun(t)
	released := native.Release(t, gotool.Release04) + "/urbdadm"
	s := newSite(t, lab.Options{DiskMB: 16})
	alpha, beta, gamma, far := s.alpha, s.beta, s.gamma, s.far
	const dropIn = "/etc/systemd/system/urbd-backup@.service.d/old.conf"
	servicelab.Machines{alpha, beta, gamma, far}.Each(func(m *servicelab.Machine) {
		m.Put(dropIn, "[Service]\nExecStart=\nExecStart=/etc/bin/urbdadm repeater %i\n")
		m.TrySh("sed -i /require-encryption/d /etc/urbd.d/demo.res") // 0.4 cannot read it, and far has no such file.
		m.Sh("mkdir -p /etc/bin; ln -s " + released + " /etc/bin/urbdadm; systemctl daemon-reload")
	})
	upgrade := func(m *servicelab.Machine) {
		m.Sh("rm /etc/bin/urbdadm " + dropIn + "; systemctl daemon-reload; systemctl try-restart 'urbd-backup@*.service'")
	}
	expectGood := func(nodes ...*servicelab.Machine) {
		t.Helper()
		sum := fill(alpha, "1M")
		for _, m := range nodes {
			awaitState(t, m)
			awaitHealth(t, m, "ok: backup:")
		}
		s.restoreNewest()
		expect(t, far.Sh("cksum </srv/restored.img"), sum)
	}
	const setUp = "urbdadm backup demo far:/srv/backup --every 2s"
	alpha.Sh(setUp)
	expectGood(alpha, beta)

	t.Log("A node of this release watches a sender and a receiver of 0.4, and sets a schedule up for them.")
	upgrade(alpha)
	expectGood(alpha, beta)
	refused(t, alpha, setUp+" --keep-minutely 5", "does not know --keep-minutely")
	alpha.Sh("urbdadm backup demo --every off")
	far.Sh("mv /srv/backup /srv/first")
	expect(t, alpha.Sh(setUp), "--keep-last 60 ", "cannot watch")
	expectGood(alpha, beta)

	t.Log("The others follow, and the command of 0.4 still works.")
	upgrade(beta)
	expectGood(alpha, beta)
	upgrade(far)
	expectGood(alpha, beta)
	beta.Sh("grep folder-id /etc/urbd.d/demo.backup.json")
	gamma.Sh(setUp + " --keep-last 9")
	expectGood(alpha, beta)
	upgrade(gamma)
	expect(t, alpha.Sh("urbdadm apply demo"), "gamma has got the repeated backup")
	expectGood(alpha, beta, gamma)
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
