package e2e

import (
	"strings"
	"testing"

	"github.com/urbd/urbd/scripts/test/native"
)

// Nobody runs accept-peer here.
func TestApply_LostKeys(t *testing.T) {
	machines := freshMachinesWith(t, native.Options{Nodes: []string{"alpha", "beta", "gamma", "delta"}, LastingVotes: true})
	w := newWorkshopOf(newReaderOf(t, machines), threeNodes)
	alpha, beta, gamma := w.Nodes[0], w.Nodes[1], w.Nodes[2]
	const peers = "/var/lib/urbd/peers/demo.json"
	remembers := func(n *native.Node, peer string) { w.await(n, "the key of "+peer, "grep -q "+peer+" "+peers) }
	remembers(alpha, "gamma")
	remembers(beta, "gamma")
	w.startLoad(1)

	t.Log("A node that is only away keeps its key.")
	gamma.Run("urbdadm", "down", "demo")
	if plan := w.apply(alpha, threeNodes); strings.Contains(plan, "accept") {
		t.Fatal(plan)
	}

	t.Log("gamma loses its folder, and keeps its configuration.")
	w.cutPower(gamma)
	gamma.Shell("rm -rf /var/lib/urbd/*")
	w.boot(gamma)
	awaitOutput(t, alpha, "urbdadm health --all-nodes demo", "accept-peer demo:gamma")
	expectText(t, w.apply(alpha, threeNodes), "alpha will accept gamma", "beta will accept gamma")
	remembers(alpha, "gamma")

	t.Log("The file of peers is damaged on beta, and delta is added.")
	w.cutPower(beta)
	beta.Shell(": >" + peers)
	w.boot(beta)
	const wanted = threeNodes + " delta:none"
	expectText(t, w.apply(alpha, wanted), "beta will accept alpha", "beta will accept gamma", "delta has joined")
	remembers(beta, "delta")
	w.endLoad()
	w.expectNodes(wanted)
}
