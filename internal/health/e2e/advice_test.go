package e2e

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/urbd/urbd/internal/health"
	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/test/native"
	"github.com/urbd/urbd/scripts/test/native/fault"
)

// onlyFinding waits until a node has a single finding, of this kind and with these words.
func onlyFinding(t *testing.T, n *native.Node, kind health.Kind, words ...string) (f health.Finding) {
	t.Helper()
	lab.Eventually(t, timeout, fmt.Sprintf("the finding %s on %s", kind, n.Name), func() error {
		report, text, err := n.Health()
		if err != nil {
			return err
		}
		if len(report.Resources) != 1 || len(report.Resources[0].Findings) != 1 {
			return errors.New(text)
		}
		f = report.Resources[0].Findings[0]
		if f.Kind != kind || slices.ContainsFunc(words, func(w string) bool { return !strings.Contains(text, w) }) {
			return fmt.Errorf("want %q in:\n%s", words, text)
		}
		return nil
	})
	t.Logf("%s: %s: %s\n%s\n%s\n%s", n.Name, f.Level, f.Reason, f.Doing, f.Risk, f.Next)
	return f
}

// obey runs the commands of a finding as they are. Each has to succeed.
func obey(c *native.Cluster, f health.Finding) {
	for _, command := range f.Commands {
		if !command.IsReferral() {
			c.Nodes[slices.IndexFunc(c.Nodes, func(n *native.Node) bool { return n.Name == command.Node })].Run(command.Args...)
		}
	}
}

func allAreHealthy(t *testing.T, c *native.Cluster) {
	t.Helper()
	for _, n := range c.Nodes {
		says(t, n, "health", 0)
	}
}

func withTieBreaker(t *testing.T) *native.Cluster {
	t.Helper()
	return native.New(t, native.Options{Nodes: threeNodes, Diskless: []string{"gamma"}, DiskMB: 16, More: majority, LastingVotes: true})
}

// The Primary is cut off, another node takes over, and the old Primary comes back. Each node has one finding at each
// stage, and the advice of either Primary leaves the new one in service.
//
//urbd:short
func TestPrimaryIsLostAndComesBack(t *testing.T) {
	c := withTieBreaker(t)
	gamma := c.Nodes[2]
	write(t, c.Nodes[0], 0, 1)
	for i := range 2 {
		old, successor := c.Nodes[i], c.Nodes[1-i]
		old.Cut()
		onlyFinding(t, old, health.NotConnected, "no quorum on this node")
		onlyFinding(t, successor, health.NoPrimary, "Nobody serves r0 now", "Taking over is safe")
		obey(c, onlyFinding(t, gamma, health.NoPrimary, "Run on "+successor.Name+": urbdadm primary r0"))
		write(t, successor, 1-i, 1)
		old.Reconnect()
		giveWay := "Run on " + old.Name + ": urbdadm secondary --force r0"
		findings := []health.Finding{onlyFinding(t, old, health.ReplacedPrimary, giveWay), onlyFinding(t, successor, health.ReplacedPrimary, giveWay)}
		obey(c, findings[i])
		allAreHealthy(t, c)
		says(t, successor, "role r0", 0, "Primary")
	}
}

// No take-over is advised if the Primary has left in order, or if only the link to it is down.
func TestNoTakeOverWithoutNeed(t *testing.T) {
	c := native.New(t, native.Options{Nodes: threeNodes, Diskless: []string{"gamma"}, DiskMB: 16, More: majority, LastingVotes: true, Faults: true})
	a, b := c.Nodes[0], c.Nodes[1]
	write(t, a, 0, 1)
	a.Wire().SetLink(b.Wire(), fault.Line{Loss: 100})
	onlyFinding(t, b, health.NotConnected, "A Primary still reaches gamma, so do not take over")
	a.Wire().SetLink(b.Wire(), fault.Line{})
	c.InSync()
	a.Run("urbdadm", "down", r0)
	if f := onlyFinding(t, b, health.NotConnected, "connection refused"); strings.Contains(f.Reason, "Primary") {
		t.Error(f.Reason)
	}
}

func TestDroppedForAHungDisk(t *testing.T) {
	c := native.New(t, native.Options{DiskMB: 16, Faults: true})
	a, b := c.Nodes[0], c.Nodes[1]
	defer b.Disk(0).Fault().Set(fault.DiskFault{})
	write(t, a, 0, 1)
	b.Disk(0).Fault().Set(fault.DiskFault{Hang: true})
	write(t, a, 0, 1) // It ends when alpha has dropped beta.
	obey(c, onlyFinding(t, b, health.IOWaits, "so that this node can connect", "Run on beta: urbdadm detach --force r0/0"))
	f := onlyFinding(t, a, health.PeerNoDisk)
	b.Disk(0).Fault().Set(fault.DiskFault{})
	lab.Eventually(t, timeout, "the end of the old I/O", func() error { _, err := b.Try(f.Commands[0].Args...); return err })
	allAreHealthy(t, c)
}

// beta is dead. What may-stop then says on gamma is what happens when gamma dies too.
func TestMayStopForetellsTheLossOfASecondNode(t *testing.T) {
	for _, layout := range []struct {
		diskless     []string
		code         int
		quorum, note string
	}{
		{nil, 1, "no", "no quorum on this node: 1 of 3 votes"},
		{[]string{"gamma"}, 0, "yes", "because the absent nodes cannot go on without this one"},
	} {
		t.Run(fmt.Sprint(layout.diskless), func(t *testing.T) {
			c := native.New(t, native.Options{Nodes: threeNodes, Diskless: layout.diskless, DiskMB: 16, More: majority, LastingVotes: true})
			a, b, g := c.Nodes[0], c.Nodes[1], c.Nodes[2]
			write(t, a, 0, 1)
			b.Kill()
			for _, n := range []*native.Node{a, g} {
				n.Await("the loss of beta", func(s *native.Status) bool { return s.Peers["beta"].State != "Connected" })
			}
			write(t, a, 0, 1)
			says(t, g, "may-stop", layout.code)
			g.Kill()
			a.Await("the loss of gamma", func(s *native.Status) bool {
				return s.Peers["gamma"].State != "Connected" && s.Quorum["0"] == layout.quorum
			})
			says(t, a, "health r0", 1+layout.code, layout.note)
		})
	}
}
