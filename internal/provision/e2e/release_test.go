package e2e

import (
	"strings"
	"testing"

	"github.com/urbd/urbd/scripts/gotool"
	"github.com/urbd/urbd/scripts/test/native"
)

// installAgent has ssh find another urbdadm on a node.
func installAgent(n *native.Node, dir string) {
	n.Shell("mkdir -p /run/bin; ln -sf " + dir + "/urbdadm /run/bin/urbdadm")
}

// Each of the last release and this tree makes and destroys a resource through the agent of the other.
func TestAgentsOfLastRelease(t *testing.T) {
	released := native.Release(t, gotool.Upgradable[0])
	c := freshMachines(t, "alpha", "beta")
	alpha, beta := c.Nodes[0], c.Nodes[1]
	installAgent(beta, released)
	for on, adm := range map[*native.Node]string{alpha: "urbdadm", beta: released + "/urbdadm"} {
		on.Shell(adm + " init demo alpha:/dev/sdb beta:/dev/sdb --overwrite alpha --overwrite beta --yes; " + adm + " wait-sync demo")
		on.Shell(adm + " destroy demo --wipe --yes")
		c.Each(func(n *native.Node) { n.Shell("test ! -e " + resourceFile) })
	}
}

// 0.5 is refused by name as an agent of each feature, as its caller, and as the daemon beside an agent.
func TestAgentsOf05AreRefused(t *testing.T) {
	const tooOld = " runs urbd 0.5 or older"
	released := native.Release(t, gotool.Release05)
	w := newWorkshop(t, threeNodes, "alpha", "beta", "gamma")
	alpha, beta := w.Nodes[0], w.Nodes[1]
	installAgent(beta, released)
	for _, line := range []string{"apply demo", "init other alpha:/dev/sdc beta:/dev/sdc", "move demo beta", "backup demo --every off"} {
		expectText(t, alpha.Fails(command(line)...).Stderr, "beta"+tooOld)
		expectText(t, beta.Fails(append([]string{released + "/urbdadm"}, strings.Fields(line)...)...).Stderr, "you ran the command"+tooOld)
	}

	beta.Shell("rm /run/bin/urbdadm; urbdadm down demo")
	beta.Program = released + "/urbd"
	beta.Restart()
	w.refuses(alpha, "apply demo --yes", "beta: the daemon"+tooOld)
}

// The CSI driver's controller reaches such an agent, and must not run programs on the node.
func TestConfinedAgentServesNoOtherFeature(t *testing.T) {
	alpha := freshMachines(t, "alpha", "beta").Nodes[0]
	for _, feature := range []string{"service", "schedule"} {
		ask := `echo '{"Level":6,"Feature":"` + feature + `","Step":"look","Resource":"demo"}' | urbdadm init-node`
		if said := alpha.Shell(ask); strings.Contains(said, `"Error"`) {
			t.Errorf("the agent of an administrator says: %s", said)
		}
		expectText(t, alpha.Shell(ask+" --only demo:/dev/sdb"), "does not serve the feature")
	}
}
