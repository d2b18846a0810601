package scenario

import (
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/urbd/urbd/scripts/lab"
)

// What an upgrade may cost a write on a Primary.
const upgradeP99 = time.Second

// The daemons of a pair are replaced by another version and back while fio writes to
// a mounted file system: no error, no resync of what the Primary's own upgrade did,
// short pauses, equal replicas. Every other version is a release, until all were there.
func TestUpgrade_UnderFileSystem(t *testing.T) {
	c := newPair(t, resource{sizeMB: 96, modules: []string{"ext4"}, disk: "c-min-rate 40M;"})
	c.a.adm("primary", "r0")
	dev := c.a.dev(0)
	before := incarnation(t, dev)
	c.a.Shell("mkfs.ext4 -q " + dev + "; mkdir -p /mnt; mount " + dev + " /mnt; truncate -s 24M /mnt/file")
	p := c.a.probe("/mnt/probe")
	var load *lab.Proc
	var begun []time.Duration
	released := releases(t)
	n := times(t, "URBD_UPGRADES", max(3, 2*len(released)))
	for i := range n {
		load = c.a.keepLoaded(load, "/mnt/file", i)
		c.underLoad()
		begun = append(begun, monotonic())
		received := c.b.status().volume(0).Received
		text := ""
		if i%2 == 0 && i/2 < len(released) {
			text = c.a.upgradeTo(released[i/2])
		} else {
			text = c.a.upgrade()
		}
		c.inSync()
		c.a.noCrash()
		t.Logf("%d of %d: %s", i+1, n, text)
		if i%5 == 2 {
			c.b.upgrade()
			c.settle()
		} else if got := c.b.status().volume(0).Received - received; got > 0 {
			t.Logf("%d KiB received", got)
		}
	}
	begun = append(begun, monotonic())
	load = c.a.keepLoaded(load, "/mnt/file", n)
	c.a.failedUpgrades()
	c.inSync()
	failed := []time.Duration{begun[n], monotonic()}
	c.a.noCrash()
	c.a.awaitLoad(load, 0, time.Minute)
	all := p.end(c.a)
	judge(t, "upgrades", pauses(all, begun), upgradeP99, pauseMax)
	judge(t, "upgrades that failed", pauses(all, failed), pauseMax, pauseMax)
	if after := incarnation(t, dev); after != before {
		t.Errorf("%s was replaced", dev)
	}
	c.a.Shell("umount /mnt; e2fsck -fn " + dev)
	c.sameData()
}

// upgrade replaces h's daemon by the other version, and returns what was said.
func (h *host) upgrade() string {
	h.t.Helper()
	to := program("urbd-next")
	if h.next {
		to = program("urbd")
	}
	h.next = !h.next
	return h.upgradeTo(to)
}

func (h *host) upgradeTo(path string) string {
	h.t.Helper()
	text := h.Run(program("urbd"), "upgrade", path)
	h.successor = true
	h.watch()
	return strings.TrimSpace(text)
}

// releases returns the daemons of earlier releases, if the run has built any.
func releases(t *testing.T) []string {
	t.Helper()
	all, err := filepath.Glob(program("urbd-released-*"))
	if err != nil {
		t.Fatal(err)
	}
	return all
}

// thereAndBack returns daemons that lead to each release and back. Without a release they
// lead to another build of this tree.
func thereAndBack(t *testing.T) (versions []string) {
	t.Helper()
	others := releases(t)
	if len(others) == 0 {
		others = []string{program("urbd-next")}
	}
	for _, other := range others {
		versions = append(versions, other, program("urbd"))
	}
	return versions
}

// noCrash fails the test if a daemon of h left its disk as a crash does, or the next one
// found it so.
func (h *host) noCrash() {
	h.t.Helper()
	for _, bad := range []string{"did not come to rest", "of a crashed Primary"} {
		if strings.Contains(h.daemon.Log(), bad) {
			h.t.Fatalf("a planned end was a crash: the log says %q", bad)
		}
	}
}

// deserter says that it is ready to take over, and ends when it has to.
const deserter = `#!/bin/bash
echo '{"Version":"deserter","Level":6}' >&3
read -t 1 -u 3
exit 5
`

// failedUpgrades has the daemon hand over to what is not up to it: it serves on.
func (h *host) failedUpgrades() {
	h.t.Helper()
	path := filepath.Join(h.Lab().Logs(), "deserter") // where the daemon, too, sees it
	writeProgram(h.t, path, deserter)
	for _, c := range []struct{ program, want string }{
		{"/bin/true", "before it was ready: it is not urbd"},
		{"/etc/urbd.conf", "is not a program"},
		{path, "was taken out again"},
	} {
		o := h.Fails(program("urbd"), "upgrade", c.program)
		if !strings.Contains(o.Stderr, c.want) || strings.Contains(o.Stderr, "does not see") {
			h.t.Errorf("upgrade to %s: %s; want %q", c.program, o.Stderr, c.want)
		}
	}
	h.watch()
}
