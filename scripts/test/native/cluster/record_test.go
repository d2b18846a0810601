package cluster

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/test/native"
)

// promiseIs waits until status names a promise on all nodes.
func promiseIs(t *testing.T, c *native.Cluster, want string) {
	t.Helper()
	for _, n := range c.Nodes {
		lab.Eventually(t, time.Minute, n.Name+": the promise "+want, func() error {
			if text := n.Run("urbdsetup", "status", "--json", r0); !strings.Contains(text, `"promise": "`+want+`"`) {
				return fmt.Errorf("status says %s", text)
			}
			return nil
		})
	}
}

// One disk is gone. The Primary's daemon is upgraded and then crashes, and its application goes on each time.
func TestRecord_DegradedPrimaryIsUpgraded(t *testing.T) {
	c, a, b, _ := withTieBreaker(t, native.Options{More: majority})
	promiseIs(t, c, "urbd")
	a.Run("urbdadm", "primary", r0)
	b.Kill()
	var load native.Load
	load.Start(a, native.Minor(0, 0), 1)
	load.Await(t)
	a.Upgrade()
	load.Await(t)
	load.End(t)

	a.Kill()
	a.Boot()
	lab.Eventually(t, time.Minute, "the volume is served", func() error { return onFirstBlock(c, 0, native.Read, make([]byte, 4096)) })
	load.Start(a, native.Minor(0, 0), 2)
	load.Await(t)
	load.End(t)
}

// The tie-breaker's vote is damaged while it is down. It says so, and is admitted again: afterwards its
// vote makes a fail-over possible.
func TestRecord_DamagedVote(t *testing.T) {
	c, a, b, tieBreaker := withTieBreaker(t, native.Options{More: majority})
	if err := promoteAndWrite(c, 0, 0x11); err != nil {
		t.Fatal(err)
	}
	promiseIs(t, c, "urbd")
	tieBreaker.Run("urbdadm", "down", r0)
	tieBreaker.Run("sh", "-c", "printf damage | dd of=/var/lib/urbd/votes/r0/2.0 bs=1 seek=20 conv=notrunc")
	tieBreaker.Run("urbdadm", "up", r0)
	tieBreaker.Daemon().AwaitLog("2.0 cannot be used: it is damaged")
	lab.Eventually(t, time.Minute, "the tie-breaker's vote counts", func() error {
		if text, _ := b.Try("urbdadm", "health", r0); !strings.Contains(strings.Join(strings.Fields(text), " "), "keeps it if any one peer is lost") {
			return fmt.Errorf("health says %s", text)
		}
		return nil
	})
	a.Kill()
	lab.Eventually(t, time.Minute, "a fail-over", func() error { return promoteAndWrite(c, 1, 0x22) })
}

// A Primary's daemon dies, and another node is promoted before the next daemon starts.
func TestRestartedPrimaryGivesWay(t *testing.T) {
	c := three(t, native.Options{More: "options { quorum majority; on-no-quorum suspend-io; on-suspended-primary-outdated force-secondary; }"})
	a := c.Nodes[0]
	if err := promoteAndWrite(c, 0, 0x11); err != nil {
		t.Fatal(err)
	}
	a.Kill()
	lab.Eventually(t, time.Minute, "a fail-over", func() error { return promoteAndWrite(c, 1, 0x22) })
	a.Boot()
	bothDisksHold(t, c, 0x22)
}

// A live migration keeps the record. Both Primaries are upgraded under load, and the first one is demoted while
// the second one writes.
func TestRecord_Migration(t *testing.T) {
	c := three(t, native.Options{More: majority, Dual: true})
	a, b := c.Nodes[0], c.Nodes[1]
	promiseIs(t, c, "urbd")
	b.Run("urbdadm", "primary", r0)
	var load native.Load
	load.Start(b, native.Minor(1, 0), 1)
	for _, n := range []*native.Node{a, b} {
		load.Await(t)
		n.Upgrade()
		n.Await("being Primary again", func(s *native.Status) bool { return s.Role == "Primary" && s.Connected() })
		c.InSync()
	}
	load.Await(t)
	promiseIs(t, c, "urbd")
	a.Run("urbdadm", "secondary", r0)
	load.Await(t)
	load.End(t)
	c.Compare(&load, b, native.Minor(1, 0))
	for _, n := range c.Nodes {
		if log := n.Daemon().Log(); strings.Contains(log, "record has ended") || strings.Contains(log, "ended the record") {
			t.Errorf("the record has ended on %s:\n%s", n.Name, log)
		}
	}
}
