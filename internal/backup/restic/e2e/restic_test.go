package e2e

import (
	"bytes"
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/urbd/urbd/scripts/lab"
)

const backUp = "urbdadm backup r0 $PLACE $KEYS"

// recipe returns the manual's script that makes an image without urbd.
func recipe(t *testing.T) string {
	page, err := os.ReadFile("../../../../docs/backup.md")
	check(t, err)
	_, text, _ := strings.Cut(string(page), "\n## Read a backup without urbd\n")
	_, text, _ = strings.Cut(text, "```sh\n")
	text, _, _ = strings.Cut(text, "```")
	return text
}

//urbd:short
func TestRepositoryLifecycle(t *testing.T) {
	s := newSite(t)
	s.write(0, noise(1, 5*mib))
	s.write(8*mib, make([]byte, mib)) // These zeroes are no hole.
	s.write(19*mib, bytes.Repeat([]byte("known-plain-text"), 32))
	first := s.content()
	s.sh("restic backup --quiet keys")
	s.sh(backUp+" --keep-last 1", "Read everything", "stored 12 MiB", "States in the repository: 1.")

	t.Log("A snapshot reads the one piece that has changed, and the name of the resource then stands for the place.")
	s.write(mib, noise(2, block))
	kept := s.content()
	s.sh("urbdadm snapshot r0 good --to $PLACE $KEYS", "has read 4", "a lost password")
	s.write(3*mib, make([]byte, 5*mib))
	s.write(13*mib, noise(3, block))
	latest := s.content()
	s.sh("urbdadm rollback r0 good --yes", ". 2", " MiB had to be written")
	s.expectVolume(kept)
	s.sh("urbdadm restore r0 r0 --state before-rollback-1 --yes", "\n2", " MiB had to be written")
	s.expectVolume(latest)
	s.sh(`urbdadm view --from r0 --state 1 -- sh -c 'nbdcopy "$URBD_VIEW" image'`)
	s.expectFile("image", first)

	t.Log("Without the notes everything is read, and nothing is new. The rule spares the snapshots, and what urbd has not made.")
	s.sh("urbdadm down r0; urbdadm up r0; urbdadm wait-connect r0; urbdadm primary r0; urbdadm snapshot r0 before-rollback-1 --delete")
	s.sh("urbdadm backup r0", "Read everything", "stored 0", "States in the repository: 2.")
	s.sh("urbdadm backup r0 --prune; urbdadm backup r0 --list; restic snapshots --path $PWD/keys", "snapshot good, whole", "1 snapshots")

	t.Log("restic is the judge.")
	s.sh("restic check --read-data; ! grep -r known-plain-text repo")
	s.put("recipe", recipe(t))
	s.sh(`sh recipe "$(restic snapshots --json | grep -o 'urbd-state=[^"]*:good' | cut -d: -f2)"`)
	s.expectFile("demo.img", kept)
	s.sh("urbdadm doctor || :; stat -c %a /var/lib/urbd/places/r0.json", "and FUSE work", "\n600")
}

func TestRefusals(t *testing.T) {
	s := newSite(t)
	s.put("wrong", "open-barley")
	s.put("own", "RESTIC_PASSWORD=open-barley")
	for script, said := range map[string]string{
		"backup r0 $PLACE --password-file wrong --env-file keys": "the password does not open",
		"backup --list $PLACE":                                             "Add --password-file",
		"backup --list $PLACE --password-file /dev/null":                   "is empty",
		"backup --list $PLACE $KEYS/absent":                                "keys/absent",
		"backup --list $PLACE --env-file own":                              "the password does not open",
		"backup --list $PLACE --password-file own --env-file password":     "line 1 of password is not understood",
		"backup --list $PLACE-absent $KEYS":                                "holds no backup",
		"backup --list restic:rest:http://me:open-sesame@127.0.0.1/ $KEYS": "has a password",
		"backup r0 /srv/folder $KEYS":                                      "not encrypted",
	} {
		s.exits(1, "urbdadm "+script, said)
	}
}

func TestTroubles(t *testing.T) {
	needLongRun(t)
	s := newSite(t)
	s.write(0, noise(1, 2*mib))
	s.sh(backUp + " --keep-last 1")
	s.exits(1, "mv repo away; trap 'mv away repo' EXIT; "+backUp, "is not there", "--anew")

	t.Log("A restic that is killed makes no state, and neither does one whose view has failed, whatever it has stored.")
	s.write(4*mib, noise(2, block))
	const inBackup = `case "$*" in *urbd-data=*--ignore-inode*) `
	s.put("trouble", inBackup+"kill -KILL $$;; esac")
	s.exits(1, backUp, "'restic backup' was killed")
	s.put("trouble", inBackup+"urbdsetup down r0;; esac")
	s.exits(1, backUp, "the view has failed")
	s.sh("urbdadm up r0; urbdadm wait-connect r0; urbdadm primary r0")

	t.Log("A sender that is killed leaves no mount and no restic.")
	s.put("trouble", inBackup+"echo $$ >"+s.dir+"/pid; kill -KILL $PPID;; esac")
	s.exits(137, backUp)
	lab.Eventually(t, timeout, "the end of restic", func() error {
		if text := s.sh(`cat /proc/$(cat pid)/cmdline 2>/dev/null || :`); text != "" {
			return errors.New(text)
		}
		return nil
	})
	s.put("trouble", "")
	s.sh("! grep fuse /proc/mounts | grep -v fusectl | grep -e urbd -e restic")
	s.expectStates(1)

	t.Log("A store that only appends gets its backups.")
	s.put("trouble", `[ "$1" != forget ] || { echo Fatal: Access Denied >&2; exit 1; }`)
	s.sh(backUp, "Access Denied", "States in the repository: 2.")
	s.put("trouble", "")
	s.sh("urbdadm restore $PLACE ./image $KEYS")
	s.expectFile("image", s.content())

	t.Log("After a damaged pack no backup counts as intact, until the repository is repaired.")
	s.sh(`pack=$(ls -S repo/data/*/* | head -1); cp $pack saved; chmod u+w $pack; printf damage | dd of=$pack bs=1 seek=100 conv=notrunc`)
	s.exits(2, "urbdadm backup --check $PLACE $KEYS", "volume0/0000000000/0000000000", "--repair")
	s.sh("urbdadm backup --list $PLACE $KEYS | tee list; ! grep whole list", "damaged")
	s.exits(2, backUp, "would share the damaged data")
	s.exits(2, backUp+" --repair", "has found errors")
	s.sh(`cp saved $(ls -S repo/data/*/* | head -1); ` + backUp + " --repair")
	s.sh(backUp+"; urbdadm backup --check $PLACE $KEYS", "States in the repository: 1.", "matches its hash")
}

// What 0.6 has stored has to open for ever. The sample has a snapshot that was pinned and unpinned, and a backup with a new retention policy.
func TestStoredBy06(t *testing.T) {
	s := newSite(t)
	want := make([]byte, 20930560)
	copy(want[5*mib:], bytes.Repeat([]byte("0.6\n"), block/4))
	check(t, os.CopyFS(s.dir+"/old", os.DirFS("testdata/0.6")))
	s.sh("urbdadm backup --list restic:old $KEYS", "Z-1  r0        alpha", "snapshot sample, whole", "Z-2", "--keep-last 5")
	s.sh("urbdadm restore restic:old ./image --state sample $KEYS")
	s.expectFile("image", want)
}

// The volume has the only good copy of a block, on which the snapshot before the rollback builds.
func TestRollbackOverwritesNoLastCopy(t *testing.T) {
	needLongRun(t)
	s := newSite(t)
	s.write(0, noise(1, block))
	s.sh("urbdadm snapshot r0 clean --to $PLACE $KEYS")
	s.write(8*mib, noise(2, 2*mib))
	s.sh(`urbdadm backup r0; pack=$(ls -S repo/data/*/* | head -1); chmod u+w $pack; printf damage | dd of=$pack bs=1 seek=100 conv=notrunc`)
	s.write(0, noise(3, block))
	want := s.content()
	s.exits(2, "urbdadm rollback r0 clean --yes || exit 2", "before-rollback-1 would not bring the present data back", "Nothing was changed")
	s.expectVolume(want)
	s.sh("urbdadm health r0 || :; urbdadm snapshot r0 --list | tee list; ! grep whole list", "were damaged when this node last checked them: before-rollback-1")
	s.exits(1, "urbdadm rollback r0 clean --yes", "without keeping the present data, run 'urbdadm restore restic:")
}

// Until its first write, a rollback that is killed leaves the volume open.
func TestRollbackIsKilledWhileItChecks(t *testing.T) {
	needLongRun(t)
	s := newSite(t)
	s.write(0, noise(1, block))
	s.sh("urbdadm snapshot r0 clean --to $PLACE $KEYS")
	s.write(0, noise(2, block))
	want := s.content()
	key := strings.TrimSpace(s.sh(`restic snapshots --json | grep -o 'urbd-state=[^"]*:clean' | cut -d: -f2`))
	s.put("trouble", `case "$*" in mount*`+key+`*) kill -KILL $PPID; exit 1;; esac`)
	s.exits(1, "urbdadm rollback r0 clean --yes")
	s.expectVolume(want)
}

// A client writes while the present data are stored. The rollback must not overwrite that.
func TestRollbackLosesNoLateWrite(t *testing.T) {
	s := newSite(t)
	s.write(0, noise(1, block))
	s.sh("urbdadm snapshot r0 clean --to $PLACE $KEYS")
	s.put("trouble", `case "$*" in *urbd-state=*) : >`+s.dir+`/trouble; touch `+s.dir+`/waits; until [ -e `+s.dir+`/goes ]; do sleep 0.05; done;; esac`)
	s.sh("(urbdadm rollback r0 clean --yes >said 2>&1 || :; touch ended) >/dev/null 2>&1 </dev/null & until [ -e waits -o -e ended ]; do sleep 0.05; done")
	s.write(0, noise(2, block))
	want := s.content()
	s.sh("touch goes; until [ -e ended ]; do sleep 0.05; done; cat said", "before-rollback-1 may lack writes", "Nothing was changed")
	s.expectVolume(want)
}

func TestDamageIsNotedByWhoeverMeetsIt(t *testing.T) {
	needLongRun(t)
	for _, command := range []string{"snapshot r0 next", "backup r0 --prune"} {
		t.Run(strings.Fields(command)[0], func(t *testing.T) {
			s := newSite(t)
			s.write(0, noise(1, block))
			s.sh("urbdadm snapshot r0 first --to $PLACE $KEYS; rm repo/index/*; ! urbdadm " + command)
			s.sh("urbdadm backup r0 --list | tee list; ! grep whole list", "damaged")
		})
	}
}

// Another cluster has sent the newest backup. The advice has to be a command that exists.
func TestSnapshotNamesTheForcedBackup(t *testing.T) {
	needLongRun(t)
	s := newSite(t)
	check(t, os.CopyFS(s.dir+"/old", os.DirFS("testdata/0.6")))
	const snapshot = "urbdadm snapshot r0 next --to restic:old $KEYS"
	said := s.exits(1, "mkdir old/locks; "+snapshot, "Only 'urbdadm backup' takes --force")
	_, advice, _ := strings.Cut(said, "follow the backups there, run '")
	advice, _, _ = strings.Cut(advice, "'")
	s.sh(advice + " $KEYS; " + snapshot)
}
