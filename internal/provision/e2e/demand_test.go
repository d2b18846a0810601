package e2e

import (
	"path/filepath"
	"testing"

	"github.com/urbd/urbd/scripts/gotool"
	"github.com/urbd/urbd/scripts/test/native"
)

// init writes the demand for encryption. apply adds it to files that lack it, also beside a daemon of the last release.
func TestApply_Demand(t *testing.T) {
	const demand = "require-encryption yes;"
	released := native.Release(t, gotool.Upgradable[0])
	w := newWorkshop(t, threeNodes, "alpha", "beta", "gamma")
	alpha, gamma := w.Nodes[0], w.Nodes[2]
	w.edit(demand, "", w.Nodes...)
	for _, n := range w.Nodes {
		n.Run("urbdadm", "adjust", "demo")
	}
	if _, err := gamma.TryUpgradeTo(filepath.Join(released, "urbd")); err != nil {
		t.Fatal(err)
	}
	w.awaitRecord()
	w.startLoad(1)
	expectText(t, w.apply(alpha, ""), "gets 'require-encryption yes'")
	w.endLoad()
	w.expectNodes(threeNodes)
	for _, n := range w.Nodes {
		expectText(t, w.fileOf(n), demand)
		expectText(t, n.Run("urbdsetup", "show", "demo"), "require-encryption")
	}
}
