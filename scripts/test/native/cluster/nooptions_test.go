package cluster

import (
	"strings"
	"testing"

	"github.com/urbd/urbd/scripts/gotool"
	"github.com/urbd/urbd/scripts/test/native"
)

// These tests are of configurations that name neither a quorum nor a fencing policy.

// quorumOff is for tests that need DRBD's behaviour, such as those that make a split brain.
const quorumOff = "options { quorum off; }"

// needsForce checks that neither a command nor an open makes a node a writer, and that the refusal names the way on.
func needsForce(t *testing.T, c *native.Cluster, node int) {
	t.Helper()
	if _, err := c.Nodes[node].Try("urbdadm", "primary", r0); err == nil || !strings.Contains(err.Error(), "urbdadm primary --force r0") {
		t.Fatalf("the promotion of %s: %v", c.Nodes[node].Name, err)
	}
	for _, command := range []uint16{native.Write, native.Read} {
		if onFirstBlock(c, node, command, filledBlock(0xee)) == nil {
			t.Fatalf("%s has served the request %d", c.Nodes[node].Name, command)
		}
	}
}

func mustPromoteAndWrite(t *testing.T, c *native.Cluster, node int, fill byte) {
	t.Helper()
	if err := promoteAndWrite(c, node, fill); err != nil {
		t.Fatal(err)
	}
}

func TestNoOptions_PairServesNoOldData(t *testing.T) {
	c, a, b := two(t, native.Options{})
	if text := a.Run("urbdadm", "health", r0); !strings.Contains(text, "will not fail over by itself") {
		t.Errorf("health says\n%s", text)
	}
	b.Run("urbdadm", "down", r0)
	mustPromoteAndWrite(t, c, 0, 0x11)
	a.Run("urbdadm", "down", r0)
	b.Run("urbdadm", "up", r0)
	needsForce(t, c, 1)

	b.Run("urbdadm", "down", r0)
	a.Run("urbdadm", "up", r0)
	mustPromoteAndWrite(t, c, 0, 0x22)
	b.Run("urbdadm", "up", r0)
	bothDisksHold(t, c, 0x22)
}

func TestNoOptions_PairFailsOverByForce(t *testing.T) {
	c, a, b := two(t, native.Options{})
	mustPromoteAndWrite(t, c, 0, 0x11)
	a.Kill()
	b.Await("the loss of the Primary", apart(a))
	needsForce(t, c, 1)
	b.Run("urbdadm", "primary", "--force", r0)
	mustPromoteAndWrite(t, c, 1, 0x22)
	reboot(t, a)
	bothDisksHold(t, c, 0x22)
}

func TestNoOptions_ThreeNodesFailOver(t *testing.T) {
	c, a, b, _ := withTieBreaker(t, native.Options{})
	promiseIs(t, c, "urbd")
	mustPromoteAndWrite(t, c, 0, 0x11)
	c.Each(func(n *native.Node) { n.Run("urbdadm", "adjust", r0) })
	a.Kill()
	b.Await("the loss of the Primary", apart(a))
	(&rolling{Cluster: c, t: t}).promote(1)
	mustPromoteAndWrite(t, c, 1, 0x22)
	reboot(t, a)
	bothDisksHold(t, c, 0x22)
	promiseIs(t, c, "urbd")
}

func TestNoOptions_Upgrade(t *testing.T) {
	released := versionIn(native.Release(t, gotool.Release04)).daemon
	t.Run("rolling", func(t *testing.T) {
		rollingUpgradeWithoutOptions(t, versionIn(native.Release(t, gotool.Upgradable[0])).daemon)
	})
	t.Run("lone Primary", func(t *testing.T) { upgradeOfLonePrimary(t, released) })
	t.Run("no adjust", func(t *testing.T) { upgradeWithoutAdjust(t, released) })
}

// Each node is upgraded and adjusted under load, and then goes back. The nodes remember each other in between, and need no command for that.
func rollingUpgradeWithoutOptions(t *testing.T, released string) {
	for layout, o := range map[string]native.Options{"pair": {}, "cluster": {Nodes: hosts[:3], Diskless: hosts[2:3]}} {
		t.Run(layout, func(t *testing.T) {
			o.Program, o.DiskMB, o.LastingVotes = released, diskMB, true
			r := &rolling{Cluster: native.New(t, o), t: t, checkSameRecord: func() {}}
			r.promote(0)
			r.startLoad(0)
			r.replaceAll(thisVersion, func(n *native.Node) {
				r.handOver(n)
				n.Run("urbdadm", "adjust", r0)
			})
			if layout == "cluster" {
				promiseIs(t, r.Cluster, "urbd")
			}
			awaitRemembered(t, r.Cluster)
			r.startLoad(0)
			r.replaceAll(released, r.handOver)

			t.Log("A node that is upgraded again knows its peers, and so does one that crashes into the last release.")
			second := r.Nodes[1]
			for _, n := range r.Nodes {
				n.Program = thisVersion
				r.handOver(n)
				r.InSync()
			}
			awaitRemembered(t, r.Cluster)
			second.Kill()
			second.Program = released
			second.Boot()
			r.InSync()
		})
	}
}

// The Primary is the only node that runs, so a majority would stop it.
func upgradeOfLonePrimary(t *testing.T, released string) {
	c, a, b, tieBreaker := withTieBreaker(t, native.Options{Program: released})
	mustPromoteAndWrite(t, c, 0, 0x11)
	b.Kill()
	tieBreaker.Kill()
	a.Await("the loss of both peers", (*native.Status).Alone)
	goByWayOfEach(t, gotool.Release04, func() {}, a)
	a.Program = thisVersion
	handOver(t, a)
	a.Run("urbdadm", "adjust", r0)
	mustPromoteAndWrite(t, c, 0, 0x22)
	if text, _ := a.Try("urbdadm", "health", r0); !strings.Contains(strings.Join(strings.Fields(text), " "), "a first record needs all nodes") {
		t.Errorf("health says\n%s", text)
	}
	a.Run("urbdadm", "down", r0)
	a.Run("urbdadm", "up", r0)
	mustPromoteAndWrite(t, c, 0, 0x33)
}

// The upgrade alone brings the rule of a pair, except to those who have written "quorum off".
func upgradeWithoutAdjust(t *testing.T, released string) {
	for more, isPromoted := range map[string]bool{"": false, quorumOff: true} {
		t.Run(more, func(t *testing.T) {
			c, a, b := two(t, native.Options{Program: released, More: more})
			goByWayOfEach(t, gotool.Release04, c.InSync, a, b)
			b.Program = thisVersion
			handOver(t, b)
			c.InSync()
			a.Kill()
			b.Await("the loss of its peer", apart(a))
			if _, err := b.Try("urbdadm", "primary", r0); (err == nil) != isPromoted {
				t.Errorf("the promotion: %v", err)
			}
		})
	}
}
