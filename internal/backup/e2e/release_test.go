package e2e

import (
	"os"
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
	second := t.TempDir() + "/r0" // A daemon of 0.4 offers no checksums, and must not be asked for them.
	adm(t, alpha, "", "backup r0 "+second, 0)
	expectNewest(t, alpha, second, states[1])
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

	// The two releases take turns, here and as either end of a link, and 0.4 leaves a folder with a pin alone.
	old := filepath.Join(released, "urbdadm")
	throughSSH := func(receiver string) string {
		dir := t.TempDir()
		check(t, os.WriteFile(dir+"/ssh", []byte("#!/bin/sh\nexec "+receiver+" backup-node\n"), 0o755))
		return "PATH=" + dir + ":$PATH "
	}
	adm(t, alpha, "", "backup --pin 1 "+folder, 0)
	for _, line := range []string{old + " backup r0 ", throughSSH(old) + "urbdadm backup r0 vault:"} {
		if out, err := alpha.Try("sh", "-c", line+folder+" --keep-last 1"); err == nil || len(statesIn(t, alpha, folder)) != 3 {
			t.Fatalf("0.4 has taken a folder with a pin: %s", out)
		}
	}
	alpha.Shell(throughSSH("urbdadm") + old + " backup r0 vault:" + folder + " --keep-last 1")
	adm(t, alpha, "", "restore "+folder+" --state 1 "+file+" --yes", 0)
	expectStart(t, file, states[0])
	adm(t, alpha, "", "backup --unpin 1 "+folder, 0)
	for i, line := range []string{old + " backup r0 ", throughSSH(old) + "urbdadm backup r0 vault:", "urbdadm backup r0 "} {
		write(t, c, 0, int64(i)*mib, noise(byte(8+i), block))
		if alpha.Shell(line + folder); len(statesIn(t, alpha, folder)) != 1 {
			t.Fatalf("%s has not pruned", line)
		}
	}
	expectNewest(t, alpha, folder, contentOf(t, c, 0))
}
