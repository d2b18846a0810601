package e2e

import "testing"

// This file has a store that is full, and one that restic has repaired.

func TestFullStore(t *testing.T) {
	needLongRun(t)
	s := newSite(t)
	s.sh("mv repo empty; mkdir repo; mount -t tmpfs -o size=32M own repo; cp -a empty/. repo")
	defer s.sh("umount repo")
	// These leave packs that nothing uses, and packs of which a part is used.
	s.write(4*mib, noise(0, 8*mib))
	for seed := range byte(3) {
		s.write(0, noise(1+seed, 4*mib))
		s.sh(backUp + " --keep-last 1")
	}
	stored := s.content()

	t.Log("Without any room, a backup names the cause, and the state can be restored.")
	s.write(12*mib, noise(4, 2*mib))
	s.sh("cat /dev/zero >repo/filler || :")
	s.exits(1, backUp, "no space left")
	s.exits(1, "urbdadm snapshot r0 full --to $PLACE $KEYS", "no space left")
	s.exits(1, "urbdadm rollback r0 3 --from $PLACE $KEYS --yes", "no space left", "Nothing was changed")
	s.sh("urbdadm restore $PLACE ./image $KEYS")
	s.expectFile("image", stored)

	t.Log("With room for a lock and not for a pack, --prune makes room.")
	s.sh("truncate -s -256K repo/filler")
	s.exits(1, backUp, "no space left")
	s.expectStates(1)
	s.sh("urbdadm backup --prune $PLACE $KEYS")
	s.sh(backUp + "; urbdadm restore $PLACE ./image $KEYS")
	s.expectFile("image", s.content())
	s.sh(`restic check --read-data; test -z "$(ls repo/locks)"`)
}

// "restic repair snapshots --forget" replaces a snapshot whose file has lost a blob by one with the same tags and a shorter file.
func TestRepairDoesNotVouchForALostTable(t *testing.T) {
	needLongRun(t)
	s := newSite(t)
	s.write(0, noise(1, mib))
	s.sh(backUp)
	s.sh(`tags=$(restic snapshots --json | grep -o '"urbd-note=[^"]*","urbd-state=[^"]*"\|"urbd-state=[^"]*","urbd-note=[^"]*"' | tr -d '"')
		restic forget latest; echo short | restic backup --stdin --stdin-filename note --host urbd --tag "urbd,$tags"`)
	said := s.exits(2, backUp+" --repair", "the table of", "restic forget")
	s.put("said", said)
	s.sh(`$(grep -o "restic forget [0-9a-f]* [0-9a-f]*" said); ` + backUp + " --repair; " + backUp + "; urbdadm restore $PLACE ./image $KEYS")
	s.expectFile("image", s.content())
}
