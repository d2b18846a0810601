package e2e

import (
	"path/filepath"
	"testing"

	"github.com/urbd/urbd/scripts/gotool"
	"github.com/urbd/urbd/scripts/test/native"
)

// A folder that 0.4 has filled is listed, checked, restored from and added to.
func TestStoredBy04(t *testing.T) {
	released := native.Release(t, gotool.Release04)
	c, folder := native.New(t, native.Options{DiskMB: 16, Program: filepath.Join(released, "urbd")}), t.TempDir()+"/r0"
	alpha, file := c.Nodes[0], t.TempDir()+"/image"
	alpha.Run("urbdadm", "primary", r0)
	var states [2][]byte
	for i := range states {
		write(t, c, 0, int64(i)*mib+3*block, noise(byte(i), 2*mib))
		states[i] = contentOf(t, c, 0)
		alpha.Run(filepath.Join(released, "urbdadm"), "backup", r0, folder)
	}
	for _, n := range c.Nodes {
		n.Upgrade()
		c.InSync()
	}

	listed := statesIn(t, alpha, folder)
	if len(listed) != len(states) {
		t.Fatalf("the folder has the states %v", listed)
	}
	adm(t, alpha, "", "backup --check "+folder, 0)
	for i, state := range listed {
		adm(t, alpha, "", "restore "+folder+" --state "+state.Name+" "+file+" --yes", 0)
		expectStart(t, file, states[i])
	}
	write(t, c, 0, 9*mib, noise(7, mib))
	adm(t, alpha, "", "backup r0 "+folder, 0)
	expectNewest(t, alpha, folder, contentOf(t, c, 0))
}
