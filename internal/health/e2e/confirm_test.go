package e2e

import (
	"strings"
	"testing"

	"github.com/urbd/urbd/scripts/test/native"
)

const (
	majority = "options { quorum majority; }"
	question = "all the same? [yes/No]"
)

var threeNodes = []string{"alpha", "beta", "gamma"}

// refuseAtShell types a command, expects a warning with these words and the question, and answers no.
func refuseAtShell(t *testing.T, n *native.Node, command string, words ...string) {
	t.Helper()
	shown := strings.Join(strings.Fields(typeAtShell(t, n, "urbdadm "+command, question, "no")), " ")
	for _, want := range append(words, question, "Nothing was changed.") {
		if !strings.Contains(shown, want) {
			t.Errorf("%s: the terminal does not show %q:\n%s", command, want, shown)
		}
	}
}

// runsUnasked types a command that must neither warn nor ask.
func runsUnasked(t *testing.T, n *native.Node, command string) {
	t.Helper()
	if shown := typeAtShell(t, n, "urbdadm "+command, question, "no"); strings.Contains(shown, "warning:") || strings.Contains(shown, question) {
		t.Errorf("%s warns:\n%s", command, shown)
	}
}

func TestSlipsChangeNothing(t *testing.T) {
	c := native.New(t, native.Options{DiskMB: 16})
	a := c.Nodes[0]
	state := func() string { return a.Shell("urbdadm get-gi r0; urbdsetup show r0; urbdsetup status r0") }
	before := state()
	says(t, a, "invalidate r0 beta", 1, "invalidate-remote r0:beta", "Nothing was done.")
	says(t, a, "down r0 beta", 1, "run on beta", "Nothing was done.")
	says(t, a, "down all beta", 1, "Nothing was done.")
	says(t, a, "resize r0 12M", 1, "--size=12M", "Nothing was done.")
	for _, line := range []string{"invalidate 10 --sync-from-peer-node-id=7", "invalidate-remote r0 7 0", "invalidate-remote r0 1 7", "forget-peer r0 0",
		"disconnect r0 7", "rename-resource r0 ..", "rename-resource r0 .", "new-resource .. 0"} {
		t.Log(line, "\n", a.Fails(append([]string{"urbdsetup"}, strings.Fields(line)...)...).Stderr)
	}
	if after := state(); after != before {
		t.Errorf("The state has changed from\n%s\nto\n%s", before, after)
	}
}

// quorumOff gives DRBD's behaviour, under which only a question stands before a split brain.
const quorumOff = "options { quorum off; }"

func TestPrimaryAsksBeforeASplitBrain(t *testing.T) {
	c := native.New(t, native.Options{DiskMB: 16, More: quorumOff})
	a, b := c.Nodes[0], c.Nodes[1]
	runsUnasked(t, a, "primary r0")
	says(t, b, "role r0:alpha", 0, "Primary")
	a.Run("urbdadm", "disconnect", "--force", r0)
	b.Await("the loss of the peer", (*native.Status).Alone)
	refuseAtShell(t, b, "primary r0", "alpha is out of reach, and was Primary", "split brain")

	// The other way round, the peer was Secondary.
	a.Run("urbdadm", "secondary", r0)
	runsUnasked(t, a, "primary r0")

	// After a restart the node no longer knows the role of its peer.
	b.Run("urbdadm", "down", r0)
	b.Run("urbdadm", "up", r0)
	refuseAtShell(t, b, "primary r0", "alpha is out of reach, and may be Primary")
	says(t, b, "role r0", 0, "Secondary")
	typeAtShell(t, b, "urbdadm primary r0", question, "yes")
	says(t, b, "role r0", 0, "Primary")
	b.Run("urbdadm", "secondary", r0)
	b.Run("urbdadm", "primary", r0) // A script is not asked.
}

// A peer that has become Secondary in sight of this node, and was then taken down, is no reason to ask.
func TestPrimaryDoesNotAskAfterAnOrderlyLeave(t *testing.T) {
	c := native.New(t, native.Options{Nodes: threeNodes, DiskMB: 16, More: quorumOff})
	a, b, g := c.Nodes[0], c.Nodes[1], c.Nodes[2]
	a.Run("urbdadm", "primary", r0)
	a.Run("urbdadm", "down", r0)
	runsUnasked(t, b, "primary r0")
	says(t, g, "role r0:beta", 0, "Primary")
	b.Run("urbdadm", "disconnect", "--force", r0)
	g.Await("the loss of the peers", (*native.Status).Alone)
	refuseAtShell(t, g, "primary r0", "beta is out of reach, and was Primary")
}

func TestEveryNodeSeesThatThePromiseIsOff(t *testing.T) {
	c := native.New(t, native.Options{Nodes: threeNodes, DiskMB: 16, More: majority, LastingVotes: true})
	a, b, g := c.Nodes[0], c.Nodes[1], c.Nodes[2]
	for _, n := range c.Nodes {
		says(t, n, "health", 0)
	}
	other := "sed 's/quorum majority/quorum 2/' /etc/urbd.conf >/run/other.conf; sed 's/protocol C/protocol A/' /etc/urbd.conf >/run/async.conf"
	g.Shell(other)
	for command, want := range map[string]string{
		"resource-options r0 --quorum=2":       "With 'quorum 2' the promise would end for r0/0",
		"resource-options r0 --quorum=off":     "With 'quorum off'",
		"net-options r0:alpha --protocol=B":    "With 'protocol B'",
		"-c /run/other.conf adjust r0":         "With 'quorum 2'",
		"-c /run/other.conf up r0":             "With 'quorum 2'",
		"-c /run/async.conf adjust r0":         "With 'protocol A'",
		"new-current-uuid --clear-bitmap r0/0": "The promise would end",
		"connect --discard-my-data r0":         "the promise would end",
		"split-brain r0 --keep alpha":          "the promise would end",
	} {
		refuseAtShell(t, g, command, want)
	}
	runsUnasked(t, g, "adjust r0")
	runsUnasked(t, g, "resource-options r0 --quorum=majority")

	g.Run("urbdadm", "-c", "/run/other.conf", "adjust", r0)
	says(t, g, "-c /run/other.conf health", 1, "lacks the promise that the options of alpha and beta ask for", "quorum is not set to majority")
	says(t, a, "health", 1, "lacks the promise that its options ask for", "Check that gamma can keep a record")
	says(t, b, "health --json", 1, `"no-promise"`)
	g.Run("urbdadm", "adjust", r0)
	for _, n := range c.Nodes {
		says(t, n, "health", 0)
	}

	g.Run("urbdadm", "disconnect", "--force", r0)
	says(t, g, "health", 2, "no quorum")
	refuseAtShell(t, g, "primary --force r0", "With --force the promise would end")
	refuseAtShell(t, g, "forget-peer r0", "the promise would end")
	runsUnasked(t, g, "primary r0") // Quorum refuses that.
	g.Run("urbdadm", "connect", r0)
	says(t, g, "health", 0)

	// Nobody warns of a promise that no node wants any more.
	c.Adjust(func(o *native.Options) { o.More = "options { quorum 2; }" })
	for _, n := range c.Nodes {
		says(t, n, "health", 0)
	}
}

func TestFullFolderKeepsTheRecordFromBeingMade(t *testing.T) {
	c := native.New(t, native.Options{Nodes: threeNodes, DiskMB: 16, More: majority, LastingVotes: true, Down: true})
	a, g := c.Nodes[0], c.Nodes[2]
	g.Shell("mount -t tmpfs -o size=16k full /var/lib/urbd; head -c 16k /dev/zero >/var/lib/urbd/filler")
	says(t, g, "doctor || true", 0, "its file system is full", "it lies on tmpfs")
	c.Each(func(n *native.Node) { n.Run("urbdadm", "up", r0) })
	a.Await("connections", (*native.Status).Met)
	a.Run("urbdadm", "new-current-uuid", "--clear-bitmap", r0+"/0")
	c.InSync()
	says(t, a, "health", 1, "lacks the promise")
	says(t, g, "health", 1, "lacks the promise", "its file system is full", "Make /var/lib/urbd writable")
	g.Run("rm", "/var/lib/urbd/filler")
	says(t, a, "health", 0)
	says(t, g, "health", 1, "do not outlast a reboot, because it lies on tmpfs")
}

func TestVotesAreCheckedAsTheDaemonSeesThem(t *testing.T) {
	c := native.New(t, native.Options{DiskMB: 16, More: majority, LastingVotes: true})
	a := c.Nodes[0]
	says(t, a, "health", 0)
	elsewhere := func(mounts, command string) string {
		return a.Shell("unshare --mount sh -ec '" + mounts + "; urbdadm " + command + "' || true")
	}
	if text := elsewhere("mount -t tmpfs own /var/lib/urbd", "doctor"); !strings.Contains(text, "outlast a reboot, as the daemon sees that folder") {
		t.Errorf("doctor goes by its own mounts:\n%s", text)
	}
	a.Shell("mkdir /run/upper /run/work")
	for mount, want := range map[string]string{
		"-t ramfs own": "it lies on ramfs",
		"-t overlay -o lowerdir=/var/lib/urbd,upperdir=/run/upper,workdir=/run/work own": "an overlay whose upper layer lies on tmpfs",
		"--bind -o ro /var/lib/urbd": "its file system is read-only",
	} {
		a.Shell("mount " + mount + " /var/lib/urbd")
		says(t, a, "health", 1, want)
		if text := elsewhere("umount /var/lib/urbd", "doctor"); !strings.Contains(text, want) {
			t.Errorf("doctor does not say %q:\n%s", want, text)
		}
		a.Run("umount", "/var/lib/urbd")
	}
	says(t, a, "health", 0)
	a.Run("rm", "-r", "/var/lib/urbd/votes")
	says(t, a, "health", 1, "The votes of r0 are missing", "promote a node anew")
	a.Run("urbdadm", "primary", r0)
	says(t, a, "health", 0)
	a.Run("urbdadm", "secondary", r0)

	// A daemon without resources is asked too.
	a.Run("urbdadm", "down", r0)
	a.Shell("mount -t tmpfs own /var/lib/urbd")
	if text := elsewhere("umount /var/lib/urbd", "doctor"); !strings.Contains(text, "it lies on tmpfs") {
		t.Errorf("doctor goes by its own mounts:\n%s", text)
	}
	a.Run("umount", "/var/lib/urbd")
	a.Run("urbdadm", "up", r0)
	says(t, a, "health", 0)
}

func TestRepairWarnsOfAFolderInMemory(t *testing.T) {
	c := native.New(t, native.Options{DiskMB: 16, LastingVotes: true})
	a := c.Nodes[0]
	refuseAtShell(t, a, "split-brain r0 --keep beta --save-to /run/not/made", "/run/not/made do not outlast a reboot, because it lies on tmpfs")
	says(t, a, "split-brain r0 --keep beta --save-to /run/not/made", 1, "do not outlast a reboot") // A script is warned too.
	runsUnasked(t, a, "split-brain r0 --keep beta")
}

// The nodes give the option up one after the other, before they have made their first record.
func TestPromiseThatWasNeverMadeIsGivenUp(t *testing.T) {
	c := native.New(t, native.Options{Nodes: threeNodes, DiskMB: 16, More: majority, LastingVotes: true, Down: true})
	a := c.Nodes[0]
	c.Each(func(n *native.Node) { n.Run("urbdadm", "up", r0) })
	for _, n := range c.Nodes {
		n.Await("connections", (*native.Status).Met)
	}
	c.Configure(func(o *native.Options) { o.More = "" })
	a.Run("urbdadm", "adjust", r0)
	says(t, a, "health", 2, "the options of beta and gamma ask for")
	c.Each(func(n *native.Node) { n.Run("urbdadm", "adjust", r0) })
	a.Run("urbdadm", "new-current-uuid", "--clear-bitmap", r0+"/0")
	for _, n := range c.Nodes {
		says(t, n, "health", 0)
	}
}
