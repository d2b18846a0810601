package e2e

import (
	"testing"

	"github.com/urbd/urbd/scripts/lab"
)

// The site is lost. The machine with the folder starts anew alone, and goes on with the backup in that folder.
func TestBackupGoesOnAfterANewStart(t *testing.T) {
	s := newSite(t, lab.Options{DiskMB: 16})
	far := s.far
	fill(s.alpha, "8M")
	s.alpha.Sh("urbdadm backup demo far:/srv/backup")
	far.Sh("urbdadm init demo far:/dev/sdb --from /srv/backup")
	const goOn = "urbdadm backup demo /srv/backup --every 1h"

	// A site that is alive keeps its folder.
	s.alpha.Sh("urbdadm backup demo far:/srv/backup")
	refused(t, far, goOn, "not of this cluster's data")

	far.Sh("echo demo | urbdadm destroy demo --wipe; rm /dev/drbd1; urbdadm init demo far:/dev/sdb --from /srv/backup --yes")
	want := fill(far, "1M")
	expect(t, far.Sh(goOn), "TAKES OVER /srv/backup from the site of alpha")
	lab.Eventually(t, timeout, "a state of the new site", func() error {
		_, err := far.Try(far.Enter("sh", "-c", "urbdadm backup --list /srv/backup | grep -w far")...)
		return err
	})
	expect(t, far.Sh(`urbdadm view --from /srv/backup -- sh -c 'nbdcopy "$URBD_VIEW" - | cksum'`), want)
	expect(t, far.Sh("urbdadm backup --list /srv/backup"), "alpha")
	refused(t, s.alpha, "urbdadm backup demo far:/srv/backup", "belongs to another volume")
}
