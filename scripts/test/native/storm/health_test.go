package storm

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/test/native"
)

// The storm checks "urbdadm health" both ways: it must not call a node healthy whose events tell of
// a missing copy or whose I/O waits, and it must call a node healthy once the repair has ended.

// healthWithin is how long health may lag behind what the daemon knows.
const healthWithin = 5 * time.Second

// healthSays runs health on a node until it says what is wanted, for as long as the node's events
// give a reason to want that. It fails only for an answer that was asked for after healthWithin,
// so a slow machine cannot make it fail.
func healthSays(n *native.Node, healthy bool, because func(*native.Status) bool) error {
	for begin := time.Now(); because(n.Status()); time.Sleep(100 * time.Millisecond) {
		late := time.Since(begin) > lab.Scale(healthWithin)
		isHealthy, text, err := n.IsHealthy()
		switch {
		case err != nil:
			return err
		case isHealthy == healthy:
			return nil
		case late && because(n.Status()):
			return fmt.Errorf("%s: for %v the events have said %v, and health says:\n%s", n.Name, healthWithin, n.Status(), text)
		}
	}
	return nil
}

// missesCopy reports whether a node's events tell of a peer that is away, of suspended I/O, or of a
// disk that is not UpToDate. The nodes in diskless are meant to have none.
func missesCopy(name string, s *native.Status, diskless []string) bool {
	if s.Role == "" {
		return false // The node has no daemon whose events could be followed.
	}
	for peer, p := range s.Peers {
		if p.State != "Connected" || p.Volumes["0"].Disk != "UpToDate" && !slices.Contains(diskless, peer) {
			return true
		}
	}
	return s.Suspended != "no" || !s.UpToDate() && !slices.Contains(diskless, name)
}

// checkHealth compares health with the events on both nodes of a pair.
func (s *storm) checkHealth(repaired bool) {
	s.t.Helper()
	for _, n := range s.c.Nodes {
		if err := healthSays(n, repaired, func(now *native.Status) bool {
			return repaired && s.isInSync(now) || !repaired && missesCopy(n.Name, now, nil)
		}); err != nil {
			s.t.Fatal(err)
		}
	}
}

// checkHealthBesideHangingDisk checks what health says of a node whose disk hangs, for as long as the daemon has I/O on
// that disk. No event reports such I/O.
func (s *storm) checkHealthBesideHangingDisk(n *native.Node) {
	s.t.Helper()
	if err := healthSays(n, false, func(*native.Status) bool {
		text, err := n.Try("urbdsetup", "status", "--verbose", "--statistics", native.Resource)
		return err == nil && strings.Contains(text, "lower-pending:") && !strings.Contains(text, "lower-pending:0")
	}); err != nil {
		s.t.Fatal(err)
	}
}

// checkHealth compares health with the events on all nodes of a cluster.
func (c *cluster) checkHealth(repaired bool) {
	var diskless []string
	for _, m := range c.except(c.disks...) {
		diskless = append(diskless, m.name)
	}
	for _, m := range c.members {
		if err := healthSays(m.Node, repaired, func(now *native.Status) bool {
			return repaired && c.whole() || !repaired && missesCopy(m.name, now, diskless)
		}); err != nil {
			c.fail("%v", err)
		}
	}
}
