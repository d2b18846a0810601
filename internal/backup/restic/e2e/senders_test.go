package e2e

import "testing"

// This file has what happens when several senders are at work.

// A sender that others overtake has the older data. They must not become the newest state, for which the rule would remove theirs.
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
	s.sh(backUp, "States in the repository: 1.")

	t.Log("Data that it forgets before their note are no snapshot.")
	s.put("trouble", `case "$*" in *urbd-state=*) restic forget latest </dev/null;; esac`)
	s.exits(1, "urbdadm snapshot r0 lost --to $PLACE $KEYS", "was forgotten while it was stored")
	s.expectStates(1)
}
