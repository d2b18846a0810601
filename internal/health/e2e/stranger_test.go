package e2e

import (
	"strings"
	"syscall"
	"testing"

	"github.com/urbd/urbd/scripts/test/native"
	"github.com/urbd/urbd/scripts/test/native/fault"
)

// The first write of a Primary begins a generation, and waits until all peers have stored it. That
// write is not on its way to the peer whose disk hangs, and health names that peer all the same.
func TestDiskHangsBeforeTheFirstWrite(t *testing.T) {
	c := native.New(t, native.Options{Nodes: []string{"alpha", "beta", "gamma"}, Diskless: []string{"gamma"}, DiskMB: 16, Faults: true,
		Net: "verify-alg sha256;", More: majority, LastingVotes: true})
	a, b, g := c.Nodes[0], c.Nodes[1], c.Nodes[2]
	defer b.Disk(0).Fault().Set(fault.DiskFault{})
	says(t, a, "verify r0:gamma", 11, "gamma is configured without a disk")
	says(t, g, "verify r0:beta", 10, "This node is configured without a disk")

	a.Run("urbdadm", "net-options", "--ko-count=200", r0) // The peer is not to be given up.
	a.Run("urbdadm", "primary", r0)
	client := dial(t, a, 0)
	b.Disk(0).Fault().Set(fault.DiskFault{Hang: true})
	done := make(chan error, 1)
	go func() { done <- client.Do(native.Write, 0, 0, make([]byte, 4096)) }()
	says(t, a, "health r0/0", 2, "for beta's disk /dev/")
	says(t, a, "may-stop", 1, "only good copy", "does not answer")
	b.Disk(0).Fault().Set(fault.DiskFault{})
	if err := <-done; err != nil {
		t.Fatal(err)
	}
	a.Run("urbdadm", "adjust", r0)
	says(t, a, "health", 0)
}

// No node is promoted while most voters cannot store their votes. The refusal and health name those nodes, and the
// cluster goes on by itself when one of the folders has been repaired.
func TestVotesCannotBeStored(t *testing.T) {
	c := native.New(t, native.Options{Nodes: []string{"alpha", "beta", "gamma"}, Diskless: []string{"gamma"}, DiskMB: 16, More: majority, LastingVotes: true})
	a, b, g := c.Nodes[0], c.Nodes[1], c.Nodes[2]
	write(t, a, 0, 1)
	a.Run("urbdadm", "secondary", r0)
	for _, n := range []*native.Node{b, g} {
		n.Run("mount", "--bind", "-o", "ro", "/var/lib/urbd", "/var/lib/urbd")
	}
	says(t, a, "primary r0", 11, "cannot store their votes: beta and gamma.")
	says(t, a, "health", 2, "cannot be stored on beta and gamma", "Make /var/lib/urbd on beta and gamma writable")
	g.Run("umount", "/var/lib/urbd")
	says(t, a, "primary r0", 0)
	write(t, a, 0, 1)
	says(t, b, "health r0", 1, "cannot be stored on this node", "its file system is read-only")
}

// Refusals of urbdmeta get a next step, and a daemon that is frozen does not hang its monitoring.
func TestNextStepsAndAFrozenDaemon(t *testing.T) {
	a := native.New(t, native.Options{DiskMB: 16, Down: true}).Nodes[0]
	says(t, a, "status r0", 10, "'urbdadm up r0' brings it up")
	says(t, a, "create-md r0", 1, "add --force in a script")
	a.Run("urbdadm", "wipe-md", "--force", r0)
	says(t, a, "dump-md r0", 255, "No valid meta data found", "urbdadm create-md r0/0")

	a.Daemon().Signal(syscall.SIGSTOP)
	defer a.Daemon().Signal(syscall.SIGCONT)
	says(t, a, "health", 2, "the daemon runs, but does not answer")
}

// The next step fits the command, also where the code is that of another command's refusal.
func TestNextStepFitsTheCommand(t *testing.T) {
	a := native.New(t, native.Options{DiskMB: 16}).Nodes[0]
	a.Run("urbdadm", "primary", r0)
	says(t, a, "new-current-uuid --clear-bitmap r0/0", 10, "only for disks that have never been used")
	text := a.Fails("urbdadm", "outdate", r0).Stderr
	if !strings.Contains(text, "urbdadm secondary r0") || strings.Contains(text, "--force") || strings.Contains(text, "urbdadm down") {
		t.Errorf("outdate on a Primary:\n%s", text)
	}
}

// alpha reaches all nodes, and all of them work. But beta could not use the tie-breaker's vote.
func TestVoteOfTieBreakerWouldBeOfNoUse(t *testing.T) {
	c := native.New(t, native.Options{Nodes: threeNodes, Diskless: []string{"gamma"}, DiskMB: 16, More: majority, LastingVotes: true})
	a, b, g := c.Nodes[0], c.Nodes[1], c.Nodes[2]
	write(t, a, 0, 1)
	b.Run("urbdadm", "disconnect", "--force", r0+":gamma")
	says(t, a, "may-stop", 1, "beta and gamma do not reach")
	says(t, a, "health", 1, "would lose quorum with this node")
	b.Run("urbdadm", "adjust", r0)
	says(t, a, "may-stop", 0)

	g.Run("mount", "--bind", "-o", "ro", "/var/lib/urbd", "/var/lib/urbd")
	for _, n := range []*native.Node{a, b} {
		says(t, n, "may-stop", 1, "gamma could not store")
		says(t, n, "health", 1, "cannot be stored on gamma")
	}
	says(t, g, "may-stop", 0)
	g.Run("umount", "/var/lib/urbd")
	says(t, a, "health", 0)
}
