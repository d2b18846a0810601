package scenario

import (
	"os"
	"strings"
	"testing"
)

// A file system is unmounted on one node, and mounted on the other without a pause, as docs/internals/opening.md
// shows it. make long JOB=move-test does that 100 times, with the default options.
func TestOpen_MountAtOnce(t *testing.T) {
	moves, r := times(t, "URBD_MOVES", 3), resource{modules: []string{"ext4"}, sizeMB: 16}
	if os.Getenv("URBD_MOVES") == "" {
		// An emulated CPU that is shared with other tests may take longer than mount waits by default.
		r.extra = "options { auto-promote-timeout 300; }"
	}
	c := newPair(t, r)
	c.atRest()
	from, to := c.a, c.b
	to.Run("mkdir", "-p", "/mnt")
	from.Shell("mkfs.ext4 -q " + from.dev(0) + "; mkdir -p /mnt; mount " + from.dev(0) + " /mnt")
	for range moves {
		from.Shell("echo line >>/mnt/file; exec umount /mnt") // The write fails if the mount is read-only.
		to.Run("mount", to.dev(0), "/mnt")
		from, to = to, from
	}
	if got := strings.Count(from.Shell("cat /mnt/file; umount /mnt"), "line"); got != moves {
		t.Errorf("the file has %d lines after %d moves", got, moves)
	}
	c.atRest()
}
