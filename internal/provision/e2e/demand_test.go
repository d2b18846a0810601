package e2e

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/urbd/urbd/scripts/gotool"
	"github.com/urbd/urbd/scripts/test/native"
)

// init writes the demand for encryption. apply adds it only when no node has the daemon of 0.4.
func TestApply_Demand(t *testing.T) {
	const demand = "require-encryption yes;"
	released := native.Release(t, gotool.Release04)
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
	if w.apply(alpha, threeNodes); strings.Contains(w.fileOf(alpha), demand) {
		t.Fatal("apply has written the demand beside 0.4")
	}
	w.edit("protocol C;", "protocol C; "+demand, alpha)
	w.refuses(alpha, "apply demo --yes", "gamma runs an older release")
	w.edit(" "+demand, "", alpha)

	gamma.Upgrade()
	w.awaitRecord()
	expectText(t, w.apply(alpha, ""), "gets 'require-encryption yes'")
	w.endLoad()
	w.expectNodes(threeNodes)
	for _, n := range w.Nodes {
		expectText(t, w.fileOf(n), demand)
		expectText(t, n.Run("urbdsetup", "show", "demo"), "require-encryption")
	}
}
