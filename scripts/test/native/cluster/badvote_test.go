package cluster

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/urbd/urbd/scripts/lab"
	"github.com/urbd/urbd/scripts/test/native"
)

// Beta misses a write, and then all nodes go down. The tie-breaker's vote is the only one beside alpha's that knows
// of the write, and it cannot be used any more. Beta must not be promoted, and the tie-breaker must say what is wrong.
func TestRecord_BadVoteAllowsNoPromotion(t *testing.T) {
	const vote = "/var/lib/urbd/votes/r0/2.0"
	for _, fault := range []struct{ name, command, log string }{
		{"missing", "rm " + vote, "this node has lost its vote"},
		{"torn", "truncate -s 100 " + vote, vote + " cannot be used: it is torn"},
		{"from the future", `printf '\002' | dd bs=1 seek=9 conv=notrunc of=` + vote, vote + " cannot be used: it has format version 2"},
	} {
		t.Run(fault.name, func(t *testing.T) {
			c, a, b, tieBreaker := leaveBetaBehind(t)
			tieBreaker.Run("sh", "-c", fault.command)
			startWithoutAlpha(t, b, tieBreaker)
			refusesPromotion(t, b, a)
			lab.Eventually(t, time.Minute, "the log names the fault", func() error { return logHas(tieBreaker, fault.log) })
			if text, _ := b.Try("urbdadm", "health", r0); !strings.Contains(text, "its vote has been lost on "+tieBreaker.Name) {
				t.Errorf("health does not name the lost vote:\n%s", text)
			}

			reboot(t, a)
			bothDisksHold(t, c, 0x22)
			promiseIs(t, c, "urbd")
		})
	}
}

// With all votes intact, the refusal names the node that has the write, and no node reports a lost vote.
func TestRecord_RefusalNamesTheMissingNode(t *testing.T) {
	_, a, b, tieBreaker := leaveBetaBehind(t)
	startWithoutAlpha(t, b, tieBreaker)
	for _, n := range []*native.Node{b, tieBreaker} {
		refusesPromotion(t, n, a)
		if log := n.Daemon().Log(); strings.Contains(log, "lost its vote") {
			t.Errorf("%s has its vote, and logs:\n%s", n.Name, log)
		}
	}
}

// The only current disk is detached, and its node is connected. The refusal names that node.
func TestRecord_RefusalNamesTheDetachedDisk(t *testing.T) {
	c, a, b, _ := withTieBreaker(t, native.Options{More: majority})
	promiseIs(t, c, "urbd")
	b.Run("urbdadm", "detach", r0)
	if err := promoteAndWrite(c, 0, 0x22); err != nil {
		t.Fatal(err)
	}
	a.Run("urbdadm", "secondary", r0)
	a.Run("urbdadm", "detach", r0)
	b.Run("urbdadm", "attach", r0)
	b.Await("the detach of alpha", func(s *native.Status) bool { return s.Peers[a.Name].Volumes["0"].Disk == "Diskless" })
	refusesPromotion(t, b, a)
}

// leaveBetaBehind has alpha write 0x22 while beta is dead, and then kills the other two daemons.
func leaveBetaBehind(t *testing.T) (c *native.Cluster, a, b, tieBreaker *native.Node) {
	c, a, b, tieBreaker = withTieBreaker(t, native.Options{More: majority})
	promiseIs(t, c, "urbd")
	writeWithoutBeta(t, c)
	a.Kill()
	tieBreaker.Kill()
	return c, a, b, tieBreaker
}

// writeWithoutBeta has alpha write 0x11, kills beta's daemon, and has alpha write 0x22.
func writeWithoutBeta(t *testing.T, c *native.Cluster) {
	t.Helper()
	if err := promoteAndWrite(c, 0, 0x11); err != nil {
		t.Fatal(err)
	}
	c.Nodes[1].Kill()
	if err := onFirstBlock(c, 0, native.Write, filledBlock(0x22)); err != nil {
		t.Fatal(err)
	}
}

// startWithoutAlpha boots two nodes, and waits until they are connected.
func startWithoutAlpha(t *testing.T, b, tieBreaker *native.Node) {
	reboot(t, b)
	reboot(t, tieBreaker)
	b.Await("the tie-breaker", func(s *native.Status) bool { return s.Peers[tieBreaker.Name].Role == "Secondary" })
	tieBreaker.Await("beta", func(s *native.Status) bool { return s.Peers[b.Name].Role == "Secondary" })
}

// refusesPromotion checks that n refuses "primary", names the missing node, and says what force would lose.
func refusesPromotion(t *testing.T, n, missing *native.Node) {
	t.Helper()
	_, err := n.Try("urbdadm", "primary", r0)
	if err == nil {
		t.Fatalf("%s was promoted without the last write: %v", n.Name, n.Status())
	}
	text := strings.Join(strings.Fields(err.Error()), " ")
	if !strings.Contains(text, missing.Name) || !strings.Contains(text, "--force' would lose") {
		t.Errorf("the refusal does not name %s, or does not say what force would lose: %v", missing.Name, err)
	}
}

func logHas(n *native.Node, text string) error {
	if log := n.Daemon().Log(); !strings.Contains(log, text) {
		return fmt.Errorf("the log of %s lacks %q:\n%s", n.Name, text, log)
	}
	return nil
}
