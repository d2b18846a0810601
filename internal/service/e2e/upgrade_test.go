package e2e

import (
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/urbd/urbd/scripts/gotool"
	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/lab/servicelab"
	"github.com/urbd/urbd/scripts/test/native"
)

// This file takes three machines from the last release to this tree and back, one after the other and under load.
//
// The resource db has disks on alpha and beta, a tie-breaker on gamma, a service, and a schedule whose folder is on gamma.
// The resource pair has disks on alpha and beta, and its witness runs on gamma.

const (
	// Each writer counts. It notes a number in /run once that is stable on its volume, and ends at the first error.
	dbWriter   = `n=0; while :; do n=$((n+1)); echo $n >>/srv/db/count; sync /srv/db/count; echo $n >/run/db.next; mv /run/db.next /run/db.count; sleep 0.1; done`
	pairWriter = `n=0; while :; do n=$((n+1)); printf '%4096d' $n | nbdcopy --flush - 'nbd+unix:///?socket=/run/urbd/nbd/2.sock'
		echo $n >/run/pair.next; mv /run/pair.next /run/pair.count; sleep 0.1; done`

	setUpService  = "urbdadm service db --mount /srv/db --unit app"
	setUpSchedule = "urbdadm backup db gamma:/srv/backup --every 3s"
)

type upgradeSite struct {
	t                  *testing.T
	alpha, beta, gamma *servicelab.Machine
}

func TestUpgradeWithEveryFeature(t *testing.T) {
	released := native.Release(t, gotool.Upgradable[0])
	s := newUpgradeSite(t, released)
	before := invocation(s.alpha)
	for _, programs := range []string{"", released} {
		for _, m := range []*servicelab.Machine{s.gamma, s.beta, s.alpha} {
			t.Logf("%s gets the programs %q", m.Name, programs)
			m.InstallPrograms(programs)
			expect(t, m.Sh("urbdadm health db --verbose || true"), "ok: ") // These tools meet the daemon of the other release.
			m.TakeOver()
			if m == s.gamma {
				m.Sh("systemctl restart witness")
			}
			s.awaitWell()
			if m == s.beta {
				s.runCommands(s.alpha)
				s.runCommands(s.beta)
			}
		}
	}
	if now := invocation(s.alpha); now != before {
		t.Errorf("the service was %s, and is %s", before, now)
	}
	s.checkNothingIsLost()
}

func newUpgradeSite(t *testing.T, programs string) upgradeSite {
	all := machines(t, lab.Options{DiskMB: 16, Disks: 2}, func(m *servicelab.Machine) {
		m.Shell(`mount -t tmpfs -o mode=1777 own /var/tmp; mkdir -p "$PWD"; cp -a ` + m.Disk(1).Path + " /dev/sdc")
		m.Put("/etc/db-writer", dbWriter)
		m.Put("/etc/pair-writer", pairWriter)
		m.PutUnit("app.service", "[Service]\nExecStart=/bin/sh -e /etc/db-writer\n")
		m.PutUnit("pair-writer.service", "[Service]\nExecStart=/bin/sh -e /etc/pair-writer\n")
		m.PutUnit("witness.service", "[Service]\nExecStart=/etc/bin/urbd witness --state /srv/witness --listen :7700\n")
		m.InstallPrograms(programs)
	})
	s := upgradeSite{t, all[0], all[1], all[2]}
	s.alpha.Sh("systemctl start volume; mkfs.ext4 -q -E lazy_itable_init=0 /dev/drbd1; systemctl stop volume")
	token := strings.TrimSpace(s.gamma.Sh("urbd witness token site --state /srv/witness; systemctl start witness"))
	s.alpha.Sh("urbdadm init pair alpha:/dev/sdc beta:/dev/sdc --witness gamma:7700 --token " + token + "; urbdadm wait-sync pair")
	s.alpha.Sh("systemctl start pair-writer; " + setUpService)
	s.alpha.Sh(setUpSchedule)
	s.awaitWell()
	return s
}

// count returns the last number that the writer of a resource knows to be stable.
func (s upgradeSite) count(resource string) int {
	text, _ := s.alpha.TrySh("cat /run/" + resource + ".count") // The file comes with the first write.
	n, _ := strconv.Atoi(strings.TrimSpace(text))
	return n
}

// awaitWell waits until all are connected, both writers have gone on, and the folder has a new state.
func (s upgradeSite) awaitWell() {
	s.t.Helper()
	servicelab.Machines{s.alpha, s.beta, s.gamma}.AwaitWhole(db)
	newest := func() string { return s.gamma.Sh("ls -d /srv/backup/2* | tail -n 1") }
	dbCount, pairCount, state := s.count(db), s.count("pair"), newest()
	lab.Eventually(s.t, time.Minute, "writes, a backup and the witness", func() error {
		status := s.alpha.Sh("urbdsetup status --verbose pair") + s.beta.Sh("urbdsetup status --verbose pair")
		if strings.Count(status, "connection:Connected") != 4 || strings.Count(status, "disk:UpToDate") != 4 {
			return fmt.Errorf("pair has:\n%s", status)
		}
		if s.count(db) == dbCount || s.count("pair") == pairCount || newest() == state {
			return fmt.Errorf("one of the counts %d and %d or the state %s stays", dbCount, pairCount, state)
		}
		return nil
	})
}

// runCommands uses each feature of the agents from one machine, while the others have different releases.
func (s upgradeSite) runCommands(m *servicelab.Machine) {
	s.t.Helper()
	m.Sh("urbdadm apply db --yes; urbdadm apply pair --yes")
	expect(s.t, m.Sh(setUpService), "stays on alpha")
	expect(s.t, m.Sh(setUpSchedule), "is set up")
}

// checkNothingIsLost reads on beta what the writers have been promised on alpha.
func (s upgradeSite) checkNothingIsLost() {
	s.alpha.Sh("systemctl stop pair-writer; urbdadm service db stop; urbdadm secondary pair")
	var want strings.Builder
	for n := range s.count(db) {
		fmt.Fprintln(&want, n+1)
	}
	s.beta.Sh("urbdadm primary db; urbdadm primary pair")
	got := s.beta.Sh("systemctl start volume; debugfs -R 'cat count' /dev/drbd1 2>/dev/null; systemctl stop volume")
	if !strings.HasPrefix(got, want.String()) {
		s.t.Errorf("db has counted to %d, and beta has:\n%s", s.count(db), got)
	}
	got = s.beta.Sh("nbdcopy 'nbd+unix:///?socket=/run/urbd/nbd/2.sock' /srv/pair.img; head -c 4096 /srv/pair.img")
	if n, _ := strconv.Atoi(strings.TrimSpace(got)); n < s.count("pair") {
		s.t.Errorf("pair has counted to %d, and beta has %d", s.count("pair"), n)
	}
	s.gamma.Sh("urbdadm backup --check /srv/backup")
}
