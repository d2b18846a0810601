package e2e

import (
	"os"
	"regexp"
	"testing"
)

func TestRepositoryWithOnlySnapshotsIsWatched(t *testing.T) {
	s := newSite(t)
	unit, err := os.ReadFile("../../../../scripts/dist/urbd-scrub.service")
	check(t, err)
	timer := string(regexp.MustCompile(`(?m)^ExecStartPost=-/usr/sbin/(.*)`).FindSubmatch(unit)[1])
	s.sh(timer + "; urbdadm snapshot r0 one --to $PLACE $KEYS; " + timer + "; echo wrong >wrong; urbdadm backup $PLACE --list --password-file wrong || :; urbdadm health r0")
	s.sh(corrupt + "cp -a repo/keys good; corrupt repo/keys/*")
	s.exits(1, "urbdadm health r0", "cannot be opened")
	s.exits(1, timer, "key file")
	s.sh("cp good/* repo/keys; urbdadm health r0")

	t.Log("health gives restic no terminal at which ssh could ask for a password.")
	s.put("trouble", `[ "$(cut -d' ' -f6 /proc/$$/stat)" != $$ ] || : >`+s.dir+`/alone`)
	s.sh("touch repo/snapshots; urbdadm health r0; test -e alone")
}
