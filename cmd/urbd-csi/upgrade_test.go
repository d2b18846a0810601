package main

import (
	"os"
	"os/exec"
	"testing"
	"time"

	"github.com/urbd/urbd/internal/health"
	"github.com/urbd/urbd/scripts/gotool"
	"github.com/urbd/urbd/scripts/test/native"
)

// lastRelease returns a folder with the programs and the driver of the last release. The driver gets the libraries of this tree, because the
// test has no network to fetch others.
func lastRelease(t *testing.T) string {
	dir := native.Release(t, gotool.Upgradable[0])
	const build = `git archive "$1" | tar -x -C "$2"; cp cmd/urbd-csi/go.{mod,sum} "$2/cmd/urbd-csi"; go build -C "$2/cmd/urbd-csi" -trimpath -o "$3/" .`
	if text, err := exec.CommandContext(t.Context(), "bash", "-eo", "pipefail", "-c", build, "bash", gotool.Upgradable[0], t.TempDir(), dir).CombinedOutput(); err != nil {
		t.Fatalf("the driver of the last release: %v\n%s", err, text)
	}
	return dir
}

// The chart replaces controllers, agents and daemons in no fixed order. The old controller needs an API server, and is left out.
func TestLongUpgrade(t *testing.T) {
	needLong(t)
	released := lastRelease(t)
	s := newSiteOf(t, released, time.Hour)
	alpha, beta, gamma := s.nodes[0], s.nodes[1], s.nodes[2]
	upgradeAgent := func(n *siteNode) {
		n.agent.Kill()
		n.release = ""
		n.startAgent()
	}
	upgradeDaemon := func(n *siteNode) {
		n.Program = ""
		n.Restart()
		n.AwaitTakeOver()
	}

	t.Log("The urbdadm of the last release makes two volumes.")
	path := os.Getenv("PATH")
	t.Setenv("PATH", released+":"+path)
	old, raw := s.newClaim("old", "ext4", 16*mib).create(), s.newClaim("raw", "", 4*mib).create()
	t.Setenv("PATH", path)
	old.startPod(alpha)
	old.write(alpha, "first")

	t.Log("The controller is first, and makes a claim through the old agents.")
	late := s.newClaim("late", "", 4*mib).create()

	t.Log("One node has only the new agent, one only the new daemon, and one neither.")
	upgradeAgent(alpha)
	upgradeDaemon(beta)
	old.write(alpha, "second")
	old.endPod(alpha)
	raw.grow(8 * mib)
	for _, c := range []*claim{old, raw} {
		c.startPod(beta)
	}
	old.expect(beta, "second")
	raw.write(beta, "third")

	t.Log("The others follow, and the new agents clean what the old ones have made.")
	upgradeDaemon(alpha)
	upgradeAgent(beta)
	upgradeAgent(gamma)
	upgradeDaemon(gamma)
	s.awaitHealth(health.OK)
	late.delete()
	for c, text := range map[*claim]string{old: "second", raw: "third"} {
		c.endPod(beta)
		c.startPod(alpha)
		c.expect(alpha, text)
		c.endPod(alpha)
		c.delete()
	}
	s.awaitNothingLeft()
}
