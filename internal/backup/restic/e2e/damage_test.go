package e2e

import (
	"os"
	"strings"
	"testing"
)

// This file has damage to each kind of file in a repository, and snapshots that a user forgets.

const (
	corrupt = `corrupt() { for f; do chmod u+w $f; printf damaged! | dd of=$f bs=1 seek=40 conv=notrunc status=none; done; }; `
	// fileOf prints the path of the snapshot that has a tag.
	fileOf   = `fileOf() { echo repo/snapshots/$(restic snapshots --no-cache --json --tag "$1" | grep -o '"id":"[^"]*' | cut -c7-); }; `
	labelOf  = `labelOf() { restic snapshots --no-cache --json | grep -o "urbd-state=[^\"]*:$1\"" | tr -d '"'; }; `
	helpers  = corrupt + fileOf + labelOf
	noWhole  = "urbdadm backup r0 --list | tee list; ! grep whole list"
	health   = "urbdadm health r0 || :"
	noAlarm  = "urbdadm health r0 | tee health; ! grep -i -e vanished -e damaged -e 'cannot be read' health"
	forgetBy = "restic forget --quiet --keep-daily 7 --keep-weekly 4 --prune"
)

// twoSnapshots stores the snapshots "one" and "two", which share no data. It returns their contents.
func (s *site) twoSnapshots() (one, two []byte) {
	s.write(0, noise(1, mib))
	one = s.content()
	s.sh("urbdadm snapshot r0 one --to $PLACE $KEYS")
	s.write(0, noise(2, 2*mib))
	s.sh("urbdadm snapshot r0 two")
	return one, s.content()
}

func (s *site) expectRestore(state string, want []byte, said ...string) {
	s.Helper()
	s.sh("urbdadm restore r0 ./image --state "+state, said...)
	s.expectFile("image", want)
}

func TestDamagedIndexIsFoundRememberedAndRebuilt(t *testing.T) {
	s := newSite(t)
	one, _ := s.twoSnapshots()
	s.sh(helpers + "restic ls latest >/dev/null; corrupt $(find cache -type f -path '*/index/*' -o -type f -path '*/snapshots/*' -o -type f -path '*/data/*')")
	s.sh("urbdadm backup r0 --check", "matches its hash")

	t.Log("The cache has a good copy of the index, and the store cannot take a note.")
	s.sh(helpers + "rm -r cache; restic ls latest >/dev/null; corrupt $(ls repo/index/* | head -1)")
	s.exits(2, "urbdadm backup r0 --check", "--repair")
	s.sh(noWhole, "damaged")
	s.sh(health, "--repair")
	s.exits(2, "urbdadm backup r0")
	s.sh("urbdadm backup r0 --repair; urbdadm backup r0 --list; "+noAlarm, "rebuilt", "snapshot one, whole", "snapshot two, whole")
	s.expectRestore("one", one)
}

func TestBackupDoesNotBuildOnADamagedTree(t *testing.T) {
	needLongRun(t)
	s := newSite(t)
	s.write(0, noise(1, mib))
	// Of the two packs that the data have, the smaller one has the trees.
	s.put("trouble", `case "$*" in *urbd-state=*) ls -t `+s.dir+`/repo/data/*/* | head -2 >`+s.dir+`/packs;; esac`)
	s.sh("urbdadm snapshot r0 one --to $PLACE $KEYS; : >trouble")
	s.sh(helpers + "corrupt $(ls -Sr $(cat packs) | head -1)")
	s.write(8*mib, noise(2, block))
	s.exits(2, "urbdadm backup r0", "--repair")
	s.sh(noWhole)
}

func TestDamagedSnapshotFileCostsOneState(t *testing.T) {
	s := newSite(t)
	_, two := s.twoSnapshots()
	s.sh(helpers + "fileOf urbd-data=$(labelOf one | cut -d: -f2) >bad; corrupt $(cat bad); rm -rf cache")
	s.expectRestore("two", two, "cannot read")
	s.exits(2, "urbdadm restore r0 ./image --state one")
	s.sh("urbdadm backup r0; urbdadm backup r0 --list", "snapshot one, damaged", "snapshot two, whole")
	s.sh(health, "cannot be read")
	s.exits(2, "urbdadm backup r0 --repair", "snapshots/")
	s.sh("urbdadm backup r0 --list", "snapshot two, whole")

	t.Log("A restic that ends its listing at such a file changes nothing.")
	s.put("trouble", `bad=$(basename $(cat `+s.dir+`/bad)); case "$*" in "snapshots --json --no-lock --no-cache"|snapshots*$bad*)
		echo "Fatal: failed to load snapshot $(echo $bad | cut -c-8): invalid data returned" >&2; exit 1;; esac`)
	s.expectRestore("two", two)
	s.sh(": >trouble; rm -f $(cat bad); urbdadm backup r0 --repair; urbdadm backup r0 --prune; " + noAlarm)
}

func TestRepairNamesTheStatesThatNeedADamagedPack(t *testing.T) {
	needLongRun(t)
	for name, damage := range map[string]string{"changed": "corrupt", "missing": "rm -f"} {
		t.Run(name, func(t *testing.T) {
			s := newSite(t)
			one, two := s.twoSnapshots()
			s.sh(helpers + damage + " $(ls -S repo/data/*/* | head -1)")
			s.put("said", s.exits(2, "urbdadm backup r0 --repair", "restic forget"))
			s.sh("urbdadm backup r0 --list", "snapshot one, whole", "snapshot two, damaged")
			s.expectRestore("one", one)
			s.sh(`$(grep -o "restic forget [0-9a-f ]*" said); urbdadm backup r0 --repair; urbdadm snapshot r0 again; restic check --read-data; ` + noAlarm)
			s.expectRestore("again", two)
		})
	}
}

// restic does not store a blob again that its index has, so a forced backup shares the corrupt one.
func TestForcedBackupIsNotCalledWhole(t *testing.T) {
	s := newSite(t)
	s.twoSnapshots()
	s.exits(2, helpers+"corrupt $(ls -S repo/data/*/* | head -1); urbdadm backup r0 --check")
	s.put("said", s.sh("urbdadm backup r0 --force", "may share the corrupt data"))
	s.sh("! grep 'intact again' said")
}

func TestNothingIsPrunedUnchecked(t *testing.T) {
	needLongRun(t)
	s := newSite(t)
	s.twoSnapshots()
	s.put("trouble", `echo "$1" >>`+s.dir+`/runs`)
	s.exits(2, "urbdadm snapshot r0 two --delete; rm -f $(ls -S repo/data/*/* | head -1); urbdadm backup r0 --prune")
	s.sh("! grep -e prune -e forget runs")
}

func TestForgetThatRemovesNothingIsNoticed(t *testing.T) {
	needLongRun(t)
	s := newSite(t)
	s.write(0, noise(1, block))
	s.sh(backUp + " --keep-last 1")
	s.put("trouble", `echo "$1" >>`+s.dir+`/runs; [ "$1" != forget ] || exit 0`)
	s.sh(backUp, "has not removed", "States in the repository: 2.")
	s.exits(1, backUp+" --prune", "has not removed")
	s.sh("! grep prune runs")
}

func TestUsersForget(t *testing.T) {
	s := newSite(t)
	one, two := s.twoSnapshots()
	s.sh("urbdadm backup r0 --prune; " + forgetBy + "; " + noAlarm)
	s.expectRestore("one", one)
	s.expectRestore("two", two)

	t.Log("A node that was away when a snapshot was deleted does not miss it.")
	s.sh(`cp -a /var/lib/urbd/backup-inventory away; urbdadm snapshot r0 three; urbdadm snapshot r0 one --delete
		urbdadm backup r0 --prune --keep-last 1 --yes; cp -a away/. /var/lib/urbd/backup-inventory; urbdadm backup r0 --list; ` + noAlarm)

	t.Log("health misses a snapshot without the help of another command.")
	s.sh(helpers + "restic forget --quiet $(basename $(fileOf $(labelOf two)))")
	s.exits(1, "urbdadm health r0", "vanished", "(snapshot two)")
	s.sh("urbdadm backup r0; "+health, "(snapshot two)")
	s.sh("urbdadm backup r0 --repair; " + noAlarm)
}

func TestUsersForgetInARepositoryOf06(t *testing.T) {
	needLongRun(t)
	s := newSite(t)
	check(t, os.RemoveAll(s.dir+"/repo"))
	check(t, os.CopyFS(s.dir+"/repo", os.DirFS("testdata/0.6")))
	s.sh("mkdir repo/locks; cp -a repo untouched; urbdadm restore $PLACE ./before $KEYS")

	t.Log("Once this release has written to it, the data that the policy keeps have their notes.")
	s.sh("urbdadm backup --prune $PLACE $KEYS; " + forgetBy)
	s.sh("urbdadm restore $PLACE ./image $KEYS; cmp before image; urbdadm backup --list $PLACE $KEYS", "--keep-last 5")

	t.Log("Before that the settings may be lost. Backups go on, and no default rule removes a state.")
	s.sh("rm -rf repo image; mv untouched repo; " + forgetBy + "; urbdadm restore $PLACE ./image $KEYS; cmp before image")
	if said := s.sh(backUp + " --force; urbdadm backup --list $PLACE $KEYS"); strings.Contains(said, "--keep-last 3 ") {
		t.Errorf("the default rule has taken the place of the lost one:\n%s", said)
	}
}

func TestDamagedSettingsCostNothing(t *testing.T) {
	needLongRun(t)
	s := newSite(t)
	s.write(0, noise(1, block))
	s.put("trouble", `case "$*" in *urbd-data=*) [ -e `+s.dir+`/settings ] || ls `+s.dir+`/repo/snapshots/* >`+s.dir+`/settings;; esac`)
	s.sh(backUp + " --keep-last 9; : >trouble; rm -f $(cat settings)")
	s.sh(backUp+"; urbdadm backup --list $PLACE $KEYS", "States in the repository: 2.", "--keep-last 9")
}

// The packs of the note of the settings belong to no backup.
func TestRepairRemovesDamageThatNoStateNeeds(t *testing.T) {
	needLongRun(t)
	s := newSite(t)
	s.write(0, noise(1, block))
	s.put("trouble", `case "$*" in *urbd-data=*) [ -e `+s.dir+`/packs ] || ls `+s.dir+`/repo/data/*/* >`+s.dir+`/packs;; esac`)
	s.sh(helpers + "urbdadm snapshot r0 one --to $PLACE $KEYS; : >trouble; corrupt $(cat packs)")
	s.sh("urbdadm backup r0 --repair; restic check --no-cache --read-data; urbdadm backup r0 --list", "snapshot one, whole", "--keep-last 3 ")
	s.expectRestore("one", s.content())
}
