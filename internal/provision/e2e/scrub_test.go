package e2e

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// The page on scrubs names most of its commands in its sentences and tables. They are typed here, in a story with three disks.
func TestManual_Scrub(t *testing.T) {
	r := newReader(t, "alpha", "beta", "gamma")
	r.on("alpha", "urbdadm init demo alpha:/dev/sdb beta:/dev/sdb gamma:/dev/sdb && urbdadm wait-sync demo")
	r.awaitPromise()
	page, err := os.ReadFile("../../../docs/scrub.md")
	if err != nil {
		t.Fatal(err)
	}
	var typed []string
	enter := func(command, code string, wanted ...string) string {
		t.Helper()
		typed = append(typed, regexp.MustCompile(`--id \d+`).ReplaceAllString(command, "--id ID"))
		said := r.on("alpha", "exec 2>&1; "+command+" && echo code 0 || echo code $?")
		expectText(t, said, append(wanted, "code "+code)...)
		return said
	}
	// These blocks were never written, so no checksum decides.
	corrupt := func(block string) {
		r.on("alpha", "dd if=/dev/urandom of=/dev/sdb bs=4k count=2 oflag=direct seek="+block)
	}

	corrupt("8")
	enter("urbdadm scrub demo", "1", "demo: Differences remain in 2 blocks.", "left: 8 KiB at offset 32768 of volume 0: the majority outvotes alpha",
		"next: 'urbdadm scrub demo --repair' saves the outvoted copies, and overwrites them.")
	enter("urbdadm scrub demo --status", "1")
	enter("urbdadm scrub demo --repair", "0")
	first := regexp.MustCompile(`\d{9,}`).FindString(enter("urbdadm scrub demo --list-saved", "0"))
	enter("urbdadm scrub demo --undo", "0")
	corrupt("16")
	enter("urbdadm scrub demo --keep beta", "0")
	enter("urbdadm scrub demo --undo --keep alpha", "0")
	enter("urbdadm scrub demo --undo --id "+first, "1") // The blocks have other contents by now.
	corrupt("8")
	enter("urbdadm scrub demo/0 --keep beta --offset 32768 --length 8K", "0", "mended: 2 blocks") // They have checksums by now.
	enter("urbdadm scrub demo/0 --keep beta --offset 7341056", "0", "are equal")
	enter("urbdadm scrub demo --stop", "0", "No scrub is under way")
	enter("urbdadm scrub all", "0", "All copies are equal")
	enter("urbdadm scrub all --if-due", "0", "No scrub is due")
	enter("urbdadm scrub demo/0 --give-up 7341056", "0")
	// No node has crashed here. The package scrub/e2e has the stories in which one has.
	enter("urbdadm scrub demo --list-saved --verbose", "0", "at offset 32768 of volume 0")
	enter("urbdadm scrub demo/0 --bring-back 1048576", "2", "no resync has saved the block")
	enter("urbdadm scrub demo/0 --bring-back 1048576 --keep alpha", "2", "no resync has saved the block")

	for _, command := range regexp.MustCompile("urbdadm scrub [^`'\n]*").FindAllString(string(page), -1) {
		if !slices.Contains(typed, strings.TrimSpace(command)) {
			t.Errorf("the page has %q, and this test does not", command)
		}
	}
}
