package e2e

import "testing"

// This file has what happens when several senders are at work.

// A sender that others overtake has the older data. They must not become the newest backup, for which the retention policy would remove theirs.
func TestSlowSenderDoesNotPassForNewer(t *testing.T) {
	needLongRun(t)
	s := newSite(t)
	s.write(0, noise(1, mib))
	s.sh(backUp)
	s.write(0, noise(2, block))
	s.put("trouble", `case "$*" in *urbd-data=*--ignore-inode*) : >`+s.dir+`/trouble; touch `+s.dir+`/waits; until [ -e `+s.dir+`/goes ]; do sleep 0.05; done;; esac`)
	s.sh("(" + backUp + " >said 2>&1 && touch good; touch ended) >/dev/null 2>&1 </dev/null & until [ -e waits -o -e ended ]; do sleep 0.05; done")
	for seed := range byte(2) {
		s.write(0, noise(3+seed, block))
		s.sh(backUp)
	}
	s.sh("touch goes; until [ -e ended ]; do sleep 0.05; done; cat said; test -e good")
	s.sh("urbdadm restore $PLACE ./image $KEYS")
	s.expectFile("image", s.content())
	s.sh("restic check --read-data")
}

func TestAnotherSenderForgets(t *testing.T) {
	needLongRun(t)
	s := newSite(t)
	s.write(0, noise(1, mib))

	t.Log("Its lock does not cost a backup all that it has read.")
	s.put("trouble", `case "$*" in *urbd-state=*) echo >>`+s.dir+`/tries
		[ $(wc -l <`+s.dir+`/tries) -gt 3 ] || { echo repository is already locked exclusively >&2; exit 1; };; esac`)
	s.sh(backUp, "Waiting, because", "'restic unlock --remove-all'", "States in the repository: 1.")

	t.Log("Data that it forgets before their note are no snapshot.")
	s.put("trouble", `case "$*" in *urbd-state=*) restic forget latest </dev/null;; esac`)
	s.exits(1, "urbdadm snapshot r0 lost --to $PLACE $KEYS", "was forgotten while it was stored")
	s.expectStates(1)
}

// The trouble hides the index and the snapshot that restic has stored, and prunes meanwhile. That is what a restic leaves which was
// paused before it stored them, until its lock was stale.
func TestSenderLosesItsLockToAPruning(t *testing.T) {
	needLongRun(t)
	s := newSite(t)
	s.write(0, noise(1, mib))
	s.sh(backUp)
	for i, tag := range []string{"urbd-data=*--ignore-inode", "urbd-state="} {
		s.write(4*mib, noise(byte(2+i), mib))
		s.put("trouble", `case "$*" in *`+tag+`*) : >`+s.dir+`/trouble; find `+s.dir+`/repo/index `+s.dir+`/repo/snapshots -type f >`+s.dir+`/earlier
			"$0" "$@"; cd `+s.dir+`; late=$(find $PWD/repo/index $PWD/repo/snapshots -type f | grep -vFf earlier)
			tar cPf late.tar --remove-files $late
			urbdadm backup --prune restic:$PWD/repo --password-file password --env-file keys >&2 </dev/null
			exec tar xPf late.tar;; esac`)
		s.exits(1, "urbdadm snapshot r0 lost --to $PLACE $KEYS", "was pruned while this backup stood still")
		s.expectStates(1 + i)

		// The next backup has the same data, and must not rely on the packs that are gone.
		s.sh(backUp + "; urbdadm restore $PLACE ./image $KEYS; restic check --read-data")
		s.expectFile("image", s.content())
	}

	t.Log("A pruning that has taken nothing costs no state.")
	s.write(0, noise(4, block))
	s.put("trouble", `case "$*" in *urbd-state=*) : >`+s.dir+`/trouble
		urbdadm backup --prune restic:`+s.dir+`/repo --password-file `+s.dir+`/password --env-file `+s.dir+`/keys >&2 </dev/null;; esac`)
	s.sh("urbdadm snapshot r0 kept --to $PLACE $KEYS; urbdadm backup r0 --check", "matches its hash")
}

// Another sender applies the retention policy while the rollback stores the present data.
func TestRollbackKeepsItsTarget(t *testing.T) {
	needLongRun(t)
	s := newSite(t)
	s.write(0, noise(1, mib))
	want := s.content()
	s.sh(backUp + " --keep-last 1")
	s.write(0, noise(2, block))
	const rollback, list = "urbdadm rollback r0 1 --yes --from $PLACE $KEYS", "urbdadm backup --list $PLACE $KEYS | tee list; ! grep held list"

	t.Log("A rollback that fails leaves no hold.")
	s.put("trouble", `case "$*" in *urbd-data=*--ignore-inode*) exit 1;; esac`)
	s.exits(1, rollback, "Nothing was changed")
	s.sh(list)

	s.put("trouble", `case "$*" in *urbd-state=*) : >`+s.dir+`/trouble; "$0" "$@"; cd `+s.dir+`
		exec urbdadm backup --prune restic:$PWD/repo --password-file password --env-file keys >&2 </dev/null;; esac`)
	s.sh(rollback, "now has the backup")
	s.expectVolume(want)
	s.sh(list)
}
